# Restricts access to the servers. The cluster's network plugin must enforce NetworkPolicies.
# See docs/kubernetes/network.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  networkPolicy:
    # These peers may connect to the client ports.
    clientFrom:
      - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}
    # These peers may connect to the admin port, which serves the metrics. The operator is always allowed.
    metricsFrom:
      - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
