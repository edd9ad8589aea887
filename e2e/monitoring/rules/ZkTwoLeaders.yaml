rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: two servers lead in one epoch
    interval: 30s
    input_series:
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",role="leader"}', values: '1x20'}
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",role="leader"}', values: '1x20'}
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",role="follower"}', values: '1x20'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '7x20'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '7x20'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '7x20'}
    alert_rule_test:
      - eval_time: 3m
        alertname: ZkTwoLeaders
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders has two leaders, or is mixed with another one.
              description: "2 servers are leaders in the same epoch, or servers of that many ensembles share one name. Clients may see different data."
              runbook_url: docs/runbooks/ZkTwoLeaders.md
  - name: servers of two ensembles have one name
    interval: 30s
    input_series:
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="1",version="0.1.0",ensemble_id="a"}', values: '1x20'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",member="2",version="0.1.0",ensemble_id="a"}', values: '1x20'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",member="3",version="0.1.0",ensemble_id="b"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 3m
        alertname: ZkTwoLeaders
        exp_alerts:
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders has two leaders, or is mixed with another one.
              description: "2 servers are leaders in the same epoch, or servers of that many ensembles share one name. Clients may see different data."
              runbook_url: docs/runbooks/ZkTwoLeaders.md
  - name: an old leader does not know yet of the new one
    interval: 30s
    input_series:
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",role="leader"}', values: '1x20'}
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",role="leader"}', values: '1x20'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '7x20'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '8x20'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '8x20'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="1",version="0.1.0",ensemble_id="a"}', values: '1x20'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",member="2",version="0.1.0",ensemble_id="a"}', values: '1x20'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",member="3",version="0.1.0",ensemble_id="a"}', values: '1x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkTwoLeaders
        exp_alerts: []
