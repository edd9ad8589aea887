# The sites of an ensemble, as the operator of this site sees them. An operator sees the other sites only through its own
# servers.
groups:
  - name: quorate.sites
    rules:
      # One series per site and state, even while two operators export it during a failover.
      - record: site:zke_site_servers:current
        expr: |
          max by (namespace, ensemble, site, state) (zke_site_servers)

      - record: site:zke_site_servers:answering
        expr: |
          sum by (namespace, ensemble, site) (site:zke_site_servers:current{state!="Unreachable"})

      # While none of this site's own servers answers, the state of the other sites is unknown, so only this site counts.
      - alert: ZkSiteUnreachable
        expr: |
          (
            sum by (namespace, ensemble, site) (site:zke_site_servers:current{state="Unreachable"}) > 0
            and site:zke_site_servers:answering == 0
          )
          unless (
            (site:zke_site_servers:answering unless on (namespace, ensemble, site) zke_site_info)
            and on (namespace, ensemble)
              (site:zke_site_servers:answering == 0 and on (namespace, ensemble, site) zke_site_info)
          )
        for: $(siteUnreachable.for)
        labels:
          severity: warning
        annotations:
          summary: Site {{ $labels.site }} of {{ $labels.namespace }}/{{ $labels.ensemble }} is unreachable.
          description: >-
            No server of site {{ $labels.site }} has answered for $(siteUnreachable.for). The site is down, or cut off from this one.

      # Without a leader no site is in sync, and ZkQuorumLost fires. A site that joins may synchronize for an hour.
      - alert: ZkSiteLagging
        expr: |
          site:zke_site_servers:answering > 0
          and on (namespace, ensemble, site) site:zke_site_servers:current{state="InSync"} == 0
          and on (namespace, ensemble) zke_site_leader == 1
          unless on (namespace, ensemble) (
            zke_operation_in_progress{operation="Forming"}
            unless on (namespace, ensemble) zke_operation_in_progress{operation="Forming"} offset 1h
          )
        for: $(siteLagging.for)
        labels:
          severity: warning
        annotations:
          summary: Site {{ $labels.site }} of {{ $labels.namespace }}/{{ $labels.ensemble }} lags behind the leader.
          description: >-
            No server of site {{ $labels.site }} has been in sync for $(siteLagging.for). Its clients read old data or cannot connect,
            and a forced promotion would lose the writes that it lacks.

      - alert: ZkSiteFenced
        expr: |
          max by (namespace, ensemble, site) (zke_site_fenced) == 1
        for: $(siteFenced.for)
        labels:
          severity: warning
        annotations:
          summary: Site {{ $labels.site }} of {{ $labels.namespace }}/{{ $labels.ensemble }} is fenced.
          description: >-
            Another site was promoted by force and has taken the votes. Writes that only site {{ $labels.site }} had are no longer
            part of the ensemble.

      # A rolling restart takes the site lease again for each server, so the holder may look constant. Its progress shows in the
      # number of servers that are in sync. A server that keeps crashing changes that number too, so progress counts only until
      # the lease has been held for 55 minutes of an hour.
      - alert: ZkSiteLeaseStuck
        expr: |
          max by (namespace, ensemble, site) (zke_site_lease_held)
          unless on (namespace, ensemble, site) (
            changes(site:zke_site_servers:current{state="InSync"}[5m]) > 0
            unless on (namespace, ensemble, site)
              count_over_time(max by (namespace, ensemble, site) (zke_site_lease_held)[1h:1m]) > 55
          )
        for: $(siteLeaseStuck.for)
        labels:
          severity: warning
        annotations:
          summary: Site {{ $labels.site }} blocks all changes of {{ $labels.namespace }}/{{ $labels.ensemble }}.
          description: >-
            Site {{ $labels.site }} has held the site lease for $(siteLeaseStuck.for) without progress. No other site restarts a voter or
            moves a vote until its step is complete.
