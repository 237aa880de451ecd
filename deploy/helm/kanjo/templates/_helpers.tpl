{{/* The labels of a component, which are also its selector. Takes (list $ COMPONENT). */}}
{{- define "kanjo.labels" -}}
{{ dict "app.kubernetes.io/name" "kanjo" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/* The number of governors who must sign a change. Takes $. */}}
{{- define "kanjo.threshold" -}}
{{ .Values.ledger.threshold | default (add1 (div (len .Values.ledger.operators) 2)) }}
{{- end }}

{{/* The metadata of the object RELEASE-COMPONENT. Takes (list $ COMPONENT), and optionally more annotations. */}}
{{- define "kanjo.metadata" -}}
{{ $root := first . -}}
{{ $component := index . 1 -}}
{ name: {{ $root.Release.Name }}-{{ $component }}, namespace: {{ quote $root.Release.Namespace }}, labels: {{ include "kanjo.labels" (list $root $component) }}
{{- with merge (dict) (index (append . dict) 2 | default dict) ($root.Values.annotations | default dict) }}, annotations: {{ toJson . }}{{ end }} }
{{- end }}

{{/* The metadata of a component's pods. Takes the arguments of kanjo.metadata. */}}
{{- define "kanjo.podMetadata" -}}
{ labels: {{ include "kanjo.labels" (slice . 0 2) }}
{{- with merge (dict) (index (append . dict) 2) ((first .).Values.podAnnotations | default dict) }}, annotations: {{ toJson . }}{{ end }} }
{{- end }}

{{/* The annotations that keep Helm and Argo CD from deleting an object, as JSON. */}}
{{- define "kanjo.keep" -}}
{"helm.sh/resource-policy": "keep", "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}
{{- end }}

{{/* Not empty if the release may create a site. */}}
{{- define "kanjo.hasSetup" -}}
{{ if and .Values.setup.enabled (not .Values.restore.from) }}true{{ end }}
{{- end }}

{{/* Takes (list $ "node") or (list $ "services"). */}}
{{- define "kanjo.image" -}}
{{ $root := first . -}}
{{ $root.Values.image.registry }}/kanjo-{{ last . }}:{{ $root.Values.image.tag | default $root.Chart.AppVersion }}
{{- with get $root.Values.image.digests (last .) }}@{{ . }}{{ end }}
{{- end }}

{{/* What every container has. Takes the arguments of kanjo.image. */}}
{{- define "kanjo.container" -}}
image: {{ include "kanjo.image" . }}
imagePullPolicy: IfNotPresent
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* kanjo.container, whose securityContext this continues. Takes (list $ "node") or (list $ "sentinel"). */}}
{{- define "kanjo.confinedContainer" -}}
{{ $members := (first .).Values.members -}}
{{ include "kanjo.container" (list (first .) "node") }}
  {{- if $members.appArmor }}
  appArmorProfile: { type: Localhost, localhostProfile: kanjo-{{ last . }} }
  {{- end }}
  {{- if $members.seLinuxLevel }}
  seLinuxOptions: { type: kanjo_{{ last . }}_t, level: {{ quote $members.seLinuxLevel }} }
  {{- end }}
{{- end }}

{{/* What every pod has. */}}
{{- define "kanjo.pod" -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets: [{{ range . }}{ name: {{ quote . }} }, {{ end }}]
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  seccompProfile: { type: RuntimeDefault }
  {{- $context := .Values.podSecurityContext | default dict }}
  {{- /* Volumes and Secrets are accessible only through this group. OpenShift assigns its own. */}}
  {{- if not (or (hasKey $context "fsGroup") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  fsGroup: 65532
  {{- end }}
  {{- range $key, $value := $context }}
  {{- if not (kindIs "invalid" $value) }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
{{- end }}

{{/* The spec of a volume claim. Takes (list $ SIZE). */}}
{{- define "kanjo.claim" -}}
accessModes: [ReadWriteOnce]
resources: { requests: { storage: {{ last . }} } }
{{- with (first .).Values.storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The members' API addresses, separated by commas. */}}
{{- define "kanjo.nodes" -}}
{{ range until (int .Values.members.count) }}{{ if . }},{{ end }}https://{{ $.Release.Name }}-member-{{ . }}.{{ $.Release.Name }}-members:8480{{ end }}
{{- end }}

{{/* The values that only the first installation can apply. */}}
{{- define "kanjo.immutable" -}}
{{ dict "ledger" (set (deepCopy .Values.ledger) "threshold" (include "kanjo.threshold" . | int)) "gateway.hosts" .Values.gateway.hosts "sql.hosts" .Values.sql.hosts "members.storage" .Values.members.storage "storageClass" .Values.storageClass | toJson }}
{{- end }}

{{/*
The sources of a projected volume that add cert-manager's certificate to a server's Secret. They
come last, so they replace the site's files of the same names. Takes (list $ SERVER).
*/}}
{{- define "kanjo.certificateSources" -}}
{{- $root := first . }}
{{- if $root.Values.certManager.issuerRef }}
- secret:
    name: {{ $root.Release.Name }}-{{ last . }}.tls
    items: [{ key: tls.crt, path: auth__tls.crt }, { key: tls.key, path: auth__tls.key }]
{{- end }}
{{- if or $root.Values.certManager.issuerRef $root.Values.certManager.caBundle }}
- {{ include "kanjo.authoritySource" (list $root "auth__ca.crt") }}
{{- end }}
{{- end }}

{{/* The source of a projected volume with the authorities of the members' certificate. Takes (list $ PATH). */}}
{{- define "kanjo.authoritySource" -}}
{{- $root := first . }}
{{- with $root.Values.certManager }}
{{- if .caBundle -}}
configMap: { name: {{ quote .caBundle }}, items: [{ key: ca.crt, path: {{ last $ }} }] }
{{- else if .issuerRef -}}
secret: { name: {{ $root.Release.Name }}-members.tls, items: [{ key: ca.crt, path: {{ last $ }} }] }
{{- else -}}
secret: { name: {{ $root.Release.Name }}-monitor, items: [{ key: auth__ca.crt, path: {{ last $ }} }] }
{{- end }}
{{- end }}
{{- end }}

{{/* The members' volume /secrets. */}}
{{- define "kanjo.memberSecrets" -}}
name: secrets
projected:
  defaultMode: 0440
  sources:
    # During the setup it is optional, because the genesis is made from the keys that the members generate.
    - secret: { name: {{ .Release.Name }}-members, optional: {{ not .Values.restore.from }} }
    {{- if .Values.backup.to }}
    - secret: { name: {{ .Release.Name }}-backup, items: [{ key: backup.key, path: backup.key }] }
    {{- end }}
    {{- include "kanjo.certificateSources" (list . "members") | nindent 4 }}
{{- end }}

{{/* The DNS names of a Service. Takes (list $ COMPONENT), and returns a JSON list. */}}
{{- define "kanjo.serviceHosts" -}}
{{ $hosts := list -}}
{{ range ternary (list "sql" "sql-readers") (list (last .)) (eq (last .) "sql") -}}
{{ $name := printf "%s-%s" (first $).Release.Name . -}}
{{ $qualified := printf "%s.%s" $name (first $).Release.Namespace -}}
{{ $hosts = concat $hosts (list $name $qualified (print $qualified ".svc")) -}}
{{ end -}}
{{ toJson $hosts }}
{{- end }}
