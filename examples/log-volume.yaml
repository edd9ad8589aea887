# A second volume per voter for the transaction log, so that snapshots do not delay writes. You can choose this only when
# you create the ensemble. See docs/kubernetes/change.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
    logStorage:
      size: 5Gi
      # Replace it with a low-latency StorageClass of your cluster.
      storageClassName: fast
