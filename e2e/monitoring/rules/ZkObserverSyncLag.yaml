rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: one of two observers of a zone falls behind, and later the other
    interval: 30s
    input_series:
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="32",pod="orders-observer-a-0",role="observer",zone="a"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="33",pod="orders-observer-a-1",role="observer",zone="a"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="64",pod="orders-observer-b-0",role="observer",zone="b"}', values: '1x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: '45x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="33",role="observer"}', values: 0x20 90x40}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="64",role="observer"}', values: '0x60'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: '1x60'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="33",role="observer"}', values: '1x60'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="64",role="observer"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkObserverSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '32', role: observer, pod: orders-observer-a-0, zone: a}
            exp_annotations:
              summary: Observer 32 of shop/orders lags behind the leader.
              description: 'Observer 32 (orders-observer-a-0) has been 45s behind the leader for half of the last 5m: its clients read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
      - eval_time: 25m
        alertname: ZkObserverSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '32', role: observer, pod: orders-observer-a-0, zone: a}
            exp_annotations:
              summary: Observer 32 of shop/orders lags behind the leader.
              description: 'Observer 32 (orders-observer-a-0) has been 45s behind the leader for half of the last 5m: its clients read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '33', role: observer, pod: orders-observer-a-1, zone: a}
            exp_annotations:
              summary: Observer 33 of shop/orders lags behind the leader.
              description: 'Observer 33 (orders-observer-a-1) has been 1m 30s behind the leader for half of the last 5m: its clients read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders, zone: a}
            exp_annotations:
              summary: All observers of shop/orders in a zone lag behind the leader.
              description: 'The best observer of zone a has been 45s behind the leader for half of the last 5m: clients of that zone read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
  - name: the observers restart one after the other, each brought level for two minutes
    interval: 30s
    input_series:
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="32",pod="orders-observer-a-0",role="observer",zone="a"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="33",pod="orders-observer-a-1",role="observer",zone="a"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="64",pod="orders-observer-b-0",role="observer",zone="b"}', values: '1x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: 0x4 stale _x2 200x4 0x40}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="33",role="observer"}', values: 0x12 stale _x2 200x4 0x40}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="64",role="observer"}', values: 0x20 stale _x2 200x4 0x40}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: 1x4 stale _x2 0x4 1x40}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="33",role="observer"}', values: 1x12 stale _x2 0x4 1x40}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="64",role="observer"}', values: 1x20 stale _x2 0x4 1x40}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkObserverSyncLag
        exp_alerts: []
      - eval_time: 9m
        alertname: ZkObserverSyncLag
        exp_alerts: []
      - eval_time: 13m
        alertname: ZkObserverSyncLag
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkObserverSyncLag
        exp_alerts: []
  - name: the lead moves, and another server tells the lag
    interval: 30s
    input_series:
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="32",pod="orders-observer-a-0",role="observer",zone="a"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="33",pod="orders-observer-a-1",role="observer",zone="a"}', values: '1x60'}
      - {series: 'zke_member_info{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",member="64",pod="orders-observer-b-0",role="observer",zone="b"}', values: '1x60'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: 0x9 stale}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: 1x9 stale}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",member="32",role="observer"}', values: _x10 1x40}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",member="32",role="observer"}', values: _x10 1x40}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZkObserverSyncLag
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkObserverSyncLag
        exp_alerts: []
  # As measured: it is dropped when its line is full, and initLimit is over before it is level.
  - name: an observer on a slow line is dropped and never level again
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: '0 0.5 20.8 43.7 67.7 90.4 115 139 164 188 213 239 264 18.5 5.7 14.1 1.4 9.9 17.5 3.2 10.9 16.5 0.03 8.8 14.7'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: '1x12 0x11'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkObserverSyncLag
        exp_alerts: []
      - eval_time: 7m30s
        alertname: ZkObserverSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '32', role: observer}
            exp_annotations:
              summary: Observer 32 of shop/orders lags behind the leader.
              description: 'Observer 32 has been 2m 19s behind the leader for half of the last 5m: its clients read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
      - eval_time: 11m30s
        alertname: ZkObserverSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '32', role: observer}
            exp_annotations:
              summary: Observer 32 of shop/orders lags behind the leader.
              description: 'Observer 32 has been 9.9s behind the leader for half of the last 5m: its clients read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
  - name: the snapshot for one observer on a slow line never ends
    interval: 30s
    input_series:
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: '0x9 0+30x30'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",member="32",role="observer"}', values: '1x9 0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkObserverSyncLag
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkObserverSyncLag
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, member: '32', role: observer}
            exp_annotations:
              summary: Observer 32 of shop/orders lags behind the leader.
              description: 'Observer 32 has been 7m 30s behind the leader for half of the last 5m: its clients read old data.'
              runbook_url: docs/runbooks/ZkObserverSyncLag.md
