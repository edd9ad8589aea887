# Until the first snapshot is uploaded, zke_backup_archived_at_seconds is the creation time of the backup's StatefulSet,
# so ZkBackupLate also fires for a backup that has never worked. Both timestamps age while an ensemble is stopped, so the
# agent gets 30 minutes after a start to synchronize, upload and verify.
groups:
  - name: quorate.backup
    rules:
      - alert: ZkBackupLate
        expr: |
          time() - max by (namespace, ensemble) (zke_backup_archived_at_seconds) > $(backupLate.seconds)
          $(unlessStopped 30m)
        for: $(backupLate.for)
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.ensemble }} is late.
          description: >-
            It lacks the writes of the last {{ $value | humanizeDuration }}. The condition BackupHealthy says why.

      - alert: ZkBackupLate
        expr: |
          time() - max by (namespace, ensemble) (zke_backup_archived_at_seconds) > $(backupLate.criticalSeconds)
          $(unlessStopped 30m)
        for: $(backupLate.for)
        labels:
          severity: critical
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.ensemble }} has stopped.
          description: >-
            It lacks the writes of the last {{ $value | humanizeDuration }}. The condition BackupHealthy says why.

      - alert: ZkBackupFailing
        expr: |
          max by (namespace, ensemble) (zke_condition{type="BackupHealthy", status="False", reason!="BackupGap"}) == 1
          $(unlessStopped 10m)
        for: $(backupFailing.for)
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.ensemble }} fails.
          description: The condition BackupHealthy says why.

      # A gap cannot be repaired, so the alert ends after an hour, like the reason BackupGap of the condition.
      - alert: ZkBackupGap
        expr: |
          time() - max by (namespace, ensemble, from, until) (zke_backup_gap_found_at_seconds) < 3600
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.ensemble }} has a gap.
          description: The period from {{ $labels.from }} to {{ $labels.until }} cannot be restored.

      - alert: ZkBackupUnproven
        expr: |
          time() - max by (namespace, ensemble) (zke_backup_proven_at_seconds) > $(backupUnproven.seconds)
          $(unlessStopped 30m)
        for: $(backupUnproven.for)
        labels:
          severity: warning
        annotations:
          summary: The backup of {{ $labels.namespace }}/{{ $labels.ensemble }} is not known to be restorable.
          description: It was last read back and compared {{ $value | humanizeDuration }} ago.
