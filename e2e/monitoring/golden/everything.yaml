---
# Source: quorate-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: quorate-quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
  annotations:
    example.com/team: zoo
# The deployment asks for its token itself.
automountServiceAccountToken: false
---
# Source: quorate-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-quorate-operator-dashboard-ensemble
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    grafana_dashboard: "yes"
  annotations:
    grafana_folder: "Quorate"
---
# Source: quorate-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-quorate-operator-dashboard-member
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    grafana_dashboard: "yes"
  annotations:
    grafana_folder: "Quorate"
---
# Source: quorate-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-quorate-operator-dashboard-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    grafana_dashboard: "yes"
  annotations:
    grafana_folder: "Quorate"
---
# Source: quorate-operator/templates/dashboards.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-quorate-operator-dashboard-zones
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    grafana_dashboard: "yes"
  annotations:
    grafana_folder: "Quorate"
---
# Source: quorate-operator/templates/log.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-quorate-operator-log
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
---
# Source: quorate-operator/templates/crd.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: quorate-operator-0.6.0
  name: zkensembles.quorate.dev
---
# Source: quorate-operator/templates/crd.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/version: 0.5.0
    helm.sh/chart: quorate-operator-0.6.0
    servicebinding.io/provisioned-service: "true"
  name: zktenants.quorate.dev
---
# Source: quorate-operator/templates/people.yaml
# The rights on ensembles and tenants that come with the roles view, edit and admin of Kubernetes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-quorate-operator-view
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    servicebinding.io/controller: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [zkensembles, zkensembles/status, zkensembles/scale, zktenants, zktenants/status]
    verbs: [get, list, watch]
---
# Source: quorate-operator/templates/people.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-quorate-operator-edit
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [zkensembles, zktenants]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [quorate.dev]
    resources: [zkensembles/scale]
    verbs: [update, patch]
---
# Source: quorate-operator/templates/rbac.yaml
# What the operator may do, and no more: no wildcards, no exec, and Secrets only by name.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
rules:
  - apiGroups: [quorate.dev]
    resources: [zkensembles]
    verbs: [get, list, watch]
  - apiGroups: [quorate.dev]
    resources: [zkensembles/status]
    verbs: [patch]
  # Owner references that block deletion need this where the cluster checks them.
  - apiGroups: [quorate.dev]
    resources: [zkensembles/finalizers]
    verbs: [update]
  # A tenant is patched only to add and remove the operator's finalizer.
  - apiGroups: [quorate.dev]
    resources: [zktenants]
    verbs: [get, list, watch, patch]
  - apiGroups: [quorate.dev]
    resources: [zktenants/status]
    verbs: [patch]
  - apiGroups: [quorate.dev]
    resources: [zktenants/finalizers]
    verbs: [update]
  # Server-side apply is a patch, and a create when the object is not there yet. What a zone that has no
  # observers any more needed is deleted, and the voters' set, without its pods, when their volumes have
  # grown or their StorageClass changes.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  # No ConfigMap, Secret or Certificate is deleted. Changing the owners of a restored one needs `delete` under the
  # admission plugin OwnerReferencesPermissionEnforcement, which OpenShift enables.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  # Exports the Services of a site to other clusters, if site.serviceExport asks for it.
  - apiGroups: [multicluster.x-k8s.io]
    resources: [serviceexports]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [net.gke.io]
    resources: [serviceexports]
    verbs: [get, list, create, patch, delete]
  # The Services of an ensemble that is migrated lead to the new servers.
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, create, patch, delete]
  # Claims are patched: volumes grow where their class lets them, and claims say whose data they have. A claim is
  # deleted under volumes.whenScaled: Delete or whenClassChanged: Delete, or if it has another class and was never bound.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, patch, delete]
  # The CA and the certificate of each ensemble with TLS, the Secrets that its pods mount, and those of tenants.
  # Their names follow from those objects, so no list of names can stand here. Without list and watch, the
  # operator learns nothing about other Secrets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch, delete]
  # The request for a certificate where tls.issuerRef names an issuer of cert-manager.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch, delete]
  # Deleting a pod is how a voter is restarted. Creating one is only tried, by a dry run, before that: a pod that could
  # not come back must not go. Annotating a pod makes the kubelet deliver zoo.cfg at once to a server that waits for it.
  # Labeling a pod assigns it to an address of the connect string.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  # A dry run names only the first quota that a pod exceeds.
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  # What was done, and why, as events beside the ensemble.
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: quorate-operator/templates/rbac.yaml
# What belongs to no namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: quorate-quorate-operator-cluster
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
rules:
  # The zone of a pod is a label of its node.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  # Whether a class exists, and whether its volumes can grow.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
---
# Source: quorate-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-quorate-operator-cluster
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-quorate-operator-cluster
subjects:
  - kind: ServiceAccount
    name: quorate-quorate-operator
    namespace: quorate-system
# One and the same role for the whole cluster, or for each namespace that is named.
---
# Source: quorate-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: quorate-quorate-operator
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: quorate-quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-quorate-operator
    namespace: quorate-system
---
# Source: quorate-operator/templates/rbac.yaml
# The Lease by which one of several operators is chosen, and the key that its passwords follow from.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate-quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [quorate-quorate-operator]
    verbs: [get, update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [quorate-quorate-operator-key]
    verbs: [get]
---
# Source: quorate-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate-quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: quorate-quorate-operator
subjects:
  - kind: ServiceAccount
    name: quorate-quorate-operator
    namespace: quorate-system
---
# Source: quorate-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  # One of them works, the others wait for its Lease. Ensembles serve on without any; they only heal
  # and change while one works.
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate-operator
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/version: "0.5.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: quorate-operator-0.6.0
        example.com/team: zoo
      annotations:
        example.com/note: hello
    spec:
      serviceAccountName: quorate-quorate-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15
      priorityClassName: system-cluster-critical
      imagePullSecrets:
        - name: registry
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "registry.example/quorate-operator:1.2.3"
          imagePullPolicy: Always
          args: [run]
          env:
            - name: QUORATE_IMAGE
              value: "registry.example/quorate:1.2.3"
            - name: QUORATE_UPGRADE_CONCURRENCY
              value: "1"
            - name: QUORATE_UPGRADE_PAUSED
              value: "false"
            - name: QUORATE_CLUSTER_DOMAIN
              value: "cluster.example"
            - name: QUORATE_LEASE
              value: "quorate-quorate-operator"
            - name: QUORATE_POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: QUORATE_POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: QUORATE_LOG_JSON
              value: "false"
            - name: QUORATE_LOG_LEVEL_FILE
              value: /etc/quorate/log/level
            - name: OTEL_RESOURCE_ATTRIBUTES
              value: deployment.environment.name=test
          ports:
            - name: http
              containerPort: 8080
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 2
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          volumeMounts:
            - name: log
              mountPath: /etc/quorate/log
              readOnly: true
          resources:
            limits:
              memory: 192Mi
            requests:
              cpu: 100m
              memory: 96Mi
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            capabilities:
              drop: [ALL]
      volumes:
        # The operator reads it again and again: other levels need no restart.
        - name: log
          configMap:
            name: quorate-quorate-operator-log
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - key: dedicated
          operator: Exists
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/name: quorate-operator
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate-operator
              app.kubernetes.io/instance: quorate
---
# Source: quorate-operator/templates/podmonitor.yaml
# The servers of all ensembles. Their metrics do not name the ensemble: the label of the pod does.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-quorate-operator-servers
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    release: prometheus
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/managed-by: quorate-operator
    matchExpressions:
      - {key: quorate.dev/ensemble, operator: Exists}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      interval: 15s
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_quorate_dev_ensemble]
          targetLabel: ensemble
---
# Source: quorate-operator/templates/podmonitor.yaml
# The operators. Their metrics name the namespace of the ensemble and the pod of the member, which must not be
# taken for those of the operator.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: quorate-quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    release: prometheus
spec:
  namespaceSelector:
    matchNames: [quorate-system]
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-operator
      app.kubernetes.io/instance: quorate
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: 15s
      honorLabels: true
---
# Source: quorate-operator/templates/prometheusrule.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: quorate-quorate-operator
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
    release: prometheus
---
# Source: quorate-operator/templates/migration-policy.yaml
# Two servers with one id could elect two leaders. So the pod of an old server whose vote has moved cannot be created,
# whoever scales its StatefulSet. Neither can further pods of that set, which could form a quorum of their own. The
# operator tests this policy with a dry run of the pod SET-fence-probe, and looks for the message.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-quorate-operator-migration
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  # A missing CRD must not keep the pods of other StatefulSets from starting.
  failurePolicy: Ignore
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: ZkEnsemble
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  variables:
    - name: prefix
      expression: params.?spec.?bootstrap.?fromEnsemble.?statefulSet.orValue('') + '-'
    - name: suffix
      expression: >-
        has(object.metadata.name) && object.metadata.name.startsWith(variables.prefix)
        ? object.metadata.name.substring(size(variables.prefix)) : ''
    - name: moved
      expression: params.?status.?migration.?moved.orValue([])
  validations:
    - expression: >-
        variables.suffix != 'fence-probe' && !(size(variables.moved) > 0 && variables.suffix.matches('^[0-9]{1,9}$') &&
        (int(variables.suffix) + 1 in variables.moved || int(variables.suffix) >= params.status.formation.voters))
      messageExpression: >-
        'ZkEnsemble ' + params.metadata.name + ' has the vote of this server; pause or retire whatever manages its
        StatefulSet. Before the finish, you can go back with kubectl quorate migrate ' + params.metadata.name + ' --back'
      reason: Forbidden
---
# Source: quorate-operator/templates/migration-policy.yaml
# Between the switch and the finish, the old servers are stopped, and only this ensemble can start them safely.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-quorate-operator-migration-deletion
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [quorate.dev], apiVersions: ["*"], operations: [DELETE], resources: [zkensembles]}
  validations:
    - expression: >-
        size(oldObject.?status.?migration.?moved.orValue([])) == 0 || oldObject.status.migration.state == 'Finished' ||
        oldObject.metadata.?annotations[?'quorate.dev/allow-deletion'].orValue('') == 'true' ||
        has(namespaceObject.metadata.deletionTimestamp)
      messageExpression: >-
        'the old servers are stopped, so no server would be left; first run kubectl quorate migrate ' +
        oldObject.metadata.name + ' with --back or --finish, or annotate it with quorate.dev/allow-deletion=true'
      reason: Forbidden
    # After a change to volumes.whenDeleted: Retain, the claims keep this owner until the operator has updated them.
    - expression: >-
        !has(oldObject.status) || !has(oldObject.status.ownsVolumes) || !oldObject.status.ownsVolumes ||
        (has(oldObject.spec.volumes) && oldObject.spec.volumes.whenDeleted == 'Delete') ||
        has(namespaceObject.metadata.deletionTimestamp)
      message: >-
        the volumes would be deleted too, because the operator has not applied volumes.whenDeleted: Retain yet; wait
        for it, or set Delete again and keep the volumes with --cascade=orphan
      reason: Forbidden
---
# Source: quorate-operator/templates/site-policy.yaml
# This rule only warns. A site that is lost, or whose whole ensemble is being removed, must stay deletable.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: quorate-quorate-operator-sites
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [quorate.dev], apiVersions: ["*"], operations: [DELETE], resources: [zkensembles]}
  validations:
    - expression: >-
        !has(oldObject.status) || !has(oldObject.status.site) ||
        !has(oldObject.status.site.sites) || size(oldObject.status.site.sites) < 2 ||
        !oldObject.status.site.sites.exists(site,
        site.name == oldObject.status.site.name && site.servers.exists(server, server.voter))
      message: >-
        this site has votes, and the other members may lose their quorum without it. To undo the deletion, apply its
        manifest again; to retire it, first set site.role to Standby and wait until it has no votes
---
# Source: quorate-operator/templates/migration-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-quorate-operator-migration
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  policyName: quorate-quorate-operator-migration
  validationActions: [Deny]
  # Each ensemble in the namespace of the pod.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Source: quorate-operator/templates/migration-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-quorate-operator-migration-deletion
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  policyName: quorate-quorate-operator-migration-deletion
  validationActions: [Deny]
---
# Source: quorate-operator/templates/site-policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: quorate-quorate-operator-sites
  labels:
    app.kubernetes.io/name: quorate-operator
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/version: "0.5.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: quorate-operator-0.6.0
spec:
  policyName: quorate-quorate-operator-sites
  validationActions: [Warn]
---
# Source: quorate-operator/templates/tests/operator-works.yaml
# `helm test`: ensembles can be listed, and an operator renews its Lease.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-quorate-operator-test
  namespace: quorate-system
  labels:
    app.kubernetes.io/name: quorate-operator-test
    app.kubernetes.io/instance: quorate
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  serviceAccountName: quorate-quorate-operator
  automountServiceAccountToken: true
  enableServiceLinks: false
  restartPolicy: Never
  imagePullSecrets:
    - name: registry
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: check
      image: "registry.example/quorate-operator:1.2.3"
      imagePullPolicy: Always
      args: [check]
      env:
        - name: QUORATE_LEASE
          value: "quorate-quorate-operator"
        - name: QUORATE_POD_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
      resources:
        limits:
          memory: 192Mi
        requests:
          cpu: 100m
          memory: 96Mi
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        capabilities:
          drop: [ALL]
  nodeSelector:
    kubernetes.io/os: linux
  tolerations:
    - key: dedicated
      operator: Exists
