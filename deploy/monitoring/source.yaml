# The source of the alerting rules, the dashboards and the alert pages in docs/OPERATIONS.md, which `make
# monitoring` generates. Each Prometheus job is one cluster, and has "holdfast" in its name. Each alert needs
# a scenario in cluster-tests/alerts_linux_test.go.

records:
  - record: job_route:holdfast_http_requests:rate5m
    expr: sum by (job, route) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[5m]))
  - record: instance:holdfast_http_errors_per_request:ratio_rate10m
    expr: >-
      sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*", code=~"5.."}[10m]))
      / sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[10m]))
  - record: instance:holdfast_write_seconds:p99_rate5m
    expr: >-
      histogram_quantile(0.99, sum by (job, instance, le)
      (rate(holdfast_http_request_seconds_bucket{route=~"/v1/(kv.*|txn)", method!="GET"}[5m])))

alerts:
  - name: HoldfastNoLeader
    severity: critical
    expr: max by (job) (holdfast_raft_known_leader and on (job, instance) holdfast_replica_status{mode!="learner"}) == 0
    for: 30s
    summary: No voter knows a leader, so writes fail.
    cause: A majority of the voters is down, or they do not reach each other.
    remedy: "[Bring voters back](#a-majority-of-the-voters-is-gone), or mend the network between them."
  - name: HoldfastNodeDown
    severity: critical
    expr: up{job=~".*holdfast.*"} == 0
    for: 2m
    summary: A node does not answer Prometheus.
    cause: Its process or host is down, or Prometheus' token may not read the agent.
    remedy: Read its log and start it, or [replace it](#replace-move-or-remove-a-node). Stop no other voter meanwhile.
  - name: HoldfastVoterMissing
    severity: critical
    expr: >-
      max by (job) (holdfast_raft_voters and holdfast_raft_leader == 1)
      > count by (job) (holdfast_replica_status{mode!="learner", status=~"level|catching-up"})
    for: 5m
    summary: Fewer voters work than the cluster has.
    cause: One is down, cut off, or no target of Prometheus, such as a pod that finds no host.
    remedy: "`holdfast sites` names it. Bring it back, or [replace it](#replace-move-or-remove-a-node)."
  - name: HoldfastNodeNotReady
    severity: warning
    expr: holdfast_ready == 0
    for: 5m
    summary: A node runs, but may not serve.
    cause: It cannot get writes committed, is behind the leader, or has no complete replica or no working disk.
    remedy: "`holdfast status --ready` at that node says which. A new copy only needs time."
  - name: HoldfastLinkFaulty
    severity: warning
    expr: max by (job, from, to) (holdfast_link_faulty)
    for: 5m
    summary: A link between two nodes does not carry full-size messages.
    cause: One of the nodes is down, or a firewall, a wrong MTU or a lack of bandwidth is in the way.
    remedy: "`holdfast doctor` names the kind of fault. See [A link is faulty](#a-link-is-faulty)."
  - name: HoldfastFrequentElections
    severity: warning
    expr: max by (job) (increase(holdfast_raft_leader_changes_total[15m])) > 6
    summary: Leaders change more often than a rolling restart explains.
    cause: The voters' hosts are busy, or their disks or links slow.
    remedy: Give them processor time and disks of their own, or raise `--raft-multiplier`.
  - name: HoldfastReplicationStalled
    severity: warning
    expr: increase(holdfast_replication_unblocked_total[15m]) > 0
    summary: The leader had to restart replication.
    cause: A member answered, but [its log stood still](#something-stands-still).
    remedy: It mends itself. Report it, with the logs of the leader and the member.
  - name: HoldfastCopyStale
    severity: warning
    expr: holdfast_replica_staleness_seconds > 30 or (holdfast_replica_running unless holdfast_replica_staleness_seconds)
    for: 2m
    summary: A copy may be more than 30 s old.
    cause: Its [site is cut off](#a-site-is-cut-off), its line is too thin, or it is paused.
    remedy: Mend the line, raise `--wan-rate`, or run `holdfast replica resume`. It catches up by itself.
  - name: HoldfastLearnerUnreachable
    severity: warning
    expr: max by (job, learner) (holdfast_learner_status{status="unreachable"})
    for: 5m
    summary: The leader does not hear from a learner.
    cause: It is down, or its [site is cut off](#a-site-is-cut-off).
    remedy: Start it, or mend the line. [Remove](#replace-move-or-remove-a-node) one that is gone for good.
  - name: HoldfastLearnerLosingLog
    severity: info
    expr: max by (job, learner) (holdfast_learner_log_used_ratio) > 0.8
    for: 5m
    summary: A learner will soon need a copy instead of the log.
    cause: It lacks nearly all that the leader's log keeps.
    remedy: Bring it back, or raise `--log-retention` and `--log-retention-outage`.
  - name: HoldfastCopyWrong
    severity: critical
    expr: holdfast_replica_diverged + holdfast_damaged_ranges > 0
    for: 1m
    summary: A copy is damaged or differs, and is not repaired.
    cause: Its disk or memory has changed data, and no other member has given it anew.
    remedy: Let it reach another member, and [check its disk](#a-copy-is-damaged-or-differs).
  - name: HoldfastDiskDown
    severity: critical
    expr: holdfast_disk_failed + holdfast_disk_stalled > 0
    for: 1m
    summary: A disk has failed or hangs.
    cause: The disk, its controller or its network; or the data directory was moved.
    remedy: Read the kernel's log. If [it stays so](#a-disk-fails-hangs-or-is-slow), replace the disk and start the node empty.
  - name: HoldfastDiskSlow
    severity: warning
    expr: holdfast_disk_slow == 1
    for: 5m
    summary: Appends to the log are slow.
    cause: Others use the disk, or a cloud volume has used up its operations.
    remedy: Give the node a faster disk, or one of its own.
  - name: HoldfastDiskFull
    severity: critical
    expr: holdfast_disk_full == 1
    for: 1m
    summary: A disk is full.
    cause: Less than `--disk-reserve` is free.
    remedy: "[Delete keys, free some space or enlarge the disk](#a-disk-is-full); the node needs no restart."
  - name: HoldfastDiskFilling
    severity: warning
    expr: >-
      holdfast_disk_free_bytes < 2^30
      or (predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h)
    for: 30m
    summary: A disk has less than 1 GiB free, or will be full in two days.
    cause: Keys, history or others' files grow.
    remedy: Enlarge it, or lower `--history-bytes` and `--log-retention`.
  - name: HoldfastRequestsFail
    severity: warning
    expr: instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05
    for: 5m
    summary: A node fails more than one request in twenty.
    cause: Mostly it reaches no leader, or `--max-data-size` is reached.
    remedy: Set its `log-level` to `debug`, which needs no restart, and look the [errors](API.md#errors) up.
  - name: HoldfastFileDescriptorsLow
    severity: warning
    expr: process_open_fds / process_max_fds > 0.6 and on (job, instance) holdfast_ready
    for: 5m
    summary: A node will soon refuse connections.
    cause: Each stream and blocking query takes a descriptor, and clients get three quarters of them or more.
    remedy: Raise `LimitNOFILE`, or find the client that leaves connections open.
  - name: HoldfastCertificateExpiring
    severity: critical
    expr: holdfast_tls_certificate_expires_timestamp_seconds - time() < 7 * 86400
    for: 15m
    summary: A node's certificate ends within a week.
    cause: Nobody replaces its files, or it reaches no node with the secret.
    remedy: "[Renew it](TLS.md) before the others refuse the node."
  - name: HoldfastCertificateNotRenewed
    severity: warning
    expr: holdfast_tls_certificate_problem == 1
    for: 1h
    summary: A node cannot take up a new certificate.
    cause: Its files do not fit each other, or no node with the secret answers.
    remedy: Mend what `holdfast status` names. The old certificate stays in force meanwhile.
  - name: HoldfastClockSkew
    severity: warning
    expr: abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5
    for: 10m
    summary: A node's clock is more than 5 s from Prometheus'.
    cause: One of the two hosts is not synchronized.
    remedy: Run NTP. Consistency does not depend on it, but the ends of certificates and tokens, and the times in history do.
  - name: HoldfastVersionsDiffer
    severity: info
    expr: count by (job) (count by (job, version) (holdfast_node_info)) > 1
    for: 1h
    summary: Nodes run different versions.
    cause: An upgrade has stopped halfway.
    remedy: "[Finish it](#rolling-restart-and-upgrade); `holdfast sites` shows each version."
  - name: HoldfastJournalBehind
    severity: warning
    expr: max by (job, journal) (holdfast_journal_level) == 0
    for: 10m
    summary: A journal, or the backup, does not get the latest changes.
    cause: Its writer is down, or its place is full, away, or refuses the credentials.
    remedy: Fix the problem that `holdfast journals` shows before history ends, or [coverage is lost](BACKUP.md#lost-coverage).
  - name: HoldfastBackupCheckFailed
    severity: critical
    expr: max by (job) (holdfast_backup_check_failed) == 1
    summary: The backup's trial restore has failed.
    cause: Files are damaged or missing, or the node lacks the space or the key.
    remedy: Save a snapshot now. Then fix the problem that `holdfast backup status` shows; see [damaged files](BACKUP.md#damaged-or-missing-files).
  - name: HoldfastCoverageLost
    severity: critical
    expr: max by (job) (holdfast_coverage_losses) > 0
    summary: Points in time can no longer be restored, though their retention has not ended.
    cause: Files of the backup or a journal were deleted or damaged, or history was dropped before they had it.
    remedy: "`holdfast backup status` lists what is lost. Fix the cause, save a snapshot, and run `holdfast backup acknowledge`; see [lost coverage](BACKUP.md#lost-coverage)."
  - name: HoldfastBackupNotChecked
    severity: warning
    expr: time() - max by (job) (holdfast_backup_check_timestamp_seconds) > 26 * 3600
    for: 1h
    summary: The backup has had no trial restore for a day.
    cause: No node can write it, or the trial does not end.
    remedy: "`holdfast backup status` names the node: read its log."
  - name: HoldfastJobTroubled
    severity: warning
    expr: max by (job) (holdfast_jobs_troubled) > 0 or max by (job) (holdfast_mirror_lag_seconds) > 300
    for: 10m
    summary: A transfer or mirror waits, or is five minutes behind.
    cause: The other store is away, full or refuses its token, or the line is too thin.
    remedy: Mend what `holdfast jobs` names; [the job](CLUSTERS.md#jobs) goes on by itself.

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
      - {title: Oldest copy, unit: s, expr: "max(holdfast_replica_staleness_seconds{$here})"}
      - {title: Keys, expr: "max(holdfast_store_keys{$here})"}
      - {title: Data, unit: bytes, expr: "max(holdfast_store_data_bytes{$here})"}
    graphs:
      - {title: Requests, unit: reqps, legend: "{{route}}", expr: "job_route:holdfast_http_requests:rate5m{$here}"}
      - {title: Failed requests, unit: percentunit, expr: "instance:holdfast_http_errors_per_request:ratio_rate10m{$here} or on (instance) 0 * up{$here}"}
      - {title: "Writes, 99th percentile", unit: s, expr: "instance:holdfast_write_seconds:p99_rate5m{$here}"}
      - {title: Revisions applied, unit: ops, expr: "deriv(holdfast_revision{$here}[$__rate_interval])"}
      - {title: Who leads, expr: "holdfast_raft_leader{$here}"}
      - {title: Changes of leader in 15 minutes, expr: "increase(holdfast_raft_leader_changes_total{$here}[15m])"}
      - {title: Staleness, unit: s, expr: "holdfast_replica_staleness_seconds{$here}"}
      - {title: Log that learners lack, unit: bytes, legend: "{{learner}}", expr: "max by (learner) (holdfast_learner_lag_bytes{$here})"}
      - {title: "Of the log kept, learners lack", unit: percentunit, legend: "{{learner}}", expr: "max by (learner) (holdfast_learner_log_used_ratio{$here})"}
      - {title: Revisions that journals lack, legend: "{{journal}}", expr: "max by (journal) (holdfast_journal_lag_revisions{$here})"}
      - {title: Size of journals, unit: bytes, legend: "{{journal}}", expr: "max by (journal) (holdfast_journal_size_bytes{$here})"}
      - {title: Since the backup was checked, unit: s, legend: age, expr: "time() - max(holdfast_backup_check_timestamp_seconds{$here} != 0)"}
  - uid: holdfast-nodes
    title: Holdfast nodes
    variables: [job, instance]
    graphs:
      - {title: Append to the log, unit: s, expr: "holdfast_disk_append_seconds{$here}"}
      - {title: Free disk, unit: bytes, expr: "holdfast_disk_free_bytes{$here}"}
      - {title: State file, unit: bytes, expr: "holdfast_store_file_bytes{$here}"}
      - {title: Changes in history, expr: "holdfast_store_history_records{$here}"}
      - {title: Requests under way, expr: "holdfast_http_requests_in_flight{$here}"}
      - {title: Copies received, unit: Bps, expr: "rate(holdfast_copies_received_bytes_total{$here}[$__rate_interval])"}
      - {title: Processors, expr: "rate(process_cpu_seconds_total{$here}[$__rate_interval])"}
      - {title: Heap, unit: bytes, expr: "go_memstats_heap_inuse_bytes{$here}"}
      - {title: File descriptors, unit: percentunit, expr: "process_open_fds{$here} / process_max_fds{$here}"}
      - {title: Certificate ends in, unit: s, expr: "holdfast_tls_certificate_expires_timestamp_seconds{$here} - time()"}
      - {title: Clock offset, unit: s, expr: "holdfast_time_seconds{$here} - timestamp(holdfast_time_seconds{$here})"}
      - {title: Uptime, unit: s, expr: "time() - holdfast_start_time_seconds{$here}"}
