# Four ranks, one in each pod, as a Kubernetes Indexed Job.
#   kubectl create secret generic ring --from-literal=secret=$(openssl rand -hex 32)
#   kubectl apply -f kubernetes.yaml
#   kubectl logs -f --prefix -l job-name=ring     # when the pods run
# The image has Node, zmpi and the program.
apiVersion: v1
kind: Service
metadata:
  name: ring
spec:
  # Headless: each pod gets a name, ring-0.ring, ring-1.ring …, before it is ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    job-name: ring
---
apiVersion: batch/v1
kind: Job
metadata:
  name: ring
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  # If a rank fails, zmpi ends the others. With `backoffLimit: 0`, Kubernetes would delete their pods, and the report in
  # the log of rank 0. For a program with zmpi/resume, this is the number of restarts. Needs Kubernetes 1.29.
  backoffLimitPerIndex: 0
  template:
    spec:
      subdomain: ring
      restartPolicy: Never
      # So that the program is not process 1, which no signal ends.
      shareProcessNamespace: true
      containers:
        - name: rank
          image: registry.example.com/ring:latest
          command: ['node', 'ring.js']
          env:
            # Kubernetes tells a pod its index, but not how many there are: the completions from above.
            - name: ZMPI_SIZE
              value: '4'
            - name: ZMPI_SECRET
              valueFrom:
                secretKeyRef:
                  name: ring
                  key: secret
