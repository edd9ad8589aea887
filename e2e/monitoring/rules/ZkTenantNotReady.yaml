rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: a tenant of a working ensemble stays refused
    interval: 1m
    input_series:
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '0x20 1x10'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="True"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: ZkTenantNotReady, exp_alerts: []}
      - eval_time: 18m
        alertname: ZkTenantNotReady
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, tenant: search/solr, severity: warning}
            exp_annotations:
              summary: The tenant search/solr is not ready.
              description: The credentials of search/solr may not work in shop/orders. Its condition Ready has the remedy.
              runbook_url: docs/runbooks/ZkTenantNotReady.md
      - {eval_time: 25m, alertname: ZkTenantNotReady, exp_alerts: []}
  - name: its ensemble is stopped or down
    interval: 1m
    input_series:
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '0x30'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="False"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ZkTenantNotReady, exp_alerts: []}
  - name: a migration is in progress, and tenants are created after it
    interval: 1m
    input_series:
      - {series: 'zkt_ready{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '0x30'}
      - {series: 'zke_condition{namespace="shop",ensemble="orders",type="QuorumAvailable",status="True",reason="QuorumHealthy"}', values: '1x30'}
      - {series: 'zke_operation_in_progress{namespace="shop",ensemble="orders",operation="Forming"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ZkTenantNotReady, exp_alerts: []}
