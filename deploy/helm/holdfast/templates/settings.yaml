apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}
  {{- include "holdfast.metadata" . | nindent 2 }}
data:
  holdfast.json: |
    {{- $service := printf "%s-api.%s.svc" (include "holdfast.name" .) .Release.Namespace }}
    {{- $names := concat (get .Values.settings "http-names" | default list) (list $service (printf "%s.%s" $service .Values.clusterDomain)) }}
    {{- set (deepCopy .Values.settings) "http-names" $names | toPrettyJson | nindent 4 }}
