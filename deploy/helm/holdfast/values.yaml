# The name of the site. Each Helm release is one site. Its pods, and therefore its nodes, are named
# RELEASE-SITE-0 and so on.
site: home
# The role of the nodes: voter at the home site, learner (a read replica) at a remote site, or edge at a small
# site that needs only some keys and admits no connections.
role: voter
# The number of nodes. For voters, use 1, 3 or 5. Before you lower it, remove the highest-numbered nodes with
# `holdfast operator remove-peer`, or with `holdfast nodes remove` if they are edges.
replicas: 3
# The peer addresses (HOST:8300) of the voters of an existing cluster. Required for learners and edges. If
# the list is empty, voters form a new cluster.
join: []
# Confirms one upgrade that the chart has rejected, for example while a voter is down. The error gives the number.
confirmRevision: 0
# Allows ports that every pod can use without authentication. A new release then has no ACLs, unless settings.acl
# is true. It is required for tls.mode=none.
insecure: false

image:
  repository: holdfast
  # Defaults to the chart's appVersion.
  tag: ""
  pullSecrets: []

# Nodes connect to each other at POD.DOMAIN:8300. The domain defaults to that of the headless service. If the
# sites are in several Kubernetes clusters, give each site a domain that resolves in all of them. Edges need none.
advertiseDomain: ""
clusterDomain: cluster.local
# Creates a LoadBalancer for the peer port of each pod, with an external-dns annotation for
# POD.advertiseDomain.
nodeServices:
  enabled: false
  # Also publishes each pod's client port, which `holdfast doctor` needs to examine it from another Kubernetes
  # cluster. That port serves all keys, and is encrypted only with settings.require-tls. Without ACLs or
  # client certificates, this requires sourceRanges.
  http: false
  # Your cloud provider's annotations that keep the load balancer internal.
  annotations: {}
  # The CIDR ranges that may connect to the load balancers.
  sourceRanges: []

tls:
  # The source of the TLS certificates: auto (the cluster issues its own certificates), cert-manager, or none.
  mode: auto
  # For auto: the name of your Secret, with the key "secret" for voters and "join-token" for others.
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
  # For settings.require-tls: the name of your Secret with which `holdfast doctor` in a pod, and Prometheus, connect to
  # the pods. Its key "ca.crt" holds the cluster's CA. With settings.client-ca, "tls.crt" and "tls.key" hold a client
  # certificate. It is mounted at /client.
  clientSecretName: ""

# Additional flags for `holdfast agent`, such as {max-value: 1MiB}. Put secrets in extraEnv.
# Without acl, a new release has ACLs that deny by default, and an upgrade keeps what the release has.
# The chart sets the addresses itself. With {require-tls: true}, it closes the plain port 8500.
settings:
  log-format: json

# The persistent volume of each pod. An empty className selects the default StorageClass. Kubernetes rejects an
# upgrade that changes these values; docs/operate/kubernetes.md shows how to enlarge the volumes.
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
# An existing ServiceAccount for the pods. Defaults to the namespace's default account. Holdfast does not call the
# Kubernetes API, so the account's API token is not mounted.
serviceAccountName: ""
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

monitoring:
  # Create a PodMonitor and a PrometheusRule for the Prometheus operator. The rules and dashboards cover all
  # releases, so enable them in only one.
  podMonitor: false
  rules: false
  # The labels by which your Prometheus selects the monitor and the rules.
  labels: {}
  # With ACLs: the name of a Secret whose key "token" holds an ACL token with agent read permission.
  tokenSecretName: ""
  # Creates a ConfigMap with the dashboards, which Grafana's sidecar loads.
  dashboards: false
