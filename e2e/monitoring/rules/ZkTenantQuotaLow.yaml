rule_files: [../../../deploy/monitoring/rules.yaml]
evaluation_interval: 1m
tests:
  - name: a tenant nears its quota of nodes until the quota is raised
    interval: 1m
    input_series:
      - {series: 'zkt_nodes{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '900x20'}
      - {series: 'zkt_nodes_limit{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '1000x10 2000x10'}
      - {series: 'zkt_bytes{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '10x20'}
      - {series: 'zkt_bytes_limit{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '1000x20'}
    alert_rule_test:
      - {eval_time: 3m, alertname: ZkTenantQuotaLow, exp_alerts: []}
      - eval_time: 8m
        alertname: ZkTenantQuotaLow
        exp_alerts:
          - exp_labels: {namespace: shop, ensemble: orders, tenant: search/solr, resource: nodes, severity: warning}
            exp_annotations:
              summary: The tenant search/solr is running out of its quota of nodes.
              description: search/solr uses 90% of its quota of nodes in shop/orders. Writes beyond the quota are refused.
              runbook_url: docs/runbooks/ZkTenantQuotaLow.md
      - {eval_time: 15m, alertname: ZkTenantQuotaLow, exp_alerts: []}
  - name: a tenant has no quota
    interval: 1m
    input_series:
      - {series: 'zkt_nodes{namespace="shop",ensemble="orders",tenant="search/solr"}', values: '900000x20'}
    alert_rule_test:
      - {eval_time: 20m, alertname: ZkTenantQuotaLow, exp_alerts: []}
