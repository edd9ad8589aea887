rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 5m
tests:
  - name: the last proof was 47 hours before the start
    interval: 5m
    input_series:
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="orders"}', values: '-169200x30'}
    alert_rule_test:
      - eval_time: 55m
        alertname: ZkBackupUnproven
        exp_alerts: []
      - eval_time: 2h
        alertname: ZkBackupUnproven
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The backup of shop/orders is not known to be restorable.
              description: It was last read back and compared 2d 1h 0m 0s ago.
              runbook_url: docs/runbooks/ZkBackupUnproven.md
  - name: the daily proof is an hour late
    interval: 5m
    input_series:
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="orders"}', values: '-86400x12 3600x18'}
    alert_rule_test:
      - eval_time: 55m
        alertname: ZkBackupUnproven
        exp_alerts: []
      - eval_time: 2h
        alertname: ZkBackupUnproven
        exp_alerts: []
