rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: the leader dies, and the next one takes five seconds
    interval: 30s
    input_series:
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="leader_lost"}', values: 0x5 1x55}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkElectionSlow
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: Elections of shop/orders are slow.
              description: "An election in the last hour took 4.96s. No writes were possible during that time."
              runbook_url: docs/runbooks/ZkElectionSlow.md
  - name: the leader dies, the others elect at once, and it looks for them for long when it is back
    interval: 30s
    input_series:
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="1"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="1"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="leader_lost"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="start"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkElectionSlow
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkElectionSlow
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkElectionSlow
        exp_alerts: []
  - name: servers that restart look for the others for long
    interval: 30s
    input_series:
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="start"}', values: 0x4 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="start"}', values: 0x4 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="leader_lost"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="start"}', values: 0x4 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="leader_lost"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkElectionSlow
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkElectionSlow
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkElectionSlow
        exp_alerts: []
  - name: one voter is cut off for a minute
    interval: 30s
    input_series:
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="1"}', values: '0x60'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="5"}', values: 0x5 1x55}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",le="+Inf"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080",cause="leader_lost"}', values: '0x60'}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="10.0.0.2:8080",cause="leader_lost"}', values: 0x5 1x55}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="10.0.0.3:8080",cause="leader_lost"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkElectionSlow
        exp_alerts: []
      - eval_time: 10m
        alertname: ZkElectionSlow
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkElectionSlow
        exp_alerts: []
