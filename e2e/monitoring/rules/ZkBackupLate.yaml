rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: the store is away for hours
    interval: 1m
    input_series:
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="orders",pod="operator-0"}', values: '0+60x10 600x300'}
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="carts",pod="operator-0"}', values: '0+60x310'}
    alert_rule_test:
      - eval_time: 40m
        alertname: ZkBackupLate
        exp_alerts: []
      - eval_time: 50m
        alertname: ZkBackupLate
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The backup of shop/orders is late.
              description: It lacks the writes of the last 40m 0s. The condition BackupHealthy says why.
              runbook_url: docs/runbooks/ZkBackupLate.md
      - eval_time: 5h
        alertname: ZkBackupLate
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The backup of shop/orders is late.
              description: It lacks the writes of the last 4h 50m 0s. The condition BackupHealthy says why.
              runbook_url: docs/runbooks/ZkBackupLate.md
          - exp_labels: {severity: critical, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The backup of shop/orders has stopped.
              description: It lacks the writes of the last 4h 50m 0s. The condition BackupHealthy says why.
              runbook_url: docs/runbooks/ZkBackupLate.md
  - name: the pod of the backup moves to another node, and another operator takes over
    interval: 1m
    input_series:
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="orders",pod="operator-0"}', values: '0+60x10 600x15 1620+60x10 stale'}
      - {series: 'zke_backup_archived_at_seconds{namespace="shop",ensemble="orders",pod="operator-1"}', values: '_x38 2280+60x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: ZkBackupLate
        exp_alerts: []
      - eval_time: 1h
        alertname: ZkBackupLate
        exp_alerts: []
