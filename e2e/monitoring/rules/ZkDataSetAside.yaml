rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: files stay until they are deleted
    interval: 1m
    input_series:
      - {series: 'zk_set_aside_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '3145728x90 0x10'}
    alert_rule_test:
      - {eval_time: 30m, alertname: ZkDataSetAside, exp_alerts: []}
      - eval_time: 70m
        alertname: ZkDataSetAside
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, severity: info, pod: orders-voter-0}
            exp_annotations:
              summary: orders-voter-0 keeps files that it has set aside.
              description: orders-voter-0 of shop/orders keeps 3MiB of replaced snapshots and logs. They may hold writes that the ensemble has lost.
              runbook_url: docs/runbooks/ZkDataSetAside.md
      - {eval_time: 95m, alertname: ZkDataSetAside, exp_alerts: []}
  - name: nothing is set aside
    interval: 1m
    input_series:
      - {series: 'zk_set_aside_bytes{namespace="shop",ensemble="orders",pod="orders-voter-0"}', values: '0x90'}
    alert_rule_test:
      - {eval_time: 90m, alertname: ZkDataSetAside, exp_alerts: []}
