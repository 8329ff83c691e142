apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}
  {{- include "holdfast.metadata" . | nindent 2 }}
data:
  holdfast.json: |
    {{- $service := printf "%s-api.%s.svc" (include "holdfast.name" .) .Release.Namespace }}
    {{- $names := concat (get .Values.settings "http-names" | default list) (list $service (printf "%s.%s" $service .Values.clusterDomain)) }}
    {{- /* require-tls becomes a flag. Pods that an upgrade has not reached read this file too, and could not restart with it. */}}
    {{- $settings := ternary .Values.settings (omit .Values.settings "require-tls") (empty (include "holdfast.tlsOnly" .)) }}
    {{- set (deepCopy $settings) "http-names" $names | toPrettyJson | nindent 4 }}
