rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: an observer does not come back
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="Degraded",status="True",reason="ObserversUnavailable"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ZkeDegraded
        exp_alerts: []
      - eval_time: 16m
        alertname: ZkeDegraded
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, reason: ObserversUnavailable}
            exp_annotations:
              summary: The ensemble shop/orders is degraded.
              description: The condition Degraded is True with the reason ObserversUnavailable; its message says what to do.
              runbook_url: docs/runbooks/ZkeDegraded.md
  - name: a voter takes long to start, and a rollout that stalls has an alert of its own
    interval: 30s
    input_series:
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="Degraded",status="True",reason="VotersUnavailable"}', values: 1x10 stale}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",job="operator",instance="10.0.1.1:8080",type="Degraded",status="False",reason="AsExpected"}', values: _x11 1x50}
      - {series: 'zke_condition{namespace="shop",ensemble="tiny",job="operator",instance="10.0.1.1:8080",type="Degraded",status="True",reason="DeadlineExceeded"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: ZkeDegraded
        exp_alerts: []
      - eval_time: 20m
        alertname: ZkeDegraded
        exp_alerts: []
