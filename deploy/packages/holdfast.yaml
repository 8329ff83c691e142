# Each flag of holdfast-agent(1) is a key. As it stands, this is a cluster of one node that only this host reaches.
# Choose node, site and cluster before the first start: they are fixed for the data directory.
node: n1
site: home
home: true
bootstrap-expect: 1
data-dir: /var/lib/holdfast

# One of the first three voters has bootstrap-expect: 3 and these lines. A learner has neither home nor bootstrap-expect.
#http: 10.0.0.1:8500
#raft: 10.0.0.1:8300
#join: [10.0.0.1:8300, 10.0.0.2:8300, 10.0.0.3:8300]

#tls: auto
#tls-secret-file: /etc/holdfast/tls-secret
#acl: true
#audit-log: /var/log/holdfast/audit.jsonl
