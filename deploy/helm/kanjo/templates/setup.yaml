{{- /* The job runs again whenever it changes or was deleted. It never replaces a site: see 'kanjo provision kubernetes'. */}}
{{- $release := .Release.Name }}
{{- if include "kanjo.hasSetup" . }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ include "kanjo.metadata" (list $ "setup") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ include "kanjo.metadata" (list $ "setup") }}
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get] }
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
    resourceNames: [{{ range list "site" "members" "gateway" "sql" "monitor" }}{{ $release }}-{{ . }}, {{ end }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ include "kanjo.metadata" (list $ "setup") }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $release }}-setup }
subjects: [{ kind: ServiceAccount, name: {{ $release }}-setup, namespace: {{ quote .Release.Namespace }} }]
---
# Not a hook: with --wait, a hook would run only once the members are ready, and they wait for this.
apiVersion: batch/v1
kind: Job
{{- /* A Job cannot be changed, so each version of it has a name of its own. */}}
{{- $spec := include "kanjo.setupJob" . }}
metadata:
  name: {{ $release }}-setup-{{ sha256sum $spec | trunc 8 }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "kanjo.labels" (list $ "setup") }}
  annotations: {{ .Values.annotations | default dict | toJson }}
spec:
  {{- $spec }}
{{- end }}

{{- define "kanjo.setupJob" }}
  activeDeadlineSeconds: 3600
  template:
    metadata: {{ include "kanjo.podMetadata" (list $ "setup") }}
    spec:
      {{- include "kanjo.pod" $ | nindent 6 }}
      serviceAccountName: {{ $.Release.Name }}-setup
      restartPolicy: Never
      containers:
        - name: setup
          {{- include "kanjo.container" (list $ "services") | nindent 10 }}
          args:
            - provision
            - kubernetes
            - /data/site
            - --home=/data/site/home
            - --release={{ $.Release.Name }}
            - --members={{ .Values.members.count }}
            - {{ printf "--name=%s" .Values.ledger.name | quote }}
            - --threshold={{ include "kanjo.threshold" $ }}
            - --finality={{ .Values.ledger.finality }}
            - --vsm-supply={{ .Values.ledger.vsmSupply }}
            {{- range .Values.ledger.operators }}
            - --operator={{ . }}
            {{- else }}
            - --no-passphrase
            {{- end }}
            {{- range $name, $it := pick .Values "gateway" "sql" }}
            {{- range concat (include "kanjo.serviceHosts" (list $ $name) | fromJsonArray) $it.hosts }}
            - {{ printf "--%s-host=%s" $name . | quote }}
            {{- end }}
            {{- end }}
          volumeMounts: [{ name: data, mountPath: /data }]
      volumes: [{ name: data, emptyDir: { medium: Memory, sizeLimit: 8Mi } }]
{{- end }}
