# The source of the alerting rules, the dashboards and the runbook docs/reference/alerts.md, which `make
# monitoring` generates. Each Prometheus job is one cluster, and has "holdfast" in its name. Each alert needs
# a scenario in cluster-tests/monitoring/alerts_linux_test.go, or a case in rules_test.yaml. An alert with `node: true`
# is about one scraped node, and the generator adds the label of its site.

records:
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

alerts:
  - name: HoldfastNoLeader
    severity: critical
    expr: max by (job) (holdfast_raft_known_leader and on (job, instance) holdfast_replica_status{mode!~"learner|edge"}) == 0
    for: 30s
    summary: No voter knows of a leader, so writes fail.
    cause: A majority of the voters is down, or the voters cannot reach each other.
    remedy: >-
      Restart the failed voters, or repair the network between them. If a majority is permanently lost, see
      [Disaster recovery](../guides/disaster-recovery.md).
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
      [Monitor a cluster](../guides/monitor.md). If you have shut down one of several clusters on purpose, silence the alert for its job.
      It resolves after one day.
  - name: HoldfastNodeDown
    node: true
    severity: critical
    expr: up{job=~".*holdfast.*"} == 0
    for: 2m
    summary: Prometheus cannot scrape a node.
    cause: The node's process or host is down, or the ACL token that Prometheus uses lacks `agent` read permission.
    remedy: >-
      Read the node's log and restart it, or [replace the node](../guides/manage-members.md). Do not stop another
      voter until it is back.
  - name: HoldfastVoterMissing
    severity: critical
    expr: >-
      max by (job) (holdfast_raft_voters and holdfast_raft_leader == 1)
      > count by (job) (holdfast_replica_status{mode!~"learner|edge", status=~"level|catching-up"})
    for: 5m
    summary: At least one voter is not working.
    cause: >-
      A voter is down or cut off, or Prometheus has no target for it, for example because its pod cannot be scheduled.
    remedy: Run `holdfast nodes` to find the voter. Restart it, or [replace it](../guides/manage-members.md).
  - name: HoldfastNodeNotReady
    node: true
    severity: warning
    expr: holdfast_ready == 0
    for: 5m
    summary: A node is running but is not ready to serve requests.
    cause: >-
      The node cannot commit writes, lags behind the leader, has no complete replica yet, or has a failed disk.
    remedy: >-
      Run `holdfast status --ready` against the node to see the reason. If a state transfer is in progress, wait for
      it to finish.
  - name: HoldfastLinkFaulty
    severity: warning
    expr: max by (job, from, to) (holdfast_link_faulty)
    for: 5m
    summary: A network link between two nodes does not deliver full-size messages.
    cause: >-
      One of the nodes is down, a firewall blocks the peer port, the MTU is wrong, or the link has too little
      bandwidth.
    remedy: Run `holdfast doctor` to identify the fault. See [Troubleshooting](../guides/troubleshoot.md).
  - name: HoldfastFrequentElections
    severity: warning
    expr: max by (job) (increase(holdfast_raft_leader_changes_total[15m])) > 6
    summary: The leader changed more than six times in 15 minutes.
    cause: >-
      The voters' hosts are overloaded, or their disks or network links are slow. A rolling restart causes fewer
      leader changes than this.
    remedy: Give the voters more CPU and dedicated disks, or raise `--raft-multiplier`.
  - name: HoldfastReplicationStalled
    node: true
    severity: warning
    expr: increase(holdfast_replication_unblocked_total[15m]) > 0
    summary: The leader had to restart replication to a member.
    cause: The member kept responding, but its log stopped advancing.
    remedy: >-
      Replication recovers automatically. Report the problem as a bug, with the logs of the leader and the member.
  - name: HoldfastCopyStale
    node: true
    severity: warning
    expr: holdfast_replica_staleness_seconds > 30 or (holdfast_replica_running unless holdfast_replica_staleness_seconds)
    for: 2m
    summary: A node's replica may be more than 30 seconds out of date.
    cause: The node's site is cut off, its link has too little bandwidth, or replication to it is paused.
    remedy: >-
      Repair the link, raise `--wan-rate`, or run `holdfast replica resume`. The node then catches up automatically.
      See [Troubleshooting](../guides/troubleshoot.md).
  - name: HoldfastLearnerUnreachable
    severity: warning
    expr: max by (job, site, learner) (holdfast_learner_status{status="unreachable"})
    for: 5m
    summary: The leader cannot reach a learner.
    cause: The learner is down, or its site is cut off.
    remedy: >-
      Start the learner, or repair the link. If the learner is permanently lost,
      [remove it](../guides/manage-members.md).
  - name: HoldfastLearnerLosingLog
    severity: info
    expr: max by (job, site, learner) (holdfast_learner_log_used_ratio) > 0.8
    for: 5m
    summary: A learner is so far behind that it will soon need a state transfer.
    cause: The learner's lag is more than 80% of the log that the leader retains.
    remedy: Restart or reconnect the learner, or raise `--log-retention` and `--log-retention-outage`.
  - name: HoldfastEdgeSiteUnreachable
    severity: warning
    expr: max by (job, site) (holdfast_edge_site_unreachable)
    for: 10m
    summary: A site has edges, but none of them is connected to a member.
    cause: >-
      The site's link is down, all of its edges are stopped, or the members reject them. Edges that are running keep
      serving stale reads.
    remedy: >-
      Run `holdfast nodes --site SITE` to see the last contact, and `holdfast doctor` at one of the site's edges to see
      the reason. If the site is permanently closed, remove its edges with `holdfast nodes remove`.
  - name: HoldfastEdgeUnreachable
    severity: info
    expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble="unreachable"})
    for: 30m
    summary: An edge is not connected, although other edges of its site are.
    cause: The edge or its host is down, or it can reach neither its siblings nor a member.
    remedy: >-
      Run `holdfast nodes --site SITE` to find the edge. Start it, or remove it with `holdfast nodes remove`, because
      waiting for its site times out meanwhile.
  - name: HoldfastEdgeStale
    severity: warning
    expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble=~"stale|paused"})
    for: 10m
    summary: An edge is connected, but is paused, or its replica may be more than 30 seconds out of date.
    cause: >-
      An operator has paused the edge, the site's link has too little bandwidth, or the member that feeds it is cut off
      from the leader.
    remedy: >-
      Run `holdfast nodes --site SITE` to find the edge, and `holdfast nodes status NAME` to see its own view. If it is
      fetching its subset, wait for it to finish.
  - name: HoldfastEdgeProblem
    severity: warning
    expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble="problem"})
    for: 10m
    summary: An edge reports a problem of its host.
    cause: The edge cannot write its disk, its data is corrupt, or it cannot renew its certificate.
    remedy: Run `holdfast nodes --site SITE` to see the problem, and `holdfast nodes log NAME` for the details.
  - name: HoldfastEdgeCloned
    severity: critical
    expr: max by (job, site) (holdfast_edge_site_troubled_edges{trouble="cloned"})
    for: 1m
    summary: Two hosts use the identity of one edge, so no write can be confirmed at its site.
    cause: The edge's configuration or data directory was copied to a second host, or a host that was replaced is running again.
    remedy: >-
      Run `holdfast nodes --site SITE` to see the addresses of both hosts. Start one of them again with an empty data
      directory and a name of its own. See [Repair a cloned edge](../guides/add-edges.md#repair-a-cloned-edge).
  - name: HoldfastCopyWrong
    node: true
    severity: critical
    expr: holdfast_replica_diverged + holdfast_damaged_ranges > 0
    for: 1m
    summary: A node's replica is corrupt or has diverged, and has not been repaired.
    cause: >-
      A disk or memory fault has changed the data, and the node has not been able to fetch correct data from another
      member.
    remedy: >-
      Make sure that the node can reach another member, and check its disk and memory. See
      [Troubleshooting](../guides/troubleshoot.md).
  - name: HoldfastDiskDown
    node: true
    severity: critical
    expr: holdfast_disk_failed + holdfast_disk_stalled > 0
    for: 1m
    summary: A node's disk has failed or is stalled.
    cause: The disk, its controller or its storage network has failed, or the data directory was moved.
    remedy: >-
      Check the kernel log. If the disk does not recover, replace it and start the node with an empty data directory.
      See [Troubleshooting](../guides/troubleshoot.md).
  - name: HoldfastDiskSlow
    node: true
    severity: warning
    expr: holdfast_disk_slow == 1
    for: 5m
    summary: A node's writes to its Raft log are slow.
    cause: Other processes are using the disk, or a cloud volume has reached its IOPS limit.
    remedy: Give the node a faster or dedicated disk.
  - name: HoldfastDiskFull
    node: true
    severity: critical
    expr: holdfast_disk_full == 1
    for: 1m
    summary: A node's disk is full.
    cause: The free space is below `--disk-reserve`.
    remedy: >-
      Delete keys, free some space, or enlarge the disk. The node recovers without a restart. See
      [Troubleshooting](../guides/troubleshoot.md).
  - name: HoldfastDiskFilling
    node: true
    severity: warning
    expr: >-
      holdfast_disk_free_bytes < 2^30
      or (predict_linear(holdfast_disk_free_bytes[6h], 2 * 86400) < 0 and holdfast_disk_free_bytes offset 6h)
    for: 30m
    summary: A node's disk has less than 1 GiB free, or will be full within two days.
    cause: The keys, the history, or other files on the same disk are growing.
    remedy: Enlarge the disk, or lower `--history-bytes` and `--log-retention`.
  - name: HoldfastQuotaNearlyFull
    severity: warning
    expr: max by (job, prefix) (holdfast_quota_used_ratio) >= 0.8
    for: 5m
    summary: The keys under a prefix use 80% or more of their quota.
    cause: The keys or values under that prefix have grown. At 100%, writes that add to them fail with status 507.
    remedy: Have the owner of the prefix delete keys, or raise the quota with `holdfast quota set`.
  - name: HoldfastSharedResourceNearlyFull
    severity: warning
    expr: holdfast_usage_largest_ratio and on (job, instance, resource) holdfast_usage_ratio >= 0.8
    for: 1m
    summary: A resource that all clients share is 80% or more used, and the label owner names its largest user.
    cause: That user is about to be slowed down or rejected. If the resource is history, undo will soon reach back less far than `--history-age`.
    remedy: Run `holdfast top`. Have the owner use less, limit it with `holdfast quota set --bytes-per-hour`, or enlarge the resource.
  - name: HoldfastRequestsFail
    node: true
    severity: warning
    expr: instance:holdfast_http_errors_per_request:ratio_rate10m > 0.05
    for: 5m
    summary: More than 5% of a node's API requests fail with a server error.
    cause: Usually the node cannot reach a leader, or the data has reached `--max-data-size`. Writes over the quota of a prefix do not count.
    remedy: >-
      Set `log-level` to `debug` in the node's configuration file, which needs no restart. Look up the logged errors
      in [Error codes](errors.md).
  - name: HoldfastFileDescriptorsLow
    node: true
    severity: warning
    expr: process_open_fds / process_max_fds > 0.6 and on (job, instance) holdfast_ready
    for: 5m
    summary: A node uses more than 60% of its file descriptors, and may soon reject connections.
    cause: >-
      Each stream and blocking query uses a file descriptor. The node rejects new clients once they use their share,
      which is at least three quarters of the limit.
    remedy: Raise the limit (`LimitNOFILE` in the systemd unit), or find the client that leaves connections open.
  - name: HoldfastCertificateExpiring
    node: true
    severity: critical
    expr: holdfast_tls_certificate_expires_timestamp_seconds - time() < 7 * 86400
    for: 15m
    summary: A node's TLS certificate expires within a week.
    cause: >-
      With `--tls files`, the certificate files have not been replaced. With `--tls auto`, the node cannot reach any
      node that has the TLS secret.
    remedy: >-
      Renew the certificate before it expires, because other nodes will then reject this node. See
      [Enable TLS](../guides/enable-tls.md).
  - name: HoldfastCertificateNotRenewed
    node: true
    severity: warning
    expr: holdfast_tls_certificate_problem == 1
    for: 1h
    summary: A node cannot load or obtain a new TLS certificate.
    cause: The certificate, key and CA files do not match, or no node that has the TLS secret responds.
    remedy: >-
      Run `holdfast status` against the node, and fix the problem that it reports. Until then, the node keeps using
      its old certificate.
  - name: HoldfastNodeAwaitsReadmission
    severity: critical
    expr: max by (job) (holdfast_tls_nodes_awaiting_readmission) > 0
    for: 5m
    summary: A learner or an edge cannot connect, because its certificate has expired.
    cause: Its site was cut off for longer than the certificate lasted. The link works again.
    remedy: >-
      Run `holdfast operator readmit list`. If you still control the hosts,
      [readmit them](../guides/expired-certificates.md#readmit-a-site).
  - name: HoldfastClockSkew
    node: true
    severity: warning
    expr: abs(holdfast_time_seconds - timestamp(holdfast_time_seconds)) > 5
    for: 10m
    summary: A node's clock differs from the Prometheus server's by more than 5 seconds.
    cause: The clock of one of the two hosts is not synchronised.
    remedy: >-
      Run NTP on both hosts. Consistency does not depend on it, but the expiry of certificates and tokens and the
      timestamps in the history do.
  - name: HoldfastVersionsDiffer
    severity: info
    expr: count by (job) (count by (job, version) (holdfast_node_info)) > 1
    for: 1h
    summary: The nodes run different versions of Holdfast.
    cause: A rolling upgrade was not finished.
    remedy: Run `holdfast nodes` to see each node's version, and [finish the upgrade](../guides/upgrade.md).
  - name: HoldfastJournalBehind
    severity: warning
    expr: max by (job, journal) (holdfast_journal_level) == 0
    for: 10m
    summary: A journal or the backup is not receiving the latest changes.
    cause: >-
      The process that writes it is down, or the destination is full, is unreachable or rejects the credentials.
    remedy: >-
      Run `holdfast backup journals`, and fix the problem that it reports before compaction drops the missing changes from
      the history. Otherwise, [coverage is lost](../concepts/backups.md).
  - name: HoldfastBackupCheckFailed
    severity: critical
    expr: max by (job) (holdfast_backup_check_failed) == 1
    summary: The trial restore of the backup failed.
    cause: >-
      Backup files are corrupt or missing, or the node lacks the disk space or the decryption key to restore them.
    remedy: >-
      Save a snapshot file now. Then fix the problem that `holdfast backup status` reports. See
      [Back up a cluster](../guides/back-up.md).
  - name: HoldfastCoverageLost
    severity: critical
    expr: max by (job) (holdfast_coverage_losses) > 0
    summary: Some points in time within the retention period can no longer be restored.
    cause: >-
      Files of the backup or a journal were deleted or corrupted, or history was compacted before it had been written
      to them.
    remedy: >-
      Run `holdfast backup status` to see what was lost. Fix the cause, save a snapshot file, and then run
      `holdfast backup acknowledge`. See [Backups](../concepts/backups.md).
  - name: HoldfastBackupNotChecked
    severity: warning
    expr: time() - max by (job) (holdfast_backup_check_timestamp_seconds) > 26 * 3600
    for: 1h
    summary: The backup has had no trial restore for more than a day.
    cause: No node can write the backup, or the trial restore does not finish.
    remedy: Run `holdfast backup status` to find the node that writes the backup, and read that node's log.
  - name: HoldfastRolloutHalted
    severity: warning
    expr: max by (job) (holdfast_rollouts_halted) > 0 or max by (job) (holdfast_rollout_sites_failed) > 0
    for: 1m
    summary: A failure at a site has halted a rollout, or a completed version is failing.
    cause: The new version has failed a check, a reload or a health check at a site.
    remedy: >-
      Run `holdfast rollout status` to see the failure and whether the rollback is complete. The alert ends when a later
      rollout to the same target completes, or when you delete the halted one.
  - name: HoldfastRolloutWaiting
    severity: warning
    expr: max by (job) (holdfast_rollouts_waiting_seconds) > 1800
    for: 1m
    summary: A rollout has waited for reports or for an operator for more than 30 minutes.
    cause: Too few sites of a wave report, a site cannot be written, or the rollout is paused or needs an approval.
    remedy: Run `holdfast rollout status` to see the reason. Fix it, or resume, approve or roll back the rollout.
  - name: HoldfastJobTroubled
    severity: warning
    expr: max by (job) (holdfast_jobs_troubled) > 0 or max by (job) (holdfast_mirror_lag_seconds) > 300
    for: 10m
    summary: A transfer or mirror job is waiting, or lags by more than five minutes.
    cause: >-
      The other store is unreachable, is full or rejects the job's token, or the link has too little bandwidth.
    remedy: >-
      Run `holdfast copy jobs`, and fix the problem that it reports. The job then resumes automatically. See
      [Copy and mirror keys](../guides/copy-and-mirror.md).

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
