# An ensemble with passwords from Secrets, and a separate volume for the transaction log.
# See docs/security/credentials.md. Create the Secrets first:
#
#   kubectl create secret generic orders-users-quorate-files --from-literal=solr=PASSWORD
#   kubectl create secret generic orders-super-quorate-files --from-literal=password=PASSWORD
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  auth:
    usersSecretName: orders-users-quorate-files
    superUserSecretName: orders-super-quorate-files
  voters:
    replicas: 3
    storage: {size: 1Gi}
    logStorage: {size: 1Gi}
