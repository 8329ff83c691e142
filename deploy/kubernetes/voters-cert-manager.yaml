---
# Source: holdfast/templates/disruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: holdfast-home
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast-home

---
# Source: holdfast/templates/settings.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-home
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
data:
  holdfast.json: |
    {
      "acl": true,
      "http-names": [
        "holdfast-home-api.holdfast.svc",
        "holdfast-home-api.holdfast.svc.cluster.local"
      ],
      "log-format": "json"
    }

---
# Source: holdfast/templates/services.yaml
# The service for clients, which selects only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-home-api
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
  ports:
    - {name: http, port: 8500}
    - {name: https, port: 8501}

---
# Source: holdfast/templates/services.yaml
# The service for nodes. It includes pods that are not ready, because nodes must find each other to become
# ready.
apiVersion: v1
kind: Service
metadata:
  name: holdfast-home
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
  ports:
    - {name: raft, port: 8300}
    - {name: http, port: 8500}

---
# Source: holdfast/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast-home
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  serviceName: holdfast-home
  replicas: 3
  # Start pods in parallel, because no voter is ready until a majority runs. Upgrades still proceed one pod at
  # a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
      app.kubernetes.io/instance: holdfast-home
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
        app.kubernetes.io/instance: holdfast-home
      annotations:
        checksum/settings: 8721ed477918089168c5f9a0a3daee32df189986f172a6b763d97a7872dfbbcf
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: holdfast
                  app.kubernetes.io/instance: holdfast-home
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
              app.kubernetes.io/instance: holdfast-home
      containers:
        - name: holdfast
          image: "holdfast:1.0.0"
          args:
            - agent
            - --config=/settings/holdfast.json
            - --node=$(POD_NAME)
            - --site=home
            - --data-dir=/data/holdfast
            - --raft=:8300
            - --advertise-raft=$(POD_NAME).holdfast-home.holdfast.svc.cluster.local:8300
            - --http=:8500
            - --advertise-http=$(POD_NAME).holdfast-home.holdfast.svc.cluster.local:8500
            - --home
            - --bootstrap-expect=3
            - --join=holdfast-home-0.holdfast-home.holdfast.svc.cluster.local:8300
            - --join=holdfast-home-1.holdfast-home.holdfast.svc.cluster.local:8300
            - --join=holdfast-home-2.holdfast-home.holdfast.svc.cluster.local:8300
            - --https=:8501
            - --tls=files
            - --tls-cert=/tls/$(POD_NAME)/tls.crt
            - --tls-key=/tls/$(POD_NAME)/tls.key
            - --tls-ca=/tls/$(POD_NAME)/ca.crt
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: http, containerPort: 8500}
            - {name: raft, containerPort: 8300}
            - {name: https, containerPort: 8501}
          # The probe runs in the pod, because allow-clients and client-ca would reject the kubelet.
          readinessProbe:
            exec:
              command:
                - /bin/holdfast
                - status
                - --ready
                - --http-addr=http://127.0.0.1:8500
            # Give DNS caches time to drop a voter's old address before the next voter stops. minReadySeconds
            # would not delay a drain, nor, in Kubernetes 1.30, an upgrade of parallel pods.
            initialDelaySeconds: 30
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 5
          # Check only the port, because a restart does not help a node that waits for a quorum, a state
          # transfer or its disk.
          livenessProbe:
            tcpSocket: {port: http}
            periodSeconds: 10
            failureThreshold: 6
          # Give services time to stop routing clients here. On the SIGTERM that follows, a leader transfers
          # leadership before it exits.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /settings}
            - {name: tls, mountPath: /tls}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: settings
          configMap: {name: holdfast-home}
        - name: tls
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: holdfast-home-0-tls
                  items:
                    - {key: tls.crt, path: holdfast-home-0/tls.crt}
                    - {key: tls.key, path: holdfast-home-0/tls.key}
                    - {key: ca.crt, path: holdfast-home-0/ca.crt}
              - secret:
                  name: holdfast-home-1-tls
                  items:
                    - {key: tls.crt, path: holdfast-home-1/tls.crt}
                    - {key: tls.key, path: holdfast-home-1/tls.key}
                    - {key: ca.crt, path: holdfast-home-1/ca.crt}
              - secret:
                  name: holdfast-home-2-tls
                  items:
                    - {key: tls.crt, path: holdfast-home-2/tls.crt}
                    - {key: tls.key, path: holdfast-home-2/tls.key}
                    - {key: ca.crt, path: holdfast-home-2/ca.crt}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}

---
# Source: holdfast/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: holdfast-home-0
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  secretName: holdfast-home-0-tls
  issuerRef:
    kind: ClusterIssuer
    name: holdfast
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  uris:
    - holdfast://home/voter/holdfast-home-0
  dnsNames:
    - holdfast-home-0.holdfast-home.holdfast.svc.cluster.local
    - holdfast-home-api.holdfast.svc
    - holdfast-home-api.holdfast.svc.cluster.local

---
# Source: holdfast/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: holdfast-home-1
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  secretName: holdfast-home-1-tls
  issuerRef:
    kind: ClusterIssuer
    name: holdfast
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  uris:
    - holdfast://home/voter/holdfast-home-1
  dnsNames:
    - holdfast-home-1.holdfast-home.holdfast.svc.cluster.local
    - holdfast-home-api.holdfast.svc
    - holdfast-home-api.holdfast.svc.cluster.local

---
# Source: holdfast/templates/certificates.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: holdfast-home-2
  namespace: "holdfast"
  labels:
    app.kubernetes.io/name: holdfast
    app.kubernetes.io/instance: holdfast-home
spec:
  secretName: holdfast-home-2-tls
  issuerRef:
    kind: ClusterIssuer
    name: holdfast
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  uris:
    - holdfast://home/voter/holdfast-home-2
  dnsNames:
    - holdfast-home-2.holdfast-home.holdfast.svc.cluster.local
    - holdfast-home-api.holdfast.svc
    - holdfast-home-api.holdfast.svc.cluster.local
