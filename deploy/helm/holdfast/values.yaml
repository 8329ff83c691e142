# Each Helm release is one site. Its pods, and therefore its nodes, are named RELEASE-SITE-0 and so on.
site: home
# Use voter at the home site, and learner at other sites.
role: voter
# For voters, use 1, 3 or 5. Before you lower it, remove the last nodes with `holdfast operator remove-peer`.
replicas: 3
# The Raft addresses of the voters of an existing cluster. Learners need them. Voters without them form a new
# cluster.
join: []

image:
  repository: holdfast
  # Defaults to the chart's appVersion.
  tag: ""
  pullSecrets: []

# Nodes connect to each other at POD.DOMAIN:8300. The domain defaults to that of the headless service. If the
# sites are in several Kubernetes clusters, give each site a domain that resolves in all of them.
advertiseDomain: ""
clusterDomain: cluster.local
# Creates a LoadBalancer for the Raft port of each pod, with an external-dns annotation for
# POD.advertiseDomain.
nodeServices:
  enabled: false
  # Your cloud provider's annotations that keep the load balancer internal.
  annotations: {}
  sourceRanges: []

tls:
  # auto (the cluster issues its own certificates), cert-manager, or none.
  mode: auto
  # For auto: the name of your Secret, with the key "secret" for voters and "join-token" for learners.
  secretName: holdfast-tls
  # For auto: also give learners the key "secret", so that their site can be promoted to home.
  learnersHaveSecret: false
  # For cert-manager: an issuer that provides ca.crt. All sites must use the same CA.
  issuerRef: {}
  # For cert-manager: a ConfigMap with the CAs that nodes trust, such as one that trust-manager maintains. Without it each
  # pod trusts only the ca.crt of its own certificate, and a new CA key splits the cluster.
  caBundle:
    configMapName: ""
    key: ca.crt

# Additional flags for `holdfast agent`, such as {acl: true, max-value: 1MiB}. Put secrets in extraEnv.
settings:
  log-format: json

storage:
  size: 10Gi
  className: ""
resources:
  requests: {cpu: 250m, memory: 512Mi}
# Schedules each pod on a different host. Disable it to try the chart on a single host.
onePerHost: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

monitoring:
  # Resources for the Prometheus operator. The rules and dashboards cover all releases, so enable them in only
  # one.
  podMonitor: false
  rules: false
  # The labels by which your Prometheus selects the monitor and the rules.
  labels: {}
  # With ACLs: the name of a Secret whose key "token" holds a token with read access to agents.
  tokenSecretName: ""
  # A ConfigMap for Grafana's sidecar.
  dashboards: false
