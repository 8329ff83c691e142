# Each flag of holdfast-agent(1) is a key in this file. These defaults run a one-node cluster that only this
# host can reach. Choose the node name, site and cluster before the first start, because they are fixed for
# the data directory.
node: n1
site: home
home: true
bootstrap-expect: 1
data-dir: /var/lib/holdfast

# For each of the first three voters, set bootstrap-expect: 3 and the keys below. For a learner, remove home and bootstrap-expect.
#http: 10.0.0.1:8500
#raft: 10.0.0.1:8300
#join: [10.0.0.1:8300, 10.0.0.2:8300, 10.0.0.3:8300]

#tls: auto
#tls-secret-file: /etc/holdfast/tls-secret
#acl: true
#audit-log: /var/log/holdfast/audit.jsonl
