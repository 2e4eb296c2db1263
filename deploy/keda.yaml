# Workers of the queue "orders": KEDA runs one for each 100 timers that are due or in flight.
# It reads the metrics that the chart's PodMonitor brings to Prometheus.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders-worker
spec:
  selector:
    matchLabels: {app: orders-worker}
  template:
    metadata:
      labels: {app: orders-worker}
    spec:
      # At SIGTERM a worker lets its handlers finish, for up to 30 s.
      terminationGracePeriodSeconds: 40
      containers:
        - name: worker
          image: carillon:dev # prints and acks each delivery: put your own worker here
          args: [work, orders, "--addr=carillon:7400"]
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: orders-worker
spec:
  scaleTargetRef: {name: orders-worker}
  # With 0 the first timer is late by a scrape and the start of a pod.
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        query: sum(carillon_queue_ready{namespace="default", queue="orders"} + carillon_queue_in_flight)
        threshold: "100"
