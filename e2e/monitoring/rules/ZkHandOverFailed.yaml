rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a leadership transfer fails
    interval: 30s
    input_series:
      - {series: 'zk_leadership_transfers_failed_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0x5 1x200}
    alert_rule_test:
      - eval_time: 2m
        alertname: ZkHandOverFailed
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkHandOverFailed
        exp_alerts:
          - exp_labels: {severity: info, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The leader of shop/orders could not transfer its leadership.
              description: "Failed leadership transfers in 1h: 1. If the leader is stopped, clients wait for an election."
              runbook_url: docs/runbooks/ZkHandOverFailed.md
      - eval_time: 80m
        alertname: ZkHandOverFailed
        exp_alerts: []
  - name: every leadership transfer succeeds
    interval: 30s
    input_series:
      - {series: 'zk_leadership_transfers_failed_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '0x60'}
      - {series: 'zk_leadership_transfers_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0+1x60}
    alert_rule_test:
      - eval_time: 20m
        alertname: ZkHandOverFailed
        exp_alerts: []
