# Changing this restarts no pod. Before you lower it, run carillon cluster remove for each pod that goes.
replicas: 3

# That of make image, pushed to your registry.
image:
  repository: carillon
  tag: dev
  pullPolicy: ""
  pullSecrets: []

storage:
  size: 10Gi
  className: ""

zones:
  # The pods spread over the values of this label of the machines, and each has its value as its failure domain.
  # An empty label turns both off.
  label: topology.kubernetes.io/zone
  # Leave a pod pending rather than spread unevenly. Every machine then needs the label.
  required: false

tls:
  # A secret with ca.crt, tls.crt, tls.key and gossip.keys, as a node's folder of carillon cert. Renewals are read without a restart.
  secret: ""
  # A secret with gossip.keys, if the first lacks them, as that of cert-manager does.
  gossipSecret: ""

auth:
  # A secret whose key "token" is an admin's token. With it each call needs a token.
  secret: ""
  # Also accept the JWTs of an identity provider. The rules are those of --jwt-rules; changing them restarts no pod.
  jwt:
    issuer: ""
    audience: ""
    rules: []

# Scheduled backups. Settings that are left empty have the defaults of carillon server.
backup:
  # s3://bucket/prefix, or the path of an extra volume that all pods share. Empty is no backups.
  to: ""
  every: ""
  keep: null
  tokens: false
  allowPartial: false
  # Public keys of age-keygen.
  encryptTo: []
  # A secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""

# Keep the cluster at this feature level during an upgrade, so that you can roll back.
holdFeatureLevel: null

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
envFrom: []
extraVolumes: []
extraVolumeMounts: []

# If you set only one of requests.memory and limits.memory, the other is the same. If you set neither, both are 2Gi.
# A node refuses new timers from 70 % of the limit on. Far timers move to its volume beyond an eighth of the limit, or
# 128 MiB; the option far-timer-memory changes that. Backlogs move there too, beyond the option timer-memory, which is
# 768 MiB with a limit of 2Gi. So size the volume for the longest outage of your workers.
# There is no limit of CPU, because a node that is throttled fires late.
resources:
  requests: {cpu: 500m}

# How long a deleted pod may wait until it can stop without taking a majority away: a week. It usually takes seconds.
terminationGracePeriodSeconds: 604800

# Set a key to null to remove it, such as runAsUser and fsGroup where the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}

clusterDomain: cluster.local
# An existing service account, such as one with a role for the bucket of the backups.
serviceAccountName: ""
priorityClassName: ""
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Without it the pods prefer a machine each.
affinity: {}
# These replace the constraint that zones makes.
topologySpreadConstraints: []
