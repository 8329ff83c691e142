{{- $name := include "holdfast.name" . }}
{{- if .Values.monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  {{- include "holdfast.metadata" . | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "holdfast.labels" . | nindent 6 }}
  podMetricsEndpoints:
    {{- if include "holdfast.tlsOnly" . }}
    {{- $secret := required "with settings.require-tls, monitoring.podMonitor needs tls.clientSecretName" .Values.tls.clientSecretName | quote }}
    - port: https
      scheme: https
      tlsConfig:
        # Prometheus connects to a pod's IP address, which is not in its certificate.
        serverName: {{ $name }}-api.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ $secret }}, key: ca.crt}
        {{- if get .Values.settings "client-ca" }}
        cert:
          secret: {name: {{ $secret }}, key: tls.crt}
        keySecret: {name: {{ $secret }}, key: tls.key}
        {{- end }}
    {{- else }}
    - port: http
    {{- end }}
      interval: 15s
      {{- with .Values.monitoring.tokenSecretName }}
      authorization:
        credentials: {name: {{ . | quote }}, key: token}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: holdfast/{{ .Release.Namespace }}/{{ .Release.Name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "holdfast.metadata" . | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "monitoring/rules.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboards }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboards
  {{- include "holdfast.metadata" . | nindent 2 }}
    grafana_dashboard: "1"
data:
  {{- (.Files.Glob "monitoring/*.json").AsConfig | nindent 2 }}
{{- end }}
