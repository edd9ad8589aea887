rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 5m
tests:
  - name: nobody takes suspend back, and one operator takes over from the other
    interval: 5m
    input_series:
      - {series: 'zke_suspended{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: 1x150 stale}
      - {series: 'zke_suspended{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.2:8080"}', values: _x152 1x200}
    alert_rule_test:
      - eval_time: 23h
        alertname: ZkeSuspendedTooLong
        exp_alerts: []
      - eval_time: 25h
        alertname: ZkeSuspendedTooLong
        exp_alerts:
          - exp_labels: {severity: info, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders is suspended.
              description: "spec.suspend has been set for more than 24h. The operator repairs and renews nothing."
              runbook_url: docs/runbooks/ZkeSuspendedTooLong.md
  - name: suspend is set for an hour every day
    interval: 5m
    input_series:
      - {series: 'zke_suspended{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080"}', values: 1x12 0x270 1x12 0x100}
    alert_rule_test:
      - eval_time: 30m
        alertname: ZkeSuspendedTooLong
        exp_alerts: []
      - eval_time: 24h30m
        alertname: ZkeSuspendedTooLong
        exp_alerts: []
      - eval_time: 26h
        alertname: ZkeSuspendedTooLong
        exp_alerts: []
