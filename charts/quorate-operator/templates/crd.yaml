{{- /* A template and not in crds/, because Helm installs what is there but never upgrades it. */ -}}
{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/*.quorate.dev.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- $labels := include "quorate-operator.labels" $ | fromYaml }}
{{- $_ := set $crd.metadata "labels" (merge $labels ($crd.metadata.labels | default dict)) }}
{{- if $.Values.crds.keep }}
{{- $_ := set $crd.metadata "annotations" (dict "helm.sh/resource-policy" "keep") }}
{{- end }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
