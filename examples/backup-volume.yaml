# Continuous backup to a volume. See docs/production/back-up.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  backup:
    volume:
      # An existing claim in the ensemble's namespace. Its storage should outlive the cluster, as NFS does.
      claimName: backups
      # Each ensemble needs its own directory.
      path: orders
