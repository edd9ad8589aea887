# Real failures in the states that rules exclude, and during operations. Each test lists the alerts that have fired up to a
# given time. stopped.yaml has those after a start.
rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: a voter is lost and a tenant is refused while a change waits for its window
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="RollingUpdate"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Ready",status="False",reason="RollingOut"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Progressing",status="True",reason="WaitingForWindow"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="True",reason="QuorumHealthy"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="1"}', values: '1x60'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 2x55'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="2",role="voter"}', values: '1x60'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="3",role="voter"}', values: '1x4 stale'}
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '0x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 9m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ZkQuorumAtRisk"}', value: 1}
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ZkQuorumAtRisk"}', value: 1}
          - {labels: '{alertname="ZkTenantNotReady"}', value: 1}
  - name: a voter is lost during any operation, and while a site holds the lease
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Forming"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="RollingUpdate"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ScalingUp"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ScalingDown"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Replacing"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="GrowingVolumes"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ReplacingVolumes"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ChangingSettings"}', values: '1x60'}
      - {series: 'zke_site_lease_held{namespace="shop",ensemble="orders",site="east"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_member_info{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="1"}', values: '1x60'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 2x55'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="2",role="voter"}', values: '1x60'}
      - {series: 'zk_member_synced{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",member="3",role="voter"}', values: '1x4 stale'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ZkQuorumAtRisk"}', value: 1}
  - name: the quorum is lost during any operation after the bootstrap
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="RollingUpdate"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ScalingUp"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ScalingDown"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Replacing"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="GrowingVolumes"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ReplacingVolumes"}', values: '1x60'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="ChangingSettings"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x4 0x55'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '1x4 0x55'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 stale'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ZkNoLeader"}', value: 1}
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
  - name: a restarted pod does not return, and the ensemble is suspended
    interval: 1m
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Progressing",status="False",reason="Suspended"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Degraded",status="True",reason="DeadlineExceeded"}', values: '1x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ZkeRolloutStalled"}', value: 1}
  - name: a bootstrap never ends
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Forming"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="Forming"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Degraded",status="True",reason="QuorumLost"}', values: '_x2 1x58'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '0x60'}
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '0x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 16m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="ZkeDegraded"}', value: 1}
  - name: a site never joins
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Forming"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Ready",status="False",reason="NotJoined"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="NotJoined"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="Degraded",status="True",reason="NotJoined"}', values: '_x2 1x58'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 16m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="ZkeDegraded"}', value: 1}
  - name: a site that has joined never synchronizes
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Forming"}', values: '1x90'}
      - {series: 'zke_site_leader{namespace="shop",ensemble="orders",site="east"}', values: '1x90'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="west",state="InSync"}', values: '0x90'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="west",state="NotServing"}', values: '3x90'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 60m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="ZkSiteLagging"}', value: 1}
  - name: a site that the quorum does not need stays down
    interval: 1m
    input_series:
      - {series: 'zke_site_info{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="east"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="north"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-8",instance="8"}', values: '0x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="NoLeader"}', values: '1x60'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="west",state="InSync"}', values: '0x60'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="west",state="Unreachable"}', values: '1x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 9m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ZkSiteUnreachable"}', value: 1}
  - name: the servers of a standby run, but the other sites have no leader
    interval: 1m
    input_series:
      - {series: 'zke_site_info{namespace="shop",ensemble="orders",site="west"}', values: '1x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="west"}', values: '0x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="east"}', values: '2x60'}
      - {series: 'zke_site_voters{namespace="shop",ensemble="orders",site="north"}', values: '1x60'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-8",instance="8"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-8",instance="8"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-8",instance="8"}', values: '100x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-8",instance="8"}', values: '0x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-9",instance="9"}', values: '0x60'}
      - {series: 'zke_site_leader{namespace="shop",ensemble="orders",site="east"}', values: '0x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
  - name: a site keeps the lease while one of its servers crashes every ten minutes
    interval: 1m
    input_series:
      - {series: 'zke_site_lease_held{namespace="shop",ensemble="orders",site="east"}', values: '1x90'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="east",state="InSync"}', values: '3x7 2x1 3x7 2x1 3x7 2x1 3x7 2x1 3x7 2x1 3x7 2x1 3x7 2x1 3x7 2x1 3x7 2x1'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 60m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="ZkSiteLeaseStuck"}', value: 1}
  - name: a server claims to lead, but no voter follows it
    interval: 1m
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",role="leader"}', values: '1x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '0x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '0x60'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
  - name: an observer still serves, but the voters have no leader
    interval: 1m
    input_series:
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x60'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x60'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x60'}
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-observer-a-0",instance="32",role="observer"}', values: '1x60'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-observer-a-0",instance="32"}', values: '1x60'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="NoLeader"}', values: '1x60'}
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '0x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
  - name: a server does not serve, because its disk is full
    interval: 1m
    input_series:
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="2"}', values: '0x60'}
      - {series: 'zk_capacity_log_full{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="2"}', values: '1x60'}
      - {series: 'zk_disk_free_bytes{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="2",dir="data"}', values: '1x60'}
      - {series: 'zk_disk_size_bytes{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="2",dir="data"}', values: '100x60'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ZkDiskWillFill"}', value: 1}
