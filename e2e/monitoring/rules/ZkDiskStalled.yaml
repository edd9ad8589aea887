rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a disk hangs
    interval: 30s
    input_series:
      - {series: 'zk_disk_wait_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0x9 20+30x20}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkDiskStalled
        exp_alerts: []
      - eval_time: 7m
        alertname: ZkDiskStalled
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: The disk of orders-voter-0 is stalled or cannot keep up.
              description: "The disk of orders-voter-0 of shop/orders completes no write, or has made the server give up its role in the last ten minutes."
              runbook_url: docs/runbooks/ZkDiskStalled.md
  - name: a leader steps down, and its disk recovers between two scrapes
    interval: 30s
    input_series:
      - {series: 'zk_disk_wait_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '0x60'}
      - {series: 'zk_disk_step_downs_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0x9 1x50}
    alert_rule_test:
      - eval_time: 7m
        alertname: ZkDiskStalled
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: The disk of orders-voter-0 is stalled or cannot keep up.
              description: "The disk of orders-voter-0 of shop/orders completes no write, or has made the server give up its role in the last ten minutes."
              runbook_url: docs/runbooks/ZkDiskStalled.md
      - eval_time: 20m
        alertname: ZkDiskStalled
        exp_alerts: []
  - name: a busy disk with one long flush
    interval: 30s
    input_series:
      - {series: 'zk_disk_wait_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0.01x9 6 0.02x20}
      - {series: 'zk_disk_step_downs_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkDiskStalled
        exp_alerts: []
