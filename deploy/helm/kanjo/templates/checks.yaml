{{- /* The rules that values.schema.json cannot express. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,28}[a-z0-9])?$" .Release.Name) }}
  {{- fail "the release name becomes part of the members' names: start it with a letter, and use at most 30 letters, digits and hyphens" }}
{{- end }}
{{- if gt (int .Values.ledger.threshold) (max 1 (len .Values.ledger.operators)) }}
  {{- fail "ledger.threshold exceeds the number of ledger.operators" }}
{{- end }}
{{- if and (eq .Values.ledger.finality "byzantine") (lt (int .Values.members.count) 4) }}
  {{- fail "byzantine finality needs a members.count of at least 4" }}
{{- end }}
{{- if and .Values.members.appArmor .Values.members.seLinuxLevel }}
  {{- fail "a machine enforces either AppArmor or SELinux: set only one of members.appArmor and members.seLinuxLevel" }}
{{- end }}
{{- range $name, $it := pick .Values "gateway" "sql" }}
  {{- if gt (int $it.minReplicas) (int $it.maxReplicas) }}
    {{- fail (printf "%s.minReplicas exceeds maxReplicas" $name) }}
  {{- else if and (lt (int $it.minReplicas) (int $it.maxReplicas)) (not (and $it.minReplicas ($it.resources.requests).cpu)) }}
    {{- fail (printf "autoscaling of %s needs a minReplicas of at least 1, and resources.requests.cpu" $name) }}
  {{- end }}
{{- end }}
{{- range $name, $_ := .Values.services }}
  {{- if has $name (list "auth" "check" "gateway" "home" "member" "members" "monitor" "setup" "site" "sql") }}
    {{- fail (printf "services.%s: the name is reserved" $name) }}
  {{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-member" .Release.Name) }}
  {{- $installed := get .metadata.annotations "kanjo/immutable-values" }}
  {{- if ne $installed (include "kanjo.immutable" $) }}
    {{- fail (printf "these values cannot be changed after the installation: %s" $installed) }}
  {{- end }}
  {{- if gt (sub .spec.replicas $.Values.members.count) 1 }}
    {{- fail "lower members.count by one at a time, each after 'kanjo cluster remove', or the quorum may be lost" }}
  {{- end }}
  {{- $isNewImage := ne (first .spec.template.spec.containers).image (include "kanjo.image" (list $ "node")) }}
  {{- if and $isNewImage .status.readyReplicas }}
# Members whose binary is not allowed cannot vote, so rolling it out would stop the ledger.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-is-binary-allowed
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 300
  template:
    metadata:
      labels: {{ include "kanjo.labels" (list $ "check") }}
    spec:
      {{- include "kanjo.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
        - name: check
          {{- include "kanjo.container" (list $ "node") | nindent 10 }}
          args:
            - provision
            - check-binary
            - --node={{ include "kanjo.nodes" $ }}
            - --tls-ca=/secrets/auth__ca.crt
            - --api-key-file=/secrets/auth__service.key
          volumeMounts: [{ name: secrets, mountPath: /secrets }]
      volumes:
        - name: secrets
          secret: { secretName: {{ $.Release.Name }}-monitor, defaultMode: 0440 }
  {{- end }}
{{- end }}
