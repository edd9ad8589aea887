{{/*
Name of everything that the release makes; two releases do not collide. The label app.kubernetes.io/name is not made
of nameOverride: ensembles with a NetworkPolicy let operators in by it.
*/}}
{{- define "quorate-operator.fullname" -}}
{{- $name := .Values.nameOverride | default "quorate-operator" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 63 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 63 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 63 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* The account that operators are; one that somebody else made, or the namespace's own, where none is to be made. */}}
{{- define "quorate-operator.serviceAccountName" -}}
{{- $account := .Values.serviceAccount -}}
{{- $account.name | default (ternary (include "quorate-operator.fullname" .) "default" $account.create) -}}
{{- end -}}

{{/*
The reference of the image in the value "image" or "serverImage": by its digest if it has one, or by its tag. In the chart
of a release, an annotation names the image that replaces the placeholder.
*/}}
{{- define "quorate-operator.image" -}}
{{- $root := index . 1 -}}
{{- $image := get $root.Values (index . 0) -}}
{{- $repository := $image.repository -}}
{{- $digest := $image.digest -}}
{{- $released := index ($root.Chart.Annotations | default dict) (printf "quorate.dev/%s" (index . 0)) -}}
{{- if and $released (hasPrefix "quorate.dev/" $repository) -}}
{{- $repository = splitList "@" $released | first -}}
{{- if not (or $digest $image.tag) -}}
{{- $digest = splitList "@" $released | last -}}
{{- end -}}
{{- end -}}
{{- if $digest -}}
{{- printf "%s@%s" $repository $digest -}}
{{- else -}}
{{- printf "%s:%s" $repository ($image.tag | default $root.Chart.AppVersion) -}}
{{- end -}}
{{- end -}}

{{/* This project does not control the host quorate.dev, so nothing is pulled from it. */}}
{{- define "quorate-operator.pullPolicy" -}}
{{- $image := include "quorate-operator.image" (list "image" .) -}}
{{- ternary "Never" .Values.image.pullPolicy (hasPrefix "quorate.dev/" $image) -}}
{{- end -}}

{{/* Fails an installation whose placeholder images are on no node. `helm template` sees no nodes, and checks nothing. */}}
{{- define "quorate-operator.checkImages" -}}
{{- range $value := list "image" "serverImage" -}}
{{- $image := include "quorate-operator.image" (list $value $) -}}
{{- if and $.Release.IsInstall (hasPrefix "quorate.dev/" $image) (ne $.Values.image.pullPolicy "Never") -}}
{{- $nodes := (lookup "v1" "Node" "" "").items -}}
{{- if and $nodes (not (contains (quote $image) (toJson $nodes))) -}}
{{- fail (printf "%s: no node has %s, and it cannot be pulled. Push the images with `./run images --push REGISTRY`, and add --set image.repository=REGISTRY/quorate-operator,serverImage.repository=REGISTRY/quorate. If you import the images on the nodes yourself, add --set image.pullPolicy=Never" $value $image) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "quorate-operator.selectorLabels" -}}
app.kubernetes.io/name: quorate-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "quorate-operator.labels" -}}
{{ include "quorate-operator.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ include "quorate-operator.chart" . }}
{{- end -}}

{{/*
The groups of rules/: with the thresholds of the values in the place of $(ALERT.NAME), without the alerts that
are disabled, and each alert with the address of its page.
*/}}
{{- define "quorate-operator.rules" -}}
{{- $rules := .Values.monitoring.rules -}}
{{- $runbooks := $rules.runbookBaseUrl | default "docs/runbooks" | trimSuffix "/" -}}
{{- $names := list -}}
{{- $groups := list -}}
{{- range $path, $_ := .Files.Glob "rules/*.yaml" -}}
{{- $text := $.Files.Get $path -}}
{{- range $alert, $thresholds := $rules.thresholds -}}
{{- range $name, $value := $thresholds -}}
{{- $text = replace (printf "$(%s.%s)" $alert $name) (toString $value) $text -}}
{{- end -}}
{{- end -}}
{{- $text = include "quorate-operator.unlessStopped" $text -}}
{{- range $group := (fromYaml $text).groups -}}
{{- $kept := list -}}
{{- range $rule := $group.rules -}}
{{- with $rule.alert -}}
{{- $names = append $names . -}}
{{- $_ := set $rule.annotations "runbook_url" (printf "%s/%s.md" $runbooks .) -}}
{{- end -}}
{{- if not (has (default "" $rule.alert) $rules.disabled) -}}
{{- $kept = append $kept $rule -}}
{{- end -}}
{{- end -}}
{{- if $kept -}}
{{- $groups = append $groups (dict "name" $group.name "rules" $kept) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $rules.disabled -}}
{{- if not (has . $names) -}}
{{- fail (printf "monitoring.rules.disabled: the alert %s does not exist; the alerts are %s" . ($names | uniq | join ", ")) -}}
{{- end -}}
{{- end -}}
{{- $yaml := toYaml (dict "groups" $groups) -}}
{{- if contains "$(" $yaml -}}
{{- fail (printf "rules/: no threshold for %s" (regexFind "\\$\\([^)]*\\)" $yaml)) -}}
{{- end -}}
{{- $yaml -}}
{{- end -}}

{{/*
Expands each line $(unlessStopped RANGE) of a text. It excludes an ensemble whose operation was Stopped or Starting within
RANGE, which must be at least two minutes to bridge an operator failover. Starting ends after ten minutes, so an ensemble that
does not come back still alerts. The operator also exports Stopped while the namespace is being deleted. Restarts and scaling
mute nothing, because they may wait for days.
*/}}
{{- define "quorate-operator.unlessStopped" -}}
{{- $exclusion := "${1}unless on (namespace, ensemble)\n${1}  last_over_time(zke_operation_in_progress{operation=~\"Stopped|Starting\"}[${2}])" -}}
{{- regexReplaceAll "(?m)^( +)\\$\\(unlessStopped (.+)\\)$" . $exclusion -}}
{{- end -}}

{{/* Not empty if the cluster assigns the user and groups of pods. */}}
{{- define "quorate-operator.assignedIds" -}}
{{- if kindIs "bool" .Values.assignedIds -}}
{{- if .Values.assignedIds }}true{{ end -}}
{{- else if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
true
{{- end -}}
{{- end -}}

{{/* The chart's name and version as a label value. Flux appends +DIGEST to the version. */}}
{{- define "quorate-operator.chart" -}}
{{- regexReplaceAll "[-_.]+$" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63) "" -}}
{{- end -}}
