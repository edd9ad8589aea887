# A load balancer for clients outside the cluster. The operator creates the Service orders-listener-edge and reports its
# address in status.endpoints. See docs/kubernetes/network.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  tls:
    client: {mode: Allow}
  listeners:
    - name: edge
      type: LoadBalancer
      # Expose only the TLS port, 2281.
      tls: Require
      # Added to the servers' certificate. Create the DNS record yourself.
      hostNames: [zk.example.com]
      # Client addresses that the load balancer accepts.
      sourceRanges: [10.0.0.0/8]
