apiVersion: quorate.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: {{ include "quorate-ensemble.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-ensemble.labels" . | nindent 4 }}
    {{- with .Values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- /* Not in values.yaml: Helm would merge these requests with a user's limits, which may be lower. */}}
{{- $spec := deepCopy .Values.spec }}
{{- range $servers := compact (list $spec.voters $spec.observers) }}
{{- if not (hasKey $servers "resources") }}
{{- $_ := set $servers "resources" (dict "requests" (dict "cpu" "100m" "memory" "256Mi")) }}
{{- end }}
{{- end }}
spec:
  {{- toYaml $spec | nindent 2 }}
