groups:
  - name: quorate.zones
    rules:
      - alert: ZkObserverZoneEmpty
        expr: |
          max by (namespace, ensemble, zone) (zke_replicas_wanted{role="observer"}) > 0
          unless on (namespace, ensemble, zone) zke_replicas_ready{role="observer"} > 0
          $(unlessStopped 2m)
        for: $(observerZoneEmpty.for)
        labels:
          severity: warning
        annotations:
          summary: Zone {{ $labels.zone }} of {{ $labels.namespace }}/{{ $labels.ensemble }} has no observer.
          description: >-
            {{ $value }} observers are wanted in zone {{ $labels.zone }}, and none is ready. Its clients use
            other servers.

      - alert: ZkZoneToleranceLost
        # Excludes ensembles with one voter, which can never tolerate the loss of a zone, and sites that the quorum does
        # not need. A voter that is away or lags makes the condition False too, but has alerts of its own.
        expr: |
          max by (namespace, ensemble, reason) (zke_condition{type="ZoneFaultTolerant", reason="ZoneHoldsQuorum"})
          unless on (namespace, ensemble) ensemble:zk_config_voters:last == 1
          unless on (namespace, ensemble) ensemble:zke_site_voters:quorum_elsewhere
        for: $(zoneToleranceLost.for)
        labels:
          severity: warning
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} would not survive the loss of a zone.
          description: >-
            The voters are placed so that the loss of one zone would cost the quorum ({{ $labels.reason }}).

      - alert: ZkNodeToleranceLost
        # Has the same exclusions as ZkZoneToleranceLost.
        expr: |
          max by (namespace, ensemble, reason) (zke_condition{type="NodeFaultTolerant", reason="NodeHoldsQuorum"})
          unless on (namespace, ensemble) ensemble:zk_config_voters:last == 1
          unless on (namespace, ensemble) ensemble:zke_site_voters:quorum_elsewhere
        for: $(nodeToleranceLost.for)
        labels:
          severity: warning
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} would not survive the loss of a node.
          description: >-
            The voters are placed so that the loss of one node would cost the quorum ({{ $labels.reason }}).
