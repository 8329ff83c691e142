# `make monitoring` generates the alerting rules, the dashboards and two reference pages from this file and the
# kinds in internal/condition. Each Prometheus job is one cluster, and has "holdfast" in its name.

records:
  # The name (as the label subject) and the site of each target. The rule reads its own result to remember a node that is down.
  - record: instance:holdfast_node:info
    expr: >-
      (up >= bool 0) * on (job, instance) group_left (subject, site) topk by (job, instance) (1,
      label_replace(holdfast_node_info, "subject", "$1", "node", "(.*)")
      or on (job, instance) last_over_time(instance:holdfast_node:info[1h]))
  # One series for each condition, whichever nodes report it. The quorum needs the view from outside: a voter that
  # is cut off alone reports no_quorum while the others have a leader, and no voter can report it if all are down.
  - record: job_subject:holdfast_condition:group
    expr: >-
      topk by (job, code, subject) (1, group by (job, code, subject, site) (holdfast_condition
      unless (holdfast_condition{code="no_quorum"}
      and on (job) (holdfast_raft_leader == 1 unless on (job, instance) holdfast_condition{code="no_quorum"}))))
      or label_replace(label_replace(
      group by (job) (max by (job) (holdfast_raft_known_leader) == 0 and on (job) max_over_time(holdfast_raft_leader[1d]) == 1),
      "code", "no_quorum", "", ""), "subject", "cluster", "", "")
  # The same, with the label edge on the subjects that are neither scraped nor learners, if the cluster has edges.
  - record: job_subject:holdfast_condition:max
    expr: >-
      label_replace(job_subject:holdfast_condition:group and on (job) holdfast_edges > 0
      unless on (job, subject) instance:holdfast_node:info
      unless on (job, subject) label_replace(holdfast_learner_status, "subject", "$1", "learner", "(.*)"), "edge", "true", "", "")
      or on (job, code, subject) job_subject:holdfast_condition:group
  - record: job_route:holdfast_http_requests:rate5m
    expr: sum by (job, route) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[5m]))
  # A write over a quota is not a failure of the node. Older nodes do not count such writes.
  - record: instance:holdfast_http_errors_per_request:ratio_rate10m
    expr: >-
      sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*", code=~"5.."}[10m])
      or -rate(holdfast_http_quota_rejections_total[10m]))
      / sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[10m]))
  - record: instance:holdfast_write_seconds:p99_rate5m
    expr: >-
      histogram_quantile(0.99, sum by (job, instance, le)
      (rate(holdfast_http_request_seconds_bucket{route=~"/v1/(kv.*|txn)", method!="GET", code!~"429|507"}[5m])))

# Each kind of condition names its alert and the delay. Users route notifications by the name and the labels, which are set here:
#   node     adds the labels of the subject's scrape target, such as instance
#   subject  is a further label for the subject
#   join     adds the labels of these series, which have the value 1 and the label subject
#   edges    is the alert that fires instead if the subject is an edge
alerts:
  - {name: HoldfastCritical, severity: critical, for: 1m, summary: Raised by each critical condition that has no alert of its own.}
  - {name: HoldfastWarning, severity: warning, for: 5m, summary: Raised by each warning that has no alert of its own.}
  - {name: HoldfastNoLeader, severity: critical}
  - {name: HoldfastWritesFail, severity: critical}
  - {name: HoldfastVoterMissing, severity: critical}
  - {name: HoldfastNodeNotReady, severity: warning, node: true}
  - name: HoldfastLinkFaulty
    severity: warning
    join: >-
      topk by (job, subject) (1, group by (job, subject, from, to) (label_replace(holdfast_link_faulty, "subject", "$1", "to", "(.*)")
      or label_replace(holdfast_link_faulty, "subject", "$1", "from", "(.*)")))
  - {name: HoldfastReplicationStalled, severity: warning, node: true}
  - {name: HoldfastCopyStale, severity: warning, node: true, edges: HoldfastEdgeStale}
  - {name: HoldfastLearnerUnreachable, severity: warning, subject: learner}
  - {name: HoldfastEdgeSiteUnreachable, severity: warning}
  - {name: HoldfastEdgeUnreachable, severity: info}
  - {name: HoldfastEdgeStale, severity: warning, for: 10m}
  - {name: HoldfastEdgeProblem, severity: warning, for: 10m}
  - {name: HoldfastEdgeCloned, severity: critical}
  - {name: HoldfastCopyWrong, severity: critical, node: true, edges: HoldfastEdgeProblem}
  - {name: HoldfastDiskDown, severity: critical, node: true, edges: HoldfastEdgeProblem}
  - {name: HoldfastDiskSlow, severity: warning, node: true}
  - {name: HoldfastDiskFull, severity: critical, node: true, edges: HoldfastEdgeProblem}
  - {name: HoldfastQuotaNearlyFull, severity: warning, subject: prefix}
  - name: HoldfastSharedResourceNearlyFull
    severity: warning
    join: >-
      topk by (job, subject) (1, label_replace(holdfast_usage_largest_ratio > bool 0, "subject", "$1", "resource", "(?:hourly-quota:)?(.*)")
      or label_join((holdfast_usage_largest_ratio > bool 0) * on (job, instance) group_left (subject) instance:holdfast_node:info,
      "subject", " at ", "resource", "subject"))
  - {name: HoldfastFileDescriptorsLow, severity: warning, node: true}
  - {name: HoldfastCertificateExpiring, severity: critical, node: true, edges: HoldfastEdgeProblem}
  - {name: HoldfastCertificateNotRenewed, severity: warning, node: true, edges: HoldfastEdgeProblem}
  - {name: HoldfastNodeAwaitsReadmission, severity: critical}
  - {name: HoldfastVersionsDiffer, severity: info}
  - {name: HoldfastJournalBehind, severity: warning, subject: journal}
  - {name: HoldfastBackupCheckFailed, severity: critical}
  - {name: HoldfastCoverageLost, severity: critical}
  - {name: HoldfastBackupNotChecked, severity: warning}
  - {name: HoldfastRolloutHalted, severity: warning}
  - {name: HoldfastRolloutWaiting, severity: warning}
  - {name: HoldfastJobTroubled, severity: warning}

  # These alerts watch what only Prometheus can see. Each needs a case in rules_test.yaml, or a scenario in cluster-tests/monitoring.
  # absent() alone would miss one lost cluster among several, so the first part compares jobs with the last day.
  - name: HoldfastMetricsAbsent
    severity: critical
    expr: >-
      (group by (job) (max_over_time(holdfast_ready[1d])) unless group by (job) (holdfast_ready))
      or on () absent(holdfast_ready)
    for: 2m
    summary: Prometheus has no metrics from any node of the cluster.
    cause: >-
      All nodes are down, all pods are deleted or Pending, or Prometheus has lost its scrape targets or its ACL token.
      Most other alerts cannot fire without metrics.
    remedy: >-
      Check that the nodes are running, and then check the Targets page of Prometheus. See
      [Monitor a cluster](../operate/monitor.md). If you have shut down one of several clusters on purpose, silence the alert for its job.
      It resolves after one day.
  - name: HoldfastNodeDown
    node: true
    severity: critical
    expr: >-
      up{job=~".*holdfast.*"} == 0
      unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code=~"(voter|learner|edge)_unreachable"})
      unless on (job, instance) (instance:holdfast_node:info and on (job, site) job_subject:holdfast_condition:max{code="site_unreachable"})
    for: 2m
    summary: Prometheus cannot scrape a node, and no other alert reports it as unreachable.
    cause: The node's process or host is down, or the ACL token that Prometheus uses lacks `agent` read permission.
    remedy: >-
      Read the node's log and restart it, or [replace the node](../operate/members.md). Do not stop another
      voter until it is back.
  - name: HoldfastFrequentElections
    severity: warning
    expr: max by (job) (increase(holdfast_raft_leader_changes_total[15m])) > 6
    summary: The leader changed more than six times in 15 minutes.
    cause: >-
      The voters' hosts are overloaded, or their disks or network links are slow. A rolling restart causes fewer
      leader changes than this.
    remedy: Give the voters more CPU and dedicated disks, or raise `--raft-multiplier`.
  - name: HoldfastLearnerLosingLog
    severity: info
    expr: max by (job, site, learner) (holdfast_learner_log_used_ratio) > 0.8
    for: 5m
    summary: A learner is so far behind that it will soon need a state transfer.
    cause: The learner's lag is more than 80% of the log that the leader retains.
    remedy: Restart or reconnect the learner, or raise `--log-retention` and `--log-retention-outage`.
  - name: HoldfastDiskFilling
    node: true
    severity: warning
    expr: >-
      predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h
      unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code=~"disk_low|disk_full"})
    for: 30m
    summary: A node's disk will be full within two days.
    cause: The keys, the history, or other files on the same disk are growing.
    remedy: Enlarge the disk, or lower `--history-bytes` and `--log-retention`.
  - name: HoldfastRequestsFail
    node: true
    severity: warning
    expr: >-
      instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05
      unless on (job, instance) (holdfast_replica_status{mode=~"learner|edge"}
      and on (job) max_over_time(job_subject:holdfast_condition:max{code="no_quorum"}[10m]))
    for: 5m
    summary: More than 5% of a node's API requests fail with a server error.
    cause: Usually the node cannot reach a leader, or the data has reached `--max-data-size`. Writes over the quota of a prefix do not count.
    remedy: >-
      Set `log-level` to `debug` in the node's configuration file, which needs no restart. Look up the logged errors
      in [Error codes](errors.md).
  # The nodes take the voters' time as correct, so only a scrape reveals that a voter's clock is wrong.
  - name: HoldfastClockSkew
    node: true
    severity: warning
    expr: >-
      abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5
      unless on (job, instance) (instance:holdfast_node:info and on (job, subject) job_subject:holdfast_condition:max{code="clock_wrong"})
    for: 10m
    summary: A node's clock differs from the Prometheus server's by more than 5 seconds.
    cause: The clock of one of the two hosts is not synchronised.
    remedy: >-
      Run NTP on both hosts. Consistency does not depend on it, but the expiry of certificates and tokens and the
      timestamps in the history do.

# In a panel's expression, $here expands to the label matchers for the dashboard's variables. The legend
# defaults to the instance.
dashboards:
  - uid: holdfast-cluster
    title: Holdfast cluster
    variables: [job]
    stats:
      - {title: Leaders, expr: "sum(holdfast_raft_leader{$here})"}
      - {title: Voters, expr: "max(holdfast_raft_voters{$here})"}
      - {title: Nodes ready, expr: "sum(holdfast_ready{$here})"}
      - {title: Highest staleness, unit: s, expr: "max(holdfast_replica_staleness_seconds{$here})"}
      - {title: Keys, expr: "max(holdfast_store_keys{$here})"}
      - {title: Data size, unit: bytes, expr: "max(holdfast_store_data_bytes{$here})"}
    graphs:
      - {title: Requests, unit: reqps, legend: "{{route}}", expr: "job_route:holdfast_http_requests:rate5m{$here}"}
      - {title: Failed requests, unit: percentunit, expr: "instance:holdfast_http_errors_per_request:ratio_rate10m{$here} or on (instance) 0 * up{$here}"}
      - {title: Write latency (p99), unit: s, expr: "instance:holdfast_write_seconds:p99_rate5m{$here}"}
      - {title: Revisions applied, unit: ops, expr: "deriv(holdfast_revision{$here}[$__rate_interval])"}
      - {title: Leader, expr: "holdfast_raft_leader{$here}"}
      - {title: Leader changes in 15 minutes, expr: "increase(holdfast_raft_leader_changes_total{$here}[15m])"}
      - {title: Staleness, unit: s, expr: "holdfast_replica_staleness_seconds{$here}"}
      - {title: Learner lag, unit: bytes, legend: "{{learner}}", expr: "max by (learner) (holdfast_learner_lag_bytes{$here})"}
      - {title: Learner lag as a share of the retained log, unit: percentunit, legend: "{{learner}}", expr: "max by (learner) (holdfast_learner_log_used_ratio{$here})"}
      - {title: Shared resources used, unit: percentunit, legend: "{{resource}}", expr: "max by (resource) (holdfast_usage_ratio{$here})"}
      - {title: Quotas used, unit: percentunit, legend: "{{prefix}}", expr: "max by (prefix) (holdfast_quota_used_ratio{$here})"}
      - {title: Edges, legend: "{{state}}", expr: "max by (state) (holdfast_edges{$here})"}
      - {title: Edge sites that need attention, legend: "{{site}} {{trouble}}", expr: "max by (site, trouble) (holdfast_edge_site_troubled_edges{$here}) or max by (site) (holdfast_edge_site_unreachable{$here}) or on () 0 * max(holdfast_edges{$here})"}
      - {title: Journal lag in revisions, legend: "{{journal}}", expr: "max by (journal) (holdfast_journal_lag_revisions{$here})"}
      - {title: Journal size, unit: bytes, legend: "{{journal}}", expr: "max by (journal) (holdfast_journal_size_bytes{$here})"}
      - {title: Time since the last trial restore, unit: s, legend: age, expr: "time() - max(holdfast_backup_check_timestamp_seconds{$here} != 0)"}
  - uid: holdfast-nodes
    title: Holdfast nodes
    variables: [job, instance]
    graphs:
      - {title: Log append latency, unit: s, expr: "holdfast_disk_append_seconds{$here}"}
      - {title: Free disk space, unit: bytes, expr: "holdfast_disk_free_bytes{$here}"}
      - {title: State file size, unit: bytes, expr: "holdfast_store_file_bytes{$here}"}
      - {title: Changes in history, expr: "holdfast_store_history_records{$here}"}
      - {title: Requests in flight, expr: "holdfast_http_requests_in_flight{$here}"}
      - {title: State transfer traffic received, unit: Bps, expr: "rate(holdfast_copies_received_bytes_total{$here}[$__rate_interval])"}
      - {title: CPU cores used, expr: "rate(process_cpu_seconds_total{$here}[$__rate_interval])"}
      - {title: Heap in use, unit: bytes, expr: "go_memstats_heap_inuse_bytes{$here}"}
      - {title: File descriptors in use, unit: percentunit, expr: "process_open_fds{$here} / process_max_fds{$here}"}
      - {title: Time until the certificate expires, unit: s, expr: "holdfast_tls_certificate_expires_timestamp_seconds{$here} - time()"}
      - {title: Clock offset, unit: s, expr: "holdfast_time_seconds{$here} - timestamp(holdfast_time_seconds{$here})"}
      - {title: Uptime, unit: s, expr: "time() - holdfast_start_time_seconds{$here}"}
