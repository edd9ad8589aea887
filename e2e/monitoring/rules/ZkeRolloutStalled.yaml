rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a pod with a new spec does not start
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="Progressing",status="False",reason="DeadlineExceeded"}', values: _x4 1x40}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="Progressing",status="True",reason="RollingOut"}', values: 1x3 stale}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkeRolloutStalled
        exp_alerts: []
      - eval_time: 8m
        alertname: ZkeRolloutStalled
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The operator cannot finish its changes of shop/orders.
              description: A pod has not become ready for more than ten minutes. The operator restarts nothing else until it is ready or the spec is reverted.
              runbook_url: docs/runbooks/ZkeRolloutStalled.md
  - name: a rollout goes on, and another is reverted in time
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="Progressing",status="True",reason="RollingOut"}', values: '1x40'}
      - {series: 'zke_condition{namespace="shop",ensemble="tiny",job="operator",instance="10.0.1.1:8080",type="Progressing",status="False",reason="DeadlineExceeded"}', values: 1 1 1 stale}
    alert_rule_test:
      - eval_time: 2m
        alertname: ZkeRolloutStalled
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkeRolloutStalled
        exp_alerts: []
