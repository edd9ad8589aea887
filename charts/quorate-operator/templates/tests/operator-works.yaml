# `helm test`: ensembles can be listed, and an operator renews its Lease.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "quorate-operator.fullname" . | trunc 58 | trimSuffix "-" }}-test
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: quorate-operator-test
    app.kubernetes.io/instance: {{ .Release.Name }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  serviceAccountName: {{ include "quorate-operator.serviceAccountName" . }}
  automountServiceAccountToken: true
  enableServiceLinks: false
  restartPolicy: Never
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if not (include "quorate-operator.assignedIds" .) }}
    runAsUser: 65532
    runAsGroup: 65532
    {{- end }}
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: check
      image: {{ include "quorate-operator.image" (list "image" $) | quote }}
      imagePullPolicy: {{ include "quorate-operator.pullPolicy" . }}
      args: [check]
      env:
        - name: QUORATE_LEASE
          value: {{ include "quorate-operator.fullname" . | quote }}
        {{- with .Values.watchNamespaces }}
        - name: QUORATE_NAMESPACES
          value: {{ join "," . | quote }}
        {{- end }}
        - name: QUORATE_POD_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        runAsNonRoot: true
        capabilities:
          drop: [ALL]
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
