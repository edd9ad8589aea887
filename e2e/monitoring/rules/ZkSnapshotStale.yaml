rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a server makes no snapshots
    interval: 30s
    input_series:
      - {series: 'zk_snapshot_txns_since_last{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 300000+10000x60}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkSnapshotStale
        exp_alerts: []
      - eval_time: 25m
        alertname: ZkSnapshotStale
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: orders-voter-0 writes no snapshots.
              description: "orders-voter-0 of shop/orders has logged 800000 transactions since its last snapshot. Old logs cannot be removed, and its next start takes long."
              runbook_url: docs/runbooks/ZkSnapshotStale.md
  - name: snapshots are made, and an idle ensemble needs none
    interval: 30s
    input_series:
      - {series: 'zk_snapshot_txns_since_last{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0+10000x15 0+10000x15 0+10000x15}
      - {series: 'zk_snapshot_txns_since_last{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '70000x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: ZkSnapshotStale
        exp_alerts: []
