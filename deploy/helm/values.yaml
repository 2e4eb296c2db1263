# Before you lower this, run carillon cluster remove for each pod that goes.
replicas: 3

# That of make image, pushed to your registry.
image:
  repository: carillon
  tag: dev
  pullSecrets: []

storage:
  size: 10Gi
  className: ""

tls:
  # A secret with ca.crt, tls.crt, tls.key and gossip.keys, as a node's folder of carillon cert. Renewals are read without a restart.
  secret: ""
  # A secret with gossip.keys, if the first lacks them, as that of cert-manager does.
  gossipSecret: ""

auth:
  # A secret whose key "token" is an admin's token. With it each call needs a token.
  secret: ""

podMonitor:
  enabled: false
  interval: 15s
  labels: {}
  # With auth: a secret whose key "token" has the role read for all namespaces.
  tokenSecret: ""

# The alert rules, for the Prometheus Operator. They cover all clusters of a Prometheus, so enable them in one release.
prometheusRule:
  enabled: false
  labels: {}

# More options of carillon server, as {shards: 32, webhook-allow: [10.0.0.0/8], traces: "http://collector:4318"}.
options: {}
env: []

clusterDomain: cluster.local
# No limit of CPU: a node that is throttled fires late.
# Add limits: {memory: ...}, best as much as the request: a node refuses new timers from 70 % of it on. Without one it
# goes by the machine's memory, and Kubernetes may evict it first.
resources:
  requests: {cpu: 500m, memory: 512Mi}
nodeSelector: {}
tolerations: []
podAnnotations: {}
# Without it the pods prefer a machine each.
affinity: {}
