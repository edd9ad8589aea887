# Joins three Apache ZooKeeper servers with the ids 1 to 3 that run on machines. Read docs/migrate/from-machines.md
# first.
# It needs the Secret sites-quorate-files, internal load balancers, and DNS records for the names in `host`.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  site:
    name: kubernetes
    # The ids 9 to 16 must be unused in the old ensemble.
    firstId: 9
    # The servers copy the data without a vote. Set Voter when the condition VotesMovable is True.
    role: Standby
    seeds: [zk1.example.com, zk2.example.com, zk3.example.com]
    secretName: sites-quorate-files
    host: "{pod}.zk.example.com"
    podServices:
      type: LoadBalancer
      # The old servers, and the pods and nodes of this cluster.
      sourceRanges: [10.0.0.0/8]
      externalTrafficPolicy: Local
      annotations:
        # Without your provider's annotation, the load balancers are public. These are for GKE, AKS and AWS.
        networking.gke.io/load-balancer-type: Internal
        service.beta.kubernetes.io/azure-load-balancer-internal: "true"
        service.beta.kubernetes.io/aws-load-balancer-scheme: internal
        external-dns.alpha.kubernetes.io/hostname: "{pod}.zk.example.com"
    externalServers:
      ids: [1, 2, 3]
      # Later Observer, and Removed when no client uses them.
      role: Voter
