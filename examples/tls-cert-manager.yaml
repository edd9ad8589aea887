# TLS with a certificate from cert-manager. The issuer must exist. See docs/security/tls.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  tls:
    client: {mode: Require}
    # An Issuer in the ensemble's namespace. The kind can also be ClusterIssuer.
    issuerRef: {kind: Issuer, name: orders}
