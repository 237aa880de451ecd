{{/* The labels of a component, which are also its selector. Takes (list $ COMPONENT). */}}
{{- define "kanjo.labels" -}}
{{ dict "app.kubernetes.io/name" "kanjo" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/* The metadata of the object RELEASE-COMPONENT. Takes (list $ COMPONENT). */}}
{{- define "kanjo.metadata" -}}
{ name: {{ (first .).Release.Name }}-{{ last . }}, labels: {{ include "kanjo.labels" . }} }
{{- end }}

{{/* Takes (list $ "node") or (list $ "services"). */}}
{{- define "kanjo.image" -}}
{{ $root := first . -}}
{{ $root.Values.image.registry }}/kanjo-{{ last . }}:{{ $root.Values.image.tag | default $root.Chart.AppVersion }}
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
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # A recursive change would expose the keys to the group, and make the ledger look like a copy.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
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
{{ dict "ledger" .Values.ledger "gateway.hosts" .Values.gateway.hosts "sql.hosts" .Values.sql.hosts "members.storage" .Values.members.storage "storageClass" .Values.storageClass | toJson }}
{{- end }}
