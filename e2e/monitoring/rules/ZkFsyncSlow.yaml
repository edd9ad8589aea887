rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a disk becomes slow
    interval: 30s
    input_series:
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="0.1"}', values: 0+0x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="0.5"}', values: 0+10x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="+Inf"}', values: 0+10x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="0.1"}', values: 0+10x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="0.5"}', values: 0+10x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="+Inf"}', values: 0+10x60}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkFsyncSlow
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkFsyncSlow
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: The disk of orders-voter-0 is slow.
              description: 1% of the fsyncs of orders-voter-0 of shop/orders take 496ms or longer. Every write waits for the fsyncs of a quorum.
              runbook_url: docs/runbooks/ZkFsyncSlow.md
  - name: a disk hardly works
    interval: 30s
    input_series:
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="0.1"}', values: 0+0x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="0.5"}', values: 0+0x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="2"}', values: 0+10x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="+Inf"}', values: 0+10x60}
    alert_rule_test:
      - eval_time: 15m
        alertname: ZkFsyncSlow
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: The disk of orders-voter-0 is slow.
              description: 1% of the fsyncs of orders-voter-0 of shop/orders take 1.985s or longer. Every write waits for the fsyncs of a quorum.
              runbook_url: docs/runbooks/ZkFsyncSlow.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: The disk of orders-voter-0 is slow.
              description: 1% of the fsyncs of orders-voter-0 of shop/orders take 1.985s or longer. Every write waits for the fsyncs of a quorum.
              runbook_url: docs/runbooks/ZkFsyncSlow.md
  - name: a server writes a snapshot, and its disk is slow meanwhile
    interval: 30s
    input_series:
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="0.1"}', values: 0+10x10 100+0x4 100+10x40}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="0.5"}', values: 0+10x60}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="+Inf"}', values: 0+10x60}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkFsyncSlow
        exp_alerts: []
      - eval_time: 8m
        alertname: ZkFsyncSlow
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkFsyncSlow
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkFsyncSlow
        exp_alerts: []
