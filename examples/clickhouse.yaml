# An ensemble for ClickHouse, with Keeper's protocol extensions. docs/applications/clickhouse.md has a matching
# ClickHouseInstallation.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  # A change of this field triggers a rolling restart.
  keeperExtensions: true
  voters:
    replicas: 3
    storage: {size: 10Gi}
