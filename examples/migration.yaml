# Live migration from an Apache ZooKeeper StatefulSet in the same namespace. Read docs/migrate/from-statefulset.md
# first.
# `kubectl quorate migrate plan zookeeper --name orders` prints this manifest with your resources and settings.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  bootstrap:
    fromEnsemble:
      statefulSet: zookeeper
  migration:
    # The new servers replicate the data and do not vote. `kubectl quorate migrate` sets the later stages, Switch and Finish.
    stage: Follow
