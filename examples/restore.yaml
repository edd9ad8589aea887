# A new ensemble, restored from the backup of backup-s3.yaml. See docs/recover/restore.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders-restored
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  # It cannot be changed later, and has no effect if the volumes already have data.
  bootstrap:
    fromBackup:
      url: s3://backups/orders
      credentialsSecretName: orders-quorate-backup
      encryptionKeySecretName: orders-key-quorate-backup
      # The point in time to restore. Omit it for the latest state.
      at: "2026-03-01T12:00:00Z"
