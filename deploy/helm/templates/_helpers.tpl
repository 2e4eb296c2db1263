{{- define "carillon.name" -}}
{{ contains "carillon" .Release.Name | ternary .Release.Name (print .Release.Name "-carillon") | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* The name of the headless service, below which each pod has its own. */}}
{{- define "carillon.domain" -}}
{{ include "carillon.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "carillon.selector" -}}
app.kubernetes.io/name: carillon
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "carillon.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "carillon.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}
