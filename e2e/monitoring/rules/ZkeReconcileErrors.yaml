rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: the operator may not do what it has to
    interval: 30s
    input_series:
      - {series: 'quorate_operator_errors_total{namespace="quorate-system",pod="operator-0",kind="forbidden"}', values: 0+1x80}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkeReconcileErrors
        exp_alerts: []
      - eval_time: 25m
        alertname: ZkeReconcileErrors
        exp_alerts:
          - exp_labels: {severity: warning, namespace: quorate-system, kind: forbidden}
            exp_annotations:
              summary: Reconciles of the Quorate operator in quorate-system keep failing.
              description: 20 reconciles failed in ten minutes with errors of the kind forbidden.
              runbook_url: docs/runbooks/ZkeReconcileErrors.md
  - name: others write the same objects, and the API server is away for a minute
    interval: 30s
    input_series:
      - {series: 'quorate_operator_errors_total{namespace="quorate-system",pod="operator-0",kind="conflict"}', values: 0+2x80}
      - {series: 'quorate_operator_errors_total{namespace="quorate-system",pod="operator-0",kind="transport"}', values: 0x10 10x70}
    alert_rule_test:
      - eval_time: 8m
        alertname: ZkeReconcileErrors
        exp_alerts: []
      - eval_time: 15m
        alertname: ZkeReconcileErrors
        exp_alerts: []
      - eval_time: 30m
        alertname: ZkeReconcileErrors
        exp_alerts: []
