# Server settings, with the keys of zoo.cfg. See docs/reference/configuration.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  # All values are strings, so quote numbers.
  config:
    # Changes of these keys apply without a restart.
    maxClientCnxns: "200"
    4lw.commands.whitelist: ruok,srvr,mntr
    # A change of this key triggers a rolling restart.
    maxSessionTimeout: "90000"
