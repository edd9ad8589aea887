{{- if .Values.migrationPolicy.enabled }}
# These rules only warn. A site that is lost, or whose whole ensemble is being removed, must stay deletable, and the
# provider's annotation may already make a load balancer private.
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
      - {apiGroups: [quorate.dev], apiVersions: ["*"], operations: [CREATE, UPDATE, DELETE], resources: [zkensembles]}
  validations:
    - expression: >-
        request.operation != 'DELETE' || !has(oldObject.status) || !has(oldObject.status.site) ||
        !has(oldObject.status.site.sites) || size(oldObject.status.site.sites) < 2 ||
        !oldObject.status.site.sites.exists(site,
        site.name == oldObject.status.site.name && site.servers.exists(server, server.voter))
      message: >-
        this site has votes, and the other members may lose their quorum without it. To undo the deletion, apply its
        manifest again; to retire it, first set site.role to Standby and wait until it has no votes
    - expression: >-
        request.operation == 'DELETE' || !has(object.spec.site) || !has(object.spec.site.podServices) ||
        object.spec.site.podServices.type != 'LoadBalancer' ||
        (has(object.spec.site.podServices.sourceRanges) && size(object.spec.site.podServices.sourceRanges) > 0)
      message: >-
        the load balancers of site.podServices expose the peer and admin ports to every source, and are public on most
        clouds unless an annotation makes them internal; set site.podServices.sourceRanges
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
