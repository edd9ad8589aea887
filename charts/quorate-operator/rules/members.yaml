# Replication lag of voters and observers. A member that is synchronizing gets a grace period before the warning.
groups:
  - name: quorate.members
    rules:
      # One series per member, even while two operators export it during a failover.
      - record: member:zke_member_info:one
        expr: |
          topk by (namespace, ensemble, member) (1,
            max by (namespace, ensemble, member, pod, zone) (zke_member_info)
          )

      # The lag of each member as the leader reports it, joined with the member's pod and zone if an operator exports
      # them.
      - record: member:zk_member_lag_seconds:placed
        expr: |
          max by (namespace, ensemble, member, role) (zk_member_lag_seconds)
          * on (namespace, ensemble, member) group_left (pod, zone) member:zke_member_info:one
          or on (namespace, ensemble, member)
          max by (namespace, ensemble, member, role) (zk_member_lag_seconds)

      # The same for members in sync.
      - record: member:zk_member_lag_seconds:synced
        expr: |
          member:zk_member_lag_seconds:placed
          and on (namespace, ensemble, member) zk_member_synced == 1

      # The leader disconnects a voter that makes no progress for syncLimit, an observer whose queue is full, and a member
      # that does not synchronize within initLimit. These members then reconnect, so on a slow network the lag is a sawtooth with
      # gaps, and the member may never be in sync. The median detects that and ignores short peaks. A single
      # synchronization may take syncSeconds without a warning. That bound is needed because the servers put no time
      # limit on a snapshot transfer that makes progress.
      - alert: ZkVoterSyncLag
        expr: |
          quantile_over_time(0.5, member:zk_member_lag_seconds:placed{role="voter"}[$(voterSyncLag.window)])
          > $(voterSyncLag.seconds)
          unless on (namespace, ensemble, member) (
            (
              min_over_time(zk_member_synced[$(voterSyncLag.window)]) == 0
              and on (namespace, ensemble, member)
                resets(
                  floor(member:zk_member_lag_seconds:placed / $(voterSyncLag.seconds))[$(voterSyncLag.window):30s]
                ) < 2
            )
            unless on (namespace, ensemble, member)
              max_over_time(member:zk_member_lag_seconds:synced[$(voterSyncLag.window)]) > $(voterSyncLag.seconds)
            unless on (namespace, ensemble, member)
              member:zk_member_lag_seconds:placed > $(voterSyncLag.syncSeconds)
          )
          $(unlessStopped $(voterSyncLag.window))
        for: $(voterSyncLag.for)
        labels:
          severity: warning
        annotations:
          summary: Voter {{ $labels.member }} of {{ $labels.namespace }}/{{ $labels.ensemble }} lags behind the leader.
          description: >-
            Voter {{ $labels.member }}{{- with $labels.pod }} ({{ . }}){{ end }} has been {{ $value | humanizeDuration }} behind the leader
            for half of the last $(voterSyncLag.window).

      - alert: ZkVoterSyncLag
        expr: |
          quantile_over_time(0.5, member:zk_member_lag_seconds:placed{role="voter"}[$(voterSyncLag.window)])
          > $(voterSyncLag.seconds)
          $(unlessStopped $(voterSyncLag.window))
        for: $(voterSyncLag.criticalFor)
        labels:
          severity: critical
        annotations:
          summary: Voter {{ $labels.member }} of {{ $labels.namespace }}/{{ $labels.ensemble }} lags behind the leader.
          description: >-
            Voter {{ $labels.member }}{{- with $labels.pod }} ({{ . }}){{ end }} has been {{ $value | humanizeDuration }} behind the leader
            for half of the last $(voterSyncLag.window).

      # As for voters, a single synchronization may take syncSeconds without a warning.
      - alert: ZkObserverSyncLag
        expr: |
          quantile_over_time(0.5, member:zk_member_lag_seconds:placed{role="observer"}[$(observerSyncLag.window)])
          > $(observerSyncLag.seconds)
          unless on (namespace, ensemble, member) (
            (
              min_over_time(zk_member_synced[$(observerSyncLag.window)]) == 0
              and on (namespace, ensemble, member)
                resets(
                  floor(member:zk_member_lag_seconds:placed / $(observerSyncLag.seconds))[$(observerSyncLag.window):30s]
                ) < 2
            )
            unless on (namespace, ensemble, member)
              max_over_time(member:zk_member_lag_seconds:synced[$(observerSyncLag.window)]) > $(observerSyncLag.seconds)
            unless on (namespace, ensemble, member)
              member:zk_member_lag_seconds:placed > $(observerSyncLag.syncSeconds)
          )
          $(unlessStopped $(observerSyncLag.window))
        for: $(observerSyncLag.for)
        labels:
          severity: warning
        annotations:
          summary: Observer {{ $labels.member }} of {{ $labels.namespace }}/{{ $labels.ensemble }} lags behind the leader.
          description: >-
            Observer {{ $labels.member }}{{- with $labels.pod }} ({{ . }}){{ end }} has been {{ $value | humanizeDuration }} behind the leader
            for half of the last $(observerSyncLag.window): its clients read old data.

      - alert: ZkObserverSyncLag
        expr: |
          min by (namespace, ensemble, zone) (
            quantile_over_time(0.5,
              member:zk_member_lag_seconds:placed{role="observer", zone!=""}[$(observerSyncLag.window)])
          ) > $(observerSyncLag.seconds)
          $(unlessStopped $(observerSyncLag.window))
        for: $(observerSyncLag.criticalFor)
        labels:
          severity: critical
        annotations:
          summary: All observers of {{ $labels.namespace }}/{{ $labels.ensemble }} in a zone lag behind the leader.
          description: >-
            The best observer of zone {{ $labels.zone }} has been {{ $value | humanizeDuration }} behind the leader
            for half of the last $(observerSyncLag.window): clients of that zone read old data.
