{{- $kinds := .Files.Get "kinds.yaml" | fromYaml }}
{{- range $name, $it := merge (pick .Values "gateway" "sql") (dict "sql-readers" .Values.sqlReaders) .Values.services }}
{{- $kind := get $kinds ($it.kind | default $name) }}
{{- $min := dig "minReplicas" 1 $it | int }}
{{- $max := dig "maxReplicas" 1 $it | int }}
{{- $labels := include "kanjo.labels" (list $ $name) }}
{{- $metadata := include "kanjo.metadata" (list $ $name) }}
{{- $fullName := printf "%s-%s" $.Release.Name $name }}
{{- $files := $kind.filesOf | default $name }}
{{- $workload := ternary "StatefulSet" "Deployment" (hasKey $kind "volumePerPod") }}
{{- $args := $kind.args }}
{{- if and $kind.api $.Values.trustedProxies.ranges }}
  {{- $args = append $args (print "--trusted-proxy-header=" $.Values.trustedProxies.header) }}
  {{- range $.Values.trustedProxies.ranges }}
    {{- $args = append $args (print "--trusted-proxy=" .) }}
  {{- end }}
{{- end }}
{{- if and $it.storage (not (or $kind.stateful $kind.volumePerPod)) }}
  {{- fail (printf "services.%s.storage: this kind has no volume" $name) }}
{{- end }}
{{- if and $max (dig "enabled" true $it) }}
---
apiVersion: v1
kind: Service
metadata: {{ include "kanjo.metadata" (list $ $name $it.serviceAnnotations) }}
spec:
  type: {{ $it.serviceType | default "ClusterIP" }}
  selector: {{ $labels }}
  ports: [{ name: api, port: {{ $kind.port }} }]
---
apiVersion: apps/v1
kind: {{ $workload }}
metadata: {{ $metadata }}
spec:
  {{- if and (eq $min $max) (not $it.keda) }}
  replicas: {{ $min }}
  {{- end }}
  {{- if $kind.volumePerPod }}
  serviceName: {{ $fullName }}
  podManagementPolicy: Parallel
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data, annotations: {{ include "kanjo.keep" $ }} }
      spec:
        {{- include "kanjo.claim" (list $ $it.storage) | nindent 8 }}
  {{- else }}
  strategy: {{ if $kind.stateful }}{ type: Recreate }{{ else }}{ rollingUpdate: { maxUnavailable: 0 } }{{ end }}
  {{- end }}
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata: {{ include "kanjo.podMetadata" (list $ $name) }}
    spec:
      {{- include "kanjo.pod" $ | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: {{ $labels }} }
      initContainers:
        - name: link
          {{- include "kanjo.container" (list $ "services") | nindent 10 }}
          args: [provision, link, /secrets, /data/service]
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /secrets }
      containers:
        - name: service
          {{- include "kanjo.container" (list $ "services") | nindent 10 }}
          workingDir: /data/service
          args: {{ concat $args ($it.args | default list) | toJson }}
          env:
            - { name: KANJO_NODE, value: {{ include "kanjo.nodes" $ | quote }} }
            - { name: KANJO_TLS_CA, value: /authority/ca.crt }
            - { name: KANJO_API_KEY_FILE, value: {{ $kind.apiKey | default "node.key" }} }
            - { name: KANJO_HOME, value: /data/service/home }
          ports: [{ name: api, containerPort: {{ $kind.port }} }]
          resources: {{ $it.resources | default dict | toJson }}
          readinessProbe:
            {{- with $kind.scheme }}
            httpGet: { scheme: {{ . }}, port: api, path: /health/ready }
            {{- else }}
            tcpSocket: { port: api }
            {{- end }}
            # Stay ready during an election, through which a gateway holds its requests.
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 6
          # Keep serving until every proxy has dropped the endpoint.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: secrets, mountPath: /secrets }
            - { name: authority, mountPath: /authority }
      volumes:
        {{- if $kind.stateful }}
        - { name: data, persistentVolumeClaim: { claimName: {{ $fullName }} } }
        {{- else if not $kind.volumePerPod }}
        - { name: data, emptyDir: {} }
        {{- end }}
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: {{ $.Release.Name }}-{{ $files }} }
              {{- if $kind.tls }}
              {{- include "kanjo.certificateSources" (list $ $files) | nindent 14 }}
              {{- end }}
        - name: authority
          projected:
            sources:
              - {{ include "kanjo.authoritySource" (list $ "ca.crt") }}
{{- if $kind.stateful }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{ include "kanjo.metadata" (list $ $name (include "kanjo.keep" $ | fromJson)) }}
spec:
  {{- include "kanjo.claim" (list $ ($it.storage | default "1Gi")) | nindent 2 }}
{{- end }}
{{- if gt $min 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ $metadata }}
spec: { maxUnavailable: 1, selector: { matchLabels: {{ $labels }} } }
{{- end }}
{{- if lt $min $max }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{ $metadata }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: {{ $workload }}, name: {{ $fullName }} }
  minReplicas: {{ $min }}
  maxReplicas: {{ $max }}
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: {{ $it.targetCpuPercent }} } }
{{- end }}
{{- if $.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ $metadata }}
spec:
  podSelector: { matchLabels: {{ $labels }} }
  ingress:
    - from: {{ concat $.Values.networkPolicy.clients $.Values.networkPolicy.monitors | toJson }}
      ports: [{ port: {{ $kind.port }} }]
{{- end }}
{{- end }}
{{- end }}
