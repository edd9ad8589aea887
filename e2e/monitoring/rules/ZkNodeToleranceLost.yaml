rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: two of three voters are on one node
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="NodeFaultTolerant",status="False",reason="NodeHoldsQuorum"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '3x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '3x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '100x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '100x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkNodeToleranceLost
        exp_alerts: []
      - eval_time: 16m
        alertname: ZkNodeToleranceLost
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, reason: NodeHoldsQuorum}
            exp_annotations:
              summary: The ensemble shop/orders would not survive the loss of a node.
              description: The voters are placed so that the loss of one node would cost the quorum (NodeHoldsQuorum).
              runbook_url: docs/runbooks/ZkNodeToleranceLost.md
  - name: a voter restarts and its node is unknown meanwhile
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="NodeFaultTolerant",status="True",reason="SpreadOverNodes"}', values: 1x10 stale _x4 1x40}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="NodeFaultTolerant",status="Unknown",reason="NodesUnknown"}', values: _x11 1 1 1 stale}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="NodeFaultTolerant",status="False",reason="NodeHoldsQuorum"}', values: _x14 1 stale}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '3x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '3x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '100x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '100x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkNodeToleranceLost
        exp_alerts: []
      - eval_time: 7m
        alertname: ZkNodeToleranceLost
        exp_alerts: []
      - eval_time: 25m
        alertname: ZkNodeToleranceLost
        exp_alerts: []
  - name: a single voter is on a single node
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="NodeFaultTolerant",status="False",reason="NodeHoldsQuorum"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 25m
        alertname: ZkNodeToleranceLost
        exp_alerts: []
  - name: a standby is on a single node
    interval: 1m
    input_series:
      - {series: 'zke_site_info{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="east"}', values: '3x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="west"}', values: '0x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="NodeFaultTolerant",status="False",reason="NodeHoldsQuorum"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ZkNodeToleranceLost, exp_alerts: []}
  - name: the site that has the quorum is on a single node
    interval: 1m
    input_series:
      - {series: 'zke_site_info{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="east"}', values: '0x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="west"}', values: '3x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="NodeFaultTolerant",status="False",reason="NodeHoldsQuorum"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 25m
        alertname: ZkNodeToleranceLost
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, reason: NodeHoldsQuorum}
            exp_annotations:
              summary: The ensemble shop/orders would not survive the loss of a node.
              description: "The voters are placed so that the loss of one node would cost the quorum (NodeHoldsQuorum)."
              runbook_url: docs/runbooks/ZkNodeToleranceLost.md
  - name: the voters are well placed, and one of them is away
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="NodeFaultTolerant",status="False",reason="VoterOutOfSync"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: ZkNodeToleranceLost
        exp_alerts: []
