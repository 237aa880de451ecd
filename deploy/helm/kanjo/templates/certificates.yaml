{{- $kinds := .Files.Get "kinds.yaml" | fromYaml }}
{{- with .Values.certManager }}
{{- if .issuerRef }}
{{- /* The members share a certificate, which names as many pods as the cluster can grow to. */}}
{{- $pods := list }}
{{- range until 15 }}
  {{- $pods = append $pods (printf "%s-member-%d.%s-members" $.Release.Name . $.Release.Name) }}
{{- end }}
{{- $servers := dict "members" $pods }}
{{- range $name, $it := merge (pick $.Values "gateway" "sql") $.Values.services }}
  {{- if and (get $kinds ($it.kind | default $name)).tls (dig "maxReplicas" 1 $it | int) (or (dig "enabled" true $it) $.Values.sqlReaders.maxReplicas) }}
    {{- $_ := set $servers $name (concat (include "kanjo.serviceHosts" (list $ $name) | fromJsonArray) ($it.hosts | default list)) }}
  {{- end }}
{{- end }}
{{- range $name, $_ := .hosts }}
  {{- if not (hasKey $servers $name) }}
    {{- fail (printf "certManager.hosts.%s: no such server has a certificate" $name) }}
  {{- end }}
{{- end }}
{{- range $name, $hosts := $servers }}
{{- $names := list }}
{{- $addresses := list }}
{{- /* Port forwards and Prometheus use the name localhost. */}}
{{- range concat $hosts (dig "hosts" $name list $.Values.certManager) (list "localhost") | uniq }}
  {{- if regexMatch "^[0-9.]+$|:" . }}
    {{- $addresses = append $addresses . }}
  {{- else }}
    {{- $names = append $names . }}
  {{- end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{ include "kanjo.metadata" (list $ $name) }}
spec:
  secretName: {{ $.Release.Name }}-{{ $name }}.tls
  issuerRef: {{ toJson $.Values.certManager.issuerRef }}
  duration: {{ $.Values.certManager.duration }}0m0s
  dnsNames: {{ toJson $names }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  usages: [digital signature, server auth]
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always }
{{- end }}
{{- else if .hosts }}
  {{- fail "certManager.hosts needs certManager.issuerRef" }}
{{- end }}
{{- end }}
