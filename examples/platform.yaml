# An ensemble with common platform customizations.
# See docs/kubernetes/platforms.md. It needs the service account `orders`, your own images for the two extra containers,
# and these values in the operator's chart:
#
#   pods: {allow: [containers, securityContext], allowedServiceAccounts: [orders]}
apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: orders
spec:
  clientService:
    labels: {team: shop}
    annotations: {service.kubernetes.io/topology-mode: Auto}
    dualStack: true
  voters:
    replicas: 3
    storage:
      size: 1Gi
      labels: {team: shop}
      annotations: {example.com/cost-center: "42"}
    template:
      labels: {app.kubernetes.io/part-of: shop}
      serviceAccountName: orders
      securityContext: {runAsUser: 1001, fsGroup: 1001}
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - {topologyKey: kubernetes.io/hostname, maxSkew: 2, whenUnsatisfiable: DoNotSchedule}
      env:
        - name: NODE_IP
          valueFrom: {fieldRef: {fieldPath: status.hostIP}}
      volumes:
        - {name: scratch, emptyDir: {sizeLimit: 100Mi}}
      initContainers:
        - name: prepare
          image: YOUR-IMAGE
          volumeMounts: [{name: scratch, mountPath: /scratch}]
      sidecars:
        - name: helper
          image: YOUR-IMAGE
          resources: {limits: {memory: 128Mi}}
          volumeMounts: [{name: scratch, mountPath: /scratch}]
