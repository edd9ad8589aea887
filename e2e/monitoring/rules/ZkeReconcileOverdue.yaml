rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: calls hang and no look comes to an end
    interval: 30s
    input_series:
      - {series: 'zke_looked_at_seconds{namespace="shop",ensemble="orders",pod="operator-0"}', values: '0+30x10 300x40'}
      - {series: 'zke_looked_at_seconds{namespace="shop",ensemble="carts",pod="operator-0"}', values: '0+30x50'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkeReconcileOverdue
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkeReconcileOverdue
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The operator does not finish reconciling shop/orders.
              description: "The last successful reconcile of the ensemble was 600 s ago. Its status is outdated, and nothing is repaired, changed or renewed."
              runbook_url: docs/runbooks/ZkeReconcileOverdue.md
  - name: one operator takes over from the other, and a reconcile fails for two minutes
    interval: 30s
    input_series:
      - {series: 'zke_looked_at_seconds{namespace="shop",ensemble="orders",pod="operator-0"}', values: '0+30x10 stale'}
      - {series: 'zke_looked_at_seconds{namespace="shop",ensemble="orders",pod="operator-1"}', values: '_x13 390+30x5 540x4 690+30x20'}
    alert_rule_test:
      - eval_time: 8m
        alertname: ZkeReconcileOverdue
        exp_alerts: []
      - eval_time: 11m30s
        alertname: ZkeReconcileOverdue
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkeReconcileOverdue
        exp_alerts: []
