rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: a gap is found after ten minutes, and stays in the backup
    interval: 1m
    input_series:
      - {series: 'zke_backup_gap_found_at_seconds{namespace="shop",ensemble="orders",from="1970-01-01T00:02:00Z",until="1970-01-01T00:09:00Z"}', values: '_x10 600x80'}
    alert_rule_test:
      - eval_time: 9m
        alertname: ZkBackupGap
        exp_alerts: []
      - eval_time: 11m
        alertname: ZkBackupGap
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, from: "1970-01-01T00:02:00Z", until: "1970-01-01T00:09:00Z"}
            exp_annotations:
              summary: The backup of shop/orders has a gap.
              description: The period from 1970-01-01T00:02:00Z to 1970-01-01T00:09:00Z cannot be restored.
              runbook_url: docs/runbooks/ZkBackupGap.md
      - eval_time: 71m
        alertname: ZkBackupGap
        exp_alerts: []
  - name: a gap was found two days ago
    interval: 1m
    input_series:
      - {series: 'zke_backup_gap_found_at_seconds{namespace="shop",ensemble="orders",from="1969-12-29T23:50:00Z",until="1969-12-29T23:59:00Z"}', values: '-172800x10'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkBackupGap
        exp_alerts: []
