# An ensemble with spec.stopped, sampled every minute. Each test lists the alerts that have fired up to a given time.
rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: an ensemble has been stopped for three weeks, and the operator fails over
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale _ 1x20'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="Stopped"}', values: '1x19 stale _ 1x20'}
      # A pod on a dead node is still a scrape target.
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-2",instance="2"}', values: '0x42'}
      - {series: 'zke_replicas_wanted{namespace="shop",ensemble="orders",role="observer",zone="a"}', values: '2x42'}
      - {series: 'zke_replicas_ready{namespace="shop",ensemble="orders",role="observer",zone="a"}', values: '0x42'}
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="orders"}', values: '-1814400x42'}
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="orders"}', values: '-1814400x42'}
      - {series: 'zke_certificate_not_before_seconds{namespace="shop",ensemble="orders"}', values: '-7776000x42'}
      - {series: 'zke_certificate_not_after_seconds{namespace="shop",ensemble="orders"}', values: '86400x42'}
      - {series: 'zkt_nodes{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '90x42'}
      - {series: 'zkt_nodes_limit{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '100x42'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 42m
        exp_samples: []
  - name: the voters stop together, and their last samples stay in the windows of the rules
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '_x5 1x70'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="Stopped"}', values: '_x5 1x70'}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",cause="leader_lost"}', values: '0x4 4 stale'}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",cause="leader_lost"}', values: '0x4 4 stale'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="2"}', values: '0x5 stale'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="10"}', values: '0x4 1 stale'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="+Inf"}', values: '0x4 1 stale'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",le="2"}', values: '0x5 stale'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",le="10"}', values: '0x4 1 stale'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",le="+Inf"}', values: '0x4 1 stale'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x4 4 stale'}
      - {series: 'zk_leadership_transfers_failed_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '0x4 1 stale'}
      - {series: 'zk_disk_step_downs_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '0x4 1 stale'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 75m
        exp_samples: []
  - name: a start takes nine minutes, and the backup catches up later
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Starting"}', values: '_x20 1x9 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="NoLeader"}', values: '_x20 1x2 stale'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 1x50'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 3x50'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 100x50'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x20 1x50'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x20 3x50'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x20 100x50'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0x2 1x47'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x20 0x2 1x47'}
      - {series: 'zk_role{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",role="leader"}', values: '_x23 1x47'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x23 2x5 3x41'}
      - {series: 'zk_blocked{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",reason="missing-witness"}', values: '_x20 1x2 0x47'}
      - {series: 'zke_replicas_wanted{namespace="shop",ensemble="orders",role="observer",zone="a"}', values: '2x70'}
      - {series: 'zke_replicas_ready{namespace="shop",ensemble="orders",role="observer",zone="a"}', values: '0x28 2x41'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",member="3",role="voter"}', values: '_x23 60+60x5 0x41'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",member="32",role="observer"}', values: '_x23 60+60x5 0x41'}
      - {series: 'connection_rejected{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0+10x9 90x40'}
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",limit="hold_time"}', values: '_x20 0+10x9 90x40'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="BackupHealthy",status="False",reason="BackupFailed"}', values: '_x20 1x15 stale'}
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="orders"}', values: '-1814400x44 2700+60x25'}
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="orders"}', values: '-1814400x54 3300x15'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 70m
        exp_samples: []
  - name: the start is too quick to be scraped, and the old sessions expire
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zk_sessions{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 100 0x20'}
      - {series: 'zk_sessions_expired_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0 100x20'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 40m
        exp_samples: []
  - name: no server comes back
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Starting"}', values: '_x20 1x9 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False",reason="NoLeader"}', values: '_x20 1x30'}
      - {series: 'zke_replicas_wanted{namespace="shop",ensemble="orders",role="observer",zone="a"}', values: '2x50'}
      - {series: 'zke_replicas_ready{namespace="shop",ensemble="orders",role="observer",zone="a"}', values: '0x50'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 30m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 33m
        exp_samples:
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 43m
        exp_samples:
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
          - {labels: '{alertname="ZkObserverZoneEmpty"}', value: 1}
  - name: one voter does not come back
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Starting"}', values: '_x20 1x9 stale'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 1x30'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 3x30'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 100x30'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 2x30'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 30m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 37m
        exp_samples:
          - {labels: '{alertname="ZkQuorumAtRisk"}', value: 1}
  - name: the backup does not come back
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Starting"}', values: '_x20 1x9 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="BackupHealthy",status="False",reason="BackupFailed"}', values: '_x20 1x60'}
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="orders"}', values: '-1814400x80'}
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="orders"}', values: '-1814400x80'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 40m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 46m
        exp_samples:
          - {labels: '{alertname="ZkBackupFailing"}', value: 1}
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 76m
        exp_samples:
          - {labels: '{alertname="ZkBackupFailing"}', value: 1}
          - {labels: '{alertname="ZkBackupLate"}', value: 1}
          - {labels: '{alertname="ZkBackupUnproven"}', value: 1}
  - name: other failures outlast a start
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Starting"}', values: '_x20 1x9 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="True",reason="QuorumHealthy"}', values: '_x20 1x100'}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",cause="leader_lost"}', values: '_x20 0+1x100'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="2"}', values: '_x20 0x100'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="10"}', values: '_x20 0+1x100'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="+Inf"}', values: '_x20 0+1x100'}
      - {series: 'zk_elections_total{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",cause="leader_lost"}', values: '_x20 0+1x100'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",le="2"}', values: '_x20 0x100'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",le="10"}', values: '_x20 0+1x100'}
      - {series: 'zk_election_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",le="+Inf"}', values: '_x20 0+1x100'}
      - {series: 'zk_epoch{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 1+1x100'}
      - {series: 'zk_leadership_transfers_failed_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0+1x100'}
      - {series: 'zk_blocked{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1",reason="conflict"}', values: '_x20 1x100'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",member="3",role="voter"}', values: '_x20 60x100'}
      - {series: 'zk_member_lag_seconds{namespace="shop",ensemble="orders",member="32",role="observer"}', values: '_x20 60x100'}
      - {series: 'connection_rejected{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0+10x100'}
      - {series: 'zk_limit_reached_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",limit="hold_time"}', values: '_x20 0+10x100'}
      - {series: 'zk_sessions{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 100x100'}
      - {series: 'zk_sessions_expired_total{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0+50x100'}
      - {series: 'zk_disk_wait_seconds{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 30x100'}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="0.5"}', values: '_x20 0x100'}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="1"}', values: '_x20 0+9x100'}
      - {series: 'zk_fsync_duration_seconds_bucket{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0",le="+Inf"}', values: '_x20 0+9x100'}
      - {series: 'zke_certificate_not_before_seconds{namespace="shop",ensemble="orders"}', values: '-7776000x120'}
      - {series: 'zke_certificate_not_after_seconds{namespace="shop",ensemble="orders"}', values: '86400x120'}
      - {series: 'zkt_nodes{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '90x120'}
      - {series: 'zkt_nodes_limit{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '100x120'}
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '0x120'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 20m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 47m
        exp_samples:
          - {labels: '{alertname="ZkCertificateExpiring"}', value: 1}
          - {labels: '{alertname="ZkConnectionsRejected"}', value: 1}
          - {labels: '{alertname="ZkDiskStalled"}', value: 1}
          - {labels: '{alertname="ZkElectionChurn"}', value: 1}
          - {labels: '{alertname="ZkFsyncSlow"}', value: 1}
          - {labels: '{alertname="ZkLimitReached"}', value: 1}
          - {labels: '{alertname="ZkMemberBlocked"}', value: 1}
          - {labels: '{alertname="ZkObserverSyncLag"}', value: 1}
          - {labels: '{alertname="ZkSessionExpiryBurst"}', value: 1}
          - {labels: '{alertname="ZkTenantNotReady"}', value: 1}
          - {labels: '{alertname="ZkTenantQuotaLow"}', value: 1}
          - {labels: '{alertname="ZkVoterSyncLag"}', value: 1}
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 95m
        exp_samples:
          - {labels: '{alertname="ZkCertificateExpiring"}', value: 1}
          - {labels: '{alertname="ZkConnectionsRejected"}', value: 1}
          - {labels: '{alertname="ZkDiskStalled"}', value: 1}
          - {labels: '{alertname="ZkElectionChurn"}', value: 1}
          - {labels: '{alertname="ZkFsyncSlow"}', value: 1}
          - {labels: '{alertname="ZkLimitReached"}', value: 1}
          - {labels: '{alertname="ZkMemberBlocked"}', value: 1}
          - {labels: '{alertname="ZkObserverSyncLag"}', value: 1}
          - {labels: '{alertname="ZkSessionExpiryBurst"}', value: 1}
          - {labels: '{alertname="ZkTenantNotReady"}', value: 1}
          - {labels: '{alertname="ZkTenantQuotaLow"}', value: 1}
          - {labels: '{alertname="ZkVoterSyncLag"}', value: 1}
          - {labels: '{alertname="ZkElectionSlow"}', value: 1}
          - {labels: '{alertname="ZkHandOverFailed"}', value: 1}
  - name: the servers come back, but elect no leader
    interval: 1m
    input_series:
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '1x19 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Starting"}', values: '_x20 1x9 stale'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 1x30'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 3x30'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 100x30'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '_x20 0x30'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '_x20 0x30'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 30m
        exp_samples: []
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 33m
        exp_samples:
          - {labels: '{alertname="ZkNoLeader"}', value: 1}
          - {labels: '{alertname="ZkQuorumLost"}', value: 1}
  # The operator then exports nothing but the operation.
  - name: the namespace is deleted, and its pods take twenty minutes to stop
    interval: 1m
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="True",reason="QuorumHealthy"}', values: '1x4 stale'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Stopped"}', values: '_x5 1x19 stale'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '1x4 0x19 stale'}
      - {series: 'zk_config_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 stale'}
      - {series: 'zk_config_version{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '100x4 stale'}
      - {series: 'zk_synced_voters{namespace="shop",ensemble="orders",pod="orders-voter-0",instance="0"}', values: '3x4 stale'}
      - {series: 'up{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '1x24 stale'}
      - {series: 'zk_serving{namespace="shop",ensemble="orders",pod="orders-voter-1",instance="1"}', values: '1x4 0x19 stale'}
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="shop/solr"}', values: '1x4 0x20 stale'}
    promql_expr_test:
      - expr: group by (alertname) (count_over_time(ALERTS{alertstate="firing",ensemble="orders"}[1d]))
        eval_time: 45m
        exp_samples: []
