rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: one store is away for long, with two reasons in turn, and another for three minutes
    interval: 1m
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="BackupHealthy",status="False",reason="BackupFailed"}', values: '1x3 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="BackupHealthy",status="False",reason="BackupLate"}', values: '_x4 1x10'}
      - {series: 'zke_condition{namespace="shop",ensemble="carts",type="BackupHealthy",status="False",reason="BackupFailed"}', values: '1x3 stale'}
      - {series: 'zke_condition{namespace="shop",ensemble="carts",type="BackupHealthy",status="True",reason="UpToDate"}', values: '_x4 1x10'}
    alert_rule_test:
      - eval_time: 4m
        alertname: ZkBackupFailing
        exp_alerts: []
      - eval_time: 6m
        alertname: ZkBackupFailing
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The backup of shop/orders fails.
              description: The condition BackupHealthy says why.
              runbook_url: docs/runbooks/ZkBackupFailing.md
  - name: the first backup takes long
    interval: 1m
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="BackupHealthy",status="Unknown",reason="BackupStarting"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkBackupFailing
        exp_alerts: []
  - name: a gap has its own alert
    interval: 1m
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="BackupHealthy",status="False",reason="BackupGap"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 30m
        alertname: ZkBackupFailing
        exp_alerts: []
