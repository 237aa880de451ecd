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
{{- range $name, $it := pick .Values "gateway" "sqlReaders" }}
  {{- if gt (int $it.minReplicas) (int $it.maxReplicas) }}
    {{- fail (printf "%s.minReplicas exceeds maxReplicas" $name) }}
  {{- else if and (lt (int $it.minReplicas) (int $it.maxReplicas)) (not (and $it.minReplicas ($it.resources.requests).cpu)) }}
    {{- fail (printf "autoscaling of %s needs a minReplicas of at least 1, and resources.requests.cpu" $name) }}
  {{- end }}
{{- end }}
{{- range $name, $_ := .Values.services }}
  {{- if has $name (list "auth" "backup" "check" "gateway" "home" "maintenance" "member" "members" "monitor" "restore" "setup" "site" "sql" "sql-readers") }}
    {{- fail (printf "services.%s: the name is reserved" $name) }}
  {{- end }}
{{- end }}

{{- if ne (empty .Values.image.digests.node) (empty .Values.image.digests.services) }}
  {{- fail "set both image.digests.node and image.digests.services, or neither" }}
{{- end }}
{{- if and .Values.restore.height (not .Values.restore.from) }}
  {{- fail "restore.height needs restore.from" }}
{{- end }}
---
# The API server refuses a change of these values, whichever tool applies it.
apiVersion: v1
kind: ConfigMap
metadata: {{ include "kanjo.metadata" (list $ "immutable-values") }}
immutable: true
data: { values: {{ include "kanjo.immutable" $ | quote }} }

{{- /* The rest only lets 'helm upgrade' refuse earlier. Under 'helm template', lookup finds nothing. */}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-immutable-values" .Release.Name) }}
  {{- if ne .data.values (include "kanjo.immutable" $) }}
    {{- fail (printf "these values cannot be changed after the installation: %s" .data.values) }}
  {{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-member" .Release.Name) }}
  {{- if gt (sub .spec.replicas $.Values.members.count) 1 }}
    {{- fail "lower members.count by one at a time, each after 'kanjo cluster remove', or the quorum may be lost" }}
  {{- end }}
  {{- $isNewImage := ne (first .spec.template.spec.containers).image (include "kanjo.image" (list $ "node")) }}
  {{- if and $isNewImage .status.readyReplicas }}
---
# A member whose binary is not allowed cannot vote, so the rollout would halt at the first one.
apiVersion: batch/v1
kind: Job
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" "helm.sh/hook-output-log-policy" "hook-failed" }}
metadata: {{ include "kanjo.metadata" (list $ "is-binary-allowed" $hook) }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 300
  template:
    metadata: {{ include "kanjo.podMetadata" (list $ "check") }}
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
            - --tls-ca=/secrets/ca.crt
            - --api-key-file=/secrets/auth__service.key
          volumeMounts: [{ name: secrets, mountPath: /secrets }]
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: {{ $.Release.Name }}-monitor }
              - {{ include "kanjo.authoritySource" (list $ "ca.crt") }}
  {{- end }}
{{- end }}
