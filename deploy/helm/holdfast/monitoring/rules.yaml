# Generated from deploy/monitoring/source.yaml by `make monitoring`.
groups:
  - name: holdfast
    rules:
      - record: instance:holdfast_node:info
        expr: (up >= bool 0) * on (job, instance) group_left (subject, site) topk by (job, instance) (1, label_replace(holdfast_node_info, "subject", "$1", "node", "(.*)") or on (job, instance) last_over_time(instance:holdfast_node:info[1h]))
      - record: job_subject:holdfast_condition:group
        expr: topk by (job, code, subject) (1, group by (job, code, subject, site) (holdfast_condition unless (holdfast_condition{code="no_quorum"} and on (job) (holdfast_raft_leader == 1 unless on (job, instance) holdfast_condition{code="no_quorum"})))) or label_replace(label_replace( group by (job) (max by (job) (holdfast_raft_known_leader) == 0 and on (job) max_over_time(holdfast_raft_leader[1d]) == 1), "code", "no_quorum", "", ""), "subject", "cluster", "", "")
      - record: job_subject:holdfast_condition:max
        expr: label_replace(job_subject:holdfast_condition:group and on (job) holdfast_edges > 0 unless on (job, subject) instance:holdfast_node:info unless on (job, subject) label_replace(holdfast_learner_status, "subject", "$1", "learner", "(.*)"), "edge", "true", "", "") or on (job, code, subject) job_subject:holdfast_condition:group
      - record: job_route:holdfast_http_requests:rate5m
        expr: sum by (job, route) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[5m]))
      - record: instance:holdfast_http_errors_per_request:ratio_rate10m
        expr: sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*", code=~"5.."}[10m]) or -rate(holdfast_http_quota_rejections_total[10m])) / sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[10m]))
      - record: instance:holdfast_write_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(holdfast_http_request_seconds_bucket{route=~"/v1/(kv.*|txn)", method!="GET", code!~"429|507"}[5m])))
      - alert: HoldfastMetricsAbsent
        annotations:
          description: All nodes are down, all pods are deleted or Pending, or Prometheus has lost its scrape targets or its ACL token. Most other alerts cannot fire without metrics.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastmetricsabsent
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}Prometheus has no metrics from any node of the cluster.'
        expr: (group by (job) (max_over_time(holdfast_ready[1d])) unless group by (job) (holdfast_ready)) or on () absent(holdfast_ready)
        for: 2m
        labels:
          severity: critical
      - alert: HoldfastNodeDown
        annotations:
          description: The node's process or host is down, or the ACL token that Prometheus uses lacks `agent` read permission.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastnodedown
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}Prometheus cannot scrape a node, and no other alert reports it as unreachable.'
        expr: ((up{job=~".*holdfast.*"} == 0 unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code=~"(voter|learner|edge)_unreachable"}) unless on (job, instance) (instance:holdfast_node:info and on (job, site) job_subject:holdfast_condition:max{code="site_unreachable"})) * on (job, instance) group_left (subject, site) instance:holdfast_node:info) or on (job, instance) (up{job=~".*holdfast.*"} == 0 unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code=~"(voter|learner|edge)_unreachable"}) unless on (job, instance) (instance:holdfast_node:info and on (job, site) job_subject:holdfast_condition:max{code="site_unreachable"}))
        for: 2m
        labels:
          severity: critical
      - alert: HoldfastFrequentElections
        annotations:
          description: The voters' hosts are overloaded, or their disks or network links are slow. A rolling restart causes fewer leader changes than this.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastfrequentelections
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}The leader changed more than six times in 15 minutes.'
        expr: max by (job) (increase(holdfast_raft_leader_changes_total[15m])) > 6
        for: 0s
        labels:
          severity: warning
      - alert: HoldfastLearnerLosingLog
        annotations:
          description: The learner's lag is more than 80% of the log that the leader retains.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastlearnerlosinglog
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}A learner is so far behind that it will soon need a state transfer.'
        expr: max by (job, site, learner) (holdfast_learner_log_used_ratio) > 0.8
        for: 5m
        labels:
          severity: info
      - alert: HoldfastDiskFilling
        annotations:
          description: The keys, the history, or other files on the same disk are growing.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastdiskfilling
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}A node''s disk will be full within two days.'
        expr: ((predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code=~"disk_low|disk_full"})) * on (job, instance) group_left (subject, site) instance:holdfast_node:info) or on (job, instance) (predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code=~"disk_low|disk_full"}))
        for: 30m
        labels:
          severity: warning
      - alert: HoldfastRequestsFail
        annotations:
          description: Usually the node cannot reach a leader, or the data has reached `--max-data-size`. Writes over the quota of a prefix do not count.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastrequestsfail
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}More than 5% of a node''s API requests fail with a server error.'
        expr: ((instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05 unless on (job, instance) (holdfast_replica_status{mode=~"learner|edge"} and on (job) max_over_time(job_subject:holdfast_condition:max{code="no_quorum"}[10m]))) * on (job, instance) group_left (subject, site) instance:holdfast_node:info) or on (job, instance) (instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05 unless on (job, instance) (holdfast_replica_status{mode=~"learner|edge"} and on (job) max_over_time(job_subject:holdfast_condition:max{code="no_quorum"}[10m])))
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastClockSkew
        annotations:
          description: The clock of one of the two hosts is not synchronised.
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastclockskew
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}A node''s clock differs from the Prometheus server''s by more than 5 seconds.'
        expr: ((abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5 unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code="clock_wrong"})) * on (job, instance) group_left (subject, site) instance:holdfast_node:info) or on (job, instance) (abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5 unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code="clock_wrong"}))
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastNoLeader
        annotations:
          description: ask another voter; if none has a leader, start a majority of the voters, or repair the network between them; if the home site is lost for good, run holdfast recover
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#no_quorum
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the reporting node reaches no leader, so writes there fail'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="no_quorum"})
        for: 30s
        labels:
          code: no_quorum
          severity: critical
      - alert: HoldfastWritesFail
        annotations:
          description: start the voters that are down, and free some space on full disks or repair failed ones, until a majority works
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#writes_fail
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}writes fail, because too few voters can store them'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="writes_fail"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum", subject="cluster"}
        for: 30s
        labels:
          code: writes_fail
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: run holdfast acl auth-method update NAME --token-scope site
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#auth_method_unscoped
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a token from one site can use the keys of another, because auth methods grant {site} with the scope cluster'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="auth_method_unscoped"})
        for: 5m
        labels:
          code: auth_method_unscoped
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: set each quota or ACL policy again, and replace each token; remove {site} from the selector of a binding rule
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#placeholder_literal
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}{site} is matched literally, so it does not separate the sites'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="placeholder_literal"})
        for: 5m
        labels:
          code: placeholder_literal
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: set the policies again with prefixes such as shops/{site}/
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#placeholder_misused
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a prefix in a site policy misspells {site}, or also covers the keys of sites with longer names'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="placeholder_misused"})
        for: 5m
        labels:
          code: placeholder_misused
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: let them expire, or run holdfast acl token delete
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#token_unscoped
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}tokens are older than the scope of their auth method, and are still valid at every site'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="token_unscoped"})
        for: 5m
        labels:
          code: token_unscoped
          severity: warning
      - alert: HoldfastDiskDown
        annotations:
          description: read the node's log and the kernel log, and repair the disk; a learner or an edge then recovers by itself; if you replace the disk, keep the old data directory, which may be the only copy of some data
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#disk_failed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s disk has failed or does not respond'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="disk_failed", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="disk_failed", edge=""}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"replica_replacing"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"replica_replacing"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"replica_replacing", subject="cluster"}
        for: 1m
        labels:
          code: disk_failed
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: read the node's log and the kernel log, and repair the disk; a learner or an edge then recovers by itself; if you replace the disk, keep the old data directory, which may be the only copy of some data
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#disk_failed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s disk has failed or does not respond'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="disk_failed", edge="true"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"replica_replacing"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"replica_replacing"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"replica_replacing", subject="cluster"}
        for: 10m
        labels:
          code: disk_failed
          severity: warning
      - alert: HoldfastDiskFull
        annotations:
          description: free some space, or enlarge the disk
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#disk_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s disk is full'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="disk_full", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="disk_full", edge=""}))
        for: 1m
        labels:
          code: disk_full
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: free some space, or enlarge the disk
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#disk_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s disk is full'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="disk_full", edge="true"})
        for: 10m
        labels:
          code: disk_full
          severity: warning
      - alert: HoldfastDiskFilling
        annotations:
          description: free some space, or enlarge the disk
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#disk_low
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node is running out of disk space'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="disk_low"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="disk_low"}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"disk_full|disk_failed|prefixes_too_large"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"disk_full|disk_failed|prefixes_too_large"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"disk_full|disk_failed|prefixes_too_large", subject="cluster"}
        for: 30m
        labels:
          code: disk_low
          severity: warning
      - alert: HoldfastDiskSlow
        annotations:
          description: move the data directory to a faster or dedicated disk
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#disk_slow
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s disk is slow'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="disk_slow"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="disk_slow"}))
        for: 5m
        labels:
          code: disk_slow
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: make sure that the data volume is mounted and writable, and restart the edge while it has a link
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#identity_missing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the edge''s data directory has lost its identity file'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="identity_missing"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"disk_failed"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"disk_failed"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"disk_failed", subject="cluster"}
        for: 10m
        labels:
          code: identity_missing
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: free some space, enlarge the disk, or narrow the site's policy
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#prefixes_too_large
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the edge has no room for the prefixes that its site has gained'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="prefixes_too_large"})
        for: 10m
        labels:
          code: prefixes_too_large
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: put the old cluster secret back as the second line of the voters' secret files; if that secret was stolen, give the node a new join token instead; if the node has a secret file of its own, correct that file
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#ca_retired
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the certificate is from a CA that is no longer trusted'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="ca_retired"})
        for: 1m
        labels:
          code: ca_retired
          severity: critical
      - alert: HoldfastCertificateExpiring
        annotations:
          description: replace the certificate files; with --tls auto, make sure that the node can reach a voter
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_expiring
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s certificate expires within a week'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="certificate_expiring", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="certificate_expiring", edge=""}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"clock_wrong"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"clock_wrong"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"clock_wrong", subject="cluster"}
        for: 15m
        labels:
          code: certificate_expiring
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: replace the certificate files; with --tls auto, make sure that the node can reach a voter
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_expiring
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s certificate expires within a week'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="certificate_expiring", edge="true"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"clock_wrong"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"clock_wrong"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"clock_wrong", subject="cluster"}
        for: 10m
        labels:
          code: certificate_expiring
          severity: warning
      - alert: HoldfastCertificateExpiring
        annotations:
          description: check the node's clock; if it is right, replace the certificate files, or with --tls auto run holdfast operator readmit at a voter
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_invalid
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s certificate has expired or is not yet valid, so other nodes reject it'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="certificate_invalid", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="certificate_invalid", edge=""}))
        for: 15m
        labels:
          code: certificate_invalid
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: check the node's clock; if it is right, replace the certificate files, or with --tls auto run holdfast operator readmit at a voter
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_invalid
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s certificate has expired or is not yet valid, so other nodes reject it'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="certificate_invalid", edge="true"})
        for: 10m
        labels:
          code: certificate_invalid
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: give every node that has the cluster secret the same --tls-cert-lifetime
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_lifetimes_differ
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}nodes issue certificates with different lifetimes, so any site may get the shortest'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="certificate_lifetimes_differ"})
        for: 5m
        labels:
          code: certificate_lifetimes_differ
          severity: warning
      - alert: HoldfastCertificateNotRenewed
        annotations:
          description: check the node's cluster secret, join token or certificate files
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_not_renewed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node cannot obtain or renew its certificate'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="certificate_not_renewed", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="certificate_not_renewed", edge=""}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"certificate_expiring|port_unusable|disk_failed|disk_full"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"certificate_expiring|port_unusable|disk_failed|disk_full"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"certificate_expiring|port_unusable|disk_failed|disk_full", subject="cluster"}
        for: 1h
        labels:
          code: certificate_not_renewed
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: check the node's cluster secret, join token or certificate files
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#certificate_not_renewed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node cannot obtain or renew its certificate'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="certificate_not_renewed", edge="true"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"certificate_expiring|port_unusable|disk_failed|disk_full"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"certificate_expiring|port_unusable|disk_failed|disk_full"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"certificate_expiring|port_unusable|disk_failed|disk_full", subject="cluster"}
        for: 10m
        labels:
          code: certificate_not_renewed
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: replace the secret on all nodes, without keeping the old one, and give the nodes that have no secret a new join token
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#lockout_ineffective
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the host or site is locked out, but can still get in, because it held a cluster secret that is still trusted'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="lockout_ineffective"})
        for: 1m
        labels:
          code: lockout_ineffective
          severity: critical
      - alert: HoldfastNodeAwaitsReadmission
        annotations:
          description: if you still control the hosts, run holdfast operator readmit --site SITE
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#readmission_needed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}nodes of the site cannot connect because of an expired certificate'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="readmission_needed"})
        for: 5m
        labels:
          code: readmission_needed
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: unless the old secret was stolen, keep it as the second line until these nodes have the new CA
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rotation_pending
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}some nodes have not reported the new CA, and may be cut off if the old cluster secret is removed'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rotation_pending"})
        for: 5m
        labels:
          code: rotation_pending
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: remove the secret from the node's file if it has one; otherwise connect the node, upgrade it, or remove it from the cluster
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rotation_unfinished
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node may still admit hosts that have a removed cluster secret'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rotation_unfinished"})
        for: 5m
        labels:
          code: rotation_unfinished
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: restart the edge with a join token instead, and then replace the secret
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#secret_at_edge
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}an edge holds the cluster secret'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="secret_at_edge"})
        for: 10m
        labels:
          code: secret_at_edge
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: restart the node with --tls, and check that holdfast operator tls then shows required
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#tls_unused
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node does not use TLS, although others do; unless TLS is required, any host that reaches a peer port can join and read all data'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="tls_unused"})
        for: 5m
        labels:
          code: tls_unused
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: bring the address up or repair the file on the node's host, or correct the flag and restart the node
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#port_unusable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a port of the node does not work as configured'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="port_unusable"})
        for: 5m
        labels:
          code: port_unusable
          severity: warning
      - alert: HoldfastLinkFaulty
        annotations:
          description: check the network and the firewalls between the two nodes
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#link_faulty
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a link to another running member loses messages'
        expr: |-
          (topk by (job, subject) (1, group by (job, subject, from, to) (label_replace(holdfast_link_faulty, "subject", "$1", "to", "(.*)") or label_replace(holdfast_link_faulty, "subject", "$1", "from", "(.*)"))) * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="link_faulty"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="link_faulty"}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|replication_paused|disk_failed"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|replication_paused|disk_failed"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|replication_paused|disk_failed", subject="cluster"}
        for: 5m
        labels:
          code: link_faulty
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: read the node's log; meanwhile, the node serves stale reads
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#node_degraded
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node cannot commit writes or read the current state'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="node_degraded"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow|replica_stale"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow|replica_stale"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow|replica_stale", subject="cluster"}
        for: 5m
        labels:
          code: node_degraded
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: check that the site's edges can reach each other at their --advertise-raft addresses
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#site_split
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}several edges of the site fetch from members, which multiplies its WAN traffic'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="site_split"})
        for: 5m
        labels:
          code: site_split
          severity: warning
      - alert: HoldfastEdgeSiteUnreachable
        annotations:
          description: start the site's edges, or repair its link, or the link's MTU if the peer port is open; meanwhile, only stale reads work there
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#site_unreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the site''s edges have no contact with the cluster'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="site_unreachable"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|foreign_node|readmission_needed|node_refused"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|foreign_node|readmission_needed|node_refused"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|foreign_node|readmission_needed|node_refused", subject="cluster"}
        for: 10m
        labels:
          code: site_unreachable
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: set LimitAS (ulimit -v) to unlimited
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#address_space_low
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node has little address space to map its state file'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="address_space_low"})
        for: 5m
        labels:
          code: address_space_low
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: delete keys, or raise --max-data-size on all voters
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#data_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the data has reached --max-data-size, so writes that add data fail'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="data_full"})
        for: 1m
        labels:
          code: data_full
          severity: critical
      - alert: HoldfastSharedResourceNearlyFull
        annotations:
          description: limit the writer with holdfast quota set --bytes-per-hour, or raise --history-bytes
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#history_nearly_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}history is nearly full; at 100%, undo reaches back less far than --history-age'
        expr: |-
          (topk by (job, subject) (1, label_replace(holdfast_usage_largest_ratio > bool 0, "subject", "$1", "resource", "(?:hourly-quota:)?(.*)") or label_join((holdfast_usage_largest_ratio > bool 0) * on (job, instance) group_left (subject) instance:holdfast_node:info, "subject", " at ", "resource", "subject")) * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="history_nearly_full"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="history_nearly_full"}))
        for: 1m
        labels:
          code: history_nearly_full
          severity: warning
      - alert: HoldfastSharedResourceNearlyFull
        annotations:
          description: wait until earlier writes are an hour old, or have an operator raise the quota
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#hourly_quota_nearly_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the writes under the prefix are close to their hourly quota'
        expr: |-
          (topk by (job, subject) (1, label_replace(holdfast_usage_largest_ratio > bool 0, "subject", "$1", "resource", "(?:hourly-quota:)?(.*)") or label_join((holdfast_usage_largest_ratio > bool 0) * on (job, instance) group_left (subject) instance:holdfast_node:info, "subject", " at ", "resource", "subject")) * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="hourly_quota_nearly_full"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="hourly_quota_nearly_full"}))
        for: 1m
        labels:
          code: hourly_quota_nearly_full
          severity: warning
      - alert: HoldfastFileDescriptorsLow
        annotations:
          description: raise LimitNOFILE (ulimit -n), or find the client that leaves connections open
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#open_files_low
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node may run out of file descriptors, and then rejects clients'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="open_files_low"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="open_files_low"}))
        for: 5m
        labels:
          code: open_files_low
          severity: warning
      - alert: HoldfastQuotaNearlyFull
        annotations:
          description: delete keys, or raise the limit with holdfast quota set
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#quota_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the quota is at least 95% used, so writes under the prefix fail or will soon fail'
        expr: label_replace(max without (edge) (job_subject:holdfast_condition:max{code="quota_full"}), "prefix", "$1", "subject", "(.*)")
        for: 5m
        labels:
          code: quota_full
          severity: warning
      - alert: HoldfastQuotaNearlyFull
        annotations:
          description: delete keys, or raise the limit with holdfast quota set
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#quota_nearly_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the quota is at least 80% used'
        expr: label_replace(max without (edge) (job_subject:holdfast_condition:max{code="quota_nearly_full"}), "prefix", "$1", "subject", "(.*)")
        for: 5m
        labels:
          code: quota_nearly_full
          severity: warning
      - alert: HoldfastSharedResourceNearlyFull
        annotations:
          description: see its users with holdfast top --all, and have the largest use less, or enlarge the resource
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#resource_nearly_full
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a resource that all clients share is running short'
        expr: |-
          (topk by (job, subject) (1, label_replace(holdfast_usage_largest_ratio > bool 0, "subject", "$1", "resource", "(?:hourly-quota:)?(.*)") or label_join((holdfast_usage_largest_ratio > bool 0) * on (job, instance) group_left (subject) instance:holdfast_node:info, "subject", " at ", "resource", "subject")) * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="resource_nearly_full"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="resource_nearly_full"}))
        for: 1m
        labels:
          code: resource_nearly_full
          severity: warning
      - alert: HoldfastClockSkew
        annotations:
          description: set the clock that is wrong, and run NTP on its host
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#clock_wrong
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s clock disagrees with the cluster''s'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="clock_wrong"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="clock_wrong"}))
        for: 10m
        labels:
          code: clock_wrong
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: try again; if the check keeps failing, read the leader's log
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#check_failed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a health check could not run, so problems may be missing from this list'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="check_failed"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum", subject="cluster"}
        for: 5m
        labels:
          code: check_failed
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: run holdfast status on the node to see why it cannot rejoin, or stop it with holdfast operator lockout add --site SITE --node NAME --force
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#dropped_node
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node is still running after being dropped from the cluster; such a node serves old data until it can rejoin'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="dropped_node"})
        for: 1m
        labels:
          code: dropped_node
          severity: critical
      - alert: HoldfastEdgeCloned
        annotations:
          description: stop one of the hosts, or add it as a new edge with a name of its own
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#edge_cloned
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}two running hosts use the edge''s identity, so no write can be confirmed at its site'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="edge_cloned"})
        for: 1m
        labels:
          code: edge_cloned
          severity: critical
      - alert: HoldfastEdgeUnreachable
        annotations:
          description: start the edge, or remove it with holdfast nodes remove
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#edge_unreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the edge is down or cut off, although other edges of its site are connected'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="edge_unreachable"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|site_unreachable|foreign_node|readmission_needed"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|site_unreachable|foreign_node|readmission_needed"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|site_unreachable|foreign_node|readmission_needed", subject="cluster"}
        for: 30m
        labels:
          code: edge_unreachable
          severity: info
      - alert: HoldfastWarning
        annotations:
          description: run holdfast rejoin on the node, which saves those writes for holdfast recover --from; to give them up, stop the node and run holdfast recover --dismiss; to undo an unwanted rebuild, run holdfast recover --reclaim
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#fenced_node
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node is from before a recovery, and may have the only copy of acknowledged writes'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="fenced_node"})
        for: 5m
        labels:
          code: fenced_node
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: if this cluster replaces that one, move the node's data directory away (keep it, as it may have later writes) and restart the node, with a new join token if it used one; otherwise correct its --join
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#foreign_node
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node is rejected for belonging to another cluster; such a node keeps serving that cluster''s data, and accepts tokens that were deleted here'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="foreign_node"})
        for: 1m
        labels:
          code: foreign_node
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: correct the node's flags or join token and start it again, or stop it
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#join_rejected
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a new node has tried to join, and was rejected'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="join_rejected"})
        for: 5m
        labels:
          code: join_rejected
          severity: warning
      - alert: HoldfastLearnerUnreachable
        annotations:
          description: check that the learner and the voters are running, and repair the link between them, or its MTU if the peer port is open; meanwhile, only stale reads work there
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#learner_unreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the learner has no contact with a leader'
        expr: |-
          label_replace(max without (edge) (job_subject:holdfast_condition:max{code="learner_unreachable"}), "learner", "$1", "subject", "(.*)")
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|site_unreachable|foreign_node|readmission_needed|certificate_invalid|node_refused"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|site_unreachable|foreign_node|readmission_needed|certificate_invalid|node_refused"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|site_unreachable|foreign_node|readmission_needed|certificate_invalid|node_refused", subject="cluster"}
        for: 5m
        labels:
          code: learner_unreachable
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: run the node at only one of the two addresses; to test a backup, use holdfast recover --drill
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#member_copied
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}two processes run with the node''s identity, and one of them is rejected'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="member_copied"})
        for: 5m
        labels:
          code: member_copied
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: read the logs of both nodes, because either may be at fault; meanwhile, keep this node's data
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#node_refused
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}another node rejects this node'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="node_refused"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"certificate_invalid|foreign_node|fenced_node|dropped_node"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"certificate_invalid|foreign_node|fenced_node|dropped_node"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"certificate_invalid|foreign_node|fenced_node|dropped_node", subject="cluster"}
        for: 1m
        labels:
          code: node_refused
          severity: critical
      - alert: HoldfastNodeNotReady
        annotations:
          description: start the voters, and check the node's --join, --bootstrap-expect and data volume
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#not_joined
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node has not joined a cluster yet'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="not_joined"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="not_joined"}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"started_without_data|certificate_invalid|node_refused"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"started_without_data|certificate_invalid|node_refused"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"started_without_data|certificate_invalid|node_refused", subject="cluster"}
        for: 5m
        labels:
          code: not_joined
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: choose the site to keep, stop the nodes that follow the other, and run holdfast rejoin for each of them
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rival_home
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}two sites were promoted independently'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rival_home"})
        for: 1m
        labels:
          code: rival_home
          severity: critical
      - alert: HoldfastNodeNotReady
        annotations:
          description: mount its data volume and restart it, or start the voters that have data; if the data is lost, stop it and run holdfast recover
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#started_without_data
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the voter has started without its data, and waits for the cluster that has already formed'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="started_without_data"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="started_without_data"}))
        for: 5m
        labels:
          code: started_without_data
          severity: warning
      - alert: HoldfastVoterMissing
        annotations:
          description: start the node or repair its network link; if its host or disk is lost for good, replace the node
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#voter_unreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the voter is down or cut off'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="voter_unreachable"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum", subject="cluster"}
        for: 2m
        labels:
          code: voter_unreachable
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: run holdfast recover to review and apply them, or holdfast recover --dismiss to give them up
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#changes_set_aside
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node has set aside changes that the cluster may have lost'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="changes_set_aside"})
        for: 5m
        labels:
          code: changes_set_aside
          severity: warning
      - alert: HoldfastNodeNotReady
        annotations:
          description: read the node's log; for a new node, start the other voters, and check --join and --bootstrap-expect
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#node_not_ready
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node is not ready to serve clients'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="node_not_ready"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="node_not_ready"}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost", subject="cluster"}
        for: 5m
        labels:
          code: node_not_ready
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: read the node's log; holdfast nodes log NAME shows that of an edge
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#node_problem
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a node that runs another version reports a problem'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="node_problem"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"disk_failed|disk_full|replica_corrupt"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"disk_failed|disk_full|replica_corrupt"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"disk_failed|disk_full|replica_corrupt", subject="cluster"}
        for: 10m
        labels:
          code: node_problem
          severity: warning
      - alert: HoldfastCopyWrong
        annotations:
          description: make sure that the node can reach another member to repair it, and check the disk
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_corrupt
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s replica is corrupt, so reads of some keys may fail'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="replica_corrupt", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="replica_corrupt", edge=""}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"replica_replacing"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"replica_replacing"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"replica_replacing", subject="cluster"}
        for: 1m
        labels:
          code: replica_corrupt
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: make sure that the node can reach another member to repair it, and check the disk
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_corrupt
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s replica is corrupt, so reads of some keys may fail'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="replica_corrupt", edge="true"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"replica_replacing"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"replica_replacing"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"replica_replacing", subject="cluster"}
        for: 10m
        labels:
          code: replica_corrupt
          severity: warning
      - alert: HoldfastCopyWrong
        annotations:
          description: wait for the node to repair itself with a full state transfer; unless the voters' disks were reverted, keep its log and report the bug
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_diverged
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s replica differs from the leader''s'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="replica_diverged", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="replica_diverged", edge=""}))
        for: 1m
        labels:
          code: replica_diverged
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: wait for the node to repair itself with a full state transfer; unless the voters' disks were reverted, keep its log and report the bug
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_diverged
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s replica differs from the leader''s'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="replica_diverged", edge="true"})
        for: 10m
        labels:
          code: replica_diverged
          severity: warning
      - alert: HoldfastDiskDown
        annotations:
          description: make sure that the learner can reach the voters and has room for a second copy; it then recovers by itself, so keep its data directory
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_replacing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the learner is replacing its corrupt or outdated replica, and gets no updates until then'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="replica_replacing", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="replica_replacing", edge=""}))
        for: 1m
        labels:
          code: replica_replacing
          severity: critical
      - alert: HoldfastEdgeProblem
        annotations:
          description: make sure that the learner can reach the voters and has room for a second copy; it then recovers by itself, so keep its data directory
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_replacing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the learner is replacing its corrupt or outdated replica, and gets no updates until then'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="replica_replacing", edge="true"})
        for: 10m
        labels:
          code: replica_replacing
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: keep the edge connected until it has synchronized
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_rolled_back
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the edge is ahead of the recovered cluster'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="replica_rolled_back"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"prefixes_lost|disk_full|disk_failed"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"prefixes_lost|disk_full|disk_failed"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"prefixes_lost|disk_full|disk_failed", subject="cluster"}
        for: 10m
        labels:
          code: replica_rolled_back
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          description: repeat the lost change of the site's policy
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#prefixes_lost
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the edge serves stale keys, because a recovery lost their prefixes'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="prefixes_lost"})
        for: 10m
        labels:
          code: prefixes_lost
          severity: warning
      - alert: HoldfastCopyStale
        annotations:
          description: check the node's link, --wan-rate and --catchup-rate
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_stale
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s replica is stale'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="replica_stale", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="replica_stale", edge=""}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow", subject="cluster"}
        for: 2m
        labels:
          code: replica_stale
          severity: warning
      - alert: HoldfastEdgeStale
        annotations:
          description: check the node's link, --wan-rate and --catchup-rate
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replica_stale
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node''s replica is stale'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="replica_stale", edge="true"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|voter_unreachable|learner_unreachable|site_unreachable|edge_unreachable|not_joined|link_faulty|replication_stalled|disk_failed|disk_full|certificate_invalid|node_refused|fenced_node|started_without_data|replica_diverged|replica_corrupt|replica_replacing|replication_paused|prefixes_lost|node_not_ready|disk_slow", subject="cluster"}
        for: 10m
        labels:
          code: replica_stale
          severity: warning
      - alert: HoldfastCopyStale
        annotations:
          description: run holdfast replica resume against the node when the pause is no longer needed
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replication_paused
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}replication to the node is paused'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="replication_paused", edge=""})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="replication_paused", edge=""}))
        for: 2m
        labels:
          code: replication_paused
          severity: warning
      - alert: HoldfastEdgeStale
        annotations:
          description: run holdfast replica resume against the node when the pause is no longer needed
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replication_paused
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}replication to the node is paused'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="replication_paused", edge="true"})
        for: 10m
        labels:
          code: replication_paused
          severity: warning
      - alert: HoldfastReplicationStalled
        annotations:
          description: read the logs of the leader and the node
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#replication_stalled
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node responds, but its Raft log does not advance'
        expr: |-
          (instance:holdfast_node:info * on (job, subject) group_left (site) max without (edge) (job_subject:holdfast_condition:max{code="replication_stalled"})
          or on (job, subject) max without (edge) (job_subject:holdfast_condition:max{code="replication_stalled"}))
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"no_quorum|link_faulty|disk_failed|disk_full"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"no_quorum|link_faulty|disk_failed|disk_full"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"no_quorum|link_faulty|disk_failed|disk_full", subject="cluster"}
        for: 1m
        labels:
          code: replication_stalled
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: make it available; if the voters' disks were reverted, run holdfast operator advance-revision now, and stop the earlier holders of locks
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#journals_unheard
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the leader grants locks without having heard from a backup or journal that could reveal a disk revert'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="journals_unheard"})
        for: 5m
        labels:
          code: journals_unheard
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: stop the earlier holders, and run holdfast operator lock-pause end
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#locks_paused
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}locks are paused, because holders from before a restore, a disk revert, a site promotion or the end of a mirror may still be running'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="locks_paused"})
        for: 5m
        labels:
          code: locks_paused
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: run holdfast operator lock-pause indefinite, stop the clients that may hold locks (holdfast backup journal recover --dry-run with the identity file lists those in a backup), and run holdfast operator lock-pause end
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#locks_unknown
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the locks in some lost writes are unknown'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="locks_unknown"})
        for: 5m
        labels:
          code: locks_unknown
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: stop their earlier holders; this warning ends an hour after the report
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#locks_unprotected
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}some locks were acquired in lost writes and reported too late, so they may have two holders'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="locks_unprotected"})
        for: 5m
        labels:
          code: locks_unprotected
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: stop the earlier holders, and run holdfast operator lock-pause end
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#locks_withheld
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}some locks are paused until an operator ends the pause, because their earlier holders may still be running'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="locks_withheld"})
        for: 5m
        labels:
          code: locks_withheld
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: run holdfast operator advance-revision --after-rev REVISION, or holdfast operator lock-pause end if the cluster never had that revision
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#revision_unreached
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a lost revision exceeds the limits for automatic jumps, so fencing tokens may go back'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="revision_unreached"})
        for: 1m
        labels:
          code: revision_unreached
          severity: critical
      - alert: HoldfastCritical
        annotations:
          description: set the mode again with holdfast acl mode; if the tokens were lost too, first restart a voter with --acl and run holdfast acl bootstrap
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#acl_mode_lost
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a promotion or a disk revert has lost the ACL mode'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="acl_mode_lost"})
        for: 1m
        labels:
          code: acl_mode_lost
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: once all clients have tokens, run holdfast acl mode deny
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#acl_modes_differ
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}only some nodes deny requests by default'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="acl_modes_differ"})
        for: 5m
        labels:
          code: acl_modes_differ
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: with a management token, run holdfast acl mode deny, or holdfast acl mode off if this is intended
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#acls_assumed_off
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the cluster has ACL tokens, but serves all keys without one, because its voters were upgraded without --acl'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="acls_assumed_off"})
        for: 5m
        labels:
          code: acls_assumed_off
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: upgrade the node, or restart it with --acl
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#acls_ignored
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a node does not enforce the cluster''s ACLs'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="acls_ignored"})
        for: 1m
        labels:
          code: acls_ignored
          severity: critical
      - alert: HoldfastCritical
        annotations:
          description: give it narrower policies and roles with holdfast acl token update anonymous, and then review holdfast acl token list
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#anonymous_management
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the anonymous token has acl = "write", so any client can create tokens and read every key'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="anonymous_management"})
        for: 1m
        labels:
          code: anonymous_management
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: create it, or correct the rule with holdfast acl binding-rule update
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#binding_missing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}logins do not get a role or policy that is bound to them'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="binding_missing"})
        for: 5m
        labels:
          code: binding_missing
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: restore the node's link, repair its disk, and resume it if it is paused
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#revocations_unsaved
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node has not stored some changes of tokens or policies'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="revocations_unsaved"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"disk_failed|disk_full"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"disk_failed|disk_full"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"disk_failed|disk_full", subject="cluster"}
        for: 5m
        labels:
          code: revocations_unsaved
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: give all members of the site the same security flags
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#safeguards_differ
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node lacks a safeguard that another member of its site has'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="safeguards_differ"})
        for: 5m
        labels:
          code: safeguards_differ
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: list them with holdfast operator lost-security, repeat the changes, and then run that command with --acknowledge
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#security_changes_lost
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a promotion or a disk revert may have undone the deletion or a change of security settings'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="security_changes_lost"})
        for: 1m
        labels:
          code: security_changes_lost
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: set the policy's prefixes again with holdfast sites set --prefix
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#site_policy_lost
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a promotion or a disk revert has lost a narrower policy of the site, whose edges keep their narrower prefixes'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="site_policy_lost"})
        for: 5m
        labels:
          code: site_policy_lost
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: unless you are promoting its site, restart the node with a learner's join token or certificate, and then replace the secret or revoke the old certificate
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#site_unconfined
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the node has the cluster secret or a voter''s certificate'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="site_unconfined"})
        for: 5m
        labels:
          code: site_unconfined
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: check the site's name and labels against holdfast sites policies; if this is intended, run holdfast sites set SITE --no-keys
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#site_without_keys
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the site''s edges hold no keys'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="site_without_keys"})
        for: 5m
        labels:
          code: site_without_keys
          severity: warning
      - alert: HoldfastVersionsDiffer
        annotations:
          description: finish the rolling upgrade
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#versions_differ
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the members run different versions'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="versions_differ"})
        for: 1h
        labels:
          code: versions_differ
          severity: info
      - alert: HoldfastBackupCheckFailed
        annotations:
          description: save a snapshot file now, and then repair the backup's files, or give its writer the missing disk space or key
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_check_failed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup''s trial restore has failed'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="backup_check_failed"})
        for: 0s
        labels:
          code: backup_check_failed
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: keep the earlier keys in that file until their files have expired, and check again with holdfast backup set
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_key_missing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup''s identity file lacks a secret key that earlier points in time need'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="backup_key_missing"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"backup_check_failed"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"backup_check_failed"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"backup_check_failed", subject="cluster"}
        for: 5m
        labels:
          code: backup_key_missing
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: make that location writable for the nodes, which keep trying; if it is gone for good, run holdfast backup acknowledge backup
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_move_unrecorded
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}an earlier location of the backup still appears to be current'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="backup_move_unrecorded"})
        for: 5m
        labels:
          code: backup_move_unrecorded
          severity: warning
      - alert: HoldfastBackupNotChecked
        annotations:
          description: find the backup's writer with holdfast backup status, and read that node's log
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_not_checked
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup''s trial restore is overdue'
        expr: |-
          max without (edge) (job_subject:holdfast_condition:max{code="backup_not_checked"})
          unless on (job, subject) job_subject:holdfast_condition:max{code=~"journal_failing|required_journal_failing"}
          unless on (job, site) label_replace(job_subject:holdfast_condition:max{code=~"journal_failing|required_journal_failing"}, "site", "$1", "subject", "(.*)")
          unless on (job) job_subject:holdfast_condition:max{code=~"journal_failing|required_journal_failing", subject="cluster"}
        for: 1h
        labels:
          code: backup_not_checked
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: run holdfast backup set --to NEW_LOCATION, and set initial-backup to it on each voter; to run without a backup, remove the initial-backup settings and restart the voters
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_not_resumed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup has not been set up again since the cluster was rebuilt'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="backup_not_resumed"})
        for: 5m
        labels:
          code: backup_not_resumed
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: check that the backup's volume is mounted, and run holdfast backup set --to LOCATION with a new location on other storage
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_on_data_disk
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup would not survive the loss of the data disk'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="backup_on_data_disk"})
        for: 5m
        labels:
          code: backup_on_data_disk
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: to remove them sooner, run holdfast backup set --to NEW_LOCATION, and delete the old location once you no longer need its points in time
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_unencrypted
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup is only partly encrypted'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="backup_unencrypted"})
        for: 5m
        labels:
          code: backup_unencrypted
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: mount the same volume on all members, including the writer, and let each write to it; different user IDs need a common group and mode 2770
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#backup_unshared
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the members do not share the backup''s storage'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="backup_unshared"})
        for: 1m
        labels:
          code: backup_unshared
          severity: critical
      - alert: HoldfastCoverageLost
        annotations:
          description: find the cause and save a snapshot, then run holdfast backup acknowledge
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#coverage_lost
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}some points in time can no longer be restored'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="coverage_lost"})
        for: 0s
        labels:
          code: coverage_lost
          severity: critical
      - alert: HoldfastJournalBehind
        annotations:
          description: repair its location or start its writer before compaction drops the missing changes; holdfast backup journals shows its progress
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#journal_failing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup or journal does not protect the latest changes'
        expr: label_replace(max without (edge) (job_subject:holdfast_condition:max{code="journal_failing"}), "journal", "$1", "subject", "(.*)")
        for: 10m
        labels:
          code: journal_failing
          severity: warning
      - alert: HoldfastWarning
        annotations:
          description: upgrade that writer, and restore its files only with the new release
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#journal_writer_outdated
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the journal''s writer runs an older release than the cluster'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="journal_writer_outdated"})
        for: 5m
        labels:
          code: journal_writer_outdated
          severity: warning
      - alert: HoldfastJournalBehind
        annotations:
          description: repair its location or start its writer; holdfast backup status lists the prefixes that require it
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#required_journal_failing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a required backup or journal is not in sync, so writes may fail'
        expr: label_replace(max without (edge) (job_subject:holdfast_condition:max{code="required_journal_failing"}), "journal", "$1", "subject", "(.*)")
        for: 10m
        labels:
          code: required_journal_failing
          severity: warning
      - alert: HoldfastCritical
        annotations:
          description: start it with holdfast backup set or holdfast backup journal, or run holdfast backup require PREFIX --remove
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#required_journal_missing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a required backup or journal does not exist, so writes under the prefix fail'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="required_journal_missing"})
        for: 1m
        labels:
          code: required_journal_missing
          severity: critical
      - alert: HoldfastWarning
        annotations:
          description: run holdfast recover, and repeat the changes of settings, such as revocations, that it names; to give up the rest, run holdfast recover --dismiss
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#writes_unrecovered
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the backup or journal has writes that the cluster lost in a disk revert or a site promotion'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="writes_unrecovered"})
        for: 5m
        labels:
          code: writes_unrecovered
          severity: warning
      - alert: HoldfastJobTroubled
        annotations:
          description: fix the cause, which holdfast copy jobs show ID explains; resume a failed job with holdfast copy jobs resume, or stop it with holdfast copy jobs end
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#job_troubled
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the job has failed, is blocked or is falling behind'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="job_troubled"})
        for: 10m
        labels:
          code: job_troubled
          severity: warning
      - alert: HoldfastRolloutHalted
        annotations:
          description: see holdfast rollout status ID, and then repair the sites or roll out a corrected version
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rollout_failing
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the version of a completed rollout is failing'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rollout_failing"})
        for: 1m
        labels:
          code: rollout_failing
          severity: warning
      - alert: HoldfastRolloutHalted
        annotations:
          description: see holdfast rollout status ID, and then roll out a corrected version or delete the rollout
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rollout_halted
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a site''s failure has halted the rollout, and not all sites work with their previous version'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rollout_halted"})
        for: 1m
        labels:
          code: rollout_halted
          severity: warning
      - alert: HoldfastRolloutHalted
        annotations:
          description: see holdfast rollout status ID, and then roll out a corrected version or delete the rollout
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rollout_rolled_back
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}a site''s failure has halted the rollout, and all sites have their previous version back'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rollout_rolled_back"})
        for: 1m
        labels:
          code: rollout_rolled_back
          severity: warning
      - alert: HoldfastRolloutWaiting
        annotations:
          description: see holdfast rollout status ID, and then fix the cause, or approve or roll back the rollout
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rollout_stalled
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the rollout has waited for reports or an approval for more than 30 minutes'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rollout_stalled"})
        for: 1m
        labels:
          code: rollout_stalled
          severity: warning
      - alert: HoldfastRolloutWaiting
        annotations:
          description: see holdfast rollout status ID, and then fix the cause, or resume or roll back the rollout
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/conditions.md#rollout_waiting
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}{{ if and $labels.subject (ne $labels.subject $labels.site) }}{{ $labels.subject }}: {{ end }}the rollout is paused, or has sites that it has yet to write'
        expr: max without (edge) (job_subject:holdfast_condition:max{code="rollout_waiting"})
        for: 30m
        labels:
          code: rollout_waiting
          severity: warning
