groups:
  - name: quorate.load
    rules:
      - alert: ZkOutstandingRequestsHigh
        expr: |
          max by (namespace, ensemble, pod) (outstanding_requests)
          / on (namespace, ensemble, pod) max by (namespace, ensemble, pod) (zk_outstanding_requests_limit)
          > $(outstandingRequestsHigh.ratio)
        for: $(outstandingRequestsHigh.for)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.pod }} has too many requests in progress."
          description: >-
            {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.ensemble }} uses
            {{ $value | humanizePercentage }} of its limit of requests in progress. At the limit it stops
            reading from clients.

      - alert: ZkConnectionsRejected
        expr: |
          (
            sum by (namespace, ensemble, pod) (increase(connection_rejected{ensemble!=""}[5m]))
            > $(connectionsRejected.connections)
            or
            sum by (namespace, ensemble, pod) (increase(zk_limit_reached_total{limit=~"connections.*"}[5m]))
            > $(connectionsRejected.connections)
          )
          $(unlessStopped 5m)
        for: $(connectionsRejected.for)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.pod }} refuses connections."
          description: >-
            {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.ensemble }} has refused
            {{ $value | printf "%.0f" }} connections in five minutes.

      - alert: ZkLimitReached
        expr: |
          sum by (namespace, ensemble, pod, limit) (increase(zk_limit_reached_total{limit!~"connections.*"}[5m]))
          > $(limitReached.times)
          $(unlessStopped 5m)
        for: $(limitReached.for)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.pod }} has reached its limit {{ $labels.limit }}."
          description: >-
            {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.ensemble }} has reached the limit
            {{ $labels.limit }} {{ $value | printf "%.0f" }} times in five minutes: clients wait or are refused.

      - alert: ZkSessionExpiryBurst
        # The maximum over the servers is correct whether one server counts an expiry or all of them do.
        # After a start, the sessions of clients that have exited meanwhile all expire.
        expr: |
          max by (namespace, ensemble) (
            sum by (namespace, ensemble, pod) (increase(zk_sessions_expired_total[5m]))
          )
          / on (namespace, ensemble) max by (namespace, ensemble) (max_over_time(zk_sessions[10m]))
          > $(sessionExpiryBurst.ratio)
          and on (namespace, ensemble)
            max by (namespace, ensemble) (
              sum by (namespace, ensemble, pod) (increase(zk_sessions_expired_total[5m]))
            ) > $(sessionExpiryBurst.sessions)
          $(unlessStopped 10m)
        for: $(sessionExpiryBurst.for)
        labels:
          severity: critical
        annotations:
          summary: Many sessions of {{ $labels.namespace }}/{{ $labels.ensemble }} have expired.
          description: >-
            {{ $value | humanizePercentage }} of the sessions have expired in five minutes, and their ephemeral
            znodes are gone: locks and memberships of clients are lost.
