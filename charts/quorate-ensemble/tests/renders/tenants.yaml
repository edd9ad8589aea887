spec:
  rebalance: {}
  tenants: {namespaces: [search]}
tenants:
  kafka: {root: /kafka, login: {type: SASL}, quota: {nodes: 1000000, bytes: 100Mi}}
  solr: {namespace: search, root: /solr, login: {type: Digest}, whenDeleted: Delete}
