rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a digest does not match
    interval: 30s
    input_series:
      - {series: 'digest_mismatches_count{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '0x20'}
      - {series: 'digest_mismatches_count{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: 0x5 2x15}
    alert_rule_test:
      - eval_time: 2m
        alertname: ZkMemberDiverged
        exp_alerts: []
      - eval_time: 4m
        alertname: ZkMemberDiverged
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, pod: orders-voter-1}
            exp_annotations:
              summary: The data of orders-voter-1 differs from that of the other members.
              description: "orders-voter-1 of shop/orders has applied transactions with a different result than the leader. Digests that differed: 2."
              runbook_url: docs/runbooks/ZkMemberDiverged.md
  - name: the process begins again with the data of the others
    interval: 30s
    input_series:
      - {series: 'digest_mismatches_count{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: 2x5 stale _x2 0x20}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkMemberDiverged
        exp_alerts: []
  - name: an hour without another mismatch, in the same process
    interval: 30s
    input_series:
      - {series: 'digest_mismatches_count{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: 0x5 2x5 3x200}
    alert_rule_test:
      - eval_time: 65m
        alertname: ZkMemberDiverged
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, pod: orders-voter-1}
            exp_annotations:
              summary: The data of orders-voter-1 differs from that of the other members.
              description: "orders-voter-1 of shop/orders has applied transactions with a different result than the leader. Digests that differed: 3."
              runbook_url: docs/runbooks/ZkMemberDiverged.md
      - eval_time: 67m
        alertname: ZkMemberDiverged
        exp_alerts: []
