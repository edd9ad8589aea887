rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: requests are throttled
    interval: 30s
    input_series:
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",limit="throttle"}', values: 0+3x60}
    alert_rule_test:
      - eval_time: 8m
        alertname: ZkLimitReached
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkLimitReached
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0, limit: throttle}
            exp_annotations:
              summary: orders-voter-0 has reached its limit throttle.
              description: 'orders-voter-0 of shop/orders has reached the limit throttle 30 times in five minutes: clients wait or are refused.'
              runbook_url: docs/runbooks/ZkLimitReached.md
  - name: connections are held for too long once, and others are refused
    interval: 30s
    input_series:
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",limit="hold_time"}', values: 0x10 5x50}
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",limit="connections"}', values: 0+1x60}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkLimitReached
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkLimitReached
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkLimitReached
        exp_alerts: []
