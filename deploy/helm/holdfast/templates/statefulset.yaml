{{- $name := include "holdfast.name" . -}}
{{- $domain := include "holdfast.domain" . -}}
{{- $pods := until (int .Values.replicas) -}}
{{- $auto := eq .Values.tls.mode "auto" -}}
{{- $files := eq .Values.tls.mode "cert-manager" -}}
{{- $secret := and $auto (or (eq .Values.role "voter") .Values.tls.learnersHaveSecret) -}}
{{- $bundle := (.Values.tls.caBundle | default dict).configMapName -}}
{{- $tlsOnly := include "holdfast.tlsOnly" . -}}
{{- $socket := "unix:///tmp/holdfast.sock" -}}
{{- if and $tlsOnly (not (or $auto $files)) -}}
{{- fail "settings.require-tls requires tls.mode=auto or tls.mode=cert-manager" -}}
{{- end -}}
{{- if and $bundle (not $files) -}}
{{- fail "tls.caBundle requires tls.mode=cert-manager" -}}
{{- end -}}
{{- if and (eq .Values.role "edge") .Values.tls.learnersHaveSecret -}}
{{- fail "an edge must not have the cluster secret; remove tls.learnersHaveSecret" -}}
{{- end -}}
{{- include "holdfast.checkUpgrade" . -}}
{{- include "holdfast.checkAuthentication" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "holdfast.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # Start pods in parallel, because no voter is ready until a majority runs. Upgrades still proceed one pod at
  # a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "holdfast.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "holdfast.labels" . | nindent 8 }}
      annotations:
        {{- merge (dict "checksum/settings" (include "holdfast.settings" . | sha256sum)) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      # Service link variables would begin with HOLDFAST_, and be mistaken for settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if .Values.onePerHost }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "holdfast.labels" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "holdfast.labels" . | nindent 14 }}
      {{- range $field, $value := set (pick .Values "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName") "imagePullSecrets" .Values.image.pullSecrets }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      containers:
        - name: holdfast
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          args:
            - agent
            - --config=/settings/holdfast.json
            - --node=$(POD_NAME)
            - --site={{ .Values.site }}
            - --data-dir=/data/holdfast
            - --raft=:8300
            - --advertise-raft=$(POD_NAME).{{ $domain }}:8300
            {{- if include "holdfast.insecure" . }}
            - --insecure
            {{- end }}
            {{- if $tlsOnly }}
            - --require-tls
            # Only the probe and `kubectl exec` reach this socket.
            - --http={{ $socket }}
            - --advertise-http=https://$(POD_NAME).{{ include "holdfast.httpDomain" . }}:8501
            {{- else }}
            - --http=:8500
            - --advertise-http=$(POD_NAME).{{ include "holdfast.httpDomain" . }}:8500
            {{- end }}
            {{- if eq .Values.role "voter" }}
            - --home
            {{- else if eq .Values.role "edge" }}
            - --role=edge
            {{- end }}
            {{- range .Values.join }}
            - --join={{ . }}
            {{- else }}
            - --bootstrap-expect={{ len $pods }}
            {{- if gt (len $pods) 1 }}
            {{- range $pods }}
            - --join={{ $name }}-{{ . }}.{{ $domain }}:8300
            {{- end }}
            {{- end }}
            {{- end }}
            {{- if or $auto $files }}
            - --https=:8501
            - --tls={{ ternary "auto" "files" $auto }}
            {{- end }}
            {{- if $secret }}
            - --tls-secret-file=/tls/secret
            {{- else if $files }}
            - --tls-cert=/tls/$(POD_NAME)/tls.crt
            - --tls-key=/tls/$(POD_NAME)/tls.key
            - --tls-ca=/tls/{{ if $bundle }}ca-bundle.crt{{ else }}$(POD_NAME)/ca.crt{{ end }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- if and $auto (not $secret) }}
            - name: HOLDFAST_JOIN_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ .Values.tls.secretName | quote }}, key: join-token}
            {{- end }}
            {{- if $tlsOnly }}
            - {name: HOLDFAST_HTTP_ADDR, value: {{ $socket | quote }}}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- if not $tlsOnly }}
            - {name: http, containerPort: 8500}
            {{- end }}
            - {name: raft, containerPort: 8300}
            {{- if or $auto $files }}
            - {name: https, containerPort: 8501}
            {{- end }}
          # The probe runs in the pod, because allow-clients and client-ca would reject the kubelet.
          readinessProbe:
            exec:
              command:
                - /bin/holdfast
                - status
                - --ready
                - --http-addr={{ if $tlsOnly }}{{ $socket }}{{ else }}http://127.0.0.1:8500{{ end }}
            {{- if and (eq .Values.role "voter") (gt (len $pods) 1) }}
            # Give DNS caches time to drop a voter's old address before the next voter stops. minReadySeconds
            # would not delay a drain, nor, in Kubernetes 1.30, an upgrade of parallel pods.
            initialDelaySeconds: 30
            {{- end }}
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 5
          # Check only the port, because a restart does not help a node that waits for a quorum, a state
          # transfer or its disk.
          livenessProbe:
            tcpSocket: {port: {{ if $tlsOnly }}https{{ else }}http{{ end }}}
            periodSeconds: 10
            failureThreshold: 6
          # Give services time to stop routing clients here. On the SIGTERM that follows, a leader transfers
          # leadership before it exits.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /settings}
            {{- if or $secret $files }}
            - {name: tls, mountPath: /tls}
            {{- end }}
            {{- if .Values.tls.clientSecretName }}
            - {name: client, mountPath: /client}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: settings
          configMap: {name: {{ $name }}}
        {{- if or $secret $files }}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              {{- if $secret }}
              - secret:
                  name: {{ .Values.tls.secretName | quote }}
                  items: [{key: secret, path: secret}]
              {{- else }}
              {{- if $bundle }}
              - configMap:
                  name: {{ $bundle | quote }}
                  items: [{key: {{ .Values.tls.caBundle.key | default "ca.crt" | quote }}, path: ca-bundle.crt}]
              {{- end }}
              {{- range $i := $pods }}
              - secret:
                  name: {{ $name }}-{{ $i }}-tls
                  items:
                    {{- range ternary (list "tls.crt" "tls.key" "ca.crt") (list "tls.crt" "tls.key") (empty $bundle) }}
                    - {key: {{ . }}, path: {{ $name }}-{{ $i }}/{{ . }}}
                    {{- end }}
              {{- end }}
              {{- end }}
        {{- end }}
        {{- with .Values.tls.clientSecretName }}
        - name: client
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
