{{- if dig "enabled" false (.Values.migrationPolicy | default dict) }}
# Two servers with one id could elect two leaders. So the pod of an old server whose vote has moved cannot be created,
# whoever scales its StatefulSet.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "quorate-operator.fullname" . }}-migration
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  # A missing CRD must not keep the pods of other StatefulSets from starting.
  failurePolicy: Ignore
  paramKind:
    apiVersion: quorate.dev/v1alpha1
    kind: ZkEnsemble
  matchConstraints:
    {{- with .Values.watchNamespaces }}
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
    {{- end }}
    objectSelector:
      matchExpressions:
        - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  validations:
    - expression: >-
        !params.?status.?migration.?moved.orValue([]).exists(id,
        object.metadata.name == params.spec.bootstrap.fromEnsemble.statefulSet + '-' + string(id - 1))
      messageExpression: >-
        'ZkEnsemble ' + params.metadata.name + ' has the vote of this server; pause whatever manages its StatefulSet.
        To go back, run kubectl quorate migrate ' + params.metadata.name + ' --back'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "quorate-operator.fullname" . }}-migration
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "quorate-operator.fullname" . }}-migration
  validationActions: [Deny]
  # Each ensemble in the namespace of the pod.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
{{- end }}
