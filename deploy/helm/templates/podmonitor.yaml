{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "carillon.name" . }}
  {{- include "carillon.metadata" . | nindent 2 }}
    {{- with .Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "carillon.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: web
      interval: {{ .Values.podMonitor.interval }}
      # The label namespace of a queue is Carillon's, not that of Kubernetes.
      honorLabels: true
      {{- with .Values.tls.secret }}
      scheme: https
      tlsConfig:
        serverName: node.carillon
        ca:
          secret: {name: {{ quote . }}, key: ca.crt}
      {{- end }}
      {{- if .Values.auth.secret }}
      authorization:
        credentials:
          name: {{ required "podMonitor.tokenSecret is needed with auth.secret" .Values.podMonitor.tokenSecret | quote }}
          key: token
      {{- end }}
{{- end }}
