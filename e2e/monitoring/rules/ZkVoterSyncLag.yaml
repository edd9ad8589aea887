rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: a voter falls behind
    interval: 30s
    input_series:
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="2",pod="orders-voter-1",role="voter",zone="b"}', values: '1x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: 0x4 15x40}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 8m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter, pod: orders-voter-1, zone: b}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 (orders-voter-1) has been 15s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
      - eval_time: 16m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter, pod: orders-voter-1, zone: b}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 (orders-voter-1) has been 15s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, member: '2', role: voter, pod: orders-voter-1, zone: b}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 (orders-voter-1) has been 15s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
  - name: there is no operator to tell its pod
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '15x40'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 has been 15s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
  - name: two operators tell of it while one takes over
    interval: 30s
    input_series:
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="2",pod="orders-voter-1",role="voter",zone="b"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.2:8080",member="2",pod="orders-voter-1",role="voter",zone="b"}', values: '1x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '15x40'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter, pod: orders-voter-1, zone: b}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 (orders-voter-1) has been 15s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
  - name: a voter restarts and is brought level for five minutes
    interval: 30s
    input_series:
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="2",pod="orders-voter-1",role="voter",zone="b"}', values: '1x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: 0x4 stale _x2 200x10 0x40}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: 1x4 stale _x2 0x10 1x40}
    alert_rule_test:
      - eval_time: 4m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 6m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 8m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 11m30s
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 12m30s
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 14m
        alertname: ZkVoterSyncLag
        exp_alerts: []
  # As measured: it is dropped when it is syncLimit behind, is away for some seconds, and begins anew.
  - name: a voter on a slow line is dropped again and again
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '0x10 9 16 stale 5 11 17 stale 7 13 2 8 stale 4 9 16 stale 5 11 17 stale 7 13 2 8'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x10 1 1 stale 1 1 1 stale 1 1 1 1 stale 1 1 1 stale 1 1 1 stale 1 1 1 1'}
    alert_rule_test:
      - eval_time: 7m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 12m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 has been 8s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
  # As measured with much to bring: initLimit is over before it is level.
  - name: a voter on a slow line is never level
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '0x10 5.4 12.7 17.5 3.2 10.9 16.5 0.03 8.8 14.7 0.06 5.4 12.7 17.5 3.2 10.9 16.5 0.03 8.8 14.7 0.06 5.4 12.7'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x10 0x22'}
    alert_rule_test:
      - eval_time: 7m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 13m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: Voter 2 has been 10.9s behind the leader for half of the last 5m.
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
  - name: a voter has one bad moment
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '0x10 9 8 0x30'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 8m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkVoterSyncLag
        exp_alerts: []
  - name: the snapshot for one voter on a slow line never ends
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '0x9 0+30x30'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="2",role="voter"}', values: '1x9 0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkVoterSyncLag
        exp_alerts: []
      - eval_time: 12m
        alertname: ZkVoterSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '2', role: voter}
            exp_annotations:
              summary: Voter 2 of shop/orders lags behind the leader.
              description: 'Voter 2 has been 4m 30s behind the leader for half of the last 5m.'
              runbook_url: docs/runbooks/ZkVoterSyncLag.md
