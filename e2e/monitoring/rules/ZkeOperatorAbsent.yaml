rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: the operators are gone
    interval: 30s
    input_series:
      - {series: 'quorate_operator_leading{namespace="quorate-system",pod="operator-0"}', values: 1x10 stale}
      - {series: 'quorate_operator_leading{namespace="quorate-system",pod="operator-1"}', values: 0x10 stale}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkeOperatorAbsent
        exp_alerts: []
      - eval_time: 16m
        alertname: ZkeOperatorAbsent
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: No Quorate operator is active.
              description: No operator has held the Lease for 10m, or Prometheus scrapes none. Ensembles keep serving clients, but nothing is repaired, changed or renewed.
              runbook_url: docs/runbooks/ZkeOperatorAbsent.md
  - name: no operator gets the Lease
    interval: 30s
    input_series:
      - {series: 'quorate_operator_leading{namespace="quorate-system",pod="operator-0"}', values: '0x60'}
      - {series: 'quorate_operator_leading{namespace="quorate-system",pod="operator-1"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 16m
        alertname: ZkeOperatorAbsent
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: No Quorate operator is active.
              description: No operator has held the Lease for 10m, or Prometheus scrapes none. Ensembles keep serving clients, but nothing is repaired, changed or renewed.
              runbook_url: docs/runbooks/ZkeOperatorAbsent.md
  - name: one takes over from the other within a minute
    interval: 30s
    input_series:
      - {series: 'quorate_operator_leading{namespace="quorate-system",pod="operator-0"}', values: 1x20 stale}
      - {series: 'quorate_operator_leading{namespace="quorate-system",pod="operator-1"}', values: 0x22 1x60}
    alert_rule_test:
      - eval_time: 10m30s
        alertname: ZkeOperatorAbsent
        exp_alerts: []
      - eval_time: 11m
        alertname: ZkeOperatorAbsent
        exp_alerts: []
      - eval_time: 30m
        alertname: ZkeOperatorAbsent
        exp_alerts: []
