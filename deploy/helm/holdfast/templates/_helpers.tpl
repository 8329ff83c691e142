{{/* The name includes the site, because nodes are named after their pods and must be unique across all sites. */}}
{{- define "holdfast.name" -}}
{{- $name := printf "%s-%s" .Release.Name .Values.site -}}
{{- if gt (len $name) 52 }}{{ fail "the release name and the site name must have at most 51 characters in total" }}{{ end -}}
{{- $name -}}
{{- end -}}

{{- define "holdfast.localDomain" -}}
{{- printf "%s.%s.svc.%s" (include "holdfast.name" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{- define "holdfast.domain" -}}
{{- .Values.advertiseDomain | default (include "holdfast.localDomain" .) -}}
{{- end -}}

{{/* The domain of the pods' HTTP addresses. It is local if advertiseDomain leads only to the peer ports. */}}
{{- define "holdfast.httpDomain" -}}
{{- if and .Values.nodeServices.enabled (not .Values.nodeServices.http) -}}
{{- include "holdfast.localDomain" . -}}
{{- else -}}
{{- include "holdfast.domain" . -}}
{{- end -}}
{{- end -}}

{{/* Not empty if the pods have no plain port. */}}
{{- define "holdfast.tlsOnly" -}}
{{- if eq (toString (get .Values.settings "require-tls")) "true" }}true{{ end -}}
{{- end -}}

{{/* The entry of a Service for the client port that the nodes advertise. */}}
{{- define "holdfast.advertisedPort" -}}
{{- if include "holdfast.tlsOnly" . }}{name: https, port: 8501}{{ else }}{name: http, port: 8500}{{ end -}}
{{- end -}}

{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ include "holdfast.name" . }}
{{- end -}}

{{/* All metadata except the name. The labels come last, so that the caller can append more. */}}
{{- define "holdfast.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "holdfast.labels" . | nindent 2 }}
{{- end -}}
