{{- $name := include "holdfast.name" . -}}
{{- $tlsOnly := include "holdfast.tlsOnly" . -}}
{{- $authenticates := include "holdfast.authenticates" . -}}
{{- with .Values.nodeServices -}}
{{- if and .enabled (eq $.Values.role "edge") -}}
{{- fail "no other site connects to an edge; remove nodeServices.enabled" -}}
{{- else if and .http (not .enabled) -}}
{{- fail "nodeServices.http requires nodeServices.enabled" -}}
{{- else if and .http (not .sourceRanges) (not $authenticates) -}}
{{- fail "nodeServices.http would let anyone read and write all keys; set nodeServices.sourceRanges or settings.acl" -}}
{{- end -}}
{{- end -}}
# The service for clients, which selects only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-api
  {{- include "holdfast.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "holdfast.labels" . | nindent 4 }}
  ports:
    {{- if not $tlsOnly }}
    - {name: http, port: 8500}
    {{- end }}
    {{- if ne .Values.tls.mode "none" }}
    - {name: https, port: 8501}
    {{- end }}
---
# The service for nodes. It includes pods that are not ready, because nodes must find each other to become
# ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "holdfast.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "holdfast.labels" . | nindent 4 }}
  ports:
    - {name: raft, port: 8300}
    - {{ include "holdfast.advertisedPort" . }}
{{- if .Values.nodeServices.enabled }}
{{- range until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}
  {{- include "holdfast.metadata" $ | nindent 2 }}
  annotations:
    {{- $host := printf "%s-%d.%s" $name . (required "nodeServices need an advertiseDomain" $.Values.advertiseDomain) }}
    # Each version of external-dns reads only one of these two annotations by default.
    external-dns.kubernetes.io/hostname: {{ $host }}
    external-dns.alpha.kubernetes.io/hostname: {{ $host }}
    {{- with $.Values.nodeServices.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  type: LoadBalancer
  loadBalancerSourceRanges: {{ toJson $.Values.nodeServices.sourceRanges }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}
  ports:
    - {name: raft, port: 8300}
    {{- if $.Values.nodeServices.http }}
    - {{ include "holdfast.advertisedPort" $ }}
    {{- end }}
{{- end }}
{{- end }}
