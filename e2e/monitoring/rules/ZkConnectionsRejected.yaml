rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a client opens more connections than it may
    interval: 30s
    input_series:
      - {series: 'connection_rejected{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0+1x60}
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",limit="connections_per_address"}', values: 0+1x60}
    alert_rule_test:
      - eval_time: 8m
        alertname: ZkConnectionsRejected
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkConnectionsRejected
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: orders-voter-0 refuses connections.
              description: orders-voter-0 of shop/orders has refused 10 connections in five minutes.
              runbook_url: docs/runbooks/ZkConnectionsRejected.md
  - name: clients of a server that restarts are refused by another for a moment
    interval: 30s
    input_series:
      - {series: 'connection_rejected{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0x10 40x50}
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",limit="connections"}', values: 0x10 40x50}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkConnectionsRejected
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkConnectionsRejected
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkConnectionsRejected
        exp_alerts: []
