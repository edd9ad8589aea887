rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: requests pile up
    interval: 30s
    input_series:
      - {series: 'outstanding_requests{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 10x4 700x40}
      - {series: 'zk_outstanding_requests_limit{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1000x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkOutstandingRequestsHigh
        exp_alerts: []
      - eval_time: 9m
        alertname: ZkOutstandingRequestsHigh
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, pod: orders-voter-0}
            exp_annotations:
              summary: orders-voter-0 has too many requests in progress.
              description: orders-voter-0 of shop/orders uses 70% of its limit of requests in progress. At the limit it stops reading from clients.
              runbook_url: docs/runbooks/ZkOutstandingRequestsHigh.md
  - name: a burst after a change of the leader
    interval: 30s
    input_series:
      - {series: 'outstanding_requests{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 10x4 900x4 10x40}
      - {series: 'zk_outstanding_requests_limit{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1000x60'}
    alert_rule_test:
      - eval_time: 4m
        alertname: ZkOutstandingRequestsHigh
        exp_alerts: []
      - eval_time: 9m
        alertname: ZkOutstandingRequestsHigh
        exp_alerts: []
