# Continuous, encrypted backup to Amazon S3.
# See docs/production/back-up.md. Create the Secrets first, and keep a copy of key.txt outside the cluster:
#
#   kubectl create secret generic orders-quorate-backup --from-literal=AWS_REGION=eu-central-1 \
#     --from-literal=AWS_ACCESS_KEY_ID=KEY --from-literal=AWS_SECRET_ACCESS_KEY=SECRET
#   age-keygen -o key.txt
#   kubectl create secret generic orders-key-quorate-backup --from-file=key.txt
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  backup:
    # Each ensemble needs its own path.
    url: s3://backups/orders
    # The names of both Secrets must end in -quorate-backup.
    credentialsSecretName: orders-quorate-backup
    encryptionKeySecretName: orders-key-quorate-backup
    # Retention: any point in this period can be restored.
    keepFor: 30d
