apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}
  {{- include "holdfast.metadata" . | nindent 2 }}
data:
  holdfast.json: |
    {{- $service := printf "%s-api.%s.svc" (include "holdfast.name" .) .Release.Namespace }}
    {{- $names := append (get .Values.settings "http-names" | default list) $service }}
    {{- set (deepCopy .Values.settings) "http-names" $names | toPrettyJson | nindent 4 }}
