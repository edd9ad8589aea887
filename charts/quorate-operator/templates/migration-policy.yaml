{{- if .Values.migrationPolicy.enabled }}
# Two servers with one id could elect two leaders. So the pod of an old server whose vote has moved cannot be created,
# whoever scales its StatefulSet. Neither can further pods of that set, which could form a quorum of their own. The
# operator tests this policy with a dry run of the pod SET-fence-probe, and looks for the message.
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
  variables:
    - name: prefix
      expression: params.?spec.?bootstrap.?fromEnsemble.?statefulSet.orValue('') + '-'
    - name: suffix
      expression: >-
        has(object.metadata.name) && object.metadata.name.startsWith(variables.prefix)
        ? object.metadata.name.substring(size(variables.prefix)) : ''
    - name: moved
      expression: params.?status.?migration.?moved.orValue([])
  validations:
    - expression: >-
        variables.suffix != 'fence-probe' && !(size(variables.moved) > 0 && variables.suffix.matches('^[0-9]{1,9}$') &&
        (int(variables.suffix) + 1 in variables.moved || int(variables.suffix) >= params.status.formation.voters))
      messageExpression: >-
        'ZkEnsemble ' + params.metadata.name + ' has the vote of this server; pause or retire whatever manages its
        StatefulSet. Before the finish, you can go back with kubectl quorate migrate ' + params.metadata.name + ' --back'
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
---
# Between the switch and the finish, the old servers are stopped, and only this ensemble can start them safely.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "quorate-operator.fullname" . }}-migration-deletion
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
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
        size(oldObject.?status.?migration.?moved.orValue([])) == 0 || oldObject.status.migration.state == 'Finished' ||
        oldObject.metadata.?annotations[?'quorate.dev/allow-deletion'].orValue('') == 'true' ||
        has(namespaceObject.metadata.deletionTimestamp)
      messageExpression: >-
        'the old servers are stopped, so no server would be left; first run kubectl quorate migrate ' +
        oldObject.metadata.name + ' with --back or --finish, or annotate it with quorate.dev/allow-deletion=true'
      reason: Forbidden
    # After a change to volumes.whenDeleted: Retain, the claims keep this owner until the operator has updated them.
    - expression: >-
        !has(oldObject.status) || !has(oldObject.status.ownsVolumes) || !oldObject.status.ownsVolumes ||
        (has(oldObject.spec.volumes) && oldObject.spec.volumes.whenDeleted == 'Delete') ||
        has(namespaceObject.metadata.deletionTimestamp)
      message: >-
        the volumes would be deleted too, because the operator has not applied volumes.whenDeleted: Retain yet; wait
        for it, or set Delete again and keep the volumes with --cascade=orphan
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "quorate-operator.fullname" . }}-migration-deletion
  labels:
    {{- include "quorate-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ include "quorate-operator.fullname" . }}-migration-deletion
  validationActions: [Deny]
{{- end }}
