# Observers serve reads in their zone and do not vote. The connect string, in the ConfigMap orders-connect, keeps a
# client in its zone if that has servers on two nodes. See docs/kubernetes/observers.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  observers:
    # The total for all zones. Omit it if an autoscaler manages the number.
    replicas: 6
    # Values of the node label topology.kubernetes.io/zone.
    zones:
      - {name: eu-1a, minReplicas: 2}
      - {name: eu-1b}
      - {name: eu-1c}
    resources:
      # An observer holds all data, so it needs as much memory as a voter.
      requests: {cpu: 250m, memory: 512Mi}
      limits: {memory: 512Mi}
