rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 2m
tests:
  - name: a disk fills
    interval: 2m
    input_series:
      - {series: 'zk_disk_free_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",dir="data"}', values: 1400000000-4000000x120 920000000-8000000x80 200000000x30}
      - {series: 'zk_disk_size_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",dir="data"}', values: '10000000000x750'}
    alert_rule_test:
      - eval_time: 30m
        alertname: ZkDiskWillFill
        exp_alerts: []
      - eval_time: 2h
        alertname: ZkDiskWillFill
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0, dir: data}
            exp_annotations:
              summary: The data disk of orders-voter-0 will be full within four days.
              description: 11.6% of the data disk of orders-voter-0 of shop/orders is free. A server whose disk is full stalls.
              runbook_url: docs/runbooks/ZkDiskWillFill.md
      - eval_time: 7h
        alertname: ZkDiskWillFill
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0, dir: data}
            exp_annotations:
              summary: The data disk of orders-voter-0 will be full within four days.
              description: 2% of the data disk of orders-voter-0 of shop/orders is free. A server whose disk is full stalls.
              runbook_url: docs/runbooks/ZkDiskWillFill.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, pod: orders-voter-0, dir: data}
            exp_annotations:
              summary: The data disk of orders-voter-0 is almost full.
              description: 2% of the data disk of orders-voter-0 of shop/orders is free. A server whose disk is full stalls.
              runbook_url: docs/runbooks/ZkDiskWillFill.md
  - name: logs are purged every two hours on a disk that is rather full
    interval: 2m
    input_series:
      - {series: 'zk_disk_free_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",dir="data"}', values: 1300000000-4000000x59 1300000000-4000000x59 1300000000-4000000x59 1300000000-4000000x59 1300000000-4000000x59 1300000000-4000000x59}
      - {series: 'zk_disk_size_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",dir="data"}', values: '10000000000x750'}
      - {series: 'zk_disk_free_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",dir="log"}', values: '900000000x360'}
      - {series: 'zk_disk_size_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",dir="log"}', values: '10000000000x750'}
    alert_rule_test:
      - eval_time: 9h
        alertname: ZkDiskWillFill
        exp_alerts: []
