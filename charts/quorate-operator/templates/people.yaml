{{- if .Values.rbac.aggregate }}
# The rights on ensembles and tenants that come with the roles view, edit and admin of Kubernetes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "quorate-operator.fullname" . }}-view
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
    servicebinding.io/controller: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [zkensembles, zkensembles/status, zkensembles/scale, zktenants, zktenants/status]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "quorate-operator.fullname" . }}-edit
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [quorate.dev]
    resources: [zkensembles, zktenants]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [quorate.dev]
    resources: [zkensembles/scale]
    verbs: [update, patch]
{{- end }}
