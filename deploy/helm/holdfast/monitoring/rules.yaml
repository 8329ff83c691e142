# Made from deploy/monitoring/source.yaml by `make monitoring`.
groups:
  - name: holdfast
    rules:
      - record: job_route:holdfast_http_requests:rate5m
        expr: sum by (job, route) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[5m]))
      - record: instance:holdfast_http_errors_per_request:ratio_rate10m
        expr: sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*", code=~"5.."}[10m])) / sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[10m]))
      - record: instance:holdfast_write_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(holdfast_http_request_seconds_bucket{route=~"/v1/(kv.*|txn)", method!="GET"}[5m])))
      - alert: HoldfastNoLeader
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastnoleader
          summary: No voter knows a leader, so writes fail.
        expr: max by (job) (holdfast_raft_known_leader and on (job, instance) holdfast_replica_status{mode!="learner"}) == 0
        for: 30s
        labels:
          severity: critical
      - alert: HoldfastNodeDown
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastnodedown
          summary: A node does not answer Prometheus.
        expr: up{job=~".*holdfast.*"} == 0
        for: 2m
        labels:
          severity: critical
      - alert: HoldfastVoterMissing
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastvotermissing
          summary: Fewer voters work than the cluster has.
        expr: max by (job) (holdfast_raft_voters and holdfast_raft_leader == 1) > count by (job) (holdfast_replica_status{mode!="learner", status=~"level|catching-up"})
        for: 5m
        labels:
          severity: critical
      - alert: HoldfastNodeNotReady
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastnodenotready
          summary: A node runs, but may not serve.
        expr: holdfast_ready == 0
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastLinkFaulty
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastlinkfaulty
          summary: A link between two nodes does not carry full-size messages.
        expr: max by (job, from, to) (holdfast_link_faulty)
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastFrequentElections
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastfrequentelections
          summary: Leaders change more often than a rolling restart explains.
        expr: max by (job) (increase(holdfast_raft_leader_changes_total[15m])) > 6
        for: 0s
        labels:
          severity: warning
      - alert: HoldfastReplicationStalled
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastreplicationstalled
          summary: The leader had to restart replication.
        expr: increase(holdfast_replication_unblocked_total[15m]) > 0
        for: 0s
        labels:
          severity: warning
      - alert: HoldfastCopyStale
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastcopystale
          summary: A copy may be more than 30 s old.
        expr: holdfast_replica_staleness_seconds > 30 or (holdfast_replica_running unless holdfast_replica_staleness_seconds)
        for: 2m
        labels:
          severity: warning
      - alert: HoldfastLearnerUnreachable
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastlearnerunreachable
          summary: The leader does not hear from a learner.
        expr: max by (job, learner) (holdfast_learner_status{status="unreachable"})
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastLearnerLosingLog
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastlearnerlosinglog
          summary: A learner will soon need a copy instead of the log.
        expr: max by (job, learner) (holdfast_learner_log_used_ratio) > 0.8
        for: 5m
        labels:
          severity: info
      - alert: HoldfastCopyWrong
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastcopywrong
          summary: A copy is damaged or differs, and is not repaired.
        expr: holdfast_replica_diverged + holdfast_damaged_ranges > 0
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastDiskDown
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastdiskdown
          summary: A disk has failed or hangs.
        expr: holdfast_disk_failed + holdfast_disk_stalled > 0
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastDiskSlow
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastdiskslow
          summary: Appends to the log are slow.
        expr: holdfast_disk_slow == 1
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastDiskFull
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastdiskfull
          summary: A disk is full.
        expr: holdfast_disk_full == 1
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastDiskFilling
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastdiskfilling
          summary: A disk has less than 1 GiB free, or will be full in two days.
        expr: holdfast_disk_free_bytes < 2^30 or (predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h)
        for: 30m
        labels:
          severity: warning
      - alert: HoldfastRequestsFail
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastrequestsfail
          summary: A node fails more than one request in twenty.
        expr: instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastFileDescriptorsLow
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastfiledescriptorslow
          summary: A node will soon refuse connections.
        expr: process_open_fds / process_max_fds > 0.6 and on (job, instance) holdfast_ready
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastCertificateExpiring
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastcertificateexpiring
          summary: A node's certificate ends within a week.
        expr: holdfast_tls_certificate_expires_timestamp_seconds - time() < 7 * 86400
        for: 15m
        labels:
          severity: critical
      - alert: HoldfastCertificateNotRenewed
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastcertificatenotrenewed
          summary: A node cannot take up a new certificate.
        expr: holdfast_tls_certificate_problem == 1
        for: 1h
        labels:
          severity: warning
      - alert: HoldfastClockSkew
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastclockskew
          summary: A node's clock is more than 5 s from Prometheus'.
        expr: abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastVersionsDiffer
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastversionsdiffer
          summary: Nodes run different versions.
        expr: count by (job) (count by (job, version) (holdfast_node_info)) > 1
        for: 1h
        labels:
          severity: info
      - alert: HoldfastJournalBehind
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastjournalbehind
          summary: A journal, or the backup, does not get the latest changes.
        expr: max by (job, journal) (holdfast_journal_level) == 0
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastBackupCheckFailed
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastbackupcheckfailed
          summary: The backup's trial restore has failed.
        expr: max by (job) (holdfast_backup_check_failed) == 1
        for: 0s
        labels:
          severity: critical
      - alert: HoldfastCoverageLost
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastcoveragelost
          summary: Points in time can no longer be restored, though their retention has not ended.
        expr: max by (job) (holdfast_coverage_losses) > 0
        for: 0s
        labels:
          severity: critical
      - alert: HoldfastBackupNotChecked
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastbackupnotchecked
          summary: The backup has had no trial restore for a day.
        expr: time() - max by (job) (holdfast_backup_check_timestamp_seconds) > 26 * 3600
        for: 1h
        labels:
          severity: warning
      - alert: HoldfastJobTroubled
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/OPERATIONS.md#holdfastjobtroubled
          summary: A transfer or mirror waits, or is five minutes behind.
        expr: max by (job) (holdfast_jobs_troubled) > 0 or max by (job) (holdfast_mirror_lag_seconds) > 300
        for: 10m
        labels:
          severity: warning
