{{- /* The first upgrade after a completed setup removes the job and its rights. */}}
{{- $release := .Release.Name }}
{{- if not (lookup "v1" "Secret" .Release.Namespace (printf "%s-members" $release)) }}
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
metadata:
  name: {{ $release }}-setup-{{ .Release.Revision }}
  labels: {{ include "kanjo.labels" (list $ "setup") }}
spec:
  activeDeadlineSeconds: 3600
  template:
    metadata:
      labels: {{ include "kanjo.labels" (list $ "setup") }}
    spec:
      {{- include "kanjo.pod" $ | nindent 6 }}
      serviceAccountName: {{ $release }}-setup
      restartPolicy: Never
      containers:
        - name: setup
          {{- include "kanjo.container" (list $ "services") | nindent 10 }}
          args:
            - provision
            - kubernetes
            - /data/site
            - --home=/data/site/home
            - --release={{ $release }}
            - --members={{ .Values.members.count }}
            - {{ printf "--name=%s" .Values.ledger.name | quote }}
            - --threshold={{ .Values.ledger.threshold }}
            - --finality={{ .Values.ledger.finality }}
            - --vsm-supply={{ .Values.ledger.vsmSupply }}
            {{- range .Values.ledger.operators }}
            - --operator={{ . }}
            {{- else }}
            - --no-passphrase
            {{- end }}
            {{- range $name, $it := pick .Values "gateway" "sql" }}
            {{- $host := printf "%s-%s" $release $name }}
            {{- range concat (list $host (printf "%s.%s" $host $.Release.Namespace) (printf "%s.%s.svc" $host $.Release.Namespace)) $it.hosts }}
            - {{ printf "--%s-host=%s" $name . | quote }}
            {{- end }}
            {{- end }}
          volumeMounts: [{ name: data, mountPath: /data }]
      volumes: [{ name: data, emptyDir: { medium: Memory, sizeLimit: 8Mi } }]
{{- end }}
