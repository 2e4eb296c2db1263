{{- $name := include "carillon.name" . }}
{{- $nodes := list }}
{{- range until (int .Values.replicas) }}
{{- $nodes = append $nodes (printf "%s-%d.%s" $name . (include "carillon.domain" $)) }}
{{- end -}}
# What depends on the number of replicas is not in the pod template, so that changing that number restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  {{- include "carillon.metadata" . | nindent 2 }}
data:
  CARILLON_SERVER_BOOTSTRAP_EXPECT: {{ int .Values.replicas | quote }}
  CARILLON_SERVER_JOIN: {{ join "," $nodes | quote }}
{{- with .Values.auth.jwt.rules }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-jwt
  {{- include "carillon.metadata" $ | nindent 2 }}
data:
  rules.yaml: {{ toJson . | quote }}
{{- end }}
