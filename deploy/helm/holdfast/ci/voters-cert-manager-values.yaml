tls:
  mode: cert-manager
  issuerRef: {kind: ClusterIssuer, name: holdfast}
