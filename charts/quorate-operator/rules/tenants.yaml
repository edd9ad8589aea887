groups:
  - name: quorate.tenants
    rules:
      - record: tenant:zkt_quota_used:ratio
        expr: |
          max by (namespace, ensemble, tenant, resource) (
            label_replace(zkt_nodes / zkt_nodes_limit, "resource", "nodes", "", "")
            or label_replace(zkt_bytes / zkt_bytes_limit, "resource", "bytes", "", "")
          )

      - alert: ZkTenantQuotaLow
        expr: |
          tenant:zkt_quota_used:ratio > $(tenantQuotaLow.ratio)
          $(unlessStopped 2m)
        for: $(tenantQuotaLow.for)
        labels:
          severity: warning
        annotations:
          summary: The tenant {{ $labels.tenant }} is running out of its quota of {{ $labels.resource }}.
          description: >-
            {{ $labels.tenant }} uses {{ $value | humanizePercentage }} of its quota of {{ $labels.resource }} in
            {{ $labels.namespace }}/{{ $labels.ensemble }}. Writes beyond the quota are refused.

      - alert: ZkTenantNotReady
        # Without a quorum, ZkQuorumLost fires instead. Tenants are created only after the bootstrap or the migration.
        expr: |
          max by (namespace, ensemble, tenant) (zkt_ready) == 0
          and on (namespace, ensemble) zke_condition{type="QuorumAvailable", status!="False"}
          unless on (namespace, ensemble) zke_operation_in_progress{operation="Forming"}
        for: $(tenantNotReady.for)
        labels:
          severity: warning
        annotations:
          summary: The tenant {{ $labels.tenant }} is not ready.
          description: >-
            The credentials of {{ $labels.tenant }} may not work in {{ $labels.namespace }}/{{ $labels.ensemble }}. Its
            condition Ready has the remedy.
