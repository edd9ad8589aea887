{{- include "quorate-operator.checkImages" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "quorate-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  # One of them works, the others wait for its Lease. Ensembles serve on without any; they only heal
  # and change while one works.
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "quorate-operator.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate-operator.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.podAnnotations .Values.traces.ca }}
      annotations:
        {{- with .Values.traces.ca }}
        # The file is read at the start only.
        quorate.dev/traces-ca: {{ sha256sum . | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "quorate-operator.serviceAccountName" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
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
        - name: operator
          image: {{ include "quorate-operator.image" (list "image" $) | quote }}
          imagePullPolicy: {{ include "quorate-operator.pullPolicy" . }}
          args: [run]
          env:
            - name: QUORATE_IMAGE
              value: {{ include "quorate-operator.image" (list "serverImage" $) | quote }}
            {{- with .Values.upgrade.first }}
            - name: QUORATE_UPGRADE_FIRST
              value: {{ join "," . | quote }}
            {{- end }}
            - name: QUORATE_UPGRADE_CONCURRENCY
              value: {{ .Values.upgrade.concurrency | quote }}
            - name: QUORATE_UPGRADE_PAUSED
              value: {{ .Values.upgrade.paused | quote }}
            - name: QUORATE_CLUSTER_DOMAIN
              value: {{ .Values.clusterDomain | quote }}
            - name: QUORATE_LEASE
              value: {{ include "quorate-operator.fullname" . | quote }}
            {{- with .Values.watchNamespaces }}
            - name: QUORATE_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- with .Values.certificates.allowedIssuers }}
            - name: QUORATE_ALLOWED_ISSUERS
              value: {{ join "," . | quote }}
            {{- end }}
            {{- with .Values.certificates.allowedHostNames }}
            - name: QUORATE_ALLOWED_HOST_NAMES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if include "quorate-operator.assignedIds" . }}
            - name: QUORATE_ASSIGNED_IDS
              value: "true"
            {{- end }}
            {{- with .Values.pods.allow }}
            - name: QUORATE_POD_PERMISSIONS
              value: {{ join "," . | quote }}
            {{- end }}
            {{- with .Values.pods.allowedServiceAccounts }}
            - name: QUORATE_ALLOWED_SERVICE_ACCOUNTS
              value: {{ join "," . | quote }}
            {{- end }}
            - name: QUORATE_POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: QUORATE_POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: QUORATE_LOG_JSON
              value: {{ .Values.log.json | quote }}
            - name: QUORATE_LOG_LEVEL_FILE
              value: /etc/quorate/log/level
            {{- with .Values.traces.endpoint }}
            - name: QUORATE_TRACES_ENDPOINT
              value: {{ . | quote }}
            {{- end }}
            {{- if .Values.traces.ca }}
            - name: QUORATE_TRACES_CA_FILE
              value: /etc/quorate/traces/ca.crt
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
            {{- if .Values.traces.ca }}
            - name: traces
              mountPath: /etc/quorate/traces
              readOnly: true
            {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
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
            name: {{ include "quorate-operator.fullname" . }}-log
        {{- if .Values.traces.ca }}
        - name: traces
          configMap:
            name: {{ include "quorate-operator.fullname" . }}-traces
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "quorate-operator.selectorLabels" . | nindent 14 }}
