site: "0042"
replicas: 5
image: {repository: registry.example.org/holdfast, tag: "1.0", pullSecrets: [{name: registry}]}
advertiseDomain: holdfast.example.org
nodeServices: {enabled: true, http: true, annotations: {example.org/internal: "true"}, sourceRanges: [10.0.0.0/8]}
tls: {mode: none}
insecure: true
settings: {acl: true, history-changes: 20000000}
storage: {className: fast}
onePerHost: false
nodeSelector: {disk: ssd}
tolerations: [{key: storage, operator: Exists}]
priorityClassName: high
serviceAccountName: backup-writer
podAnnotations: {team: platform}
extraEnv: [{name: GOMEMLIMIT, value: 1GiB}]
extraVolumes: [{name: roots, configMap: {name: roots}}]
extraVolumeMounts: [{name: roots, mountPath: /etc/ssl/certs}]
monitoring: {podMonitor: true, rules: true, dashboards: true, tokenSecretName: metrics, labels: {release: prometheus}}
