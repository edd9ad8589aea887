rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: one of three voters does not come back
    interval: 30s
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x40'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '1x40'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: 1x5 0x35}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '3x40'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '3x40'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x40'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '100x40'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 3x5 2x35}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkQuorumAtRisk
        exp_alerts: []
      - eval_time: 9m
        alertname: ZkQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders cannot lose another voter.
              description: "2 voters are in sync, the leader included, which is exactly a quorum. If one more fails, no writes are possible."
              runbook_url: docs/runbooks/ZkQuorumAtRisk.md
  - name: three voters restart, each away for a minute
    interval: 30s
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x40'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '1x40'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '1x40'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '3x40'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '3x40'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '3x40'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x40'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '100x40'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '100x40'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 3x5 2x3 3x2 2x3 3x2 2x3 3x20}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkQuorumAtRisk
        exp_alerts: []
      - eval_time: 8m
        alertname: ZkQuorumAtRisk
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkQuorumAtRisk
        exp_alerts: []
      - eval_time: 12m
        alertname: ZkQuorumAtRisk
        exp_alerts: []
  - name: a single voter has none to lose
    interval: 30s
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x40'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x40'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x40'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 15m
        alertname: ZkQuorumAtRisk
        exp_alerts: []
  - name: three voters restart for four minutes each, and no scrape sees all of them in sync
    interval: 30s
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="1"}', values: '1x20 stale _x7 1x31'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",member="2"}', values: '1x4 stale _x7 1x47'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 2x15 stale'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="2",role="voter"}', values: '1x4 stale _x7 1x7 stale'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="3",role="voter"}', values: '1x12 stale'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x21 2x7 3x31'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",member="1",role="voter"}', values: '_x29 1x31'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",member="3",role="voter"}', values: '_x21 1x39'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ZkQuorumAtRisk, exp_alerts: []}
      - {eval_time: 8m, alertname: ZkQuorumAtRisk, exp_alerts: []}
      - {eval_time: 10m, alertname: ZkQuorumAtRisk, exp_alerts: []}
      - {eval_time: 12m, alertname: ZkQuorumAtRisk, exp_alerts: []}
      - {eval_time: 14m, alertname: ZkQuorumAtRisk, exp_alerts: []}
  - name: the second voter of a rolling restart does not return
    interval: 30s
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="1"}', values: '1x60'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 2x55'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="2",role="voter"}', values: '1x4 stale _x7 1x47'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="3",role="voter"}', values: '1x12 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="RollingUpdate"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 11m, alertname: ZkQuorumAtRisk, exp_alerts: []}
      - eval_time: 12m
        alertname: ZkQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders cannot lose another voter.
              description: "2 voters are in sync, the leader included, which is exactly a quorum. If one more fails, no writes are possible."
              runbook_url: docs/runbooks/ZkQuorumAtRisk.md
  - name: the leadership moves while a voter stays away
    interval: 30s
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="1"}', values: '1x60'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",member="2"}', values: '1x60'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 2x5 stale'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="2",role="voter"}', values: '1x10 stale'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="3",role="voter"}', values: '1x4 stale'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x11 2x49'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",member="1",role="voter"}', values: '_x11 1x49'}
    alert_rule_test:
      - eval_time: 8m
        alertname: ZkQuorumAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders cannot lose another voter.
              description: "2 voters are in sync, the leader included, which is exactly a quorum. If one more fails, no writes are possible."
              runbook_url: docs/runbooks/ZkQuorumAtRisk.md
