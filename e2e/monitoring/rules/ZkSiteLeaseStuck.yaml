rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 30s
tests:
  - name: the operator of another site died with the lease
    interval: 1m
    input_series:
      - {series: 'zke_site_lease_held{namespace="shop",ensemble="orders",site="east"}', values: '1x60'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="east",state="InSync"}', values: '3x60'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ZkSiteLeaseStuck, exp_alerts: []}
      - eval_time: 16m
        alertname: ZkSiteLeaseStuck
        exp_alerts:
          - exp_labels: {severity: warning, namespace: shop, ensemble: orders, site: east}
            exp_annotations:
              summary: Site east blocks all changes of shop/orders.
              description: "Site east has held the site lease for 15m without progress. No other site restarts a voter or moves a vote until its step is complete."
              runbook_url: docs/runbooks/ZkSiteLeaseStuck.md
  - name: five servers restart, for eight minutes each
    interval: 1m
    input_series:
      - {series: 'zke_site_lease_held{namespace="shop",ensemble="orders",site="east"}', values: '1x60'}
      - {series: 'zke_site_servers{namespace="shop",ensemble="orders",site="east",state="InSync"}', values: '4x7 5 4x7 5 4x7 5 4x7 5 4x7 5'}
    alert_rule_test:
      - {eval_time: 16m, alertname: ZkSiteLeaseStuck, exp_alerts: []}
      - {eval_time: 25m, alertname: ZkSiteLeaseStuck, exp_alerts: []}
      - {eval_time: 35m, alertname: ZkSiteLeaseStuck, exp_alerts: []}
      - {eval_time: 44m, alertname: ZkSiteLeaseStuck, exp_alerts: []}
