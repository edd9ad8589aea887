rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: the pod of the leader is killed four times in ten minutes
    interval: 30s
    input_series:
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0x7 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="start"}', values: 1x7 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.1.1:8080",cause="leader_lost"}', values: _x10 0x1 1x3 2x3 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.1.1:8080",cause="start"}', values: _x10 1x9 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.2.1:8080",cause="leader_lost"}', values: _x22 0x18}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.2.1:8080",cause="start"}', values: _x22 1x18}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="leader_lost"}', values: 0x7 1x3 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="start"}', values: 1x11 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.1.2:8080",cause="leader_lost"}', values: _x14 0x1 1x3 2x20}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.1.2:8080",cause="start"}', values: _x14 1x26}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="leader_lost"}', values: 0x7 1x3 2x3 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="start"}', values: 1x15 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.1.3:8080",cause="leader_lost"}', values: _x18 0x1 1x20}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.1.3:8080",cause="start"}', values: _x18 1x22}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: '7x7 8x3 stale'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080"}', values: '7x7 8x3 9x3 stale'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.1.2:8080"}', values: '_x14 9x1 10x3 11x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkElectionChurn
        exp_alerts: []
      - eval_time: 12m
        alertname: ZkElectionChurn
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders keeps losing its leader.
              description: "Unplanned elections in 15m: 3."
              runbook_url: docs/runbooks/ZkElectionChurn.md
  - name: the ensemble loses its leader over and over
    interval: 30s
    input_series:
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0+1x20}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 7+1x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkElectionChurn
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders keeps losing its leader.
              description: "Unplanned elections in 15m: 20."
              runbook_url: docs/runbooks/ZkElectionChurn.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The ensemble shop/orders keeps losing its leader.
              description: "Unplanned elections in 15m: 20."
              runbook_url: docs/runbooks/ZkElectionChurn.md
  - name: the leader is killed once, and all members restart before and after
    interval: 30s
    input_series:
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0x10 1x30}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="leader_lost"}', values: 0x10 1x30}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="hand_over"}', values: 0+1x40}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="reconfig"}', values: 0+1x40}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="start"}', values: 1 1 1 stale}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.7.3:8080",cause="start"}', values: _x5 1x30}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="roll_over"}', values: 0x5 1x35}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkElectionChurn
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkElectionChurn
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkElectionChurn
        exp_alerts: []
  - name: an observer beyond a bad line loses its leader
    interval: 30s
    input_series:
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0+1x40}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",member="1",pod="orders-voter-0",role="observer",zone="a"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 15m
        alertname: ZkElectionChurn
        exp_alerts: []
  # As measured: the leader drops it when it is syncLimit behind.
  - name: a voter on a slow line looks for its leader over and over
    interval: 30s
    input_series:
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0+1x40}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: 7x40}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080"}', values: 7x20 8x20}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkElectionChurn
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkElectionChurn
        exp_alerts: []
