// This file has fewer lines than the option says.
import { rows } from 'zmpi/files'

for await (const row of rows(new URL(import.meta.url), { header: 100 })) console.log(row)
