# Three voters in one cluster, and three standby servers in another.
# Each cluster needs the Multi-Cluster Services API, the namespace shop and the Secret sites-quorate-files.
# Apply one object to each cluster, for example with `kubectl apply -n shop -l site=east -f FILE`.
# See docs/sites/standby.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders-east
  labels: {site: east}
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  site:
    name: east
    firstId: 1
    role: Voter
    seeds:
      - orders-west-voter-8.shop.svc.clusterset.local
      - orders-west-voter-9.shop.svc.clusterset.local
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
    replicas: 3
    storage: {size: 10Gi}
  site:
    name: west
    firstId: 9
    role: Standby
    seeds:
      - orders-east-voter-0.shop.svc.clusterset.local
      - orders-east-voter-1.shop.svc.clusterset.local
    secretName: sites-quorate-files
    host: "{pod}.{namespace}.svc.clusterset.local"
    podServices: {type: ClusterIP}
    serviceExport: true
