groups:
  - name: quorate.operator
    rules:
      - alert: ZkeRolloutStalled
        # Either condition may have a more urgent reason, such as Suspended.
        expr: |
          max by (namespace, ensemble) (
            zke_condition{type=~"Progressing|Degraded", reason="DeadlineExceeded"}
          )
        for: $(rolloutStalled.for)
        labels:
          severity: warning
        annotations:
          summary: The operator cannot finish its changes of {{ $labels.namespace }}/{{ $labels.ensemble }}.
          description: >-
            A pod has not become ready for more than ten minutes. The operator restarts nothing else until it is
            ready or the spec is reverted.

      - alert: ZkeDegraded
        # ZkeRolloutStalled covers the reason DeadlineExceeded.
        expr: |
          max by (namespace, ensemble, reason) (
            zke_condition{type="Degraded", status="True", reason!="DeadlineExceeded"}
          )
        for: $(degraded.for)
        labels:
          severity: warning
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} is degraded.
          description: >-
            The condition Degraded is True with the reason {{ $labels.reason }}; its message says what to do.

      - alert: ZkeSuspendedTooLong
        # last_over_time bridges an operator failover, during which no operator exports the metric.
        expr: |
          max by (namespace, ensemble) (last_over_time(zke_suspended[5m])) == 1
        for: $(suspendedTooLong.for)
        labels:
          severity: info
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} is suspended.
          description: >-
            spec.suspend has been set for more than $(suspendedTooLong.for). The operator repairs and renews
            nothing.

      - alert: ZkeReconcileOverdue
        # An idle ensemble is reconciled every 30 s. The metric is absent during an operator failover.
        expr: |
          time() - max by (namespace, ensemble) (zke_looked_at_seconds) > $(reconcileOverdue.seconds)
        for: $(reconcileOverdue.for)
        labels:
          severity: warning
        annotations:
          summary: The operator does not finish reconciling {{ $labels.namespace }}/{{ $labels.ensemble }}.
          description: >-
            The last successful reconcile of the ensemble was {{ $value | printf "%.0f" }} s ago. Its status is
            outdated, and nothing is repaired, changed or renewed.

      - alert: ZkeOperatorAbsent
        expr: |
          absent(quorate_operator_leading == 1)
        for: $(operatorAbsent.for)
        labels:
          severity: warning
        annotations:
          summary: No Quorate operator is active.
          description: >-
            No operator has held the Lease for $(operatorAbsent.for), or Prometheus scrapes none. Ensembles keep
            serving clients, but nothing is repaired, changed or renewed.

      - alert: ZkeReconcileErrors
        # Write conflicts and the loss of the Lease occur in normal operation.
        expr: |
          sum by (namespace, kind) (
            increase(quorate_operator_errors_total{kind!~"conflict|not_leading"}[10m])
          ) > $(reconcileErrors.errors)
        for: $(reconcileErrors.for)
        labels:
          severity: warning
        annotations:
          summary: Reconciles of the Quorate operator in {{ $labels.namespace }} keep failing.
          description: >-
            {{ $value | printf "%.0f" }} reconciles failed in ten minutes with errors of the kind
            {{ $labels.kind }}.
