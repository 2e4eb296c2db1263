apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "carillon.name" . }}
  {{- include "carillon.metadata" . | nindent 2 }}
spec:
  # Any two pods may be the majority of some shard.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "carillon.selector" . | nindent 6 }}
