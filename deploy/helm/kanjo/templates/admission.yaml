{{- if .Values.members.denyExec }}
{{- $name := printf "kanjo-sealed.%s.%s" .Release.Namespace .Release.Name }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: {{ $name }} }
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
    - expression: "!request.name.matches('^{{ .Release.Name }}-member-[0-9]+$')"
      reason: Forbidden
      message: members are sealed (members.denyExec)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: {{ $name }} }
spec: { policyName: {{ $name }}, validationActions: [Deny] }
{{- end }}
