# Image of the operator. An empty tag means the chart's appVersion. If a digest (sha256:…) is set, the tag is ignored.
#
# The repositories below quorate.dev are placeholders, and are never pulled from. The chart of a release replaces them by
# the images of that release. With the chart of a checkout, set both repositories, or import the images on the nodes.
image:
  repository: quorate.dev/quorate-operator
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent

# Image of the servers, for ensembles without spec.image. A change restarts their servers, one at a time. An empty tag
# means the chart's appVersion.
serverImage:
  repository: quorate.dev/quorate
  tag: ""
  digest: ""

# How the ensembles get a new serverImage, see docs/kubernetes/upgrade.md.
upgrade:
  # Ensembles that go before all others, in this order: NAMESPACE/NAME, or NAMESPACE for all of its ensembles.
  first: []
  # Number of ensembles that restart their servers at once.
  concurrency: 1
  # Let no further ensemble begin. Those that have begun finish.
  paused: false

# Number of operator pods. One is active; if it fails, another one takes over within seconds.
replicas: 2

# Names of the objects of the release: RELEASE-quorate-operator, or RELEASE-nameOverride, or fullnameOverride.
nameOverride: ""
fullnameOverride: ""

# Namespaces to watch, which must exist. Outside of them the operator can only read nodes (for their zones) and
# StorageClasses. Empty means all namespaces.
watchNamespaces: []

# Secrets for pulling the operator's image, e.g. [{name: registry}].
imagePullSecrets: []

# ServiceAccount of the operator. With create: false, an account with this name must exist.
serviceAccount:
  create: true
  # Defaults to the name of the other objects.
  name: ""
  annotations: {}

rbac:
  # Add permissions for ensembles to the Kubernetes roles view, edit and admin.
  aggregate: true

# Admission policies for migrations from a running ensemble. They refuse the pod of an old server whose vote has moved,
# and the deletion of a ZkEnsemble in the middle of its migration. Without them, a switch does not begin. They also
# refuse a deletion before a change to volumes.whenDeleted: Retain has taken effect, and warn of the deletion of a site
# that has votes.
migrationPolicy:
  enabled: true

# DNS domain of the cluster.
clusterDomain: cluster.local

# Limits for certificates of cert-manager. Empty lists allow everything: whoever can create a ZkEnsemble can then get a
# certificate for any name that the issuer signs.
certificates:
  # Issuers that are allowed in tls.issuerRef: KIND/NAME, e.g. ClusterIssuer/corp, or Issuer/* for any issuer of that
  # kind. Write external issuers as KIND.GROUP/NAME.
  allowedIssuers: []
  # Names that are allowed in listeners.hostNames if an issuer signs the certificate, e.g. zk.example.com, or
  # *.example.com for all names below example.com.
  allowedHostNames: []

# Whether the cluster assigns the user and groups of pods, as OpenShift does: true, false, or auto, which detects
# OpenShift. It applies to the operator and to new ensembles.
assignedIds: auto

# What the pod templates of ensembles may use.
pods:
  # containers: sidecars and init containers. envReferences: variables from ConfigMaps, and from Secrets whose names end
  # in -quorate-files. securityContext: the user and groups.
  allow: []
  # Names of service accounts, or * for all.
  allowedServiceAccounts: []

crds:
  # Install and upgrade the CRDs with the chart.
  install: true
  # Keep the CRDs, and with them all ensembles and tenants, when the chart is uninstalled.
  keep: true

# Levels and format of the operator's log. filter is a level (off, error, warn, info, debug, trace), optionally with
# MODULE=LEVEL for single modules, e.g. info,kube=debug. A change of it applies within two minutes, without a restart.
log:
  filter: info
  json: true

# Traces of reconciles, sent by OTLP over HTTP, e.g. to http://collector.observability:4318. Off without an endpoint. An
# endpoint that begins with https needs ca: the CA certificate of the collector, in PEM.
traces:
  endpoint: ""
  ca: ""

# Additional labels, annotations and environment variables of the operator's pods, e.g. for its traces:
# [{name: OTEL_RESOURCE_ATTRIBUTES, value: deployment.environment.name=test}].
podLabels: {}
podAnnotations: {}
extraEnv: []

resources:
  requests:
    cpu: 20m
    memory: 48Mi
  limits:
    memory: 192Mi

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# Objects for Prometheus and Grafana, see docs/production/monitor.md. Off by default, because the cluster may not have
# the resource types of the Prometheus operator.
monitoring:
  # One PodMonitor for the servers of all ensembles, in all namespaces, and one for the operators.
  podMonitor:
    enabled: false
    interval: 30s
    # Labels by which your Prometheus selects it, e.g. {release: prometheus}.
    labels: {}

  # The alerts, as a PrometheusRule.
  rules:
    enabled: false
    labels: {}
    # URL of your copy of docs/runbooks: each alert links to URL/NAME.md. If empty, it names the file in the repository.
    runbookBaseUrl: ""
    # Alerts to turn off, by name, e.g. ZkZoneToleranceLost if there is only one zone.
    disabled: []
    # Thresholds of the alerts. A condition must hold for the time in `for`. Write durations like 30s, 5m or 1h.
    thresholds:
      noLeader: {for: 1m}
      quorumLost: {for: 1m}
      # Longer than the restart of one voter.
      quorumAtRisk: {for: 5m}
      twoLeaders: {for: 1m}
      memberBlocked: {for: 1m}
      # Unplanned elections in the window.
      electionChurn: {window: 15m, elections: 3, criticalElections: 8}
      # 99th percentile of the duration of unplanned elections, in seconds.
      electionSlow: {seconds: 2, for: 5m}
      # Median lag of a voter in the window, in seconds. A leader can keep a lagging voter for many minutes.
      # A voter that synchronizes causes no warning for syncSeconds.
      voterSyncLag: {seconds: 3, syncSeconds: 240, window: 5m, for: 2m, criticalFor: 10m}
      # The same for an observer. Critical if all observers of a zone lag.
      observerSyncLag: {seconds: 5, syncSeconds: 240, window: 5m, for: 5m, criticalFor: 10m}
      observerZoneEmpty: {for: 10m}
      zoneToleranceLost: {for: 15m}
      nodeToleranceLost: {for: 15m}
      # Longer than the restart of a site that has one server.
      siteUnreachable: {for: 10m}
      siteLagging: {for: 10m}
      siteFenced: {for: 5m}
      siteLeaseStuck: {for: 15m}
      # Time for which a disk has had work and completed none, in seconds.
      diskStalled: {seconds: 5, for: 1m}
      # 99th percentile of the duration of an fsync, in seconds.
      fsyncSlow: {seconds: 0.1, criticalSeconds: 0.5, for: 10m}
      # Fraction of the limit, from 0 to 1.
      outstandingRequestsHigh: {ratio: 0.5, for: 5m}
      # Number in five minutes, for each server.
      connectionsRejected: {connections: 0, for: 10m}
      limitReached: {times: 0, for: 10m}
      # Expired sessions in five minutes: fraction of all sessions, and minimum number.
      sessionExpiryBurst: {ratio: 0.2, sessions: 20, for: 1m}
      # Fraction of the disk that is free, if the disk would be full in four days at the rate of the last six hours.
      diskWillFill: {ratio: 0.15, for: 1h, criticalRatio: 0.03, criticalFor: 1m}
      # Fraction of a server's memory or disk capacity that the data takes, or predicted seconds until it takes all.
      # Predictions count only above predictFromRatio.
      capacityLow: {ratio: 0.8, seconds: 86400, for: 30m, criticalRatio: 0.95, criticalSeconds: 900, predictFromRatio: 0.25}
      dataSetAside: {for: 1h}
      # Fraction of a tenant's quota of znodes or bytes that is in use.
      tenantQuotaLow: {ratio: 0.8, for: 5m}
      tenantNotReady: {for: 15m}
      # Transactions since the last snapshot. Use a multiple of snapCount.
      snapshotStale: {transactions: 400000, for: 15m}
      # Fraction of a certificate's lifetime that is left. Certificates are renewed when a third is left.
      certificateExpiring: {ratio: 0.3, criticalRatio: 0.1, for: 15m}
      # Age of the oldest write that is not in the backup, in seconds. Writes are uploaded within a minute.
      backupLate: {seconds: 1800, criticalSeconds: 14400, for: 5m}
      backupFailing: {for: 5m}
      # Time since the backup was last read back, in seconds. That is done once a day.
      backupUnproven: {seconds: 172800, for: 15m}
      leadershipTransferFailed: {window: 1h}
      # In addition to the ten minutes that the operator waits.
      rolloutStalled: {for: 5m}
      degraded: {for: 15m}
      suspendedTooLong: {for: 24h}
      # Time since the last successful reconcile of an ensemble.
      reconcileOverdue: {seconds: 300, for: 2m}
      operatorAbsent: {for: 10m}
      # Errors of one kind in ten minutes.
      reconcileErrors: {errors: 5, for: 15m}

  # Grafana dashboards, as ConfigMaps for its sidecar.
  dashboards:
    enabled: false
    # Labels by which the sidecar finds them.
    labels: {grafana_dashboard: "1"}
    # Folder in Grafana (annotation grafana_folder). Defaults to the folder of the sidecar.
    folder: ""
