rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: two of three voters come to be in one zone
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="ZoneFaultTolerant",status="False",reason="ZoneHoldsQuorum"}', values: '1x60'}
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
        alertname: ZkZoneToleranceLost
        exp_alerts: []
      - eval_time: 16m
        alertname: ZkZoneToleranceLost
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, reason: ZoneHoldsQuorum}
            exp_annotations:
              summary: The ensemble shop/orders would not survive the loss of a zone.
              description: The voters are placed so that the loss of one zone would cost the quorum (ZoneHoldsQuorum).
              runbook_url: docs/runbooks/ZkZoneToleranceLost.md
  - name: a voter restarts and its zone is unknown meanwhile
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="ZoneFaultTolerant",status="True",reason="SpreadOverZones"}', values: 1x10 stale _x4 1x40}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="ZoneFaultTolerant",status="Unknown",reason="ZonesUnknown"}', values: _x11 1 1 1 stale}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="ZoneFaultTolerant",status="False",reason="ZoneHoldsQuorum"}', values: _x14 1 stale}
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
        alertname: ZkZoneToleranceLost
        exp_alerts: []
      - eval_time: 7m
        alertname: ZkZoneToleranceLost
        exp_alerts: []
      - eval_time: 25m
        alertname: ZkZoneToleranceLost
        exp_alerts: []
  - name: a single voter is in a single zone
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="ZoneFaultTolerant",status="False",reason="ZoneHoldsQuorum"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '100x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="10.0.0.1:8080"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 25m
        alertname: ZkZoneToleranceLost
        exp_alerts: []
  - name: a standby is in a single zone
    interval: 1m
    input_series:
      - {series: 'zke_site_info{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="east"}', values: '3x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="west"}', values: '0x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="ZoneFaultTolerant",status="False",reason="ZoneHoldsQuorum"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ZkZoneToleranceLost, exp_alerts: []}
  - name: the site that has the quorum is in a single zone
    interval: 1m
    input_series:
      - {series: 'zke_site_info{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="east"}', values: '0x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="west"}', values: '3x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="ZoneFaultTolerant",status="False",reason="ZoneHoldsQuorum"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 25m
        alertname: ZkZoneToleranceLost
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, reason: ZoneHoldsQuorum}
            exp_annotations:
              summary: The ensemble shop/orders would not survive the loss of a zone.
              description: "The voters are placed so that the loss of one zone would cost the quorum (ZoneHoldsQuorum)."
              runbook_url: docs/runbooks/ZkZoneToleranceLost.md
  - name: the voters are well placed, and one of them is away
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="ZoneFaultTolerant",status="False",reason="VoterOutOfSync"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20m
        alertname: ZkZoneToleranceLost
        exp_alerts: []
