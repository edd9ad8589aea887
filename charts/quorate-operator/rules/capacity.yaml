groups:
  - name: quorate.capacity
    rules:
      # A full log counts as a full disk. A server that has yet to synchronize is left out, because its jump from no
      # data to all data would look like fast growth.
      - record: pod:zk_capacity_used:ratio
        expr: |
          max by (namespace, ensemble, pod, resource) (
            (
              label_replace(zk_capacity_log_full == 1, "resource", "disk", "", "")
              or zk_capacity_used_bytes / clamp_min(zk_capacity_limit_bytes, 1)
            )
            and ignoring (resource) zk_serving == 1
          )

      - alert: ZkCapacityLow
        # The short window ends the prediction when growth has stopped, as after an import.
        expr: |
          pod:zk_capacity_used:ratio > $(capacityLow.ratio)
          or (
            pod:zk_capacity_used:ratio > $(capacityLow.predictFromRatio)
            and predict_linear(pod:zk_capacity_used:ratio[6h], $(capacityLow.seconds)) > 1
            and predict_linear(pod:zk_capacity_used:ratio[30m], $(capacityLow.seconds)) > 1
          )
        for: $(capacityLow.for)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.pod }} is running out of {{ $labels.resource }} capacity."
          description: >-
            The data of {{ $labels.namespace }}/{{ $labels.ensemble }} takes {{ $value | humanizePercentage }} of the
            {{ $labels.resource }} capacity of {{ $labels.pod }}. Without room on a quorum, writes that grow the data
            are refused.

      - alert: ZkCapacityLow
        # Has no `for`, because a client in a loop can fill an ensemble in minutes.
        expr: |
          pod:zk_capacity_used:ratio > $(capacityLow.criticalRatio)
          or (
            pod:zk_capacity_used:ratio > $(capacityLow.predictFromRatio)
            and predict_linear(pod:zk_capacity_used:ratio[5m], $(capacityLow.criticalSeconds)) > 1
          )
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.pod }} is about to run out of {{ $labels.resource }} capacity."
          description: >-
            The data of {{ $labels.namespace }}/{{ $labels.ensemble }} takes {{ $value | humanizePercentage }} of the
            {{ $labels.resource }} capacity of {{ $labels.pod }}. Without room on a quorum, writes that grow the data
            are refused.

      - alert: ZkWritesRefused
        expr: |
          max by (namespace, ensemble, resource) (zk_capacity_exhausted) == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.ensemble }} is full and refuses writes that grow the data."
          description: >-
            No quorum has {{ $labels.resource }} capacity left. Reads, deletes and sessions still work.

      - alert: ZkDataSetAside
        expr: |
          max by (namespace, ensemble, pod) (zk_set_aside_bytes) > 0
        for: $(dataSetAside.for)
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.pod }} keeps files that it has set aside."
          description: >-
            {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.ensemble }} keeps {{ $value | humanize1024 }}B of
            replaced snapshots and logs. They may hold writes that the ensemble has lost.
