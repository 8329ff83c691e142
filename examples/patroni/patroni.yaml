# Settings shared by all members. ./run sets the name, ports and directory of each.
scope: shop
consul:
  consistency: consistent
  # Holdfast has neither health checks nor a catalog.
  checks: []
  register_service: false
bootstrap:
  dcs: {ttl: 30, loop_wait: 2, retry_timeout: 10}
  initdb: [no-sync, {auth: scram-sha-256}]
postgresql:
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  parameters: {unix_socket_directories: .}
