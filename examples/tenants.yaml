# Kafka and Solr share one ensemble. Each gets a root, a login, a quota, and the Secret NAME-zookeeper to connect with.
# See docs/applications/tenants.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: shared
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  tenants:
    # Other namespaces that may have tenants. Their ZkTenants set ensemble.namespace.
    namespaces: [search]
---
apiVersion: quorate.dev/v1alpha1
kind: ZkTenant
metadata:
  name: kafka
spec:
  ensemble: {name: shared}
  root: /kafka
  login: {type: SASL}
  quota: {nodes: 100000, bytes: 100Mi}
---
apiVersion: quorate.dev/v1alpha1
kind: ZkTenant
metadata:
  name: solr
spec:
  ensemble: {name: shared}
  root: /solr
  login: {type: Digest}
  quota: {nodes: 20000, bytes: 200Mi}
