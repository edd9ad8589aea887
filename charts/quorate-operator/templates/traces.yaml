{{- if .Values.traces.ca }}
{{- if not (hasPrefix "https://" (default "" .Values.traces.endpoint)) }}
{{- fail "traces.ca is only used with an endpoint that begins with https: set traces.endpoint=https://HOST:4318, or leave traces.ca empty" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate-operator.fullname" . }}-traces
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
data:
  ca.crt: {{ .Values.traces.ca | quote }}
{{- else if hasPrefix "https://" (default "" .Values.traces.endpoint) }}
{{- fail "traces.endpoint begins with https, so traces.ca is needed: set it to the CA certificate of the collector, in PEM" }}
{{- end }}
