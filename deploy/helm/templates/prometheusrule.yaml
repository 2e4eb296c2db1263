{{- if .Values.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "carillon.name" . }}
  {{- include "carillon.metadata" . | nindent 2 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
{{- /* The file is a link to deploy/monitoring/alerts.yaml, so the chart has no rules of its own to keep up to date. */}}
spec: {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
