# Values with which the chart renders everything that it can.
image: {repository: registry.example/quorate-operator, tag: "1.2.3", pullPolicy: Always}
serverImage: {repository: registry.example/quorate, tag: "1.2.3"}
serviceAccount: {annotations: {example.com/team: zoo}}
podLabels: {example.com/team: zoo}
podAnnotations: {example.com/note: hello}
extraEnv: [{name: OTEL_RESOURCE_ATTRIBUTES, value: deployment.environment.name=test}]
replicas: 3
imagePullSecrets: [{name: registry}]
clusterDomain: cluster.example
crds: {install: true, keep: true}
log: {filter: debug, json: false}
resources:
  requests: {cpu: 100m, memory: 96Mi}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {app.kubernetes.io/name: quorate-operator}
priorityClassName: system-cluster-critical
monitoring:
  podMonitor: {enabled: true, interval: 15s, labels: {release: prometheus}}
  rules:
    enabled: true
    labels: {release: prometheus}
    runbookBaseUrl: https://wiki.example/quorate/
    disabled: [ZkZoneToleranceLost]
    thresholds:
      quorumLost: {for: 30s}
  dashboards: {enabled: true, labels: {grafana_dashboard: "yes"}, folder: Quorate}
migrationPolicy:
  enabled: true
