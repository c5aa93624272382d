/**
 * The payloads of the messages that one peer has announced. `PeerSends` is the other end.
 *
 * A payload comes in packets, or this rank reads it from the peer's memory. If this rank invites the peer, each copies one half.
 */
import { IdMap } from '../linked-list.ts'
import type { Body } from '../wire/body.ts'
import { FLAG_IN_PACKETS, FLAG_LAST, Kind, type Header } from '../wire/header.ts'
import { Transfer, halfOf, keep, type Arrival } from './arrival.ts'
import type { Connection } from './connection.ts'
import type { Delivery } from './delivery.ts'
import type { PostedReceive } from './receive.ts'
import type { Outstanding } from './waits.ts'

export class Transfers {
  readonly #connection: Connection
  readonly #outstanding: Outstanding
  readonly #delivery: Delivery
  /** Announced messages whose payloads the peer still has, by the peer's numbers. */
  readonly #announced = new IdMap<Arrival>()
  /** Payloads that were asked for, by this rank's numbers. */
  readonly #transfers = new IdMap<Transfer>()
  /** Memory of transfers that were given up. The peer may still write there, so it is never freed. */
  readonly #lent: Uint8Array[] = []
  #nextId = 1
  /** The peer's number of the latest message that it has taken back. A transport may have copied a later piece of it before that. */
  #withdrawnId: number | undefined = undefined

  constructor(connection: Connection, outstanding: Outstanding, delivery: Delivery) {
    this.#connection = connection
    this.#outstanding = outstanding
    this.#delivery = delivery
  }

  /** The number of payloads for which this rank has asked, and that are not here yet. */
  get size(): number {
    return this.#transfers.size
  }

  /** The number of announced messages for which it has not asked. */
  get unasked(): number {
    return this.#announced.size - this.#transfers.size
  }

  announced(arrival: Arrival): void {
    this.#announced.set(arrival.id, arrival)
  }

  /** False once an announced message was refused. The peer then forgets it, and takes another answer for a fault. */
  awaitsAnswer({ id }: Arrival): boolean {
    return this.#announced.has(id)
  }

  /** Nobody will receive an announced message. */
  refused({ id }: Arrival): void {
    this.#announced.delete(id)
  }

  /** The peer takes back message `id`. Returns the message if its payload was still due. */
  withdrawn(id: number): Arrival | undefined {
    this.#withdrawnId = id
    const arrival = this.#announced.get(id)
    if (arrival === undefined) return undefined
    this.#announced.delete(id)
    if (arrival.transfer !== undefined) this.#transfers.delete(arrival.transfer.id)
    this.#connection.signal(Kind.done, 0, id)
    return arrival
  }

  /** A receive has matched an announced message: asks for the payload, unless it comes by itself. */
  grant(receive: PostedReceive, arrival: Arrival): void {
    this.#connection.window.oweAnnouncement()
    const begun = arrival.transfer
    const transfer = begun ?? new Transfer(receive, arrival)
    transfer.receive = receive
    // Its payload has been asked for.
    if (arrival.isFetched) return
    this.#number(transfer)
    arrival.transfer = transfer
    if (begun !== undefined) this.#owe(0, begun.received)
    if (!arrival.isFollowed) this.#request(transfer)
  }

  /** Asks for the payload of a message that no receive has matched. */
  fetch(arrival: Arrival): void {
    if (arrival.transfer !== undefined || arrival.isFollowed) return
    arrival.isFetched = true
    const transfer = new Transfer(undefined, arrival)
    arrival.transfer = transfer
    this.#number(transfer)
    this.#request(transfer)
  }

  /** A piece of a payload is here. Returns what is wrong with it, if anything is. */
  data(header: Header, body: Body): string | undefined {
    this.#connection.messagesReceived++
    this.#connection.piecesReceived++
    if (header.peerId === 0) return this.#unasked(header, body)
    const transfer = this.#transfers.get(header.peerId)
    if (transfer === undefined)
      return header.id === this.#withdrawnId ? undefined : `data for unknown operation ${header.peerId}`
    const problem = transfer.add(header.offset, header.bytes, body)
    if (problem === undefined && transfer.isComplete) this.#complete(transfer)
    return problem
  }

  /** The peer tells the address of a payload. Returns as `data`. */
  exposed(header: Header): string | undefined {
    if (header.peerId === 0) return this.#offered(header)
    const transfer = this.#transfers.get(header.peerId)
    if (transfer === undefined) return `exposed memory for unknown operation ${header.peerId}`
    if (transfer.received > 0) return `exposed memory for a payload of which ${transfer.received} bytes are there`
    transfer.exposed = header.offset
    const { bytes } = transfer.arrival
    this.#pull(transfer, 0, transfer.isShared ? halfOf(bytes) : bytes)
    return undefined
  }

  /** The peer has written the second half of a payload. If it could not, `offset` is the payload's length. Returns as `data`. */
  pushed(header: Header): string | undefined {
    const transfer = this.#transfers.get(header.peerId)
    if (transfer?.isShared !== true) return `memory written for unknown operation ${header.peerId}`
    transfer.isShared = false
    // The first half could not be read, so all comes in packets.
    if (transfer.exposed === 0) return undefined
    const { bytes } = transfer.arrival
    if (transfer.received !== halfOf(bytes))
      return `memory written for a payload of which ${transfer.received} bytes are there`
    if (header.offset < bytes) this.#moved(transfer, bytes - halfOf(bytes))
    else this.#pull(transfer, halfOf(bytes), bytes)
    return undefined
  }

  abandon(error: (receive: PostedReceive) => Error): void {
    for (const transfer of this.#transfers) {
      this.#transfers.delete(transfer.id)
      this.#announced.delete(transfer.arrival.id)
      if (transfer.isShared) this.#lent.push(transfer.memory())
      const { receive } = transfer
      if (receive === undefined) continue
      this.#outstanding.end()
      receive.release()
      receive.reject(error(receive))
    }
  }

  /** Keeps the rest of a payload out of the target of its receive. Returns false if the peer was invited to write there. */
  divert(receive: PostedReceive): boolean {
    const transfer = this.#transfers.find((each) => each.receive === receive)
    if (transfer?.isShared === true && transfer.isDirect) return false
    transfer?.leaveTarget()
    return true
  }

  /** Receives that wait for their payload. */
  *[Symbol.iterator](): IterableIterator<PostedReceive> {
    for (const { receive } of this.#transfers) if (receive !== undefined) yield receive
  }

  #number(transfer: Transfer): void {
    do this.#nextId = this.#nextId === 0xffff_ffff ? 1 : this.#nextId + 1
    while (this.#transfers.has(this.#nextId))
    transfer.id = this.#nextId
    this.#transfers.set(transfer.id, transfer)
  }

  /** Reads a payload that the peer has offered, or asks for it. */
  #request(transfer: Transfer): void {
    const { arrival, id } = transfer
    const { offered } = arrival
    if (offered !== undefined) {
      transfer.exposed = offered
      try {
        this.#pull(transfer, 0, arrival.bytes)
      } catch {
        // No encoder made these bytes. In packets they fail this peer's connection instead of the caller.
        this.#askForPackets(transfer)
      }
      return
    }
    const { transport, rank } = this.#connection
    const mayInvite = transfer.isContiguous && !(transfer.isDirect && transfer.receive?.mayLoseTarget === true)
    const invitation = mayInvite ? transport.invite?.(rank, arrival.bytes, () => transfer.memory()) : undefined
    transfer.isShared = invitation !== undefined
    this.#connection.signal(Kind.grant, id, arrival.id, invitation)
    if (arrival.bytes === 0) this.#complete(transfer)
  }

  /** A piece of a payload for which nobody has asked: the peer had credit for it, or exits. */
  #unasked({ id, offset, bytes }: Header, body: Body): string | undefined {
    const arrival = this.#announced.get(id)
    if (arrival === undefined) {
      // It was refused meanwhile.
      this.#owe(offset, bytes)
      return undefined
    }
    if (!arrival.isFollowed) {
      const isWhole = bytes === arrival.bytes
      if (isWhole && arrival.transfer === undefined) {
        this.#hold(arrival, keep(arrival.type, body, bytes))
        return undefined
      }
      if (!isWhole && arrival.bytes <= this.#connection.eagerLimit)
        return `${bytes} bytes at ${offset} where ${arrival.bytes} bytes were announced`
      arrival.isFollowed = true
    }
    const transfer = (arrival.transfer ??= new Transfer(undefined, arrival))
    if (transfer.receive !== undefined) this.#owe(offset, bytes)
    else if (arrival.isFetched) {
      // The piece has crossed the question, so credit goes back when the message is received.
      arrival.isFetched = false
      this.#transfers.delete(transfer.id)
    }
    transfer.isShared = false
    const problem = transfer.add(offset, bytes, body)
    if (problem === undefined && transfer.isComplete) this.#complete(transfer)
    return problem
  }

  /** A payload may be read although nobody has asked for it. */
  #offered({ id, offset, flags }: Header): string | undefined {
    const arrival = this.#announced.get(id)
    // It was refused meanwhile, or has no bytes.
    if (arrival === undefined || arrival.bytes === 0) return undefined
    const { transfer } = arrival
    if (transfer === undefined) {
      arrival.offered = offset
      if (flags === FLAG_LAST) this.fetch(arrival)
      return undefined
    }
    // The offer has crossed the question, which the peer therefore ignores.
    if (transfer.received > 0) return `offered a payload of which ${transfer.received} bytes are there`
    transfer.isShared = false
    transfer.exposed = offset
    this.#pull(transfer, 0, arrival.bytes)
    return undefined
  }

  /** Reads a part of the payload from the peer's memory. If the system refuses, asks for all of it in packets. */
  #pull(transfer: Transfer, start: number, end: number): void {
    const { transport, rank } = this.#connection
    for (let at = start; at < end;) {
      const place = transfer.place(at, end)
      // The place is empty if the program has transferred the target to a thread.
      if (place.length === 0 || transport.pull?.(rank, transfer.exposed + at, place) !== true)
        return this.#askForPackets(transfer)
      at += place.length
      this.#moved(transfer, place.length)
    }
  }

  #askForPackets(transfer: Transfer): void {
    transfer.exposed = 0
    transfer.restart()
    this.#connection.signal(Kind.grant, transfer.id, transfer.arrival.id, 0, FLAG_IN_PACKETS)
  }

  #moved(transfer: Transfer, bytes: number): void {
    transfer.moved(bytes)
    if (transfer.isComplete) this.#complete(transfer)
  }

  #complete(transfer: Transfer): void {
    const { id, receive, arrival } = transfer
    this.#transfers.delete(id)
    if (receive === undefined) {
      if (transfer.held === undefined) transfer.memory()
      this.#hold(arrival, transfer.held)
      return
    }
    this.#announced.delete(arrival.id)
    this.#connection.signal(Kind.done, 0, arrival.id)
    if (transfer.isDirect) this.#delivery.inPlace(receive, arrival)
    else {
      if (transfer.held === undefined) transfer.memory()
      this.#delivery.fromMemory(receive, arrival, transfer.held)
    }
  }

  /** The whole payload is here before a receive: it waits like any other message. */
  #hold(arrival: Arrival, held: unknown): void {
    this.#announced.delete(arrival.id)
    arrival.announced = false
    arrival.transfer = undefined
    arrival.held = held
    // A synchronous sender waits for the receive.
    if (!arrival.synchronous) this.#connection.signal(Kind.done, 0, arrival.id)
    arrival.onHeld?.()
  }

  #owe(offset: number, bytes: number): void {
    if (this.#connection.window.owePayload(offset, bytes)) this.#connection.signal(Kind.credit)
  }
}
