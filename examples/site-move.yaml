# The target of a move: joins the ensemble orders in the namespace shop, from another namespace and with another
# StorageClass. That ensemble must already be a site, and both namespaces need the Secret sites-quorate-files.
# See docs/migrate/between-clusters.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi, storageClassName: fast}
  site:
    name: new
    # The old site has the ids 1 to 8.
    firstId: 9
    # Set Voter when the condition VotesMovable is True.
    role: Standby
    seeds:
      - orders-voter-0.orders-peers.shop.svc.cluster.local
      - orders-voter-1.orders-peers.shop.svc.cluster.local
    secretName: sites-quorate-files
    # If clients use the operator's certificate, copy spec.tls from the old ensemble, and name the copy of its CA here.
    # caSecretName: sites-ca
