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

{{/* Not empty if the pods may have ports without authentication. */}}
{{- define "holdfast.insecure" -}}
{{- if or .Values.insecure (eq (toString .Values.settings.insecure) "true") }}true{{ end -}}
{{- end -}}

{{/* Not empty if every client needs a certificate. */}}
{{- define "holdfast.mtls" -}}
{{- if and (include "holdfast.tlsOnly" .) (get .Values.settings "client-ca") }}true{{ end -}}
{{- end -}}

{{/*
Not empty if the pods run with ACLs. Only the values turn them on or off in a running release. A dry run without a
server sees no running release, and shows what a new one would get.
*/}}
{{- define "holdfast.acl" -}}
{{- if not (kindIs "invalid" .Values.settings.acl) -}}
{{- if eq (toString .Values.settings.acl) "true" }}true{{ end -}}
{{- else if and .Release.IsUpgrade (include "holdfast.runningSettings" .) -}}
{{- if eq (toString (include "holdfast.runningSettings" . | fromJson).acl) "true" }}true{{ end -}}
{{- else if not (include "holdfast.insecure" .) -}}
true
{{- end -}}
{{- end -}}

{{/* Not empty if every client needs a token or a certificate. */}}
{{- define "holdfast.authenticates" -}}
{{- if or (include "holdfast.mtls" .) (and (include "holdfast.acl" .) (ne (get .Values.settings "acl-default") "allow")) }}true{{ end -}}
{{- end -}}

{{/*
The contents of the settings file, as JSON. require-tls and insecure become flags, because the pods that an upgrade
has not reached read this file too, and could not restart with them.
*/}}
{{- define "holdfast.settings" -}}
{{- $service := printf "%s-api.%s.svc" (include "holdfast.name" .) .Release.Namespace -}}
{{- $settings := omit .Values.settings "insecure" -}}
{{- if include "holdfast.tlsOnly" . }}{{ $_ := unset $settings "require-tls" }}{{ end -}}
{{- if include "holdfast.acl" . }}{{ $_ := set $settings "acl" true }}{{ end -}}
{{- $names := concat (get $settings "http-names" | default list) (list $service (printf "%s.%s" $service .Values.clusterDomain)) -}}
{{- set $settings "http-names" $names | toPrettyJson -}}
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
