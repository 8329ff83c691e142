# A release is one site. Its pods, and so its nodes, are called RELEASE-SITE-0 and so on.
site: home
# voter at the home site, learner elsewhere.
role: voter
# Of voters 1, 3 or 5. Before you lower it, remove the last nodes with `holdfast operator remove-peer`.
replicas: 3
# Node ports of the voters of a cluster that exists; learners need them. Voters without form a new cluster.
join: []

image:
  repository: holdfast
  # By default the chart's appVersion.
  tag: ""
  pullSecrets: []

# Nodes dial each other at POD.DOMAIN:8300, by default in the headless service. With sites in several Kubernetes
# clusters, give each a domain that resolves in all of them.
advertiseDomain: ""
clusterDomain: cluster.local
# A LoadBalancer for the node port of each pod, annotated for external-dns with POD.advertiseDomain.
nodeServices:
  enabled: false
  # Those of your cloud that keep it internal.
  annotations: {}
  sourceRanges: []

tls:
  # auto (the cluster makes its certificates), cert-manager, or none.
  mode: auto
  # For auto: your Secret, with the key "secret" for voters and "join-token" for learners.
  secretName: holdfast-tls
  # For auto: learners take "secret" too, so that their site can become home.
  learnersHaveSecret: false
  # For cert-manager: an issuer that gives ca.crt, of one authority at all sites.
  issuerRef: {}
  # For cert-manager: a ConfigMap with the CAs that nodes trust, such as one that trust-manager maintains. Without it each
  # pod trusts only the ca.crt of its own certificate, and a new CA key splits the cluster.
  caBundle:
    configMapName: ""
    key: ca.crt

# Further flags of `holdfast agent`, such as {acl: true, max-value: 1MiB}. Secrets belong in extraEnv.
settings:
  log-format: json

storage:
  size: 10Gi
  className: ""
resources:
  requests: {cpu: 250m, memory: 512Mi}
# No two pods share a host. Switch it off to try the chart on a single one.
onePerHost: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

monitoring:
  # For the Prometheus operator. Rules and dashboards cover all releases: switch them on in one.
  podMonitor: false
  rules: false
  # Those by which your Prometheus selects both.
  labels: {}
  # With acl: a Secret whose key "token" may read agents.
  tokenSecretName: ""
  # A ConfigMap for Grafana's sidecar.
  dashboards: false
