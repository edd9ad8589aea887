# Name of the ensemble. Defaults to the name of the release. It must start with a letter, and have at most 30 characters
# of a-z, 0-9 and '-'. If a deleted ensemble of this name left volumes in the namespace, the new one reuses their data.
name: ""

# Labels and annotations of the ZkEnsemble.
labels: {}
annotations: {}

# The complete spec of the ZkEnsemble. `kubectl explain zke.spec` lists the fields, and Helm refuses unknown ones. If an
# autoscaler manages the observers, omit observers.replicas, so that `helm upgrade` does not reset their number.
# Voters and observers without `resources` request 100m of CPU and 256Mi of memory; `resources: {}` requests nothing.
spec:
  voters:
    replicas: 3
    storage:
      size: 8Gi

# ZkTenants of the ensemble, by name. Each value is the spec of one, without `ensemble`, e.g.
# `solr: {root: /solr, login: {type: Digest}}`. `namespace` puts the tenant into a namespace of spec.tenants.namespaces.
tenants: {}

# `helm test` writes, reads and deletes a znode through the client Service. If spec.networkPolicy is set, it must allow
# clients from the ensemble's namespace. The test has no client certificate, so disable it if spec.config sets
# ssl.clientAuth: need. Also disable it if the issuer of the servers' certificate provides no ca.crt.
test:
  enabled: true
  # Server image that the test pod runs. Defaults to spec.image, or else to the image with this chart's appVersion.
  # The chart of a checkout knows no registry: if you pushed the images to one, set this to the operator's serverImage.
  image: ""
