# Generated from deploy/monitoring/source.yaml by `make monitoring`.
groups:
  - name: holdfast
    rules:
      - record: job_route:holdfast_http_requests:rate5m
        expr: sum by (job, route) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[5m]))
      - record: instance:holdfast_http_errors_per_request:ratio_rate10m
        expr: sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*", code=~"5.."}[10m]) or -rate(holdfast_http_quota_rejections_total[10m])) / sum by (job, instance) (rate(holdfast_http_request_seconds_count{route=~"/v1/.*"}[10m]))
      - record: instance:holdfast_write_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(holdfast_http_request_seconds_bucket{route=~"/v1/(kv.*|txn)", method!="GET", code!~"429|507"}[5m])))
      - alert: HoldfastNoLeader
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastnoleader
          summary: No voter knows of a leader, so writes fail.
        expr: max by (job) (holdfast_raft_known_leader and on (job, instance) holdfast_replica_status{mode!~"learner|edge"}) == 0
        for: 30s
        labels:
          severity: critical
      - alert: HoldfastMetricsAbsent
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastmetricsabsent
          summary: Prometheus has no metrics from any node of the cluster.
        expr: (group by (job) (max_over_time(holdfast_ready[1d])) unless group by (job) (holdfast_ready)) or on () absent(holdfast_ready)
        for: 2m
        labels:
          severity: critical
      - alert: HoldfastNodeDown
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastnodedown
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}Prometheus cannot scrape a node.'
        expr: ((up{job=~".*holdfast.*"} == 0) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (up{job=~".*holdfast.*"} == 0)
        for: 2m
        labels:
          severity: critical
      - alert: HoldfastVoterMissing
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastvotermissing
          summary: At least one voter is not working.
        expr: max by (job) (holdfast_raft_voters and holdfast_raft_leader == 1) > count by (job) (holdfast_replica_status{mode!~"learner|edge", status=~"level|catching-up"})
        for: 5m
        labels:
          severity: critical
      - alert: HoldfastNodeNotReady
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastnodenotready
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node is running but is not ready to serve requests.'
        expr: ((holdfast_ready == 0) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_ready == 0)
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastLinkFaulty
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastlinkfaulty
          summary: A network link between two nodes does not deliver full-size messages.
        expr: max by (job, from, to) (holdfast_link_faulty)
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastFrequentElections
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastfrequentelections
          summary: The leader changed more than six times in 15 minutes.
        expr: max by (job) (increase(holdfast_raft_leader_changes_total[15m])) > 6
        for: 0s
        labels:
          severity: warning
      - alert: HoldfastReplicationStalled
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastreplicationstalled
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}The leader had to restart replication to a member.'
        expr: ((increase(holdfast_replication_unblocked_total[15m]) > 0) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (increase(holdfast_replication_unblocked_total[15m]) > 0)
        for: 0s
        labels:
          severity: warning
      - alert: HoldfastCopyStale
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastcopystale
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s replica may be more than 30 seconds out of date.'
        expr: ((holdfast_replica_staleness_seconds > 30 or (holdfast_replica_running unless holdfast_replica_staleness_seconds)) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_replica_staleness_seconds > 30 or (holdfast_replica_running unless holdfast_replica_staleness_seconds))
        for: 2m
        labels:
          severity: warning
      - alert: HoldfastLearnerUnreachable
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastlearnerunreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}The leader cannot reach a learner.'
        expr: max by (job, site, learner) (holdfast_learner_status{status="unreachable"})
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastLearnerLosingLog
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastlearnerlosinglog
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A learner is so far behind that it will soon need a state transfer.'
        expr: max by (job, site, learner) (holdfast_learner_log_used_ratio) > 0.8
        for: 5m
        labels:
          severity: info
      - alert: HoldfastEdgeSiteUnreachable
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastedgesiteunreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A site has edges, but none of them is connected to a member.'
        expr: max by (job, site) (holdfast_edge_site_unreachable)
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastEdgeUnreachable
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastedgeunreachable
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}An edge is not connected, although other edges of its site are.'
        expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble="unreachable"})
        for: 30m
        labels:
          severity: info
      - alert: HoldfastEdgeStale
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastedgestale
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}An edge is connected, but is paused, or its replica may be more than 30 seconds out of date.'
        expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble=~"stale|paused"})
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastEdgeProblem
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastedgeproblem
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}An edge reports a problem of its host.'
        expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble="problem"})
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastEdgeCloned
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastedgecloned
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}Two hosts use the identity of one edge, so no write can be confirmed at its site.'
        expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble="cloned"})
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastCopyWrong
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastcopywrong
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s replica is corrupt or has diverged, and has not been repaired.'
        expr: ((holdfast_replica_diverged + holdfast_damaged_ranges > 0) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_replica_diverged + holdfast_damaged_ranges > 0)
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastDiskDown
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastdiskdown
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s disk has failed or is stalled.'
        expr: ((holdfast_disk_failed + holdfast_disk_stalled > 0) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_disk_failed + holdfast_disk_stalled > 0)
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastDiskSlow
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastdiskslow
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s writes to its Raft log are slow.'
        expr: ((holdfast_disk_slow == 1) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_disk_slow == 1)
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastDiskFull
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastdiskfull
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s disk is full.'
        expr: ((holdfast_disk_full == 1) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_disk_full == 1)
        for: 1m
        labels:
          severity: critical
      - alert: HoldfastDiskFilling
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastdiskfilling
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s disk has less than 1 GiB free, or will be full within two days.'
        expr: ((holdfast_disk_free_bytes < 2^30 or (predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h)) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_disk_free_bytes < 2^30 or (predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h))
        for: 30m
        labels:
          severity: warning
      - alert: HoldfastQuotaNearlyFull
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastquotanearlyfull
          summary: The keys under a prefix use 80% or more of their quota.
        expr: max by (job, prefix) (holdfast_quota_used_ratio) >= 0.8
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastSharedResourceNearlyFull
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastsharedresourcenearlyfull
          summary: A resource that all clients share is 80% or more used, and the label owner names its largest user.
        expr: holdfast_usage_largest_ratio and on (job, instance, resource) holdfast_usage_ratio >= 0.8
        for: 1m
        labels:
          severity: warning
      - alert: HoldfastRequestsFail
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastrequestsfail
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}More than 5% of a node''s API requests fail with a server error.'
        expr: ((instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05)
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastFileDescriptorsLow
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastfiledescriptorslow
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node uses more than 60% of its file descriptors, and may soon reject connections.'
        expr: ((process_open_fds / process_max_fds > 0.6 and on (job, instance) holdfast_ready) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (process_open_fds / process_max_fds > 0.6 and on (job, instance) holdfast_ready)
        for: 5m
        labels:
          severity: warning
      - alert: HoldfastCertificateExpiring
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastcertificateexpiring
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s TLS certificate expires within a week.'
        expr: ((holdfast_tls_certificate_expires_timestamp_seconds - time() < 7 * 86400) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_tls_certificate_expires_timestamp_seconds - time() < 7 * 86400)
        for: 15m
        labels:
          severity: critical
      - alert: HoldfastCertificateNotRenewed
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastcertificatenotrenewed
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node cannot load or obtain a new TLS certificate.'
        expr: ((holdfast_tls_certificate_problem == 1) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (holdfast_tls_certificate_problem == 1)
        for: 1h
        labels:
          severity: warning
      - alert: HoldfastNodeAwaitsReadmission
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastnodeawaitsreadmission
          summary: A learner or an edge cannot connect, because its certificate has expired.
        expr: max by (job) (holdfast_tls_nodes_awaiting_readmission) > 0
        for: 5m
        labels:
          severity: critical
      - alert: HoldfastClockSkew
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastclockskew
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A node''s clock differs from the Prometheus server''s by more than 5 seconds.'
        expr: ((abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5) * on (job, instance) group_left (site) topk by (job, instance) (1, group by (job, instance, site) (last_over_time(holdfast_node_info[1d])))) or on (job, instance) (abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5)
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastVersionsDiffer
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastversionsdiffer
          summary: The nodes run different versions of Holdfast.
        expr: count by (job) (count by (job, version) (holdfast_node_info)) > 1
        for: 1h
        labels:
          severity: info
      - alert: HoldfastJournalBehind
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastjournalbehind
          summary: A journal or the backup is not receiving the latest changes.
        expr: max by (job, journal) (holdfast_journal_level) == 0
        for: 10m
        labels:
          severity: warning
      - alert: HoldfastBackupCheckFailed
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastbackupcheckfailed
          summary: The trial restore of the backup failed.
        expr: max by (job) (holdfast_backup_check_failed) == 1
        for: 0s
        labels:
          severity: critical
      - alert: HoldfastCoverageLost
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastcoveragelost
          summary: Some points in time within the retention period can no longer be restored.
        expr: max by (job) (holdfast_coverage_losses) > 0
        for: 0s
        labels:
          severity: critical
      - alert: HoldfastBackupNotChecked
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastbackupnotchecked
          summary: The backup has had no trial restore for more than a day.
        expr: time() - max by (job) (holdfast_backup_check_timestamp_seconds) > 26 * 3600
        for: 1h
        labels:
          severity: warning
      - alert: HoldfastRolloutHalted
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastrollouthalted
          summary: '{{ with $labels.site }}Site {{ . }}: {{ end }}A failure at a site has halted a rollout, or a completed version is failing.'
        expr: max by (job) (holdfast_rollouts_halted) > 0 or max by (job) (holdfast_rollout_sites_failed) > 0
        for: 1m
        labels:
          severity: warning
      - alert: HoldfastRolloutWaiting
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastrolloutwaiting
          summary: A rollout has waited for reports or for an operator for more than 30 minutes.
        expr: max by (job) (holdfast_rollouts_waiting_seconds) > 1800
        for: 1m
        labels:
          severity: warning
      - alert: HoldfastJobTroubled
        annotations:
          runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastjobtroubled
          summary: A transfer or mirror job is waiting, or lags by more than five minutes.
        expr: max by (job) (holdfast_jobs_troubled) > 0 or max by (job) (holdfast_mirror_lag_seconds) > 300
        for: 10m
        labels:
          severity: warning
