# Cases that the scenarios in cluster-tests cannot produce with one cluster. A test in cluster-tests/monitoring runs them.
rule_files: [../helm/holdfast/monitoring/rules.yaml]
tests:
  - name: no node was ever scraped
    interval: 1m
    promql_expr_test:
      - expr: count by (job, severity) (ALERTS{alertname="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{severity="critical"}', value: 1}]
  - name: the targets of one cluster disappear, and then those of the other
    interval: 1m
    input_series:
      - {series: 'holdfast_ready{job="holdfast-a", instance="n1"}', values: 1x4 stale}
      - {series: 'holdfast_ready{job="holdfast-b", instance="n1"}', values: 1x4 stale}
      - {series: 'holdfast_ready{job="holdfast-b", instance="n2"}', values: 1x19 stale}
    promql_expr_test:
      - expr: ALERTS{alertname="HoldfastMetricsAbsent"}
        eval_time: 4m
      - expr: count by (job) (ALERTS{alertname="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="holdfast-a"}', value: 1}]
      - expr: count by (job) (ALERTS{alertname="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{job="holdfast-a"}', value: 1}, {labels: '{job="holdfast-b"}', value: 1}]
  - name: the alerts about edges name each site, also across a change of the leader
    interval: 1m
    input_series:
      - {series: 'holdfast_edge_site_unreachable{job="holdfast", instance="n1", site="lost"}', values: 1x5 stale}
      - {series: 'holdfast_edge_site_unreachable{job="holdfast", instance="n2", site="lost"}', values: _x6 1x30}
      - {series: 'holdfast_edge_site_unreachable{job="holdfast", instance="n2", site="back"}', values: _x6 1x3 stale}
      - {series: 'holdfast_edge_site_troubled_edges{job="holdfast", instance="n2", site="a", trouble="stale"}', values: 1x35}
      - {series: 'holdfast_edge_site_troubled_edges{job="holdfast", instance="n2", site="b", trouble="paused"}', values: 1x35}
      - {series: 'holdfast_edge_site_troubled_edges{job="holdfast", instance="n2", site="c", trouble="cloned"}', values: 1x35}
      - {series: 'holdfast_edge_site_troubled_edges{job="holdfast", instance="n2", site="d", trouble="problem"}', values: 2x35}
      - {series: 'holdfast_edge_site_troubled_edges{job="holdfast", instance="n2", site="e", trouble="unreachable"}', values: 1x35}
    alert_rule_test:
      - alertname: HoldfastEdgeSiteUnreachable
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: holdfast, severity: warning, site: lost}
            exp_annotations:
              summary: "Site lost: A site has edges, but none of them is connected to a member."
              runbook_url: https://github.com/holdfast-db/holdfast/blob/main/docs/reference/alerts.md#holdfastedgesiteunreachable
    promql_expr_test:
      - expr: count by (alertname, site) (ALERTS{alertname=~"HoldfastEdge.*", alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="HoldfastEdgeSiteUnreachable", site="lost"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeStale", site="a"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeStale", site="b"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeCloned", site="c"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeProblem", site="d"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeUnreachable", site="e"}', value: 1}
  - name: the alerts about a node name its site, also after an upgrade, and fire if the site is unknown
    interval: 1m
    input_series:
      - {series: 'holdfast_node_info{job="holdfast", instance="e1", site="east", version="1"}', values: 1x1 stale}
      - {series: 'holdfast_node_info{job="holdfast", instance="e1", site="east", version="2"}', values: _x2 1x1 stale}
      - {series: 'up{job="holdfast", instance="e1"}', values: 1x3 0x20}
      - {series: 'up{job="holdfast", instance="new"}', values: 0x23}
      - {series: 'holdfast_learner_status{job="holdfast", instance="n1", learner="e1", site="east", status="unreachable"}', values: 1x23}
    promql_expr_test:
      - expr: count by (alertname, instance, site) (ALERTS{alertname=~"HoldfastNodeDown|HoldfastLearner.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HoldfastNodeDown", instance="e1", site="east"}', value: 1}
          - {labels: '{alertname="HoldfastNodeDown", instance="new"}', value: 1}
          - {labels: '{alertname="HoldfastLearnerUnreachable", site="east"}', value: 1}
  - name: a node awaits readmission, and one voter has seen it
    interval: 1m
    input_series:
      - {series: 'holdfast_tls_nodes_awaiting_readmission{job="holdfast", instance="n1"}', values: 0x10}
      - {series: 'holdfast_tls_nodes_awaiting_readmission{job="holdfast", instance="n2"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname="HoldfastNodeAwaitsReadmission", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="HoldfastNodeAwaitsReadmission"}', value: 1}]
  - name: a team has nearly filled the history
    interval: 1m
    input_series:
      - {series: 'holdfast_usage_ratio{job="holdfast", instance="n1", resource="history"}', values: 0.82x10}
      - {series: 'holdfast_usage_largest_ratio{job="holdfast", instance="n1", resource="history", owner="a"}', values: 0.6x10}
      - {series: 'holdfast_usage_ratio{job="holdfast", instance="n1", resource="sessions"}', values: 0.79x10}
      - {series: 'holdfast_usage_largest_ratio{job="holdfast", instance="n1", resource="sessions", owner="b"}', values: 0.79x10}
    promql_expr_test:
      - expr: count by (alertname, owner) (ALERTS{alertname="HoldfastSharedResourceNearlyFull", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{alertname="HoldfastSharedResourceNearlyFull", owner="a"}', value: 1}]
  - name: one of two quotas is nearly full
    interval: 1m
    input_series:
      - {series: 'holdfast_quota_used_ratio{job="holdfast", instance="n1", prefix="a/"}', values: 0.8x10}
      - {series: 'holdfast_quota_used_ratio{job="holdfast", instance="n2", prefix="a/"}', values: 0.8x10}
      - {series: 'holdfast_quota_used_ratio{job="holdfast", instance="n1", prefix="b/"}', values: 0.79x10}
    promql_expr_test:
      - expr: count by (alertname, prefix) (ALERTS{alertname="HoldfastQuotaNearlyFull", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="HoldfastQuotaNearlyFull", prefix="a/"}', value: 1}]
  - name: writes over a quota are not failures, but writes to a full store are, also at an older node
    interval: 1m
    input_series:
      - {series: 'holdfast_http_request_seconds_count{job="holdfast", instance="quota", route="/v1/kv", code="507"}', values: 0+60x20}
      - {series: 'holdfast_http_quota_rejections_total{job="holdfast", instance="quota"}', values: 0+60x20}
      - {series: 'holdfast_http_request_seconds_count{job="holdfast", instance="full", route="/v1/kv", code="507"}', values: 0+60x20}
      - {series: 'holdfast_http_quota_rejections_total{job="holdfast", instance="full"}', values: 0x20}
      - {series: 'holdfast_http_request_seconds_count{job="holdfast", instance="old", route="/v1/kv", code="507"}', values: 0+60x20}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HoldfastRequestsFail", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="full"}', value: 1}, {labels: '{instance="old"}', value: 1}]
  - name: an edge does not count as a voter
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_voters{job="holdfast-a", instance="n1"}', values: 2x10}
      - {series: 'holdfast_raft_leader{job="holdfast-a", instance="n1"}', values: 1x10}
      - {series: 'holdfast_replica_status{job="holdfast-a", instance="n1", mode="leader", status="level"}', values: 1x10}
      - {series: 'holdfast_replica_status{job="holdfast-a", instance="till", mode="edge", status="level"}', values: 1x10}
      - {series: 'holdfast_replica_status{job="holdfast-b", instance="till", mode="edge", status="cut-off"}', values: 1x10}
      - {series: 'holdfast_raft_known_leader{job="holdfast-b", instance="till"}', values: 0x10}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertname=~"HoldfastVoterMissing|HoldfastNoLeader", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="HoldfastVoterMissing", job="holdfast-a"}', value: 1}]
  - name: a rollout halts, fails after its completion, or waits too long
    interval: 1m
    input_series:
      - {series: 'holdfast_rollouts_halted{job="holdfast-a", instance="n1"}', values: 1x10}
      - {series: 'holdfast_rollouts_halted{job="holdfast-a", instance="n2"}', values: 0x10}
      - {series: 'holdfast_rollouts_halted{job="holdfast-b", instance="n1"}', values: 0x10}
      - {series: 'holdfast_rollout_sites_failed{job="holdfast-b", instance="n1"}', values: 2x10}
      - {series: 'holdfast_rollouts_waiting_seconds{job="holdfast-b", instance="n1"}', values: 0+60x10}
      - {series: 'holdfast_rollouts_waiting_seconds{job="holdfast-c", instance="n1"}', values: 1800+60x10}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertname=~"HoldfastRollout.*", alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="HoldfastRolloutHalted", job="holdfast-a"}', value: 1}
          - {labels: '{alertname="HoldfastRolloutHalted", job="holdfast-b"}', value: 1}
          - {labels: '{alertname="HoldfastRolloutWaiting", job="holdfast-c"}', value: 1}
