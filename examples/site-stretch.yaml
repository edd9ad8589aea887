# Five voters in three clusters: the ensemble survives the loss of any one cluster.
# Each cluster needs the Multi-Cluster Services API, the namespace shop and the Secret sites-quorate-files.
# Apply one object to each cluster, for example with `kubectl apply -n shop -l site=east -f FILE`.
# See docs/sites/stretch.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders-east
  labels: {site: east}
spec:
  voters:
    replicas: 2
    storage: {size: 10Gi}
  site:
    name: east
    firstId: 1
    role: Voter
    # Most clients that write run here.
    preferLeader: true
    seeds:
      - orders-west-voter-8.shop.svc.clusterset.local
      - orders-north-voter-16.shop.svc.clusterset.local
    secretName: sites-quorate-files
    host: "{pod}.{namespace}.svc.clusterset.local"
    podServices: {type: ClusterIP}
    serviceExport: true
---
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders-west
  labels: {site: west}
spec:
  voters:
    replicas: 2
    storage: {size: 10Gi}
  site:
    name: west
    firstId: 9
    role: Voter
    seeds:
      - orders-east-voter-0.shop.svc.clusterset.local
      - orders-north-voter-16.shop.svc.clusterset.local
    secretName: sites-quorate-files
    host: "{pod}.{namespace}.svc.clusterset.local"
    podServices: {type: ClusterIP}
    serviceExport: true
---
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders-north
  labels: {site: north}
spec:
  voters:
    replicas: 1
    storage: {size: 10Gi}
  site:
    name: north
    firstId: 17
    role: Voter
    seeds:
      - orders-east-voter-0.shop.svc.clusterset.local
      - orders-west-voter-8.shop.svc.clusterset.local
    secretName: sites-quorate-files
    host: "{pod}.{namespace}.svc.clusterset.local"
    podServices: {type: ClusterIP}
    serviceExport: true
