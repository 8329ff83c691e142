# Writes the volume of the first voter from the backup, before the chart is installed. The steps are in
# docs/operate/kubernetes.md. Check each line that is marked EDIT.
#
# Do not run `kubectl delete -f` on this file afterwards, because that deletes the voter's volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  namespace: holdfast
  # The StatefulSet uses this claim because of its name.
  name: data-holdfast-home-0 # EDIT: data-RELEASE-SITE-0
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi} # EDIT: storage.size; add storageClassName if you set storage.className
---
apiVersion: v1
kind: ConfigMap
metadata:
  namespace: holdfast
  name: holdfast-rebuild
data:
  # EDIT: the node is RELEASE-SITE-0. Add "datacenter" if the release's settings have it. Unless tls.mode is auto,
  # remove the two TLS settings here, and the volume tls below.
  holdfast.json: |
    {
      "node": "holdfast-home-0", "site": "home", "home": true, "data-dir": "/data/holdfast",
      "tls": "auto", "tls-secret-file": "/tls/secret"
    }
---
apiVersion: v1
kind: Pod
metadata:
  namespace: holdfast
  name: holdfast-rebuild
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  # EDIT: add the release's nodeSelector, tolerations, serviceAccountName and imagePullSecrets, if it has any.
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: holdfast
      image: REGISTRY/holdfast:TAG # EDIT: the release's image
      args:
        - recover
        - --config=/settings/holdfast.json
        - --yes
        - --from
        - s3://backups/holdfast # EDIT: for an encrypted backup, also mount its key and add --identity-file
      env: # EDIT: add the backup's credentials, as in extraEnv
        # The image's value makes all interfaces the default, which needs addresses to advertise. This pod runs no node.
        - {name: HOLDFAST_CONTAINER, value: ""}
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
    - name: data
      persistentVolumeClaim: {claimName: data-holdfast-home-0} # EDIT: the claim above
    - {name: tmp, emptyDir: {}}
    - name: settings
      configMap: {name: holdfast-rebuild}
    - name: tls
      secret: {secretName: holdfast-tls, defaultMode: 0440}
