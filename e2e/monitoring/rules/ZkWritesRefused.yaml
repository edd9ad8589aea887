rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: two leaders in turn refuse growth, until there is room
    interval: 1m
    input_series:
      - {series: 'zk_capacity_exhausted{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="disk"}', values: '0 1 1 0 0 0'}
      - {series: 'zk_capacity_exhausted{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="disk"}', values: '0 0 0 1 1 0'}
      - {series: 'zk_capacity_exhausted{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="memory"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 0m, alertname: ZkWritesRefused, exp_alerts: []}
      - eval_time: 3m
        alertname: ZkWritesRefused
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: critical, resource: disk}
            exp_annotations:
              summary: shop/orders is full and refuses writes that grow the data.
              description: No quorum has disk capacity left. Reads, deletes and sessions still work.
              runbook_url: docs/runbooks/ZkWritesRefused.md
      - {eval_time: 5m, alertname: ZkWritesRefused, exp_alerts: []}
  - name: one member is over its limit, and a quorum has room
    interval: 1m
    input_series:
      - {series: 'zk_capacity_used_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '12000x5'}
      - {series: 'zk_capacity_limit_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0",resource="memory"}', values: '10000x400'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '1x400'}
      - {series: 'zk_capacity_exhausted{namespace="shop",ensemble="orders",pod="orders-voter-1",resource="memory"}', values: '0x5'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ZkWritesRefused, exp_alerts: []}
