# The demo: three voters, spread over zones and nodes where the cluster allows.
# The ConfigMap demo-connect has the connect string for clients.
# This is not production sizing: the resources are minimal so that it fits on a laptop. See production.yaml.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: demo
spec:
  voters:
    replicas: 3
    storage:
      size: 1Gi
    resources:
      requests:
        cpu: 50m
        memory: 64Mi
      limits:
        memory: 512Mi
