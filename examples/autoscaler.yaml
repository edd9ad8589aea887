# A HorizontalPodAutoscaler scales the observers with their CPU usage. It never changes the voters.
# Needs metrics-server, or another provider of the API metrics.k8s.io. See docs/kubernetes/observers.md.
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  voters:
    replicas: 3
    storage: {size: 10Gi}
  observers:
    # `replicas` is omitted, because the autoscaler manages it.
    # A zone keeps its clients if it has servers on two nodes.
    zones:
      - {name: eu-1a, minReplicas: 2}
      - {name: eu-1b, minReplicas: 2}
      - {name: eu-1c, minReplicas: 2}
    resources:
      # The autoscaler's target is a percentage of the CPU request.
      requests: {cpu: 500m, memory: 512Mi}
      limits: {memory: 512Mi}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: orders
spec:
  scaleTargetRef: {apiVersion: quorate.dev/v1alpha1, kind: ZkEnsemble, name: orders}
  minReplicas: 6
  maxReplicas: 12
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 70}
