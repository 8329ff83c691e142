{{- if eq .Values.tls.mode "cert-manager" }}
{{- $name := include "holdfast.name" . }}
{{- $_ := required "tls.mode cert-manager needs tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- range until (int .Values.replicas) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ . }}
  {{- include "holdfast.metadata" $ | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ . }}-tls
  issuerRef:
    {{- toYaml $.Values.tls.issuerRef | nindent 4 }}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  uris:
    - holdfast://{{ $.Values.site }}/{{ $.Values.role }}/{{ $name }}-{{ . }}
  dnsNames:
    - {{ $name }}-{{ . }}.{{ include "holdfast.domain" $ }}
    {{- if and (include "holdfast.tlsOnly" $) (ne (include "holdfast.httpDomain" $) (include "holdfast.domain" $)) }}
    - {{ $name }}-{{ . }}.{{ include "holdfast.httpDomain" $ }}
    {{- end }}
    - {{ $name }}-api.{{ $.Release.Namespace }}.svc
    - {{ $name }}-api.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}
{{- end }}
