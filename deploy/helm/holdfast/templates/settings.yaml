apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}
  {{- include "holdfast.metadata" . | nindent 2 }}
data:
  holdfast.json: |
    {{- include "holdfast.settings" . | nindent 4 }}
