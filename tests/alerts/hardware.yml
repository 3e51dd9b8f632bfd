# promtool's tests for etc/prometheus/hardware.rules.yml. tests/alerts/check.py runs them.
rule_files: [ ../../etc/prometheus/hardware.rules.yml ]
tests:
  - interval: 1m
    input_series:
      - { series: 'node_edac_uncorrectable_errors_total{node="n1"}', values: 0 0 1x10 }
      - { series: 'node_edac_correctable_errors_total{node="n1"}', values: 500+1x12 }
      - { series: 'node_edac_correctable_errors_total{node="n2"}', values: 0+20x12 }
      - { series: 'network_ups_tools_ups_status{node="n1",flag="OL"}', values: 1x12 }
      - { series: 'network_ups_tools_ups_status{node="n3",flag="OB"}', values: 0 1x10 0 }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: [] }
      - expr: count by (alertname, node) (ALERTS{alertstate="firing", clusterd="condition"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="MemoryErrorsUncorrectable", node="n1"}', value: 1 }
          - { labels: '{alertname="MemoryErrorsCorrectable", node="n2"}', value: 1 }
          - { labels: '{alertname="UpsOnBattery", node="n3"}', value: 1 }
      - { expr: 'ALERTS{alertname="UpsOnBattery"}', eval_time: 12m, exp_samples: [] }
