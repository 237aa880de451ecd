{{- $annotations := .Values.annotations | default dict }}
{{- if .Values.members.denyExec }}
{{- $name := printf "kanjo-sealed.%s.%s" .Release.Namespace .Release.Name }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: {{ $name }}, annotations: {{ toJson $annotations }} }
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ quote .Release.Namespace }} }
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CONNECT, UPDATE]
        resources: [pods/exec, pods/attach, pods/ephemeralcontainers]
  validations:
    - expression: "!request.name.matches('^{{ .Release.Name }}-(member-[0-9]+|maintenance|setup-[0-9a-f]{8}-.+)$')"
      reason: Forbidden
      message: members are sealed (members.denyExec)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: {{ $name }}, annotations: {{ toJson $annotations }} }
spec: { policyName: {{ $name }}, validationActions: [Deny] }
{{- end }}

{{- /*
A StatefulSet waits only for the pods that it has updated in this rollout. So with one member down, or
in a rollback from a half-finished rollout, it would stop a healthy member, and it ignores the
disruption budget. OrderedReady would wait, but cannot start members that need each other to be ready.
*/}}
{{- if .Values.members.guardQuorum }}
{{- $name := printf "kanjo-quorum.%s.%s" .Release.Namespace .Release.Name }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  # Once the last policy with a built-in paramKind is deleted, an API server stops watching that
  # kind until it restarts. Without its binding, this policy does nothing.
  annotations: {{ merge (include "kanjo.keep" . | fromJson) $annotations | toJson }}
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: apps/v1, kind: StatefulSet }
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ quote .Release.Namespace }} }
    objectSelector: { matchLabels: {{ include "kanjo.labels" (list $ "member") }} }
    resourceRules: [{ apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods] }]
  matchConditions:
    - name: by-a-rollout
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
    - name: of-a-ready-member
      expression: >-
        oldObject.status.?conditions.orValue([]).exists(it, it.type == 'Ready' && it.status == 'True')
        && oldObject.metadata.ownerReferences.exists(it, it.uid == params.metadata.uid)
  validations:
    - expression: params.status.?readyReplicas.orValue(0) >= params.spec.replicas
      reason: Forbidden
      message: another member is not ready, so the rollout waits; repair or delete that member's pod (members.guardQuorum)
    # A member that governors have removed is not ready.
    - expression: >-
        params.spec.replicas == 0
        || int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < params.spec.replicas
      reason: Forbidden
      message: this member still votes; run 'kanjo cluster remove' before you lower members.count (members.guardQuorum)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: {{ $name }}, annotations: {{ toJson $annotations }} }
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef: { name: {{ .Release.Name }}-member, namespace: {{ quote .Release.Namespace }}, parameterNotFoundAction: Allow }
{{- end }}
