{{- range $name, $tenant := .Values.tenants }}
{{- $ensemble := dict "name" (include "quorate-ensemble.name" $) "namespace" $.Release.Namespace }}
---
apiVersion: quorate.dev/v1alpha1
kind: ZkTenant
metadata:
  name: {{ $name | quote }}
  namespace: {{ $tenant.namespace | default $.Release.Namespace | quote }}
  labels:
    {{- include "quorate-ensemble.labels" $ | nindent 4 }}
spec:
  {{- set (omit $tenant "namespace") "ensemble" $ensemble | toYaml | nindent 2 }}
{{- end }}
