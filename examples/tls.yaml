# TLS for clients, with a certificate that the operator issues and renews. Clients need ca.crt from the
# Secret orders-tls. See docs/security/tls.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  tls:
    # Require: only port 2281, with TLS. Allow also keeps the plaintext port 2181.
    client: {mode: Require}
