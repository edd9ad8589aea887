rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a third of the sessions expires
    interval: 30s
    input_series:
      - {series: 'zk_sessions_expired_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0x10 300x50}
      - {series: 'zk_sessions_expired_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '0x60'}
      - {series: 'zk_sessions{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 900x10 600x50}
      - {series: 'zk_sessions{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: 900x10 600x50}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkSessionExpiryBurst
        exp_alerts: []
      - eval_time: 7m
        alertname: ZkSessionExpiryBurst
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: Many sessions of shop/orders have expired.
              description: '33.33% of the sessions have expired in five minutes, and their ephemeral znodes are gone: locks and memberships of clients are lost.'
              runbook_url: docs/runbooks/ZkSessionExpiryBurst.md
      - eval_time: 20m
        alertname: ZkSessionExpiryBurst
        exp_alerts: []
  - name: a few sessions expire, and half of very few
    interval: 30s
    input_series:
      - {series: 'zk_sessions_expired_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 0+1x60}
      - {series: 'zk_sessions{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '900x60'}
      - {series: 'zk_sessions_expired_total{namespace="shop",ensemble="tiny",pod="tiny-voter-0",instance="10.0.0.1:8080"}', values: 0x10 5x50}
      - {series: 'zk_sessions{namespace="shop",ensemble="tiny",pod="tiny-voter-0",instance="10.0.0.1:8080"}', values: 10x10 5x50}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkSessionExpiryBurst
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkSessionExpiryBurst
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkSessionExpiryBurst
        exp_alerts: []
