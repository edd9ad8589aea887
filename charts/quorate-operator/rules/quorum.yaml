# The chart replaces $(ALERT.NAME) with the value under monitoring.rules.thresholds. Recording rules are in the same
# group as the alerts that use them, because Prometheus evaluates groups at different times.
#
# $(unlessStopped RANGE), on a line of its own, excludes ensembles that were stopped within RANGE: see
# quorate-operator.unlessStopped in templates/_helpers.tpl.
groups:
  - name: quorate.quorum
    rules:
      # The number of voters in the newest config that any pod has reported in the last hour. Servers that are down
      # report nothing, and removed servers report an outdated config. Only pods that are still scrape targets count, so
      # the series ends with the last pod, and an ensemble that is recreated under the same name does not inherit it.
      - record: ensemble:zk_config_voters:last
        expr: |
          max by (namespace, ensemble) (
            last_over_time(zk_config_voters[1h]) > 0
            and on (namespace, ensemble, pod, instance) up{ensemble!=""}
            and on (namespace, ensemble, pod, instance)
              last_over_time(zk_config_version[1h])
              == on (namespace, ensemble) group_left
              max by (namespace, ensemble) (
                last_over_time(zk_config_version[1h])
                and on (namespace, ensemble, pod, instance) up{ensemble!=""}
              )
          )

      # Servers that follow a leader. They prove that a leader exists, even if it runs in another site and is not scraped.
      - record: ensemble:zk_serving_learners:count
        expr: |
          count by (namespace, ensemble) (
            zk_role{role=~"follower|observer"} == 1 and on (namespace, ensemble, pod, instance) zk_serving == 1
          )

      # last_over_time bridges an operator failover.
      - record: site:zke_site_voters:last
        expr: |
          max by (namespace, ensemble, site) (last_over_time(zke_site_voters[5m]))

      # The voters outside this site, if they are a quorum. Such a site may be down while the ensemble works.
      - record: ensemble:zke_site_voters:quorum_elsewhere
        expr: |
          sum by (namespace, ensemble) (
            site:zke_site_voters:last unless on (namespace, ensemble, site) last_over_time(zke_site_info[5m])
          )
          > sum by (namespace, ensemble) (site:zke_site_voters:last) / 2

      # Voters in sync with the leader, including the leader; 0 if there is no leader, and absent if it is not scraped.
      - record: ensemble:zk_synced_voters:current
        expr: |
          max by (namespace, ensemble) (zk_synced_voters)
          or (ensemble:zk_config_voters:last * 0 unless ensemble:zk_serving_learners:count)

      # The same voters, one series for each.
      - record: member:zk_member_synced:voter
        expr: |
          group by (namespace, ensemble, member) (
            zk_member_synced{role="voter"} == 1
            or (zk_member_info and on (namespace, ensemble, pod, instance) zk_synced_voters)
          )

      - alert: ZkNoLeader
        expr: |
          count by (namespace, ensemble) (zk_serving)
          >= on (namespace, ensemble) floor(ensemble:zk_config_voters:last / 2) + 1
          unless on (namespace, ensemble) zk_role{role="leader"} == 1
          unless ensemble:zk_serving_learners:count
          unless ensemble:zke_site_voters:quorum_elsewhere
          unless on (namespace, ensemble) zke_operation_in_progress{operation="Forming"}
          $(unlessStopped 2m)
        for: $(noLeader.for)
        labels:
          severity: critical
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} has no leader.
          description: >-
            {{ $value }} servers answer, which is enough for a quorum, but none of them is the leader. No writes
            are possible.

      - alert: ZkQuorumLost
        # Combines the servers' metrics with the operator's condition, which also exists when no server is running.
        # During a migration, only the operator sees all voters.
        # A site does not claim the loss of the quorum if it has not joined, if its operator has just seen a leader, or if it
        # is not needed for the quorum and either cannot tell, because all its servers are down, or follows a leader.
        expr: |
          (
            (
              ensemble:zk_synced_voters:current
              < on (namespace, ensemble) floor(ensemble:zk_config_voters:last / 2) + 1
              or
              count by (namespace, ensemble) (up{ensemble!=""}) * 0
              unless on (namespace, ensemble) up{ensemble!=""} == 1
              or
              max by (namespace, ensemble) (zke_condition{type="QuorumAvailable", status="False"}) * 0
            )
            unless on (namespace, ensemble) zke_operation_in_progress{operation="Forming"}
            or on (namespace, ensemble)
            max by (namespace, ensemble) (zke_condition{type="QuorumAvailable", status="False", reason="NoLeader"}) * 0
          )
          unless on (namespace, ensemble) zke_condition{type="Ready", reason="NotJoined"}
          unless on (namespace, ensemble) (
            zke_site_leader == 1
            and on (namespace, ensemble) zke_condition{type="QuorumAvailable", status!="Unknown"}
            and on (namespace, ensemble) time() - zke_looked_at_seconds < 120
          )
          unless on (namespace, ensemble) (
            ensemble:zke_site_voters:quorum_elsewhere
            unless on (namespace, ensemble) (zk_serving unless on (namespace, ensemble) ensemble:zk_serving_learners:count)
          )
          $(unlessStopped 2m)
        for: $(quorumLost.for)
        labels:
          severity: critical
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} has no quorum.
          description: >-
            {{ $value }} voters are in sync with a leader, which is not a majority. No writes are possible.

      - alert: ZkQuorumAtRisk
        # Excludes ensembles of one or two voters, which have no redundancy to lose. A voter that returns restarts the
        # timer, because in a rolling restart the next one may stop before a scrape sees all of them in sync.
        expr: |
          ensemble:zk_synced_voters:current
          == on (namespace, ensemble) floor(ensemble:zk_config_voters:last / 2) + 1
          and on (namespace, ensemble) ensemble:zk_config_voters:last > 2
          unless on (namespace, ensemble) (member:zk_member_synced:voter unless member:zk_member_synced:voter offset 30s)
          $(unlessStopped 2m)
        for: $(quorumAtRisk.for)
        labels:
          severity: warning
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} cannot lose another voter.
          description: >-
            {{ $value }} voters are in sync, the leader included, which is exactly a quorum. If one more fails,
            no writes are possible.

      - alert: ZkTwoLeaders
        expr: |
          count by (namespace, ensemble) (
            zk_role{role="leader"} == 1
            and on (namespace, ensemble, pod, instance)
              zk_epoch == on (namespace, ensemble) group_left max by (namespace, ensemble) (zk_epoch)
          ) > 1
          or
          count by (namespace, ensemble) (
            count by (namespace, ensemble, ensemble_id) (zk_member_info{ensemble_id!=""})
          ) > 1
        for: $(twoLeaders.for)
        labels:
          severity: critical
        annotations:
          summary: The ensemble {{ $labels.namespace }}/{{ $labels.ensemble }} has two leaders, or is mixed with another one.
          description: >-
            {{ $value }} servers are leaders in the same epoch, or servers of that many ensembles share one
            name. Clients may see different data.

      - alert: ZkMemberDiverged
        # The counter is not reset when the server repairs itself, so the alert resolves after an hour without a new
        # mismatch.
        expr: |
          max by (namespace, ensemble, pod) (
            digest_mismatches_count{ensemble!=""} > 0
            unless digest_mismatches_count == digest_mismatches_count offset 1h
          )
        labels:
          severity: critical
        annotations:
          summary: The data of {{ $labels.pod }} differs from that of the other members.
          description: >-
            {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.ensemble }} has applied transactions with a
            different result than the leader. Digests that differed: {{ $value }}.

      - alert: ZkMemberBlocked
        expr: |
          max by (namespace, ensemble, pod, reason) (zk_blocked) == 1
          $(unlessStopped 2m)
        for: $(memberBlocked.for)
        labels:
          severity: critical
        annotations:
          summary: The server {{ $labels.pod }} stays out of service to protect data.
          description: >-
            {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.ensemble }} is blocked ({{ $labels.reason }}):
            acknowledged writes may exist on only one server. Do not delete any volume.
