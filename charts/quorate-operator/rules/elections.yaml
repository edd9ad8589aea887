# Each member counts the elections that it takes part in, so the rules use the maximum over the voters. Observers are
# excluded: their elections reflect only their own connection. A recreated pod has a new series, hence the sum by pod
# before the maximum. Stopping and starting all voters causes elections and failed transfers, so each alert waits until
# those have left its window.
groups:
  - name: quorate.elections
    rules:
      # A voter with an unreliable network counts elections that do not affect the leader. ZkElectionChurn therefore
      # also requires the epoch to rise, as it does with each new leader.
      - record: ensemble:zk_epoch:current
        expr: |
          max by (namespace, ensemble) (zk_epoch)

      - alert: ZkElectionChurn
        expr: |
          max by (namespace, ensemble) (
            sum by (namespace, ensemble, pod) (
              increase(zk_elections_total{cause!~"hand_over|reconfig|roll_over|start"}[$(electionChurn.window)])
            )
            unless on (namespace, ensemble, pod) zke_member_info{role="observer"}
          ) >= $(electionChurn.elections)
          and on (namespace, ensemble)
            ensemble:zk_epoch:current - min_over_time(ensemble:zk_epoch:current[$(electionChurn.window)])
            >= $(electionChurn.elections)
          $(unlessStopped $(electionChurn.window))
        labels:
          severity: warning
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} keeps losing its leader.
          description: >-
            Unplanned elections in $(electionChurn.window): {{ $value | printf "%.0f" }}.

      - alert: ZkElectionChurn
        expr: |
          max by (namespace, ensemble) (
            sum by (namespace, ensemble, pod) (
              increase(zk_elections_total{cause!~"hand_over|reconfig|roll_over|start"}[$(electionChurn.window)])
            )
            unless on (namespace, ensemble, pod) zke_member_info{role="observer"}
          ) >= $(electionChurn.criticalElections)
          and on (namespace, ensemble)
            ensemble:zk_epoch:current - min_over_time(ensemble:zk_epoch:current[$(electionChurn.window)])
            >= $(electionChurn.criticalElections)
          $(unlessStopped $(electionChurn.window))
        labels:
          severity: critical
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} keeps losing its leader.
          description: >-
            Unplanned elections in $(electionChurn.window): {{ $value | printf "%.0f" }}.

      - alert: ZkElectionSlow
        # A starting or partitioned server can search for a leader for a long time while the ensemble is healthy. So
        # require that at least two voters lost their leader, and use the fastest of them.
        expr: |
          min by (namespace, ensemble) (
            histogram_quantile(0.99,
              sum by (namespace, ensemble, pod, le) (increase(zk_election_duration_seconds_bucket[1h]))
            )
            and on (namespace, ensemble, pod)
              sum by (namespace, ensemble, pod) (
                increase(zk_elections_total{cause!~"hand_over|reconfig|roll_over|start"}[1h])
              ) > 0
            unless on (namespace, ensemble, pod) zke_member_info{role="observer"}
          ) > $(electionSlow.seconds)
          and on (namespace, ensemble)
            count by (namespace, ensemble) (
              sum by (namespace, ensemble, pod) (
                increase(zk_elections_total{cause!~"hand_over|reconfig|roll_over|start"}[1h])
              ) > 0
              unless on (namespace, ensemble, pod) zke_member_info{role="observer"}
            ) > 1
          $(unlessStopped 1h)
        for: $(electionSlow.for)
        labels:
          severity: warning
        annotations:
          summary: Elections of {{ $labels.namespace }}/{{ $labels.ensemble }} are slow.
          description: >-
            An election in the last hour took {{ $value | humanizeDuration }}. No writes were possible during
            that time.

      - alert: ZkHandOverFailed
        expr: |
          sum by (namespace, ensemble) (increase(zk_leadership_transfers_failed_total[$(leadershipTransferFailed.window)])) > 0
          $(unlessStopped $(leadershipTransferFailed.window))
        labels:
          severity: info
        annotations:
          summary: The leader of {{ $labels.namespace }}/{{ $labels.ensemble }} could not transfer its leadership.
          description: >-
            Failed leadership transfers in $(leadershipTransferFailed.window): {{ $value | printf "%.0f" }}. If the leader
            is stopped, clients wait for an election.
