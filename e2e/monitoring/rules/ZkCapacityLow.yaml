rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: the data grows by 6 % an hour
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '2000+10x120'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
    alert_rule_test:
      - {eval_time: 1h, alertname: ZkCapacityLow, exp_alerts: []}
      - eval_time: 100m
        alertname: ZkCapacityLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: warning, pod: orders-voter-0, resource: memory}
            exp_annotations:
              summary: orders-voter-0 is running out of memory capacity.
              description: The data of shop/orders takes 30% of the memory capacity of orders-voter-0. Without room on a quorum, writes that grow the data are refused.
              runbook_url: docs/runbooks/ZkCapacityLow.md
  - name: a client fills the ensemble in ten minutes, and its znodes are deleted
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '0x59 0+1000x9 0x10'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
    alert_rule_test:
      - {eval_time: 62m, alertname: ZkCapacityLow, exp_alerts: []}
      - eval_time: 63m
        alertname: ZkCapacityLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: critical, pod: orders-voter-0, resource: memory}
            exp_annotations:
              summary: orders-voter-0 is about to run out of memory capacity.
              description: The data of shop/orders takes 30% of the memory capacity of orders-voter-0. Without room on a quorum, writes that grow the data are refused.
              runbook_url: docs/runbooks/ZkCapacityLow.md
      - {eval_time: 71m, alertname: ZkCapacityLow, exp_alerts: []}
  - name: one small member is nearly full, without growth
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '8500x60'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="memory"}', values: '8500x60'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="memory"}', values: '40000x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1"}', values: '1x400'}
    alert_rule_test:
      - {eval_time: 20m, alertname: ZkCapacityLow, exp_alerts: []}
      - eval_time: 40m
        alertname: ZkCapacityLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: warning, pod: orders-voter-0, resource: memory}
            exp_annotations:
              summary: orders-voter-0 is running out of memory capacity.
              description: The data of shop/orders takes 85% of the memory capacity of orders-voter-0. Without room on a quorum, writes that grow the data are refused.
              runbook_url: docs/runbooks/ZkCapacityLow.md
  - name: the data stays just below the limit
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '9600x10'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkCapacityLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: critical, pod: orders-voter-0, resource: memory}
            exp_annotations:
              summary: orders-voter-0 is about to run out of memory capacity.
              description: The data of shop/orders takes 96% of the memory capacity of orders-voter-0. Without room on a quorum, writes that grow the data are refused.
              runbook_url: docs/runbooks/ZkCapacityLow.md
  - name: another file fills the volume
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="disk"}', values: '2000x20'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="disk"}', values: '10000x9 8000 6000 4000'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ZkCapacityLow, exp_alerts: []}
      - eval_time: 12m
        alertname: ZkCapacityLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: critical, pod: orders-voter-0, resource: disk}
            exp_annotations:
              summary: orders-voter-0 is about to run out of disk capacity.
              description: The data of shop/orders takes 50% of the disk capacity of orders-voter-0. Without room on a quorum, writes that grow the data are refused.
              runbook_url: docs/runbooks/ZkCapacityLow.md
  - name: the log is full although there is little data
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="disk"}', values: '100x10'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="disk"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
      - {series: 'zk_capacity_log_full{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '0x4 1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ZkCapacityLow, exp_alerts: []}
      - eval_time: 6m
        alertname: ZkCapacityLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: critical, pod: orders-voter-0, resource: disk}
            exp_annotations:
              summary: orders-voter-0 is about to run out of disk capacity.
              description: The data of shop/orders takes 100% of the disk capacity of orders-voter-0. Without room on a quorum, writes that grow the data are refused.
              runbook_url: docs/runbooks/ZkCapacityLow.md
  - name: an empty server synchronizes, an import ends, and a server has no limit
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '0x9 7000x90'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '0x9 1x90'}
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="memory"}', values: '3000x9 3500x90'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1"}', values: '1x400'}
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-2",resource="memory"}', values: '0+1000x100'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-2"}', values: '1x400'}
    alert_rule_test:
      - {eval_time: 10m, alertname: ZkCapacityLow, exp_alerts: []}
      - {eval_time: 12m, alertname: ZkCapacityLow, exp_alerts: []}
      - {eval_time: 39m, alertname: ZkCapacityLow, exp_alerts: []}
      - {eval_time: 41m, alertname: ZkCapacityLow, exp_alerts: []}
      - {eval_time: 90m, alertname: ZkCapacityLow, exp_alerts: []}
