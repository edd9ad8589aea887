{{- if .Values.migrationPolicy.enabled }}
# This rule only warns. A site that is lost, or whose whole ensemble is being removed, must stay deletable.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "quorate-operator.fullname" . }}-sites
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    {{- with .Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
    {{- end }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "quorate-operator.fullname" . }}-sites
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "quorate-operator.fullname" . }}-sites
  validationActions: [Warn]
{{- end }}
