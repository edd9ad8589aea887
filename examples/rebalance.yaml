# The operator evens out the client connections after restarts and scaling. See docs/kubernetes/rebalance.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  observers:
    replicas: 2
    zones:
      - {name: eu-1a}
  # Lock holders, local sessions and ClickHouse stay where they are, unless includeSensitive is true.
  rebalance: {}
