# Configuration of a Holdfast node. Every flag of `holdfast agent` can be a key in this file. For the full list,
# see `man holdfast-agent` or /usr/share/doc/holdfast/docs/reference/agent-settings.md.
#
# These defaults run a one-node cluster that only this host can reach. Choose the node name, the site and the
# cluster to join before the first start, because they are stored in the data directory and cannot be changed.
node: n1
site: home
home: true
bootstrap-expect: 1
data-dir: /var/lib/holdfast

# To form a cluster of three voters, give each a different node name, set bootstrap-expect to 3, and set the keys
# below. For a learner at a remote site, also change site, and remove home and bootstrap-expect.
# A port beyond loopback needs TLS and ACLs, which are further below, or `insecure: true`. `holdfast init` writes
# a complete configuration for each node.
# The address of this node's client port (HTTP API and web UI):
#http: 10.0.0.1:8500
# The address of this node's peer port:
#raft: 10.0.0.1:8300
# The peer addresses of the voters:
#join: [10.0.0.1:8300, 10.0.0.2:8300, 10.0.0.3:8300]

# Encrypt and authenticate connections between nodes (mTLS). Generate the secret with
# `holdfast operator tls-secret`.
#tls: auto
#tls-secret-file: /etc/holdfast/tls-secret

# Enforce ACLs, and write an audit log.
#acl: true
#audit-log: /var/log/holdfast/audit.jsonl
