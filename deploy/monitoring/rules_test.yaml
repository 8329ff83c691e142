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
  - name: a dead voter raises one alert, however long it is down
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="n3:1"}', values: 1x1 0x90}
      - {series: 'holdfast_node_info{job="holdfast", instance="n3:1", node="n3", site="home"}', values: 1x1 stale}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="voter_unreachable", subject="n3", site="home"}', values: 1x90}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="voter_unreachable", subject="n3", site="home"}', values: 1x90}
    promql_expr_test:
      - expr: count by (alertname, code, subject, site) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="HoldfastVoterMissing", code="voter_unreachable", subject="n3", site="home"}', value: 1}
  - name: a voter that is cut off alone is not a lost quorum
    interval: 1m
    input_series:
      - {series: 'holdfast_raft_leader{job="holdfast", instance="n1:1"}', values: 1x9}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="voter_unreachable", subject="n3", site="home"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n3:1", code="no_quorum", subject="cluster"}', values: 1x35}
    promql_expr_test:
      - expr: count by (alertname, subject) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="HoldfastVoterMissing", subject="n3"}', value: 1}
  - name: a lost quorum raises no alert for a learner
    interval: 1m
    input_series:
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="no_quorum", subject="cluster"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="e1:1", code="learner_unreachable", subject="e1", site="east"}', values: 1x35}
      - {series: 'holdfast_http_request_seconds_count{job="holdfast", instance="e1:1", route="/v1/kv", code="503"}', values: 0+60x9}
      - {series: 'holdfast_replica_status{job="holdfast", instance="e1:1", mode="learner"}', values: 1x9}
    promql_expr_test:
      - expr: count by (alertname, subject) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="HoldfastNoLeader", subject="cluster"}', value: 1}
  - name: the loss of all voters is a lost quorum
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="n1:1"}', values: 1x1 0x90}
      - {series: 'holdfast_node_info{job="holdfast", instance="n1:1", node="n1", site="home"}', values: 1x1 stale}
      - {series: 'holdfast_raft_leader{job="holdfast", instance="n1:1"}', values: 1x1 stale}
      - {series: 'holdfast_raft_known_leader{job="holdfast", instance="e1:1"}', values: 1x1 0x9}
      - {series: 'holdfast_condition{job="holdfast", instance="e1:1", code="learner_unreachable", subject="e1", site="east"}', values: 1x35}
    promql_expr_test:
      - expr: count by (alertname, subject) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="HoldfastNoLeader", subject="cluster"}', value: 1}
          - {labels: '{alertname="HoldfastNodeDown", subject="n1"}', value: 1}
  - name: a failed scrape names the node, also after an upgrade, and fires if the node is unknown
    interval: 1m
    input_series:
      - {series: 'holdfast_node_info{job="holdfast", instance="e1:1", node="e1", site="east", version="1"}', values: 1x2 stale}
      - {series: 'holdfast_node_info{job="holdfast", instance="e1:1", node="e1", site="east", version="2"}', values: _x2 1x1 stale}
      - {series: 'up{job="holdfast", instance="e1:1"}', values: 1x3 0x9}
      - {series: 'up{job="holdfast", instance="new"}', values: 0x9}
    promql_expr_test:
      - expr: count by (alertname, instance, subject, site) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="HoldfastNodeDown", instance="e1:1", subject="e1", site="east"}', value: 1}
          - {labels: '{alertname="HoldfastNodeDown", instance="new"}', value: 1}
  - name: edges have alerts of their own, also across a change of the leader
    interval: 1m
    input_series:
      - {series: 'holdfast_edges{job="holdfast", instance="n2:1", state="level"}', values: 9x12}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="site_unreachable", subject="lost", site="lost"}', values: 1x5 stale}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="site_unreachable", subject="lost", site="lost"}', values: _x6 1x9}
      - {series: 'holdfast_condition{job="holdfast", instance="till", code="replica_stale", subject="till", site="lost"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="replication_paused", subject="a1", site="a"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="disk_full", subject="b1", site="b"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="disk_full", subject="e1", site="east"}', values: 1x35}
      - {series: 'holdfast_learner_status{job="holdfast", instance="n2:1", learner="e1"}', values: 1x12}
    promql_expr_test:
      - expr: count by (alertname, severity, site) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="HoldfastEdgeSiteUnreachable", severity="warning", site="lost"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeStale", severity="warning", site="a"}', value: 1}
          - {labels: '{alertname="HoldfastEdgeProblem", severity="warning", site="b"}', value: 1}
          - {labels: '{alertname="HoldfastDiskFull", severity="critical", site="east"}', value: 1}
  - name: alerts have the labels by which users route them
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="n2:1"}', values: 1x35}
      - {series: 'holdfast_node_info{job="holdfast", instance="n2:1", node="n2", site="home"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="disk_full", subject="n2", site="home"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="disk_full", subject="n2", site="home"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="learner_unreachable", subject="e1", site="east"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="quota_full", subject="a/"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="journal_failing", subject="vault"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="link_faulty", subject="n2", site="home"}', values: 1x35}
      - {series: 'holdfast_link_faulty{job="holdfast", instance="n2:1", from="n1", to="n2"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="history_nearly_full", subject="history"}', values: 1x35}
      - {series: 'holdfast_usage_largest_ratio{job="holdfast", instance="n2:1", resource="history", owner="a"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n2:1", code="resource_nearly_full", subject="watches at n2"}', values: 1x35}
      - {series: 'holdfast_usage_largest_ratio{job="holdfast", instance="n2:1", resource="watches", owner="b"}', values: 1x35}
    promql_expr_test:
      - expr: count by (alertname, instance, learner, prefix, journal, owner, resource, from, to) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="HoldfastDiskFull", instance="n2:1"}', value: 1}
          - {labels: '{alertname="HoldfastLearnerUnreachable", learner="e1"}', value: 1}
          - {labels: '{alertname="HoldfastQuotaNearlyFull", prefix="a/"}', value: 1}
          - {labels: '{alertname="HoldfastJournalBehind", journal="vault"}', value: 1}
          - {labels: '{alertname="HoldfastLinkFaulty", from="n1", to="n2"}', value: 1}
          - {labels: '{alertname="HoldfastSharedResourceNearlyFull", instance="n2:1", resource="history", owner="a"}', value: 1}
          - {labels: '{alertname="HoldfastSharedResourceNearlyFull", instance="n2:1", resource="watches", owner="b"}', value: 1}
  - name: other conditions raise a general alert, except for notes
    interval: 1m
    input_series:
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="locks_paused", subject="cluster"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="rival_home", subject="east"}', values: 1x35}
      - {series: 'holdfast_condition{job="holdfast", instance="n1:1", code="mirror_paused", subject="m"}', values: 1x35}
    promql_expr_test:
      - expr: count by (alertname, code) (ALERTS{alertname!="HoldfastMetricsAbsent", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="HoldfastWarning", code="locks_paused"}', value: 1}
          - {labels: '{alertname="HoldfastCritical", code="rival_home"}', value: 1}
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
