{{- $name := include "holdfast.name" . -}}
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
    - {name: http, port: 8500}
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
    - {name: http, port: 8500}
{{- if .Values.nodeServices.enabled }}
{{- range until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ . }}
  {{- include "holdfast.metadata" $ | nindent 2 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $name }}-{{ . }}.{{ required "nodeServices need an advertiseDomain" $.Values.advertiseDomain }}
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
{{- end }}
{{- end }}
