tls: {clientSecretName: holdfast-client}
settings: {require-tls: true, client-ca: /client/client-ca.crt}
