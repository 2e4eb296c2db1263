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

{{/* The value of an option. YAML has read each number as a float, which would be printed as 1e+06. */}}
{{- define "carillon.option" -}}
{{ kindIs "float64" . | ternary (toJson .) (join "," .) }}
{{- end }}

{{/* The resources of a pod, always with a memory limit. */}}
{{- define "carillon.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) }}
{{- $limits := $resources.limits | default dict }}
{{- $memory := coalesce $limits.memory ($resources.requests | default dict).memory "2Gi" }}
{{- set $resources "limits" (set $limits "memory" $memory) | toJson }}
{{- end }}

{{/*
The options that are passed as variables. An older image ignores a variable that it does not know, and refuses such an
argument, which would stand in the way of a rollback.
*/}}
{{- define "carillon.variables" -}}
{{- $options := dict "HOLD_FEATURE_LEVEL" .Values.holdFeatureLevel }}
{{- with .Values.backup }}
{{- if .to }}
{{- $_ := merge $options (dict "BACKUP_TO" .to "BACKUP_EVERY" .every "BACKUP_KEEP" .keep "BACKUP_TOKENS" .tokens) }}
{{- $_ := merge $options (dict "BACKUP_ENCRYPT_TO" .encryptTo "BACKUP_ALLOW_PARTIAL" .allowPartial) }}
{{- end }}
{{- end }}
{{- with .Values.auth.jwt }}
{{- $_ := merge $options (dict "JWT_ISSUER" .issuer "JWT_AUDIENCE" .audience) }}
{{- if .rules }}{{ $_ := set $options "JWT_RULES" "/config/jwt/rules.yaml" }}{{ end }}
{{- end }}
{{- range $name, $value := $options }}
{{- if $value }}
- {name: CARILLON_SERVER_{{ $name }}, value: {{ include "carillon.option" $value | quote }}}
{{- end }}
{{- end }}
{{- end }}
