# Cases that the scenarios in cluster-tests cannot produce with one cluster. `make alerts-test` runs them.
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
