rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 5m
tests:
  - name: one backup is proven each day, and another only once
    interval: 5m
    input_series:
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="orders"}', values: '0x600'}
      - {series: 'zke_backup_proven_at_seconds{namespace="shop",ensemble="carts"}', values: '0x288 86400x288 172800x30'}
    alert_rule_test:
      - eval_time: 47h
        alertname: ZkBackupUnproven
        exp_alerts: []
      - eval_time: 49h
        alertname: ZkBackupUnproven
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders}
            exp_annotations:
              summary: The backup of shop/orders is not known to be restorable.
              description: It was last read back and compared 2d 1h 0m 0s ago.
              runbook_url: https://quorate.dev/docs/runbooks/ZkBackupUnproven.md
