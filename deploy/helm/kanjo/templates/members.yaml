{{- $labels := include "kanjo.labels" (list $ "member") }}
{{- with .Values.members }}
apiVersion: v1
kind: Service
metadata: {{ include "kanjo.metadata" (list $ "members") }}
spec:
  clusterIP: None
  # Members become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports: [{ name: api, port: 8480 }, { name: peer, port: 8490 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ include "kanjo.metadata" (list $ "member") }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-member
  labels: {{ $labels }}
  annotations:
    kanjo/immutable-values: {{ include "kanjo.immutable" $ | quote }}
spec:
  serviceName: {{ $.Release.Name }}-members
  replicas: {{ .count }}
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata:
      labels: {{ $labels }}
      annotations: { kubectl.kubernetes.io/default-container: node }
    spec:
      {{- include "kanjo.pod" $ | nindent 6 }}
        {{- with .seLinuxLevel }}
        # Containers that share volumes need the same level.
        seLinuxOptions: { level: {{ quote . }} }
        {{- end }}
      automountServiceAccountToken: false
      # The sentinel hashes /proc/PID/exe of the node.
      shareProcessNamespace: true
      # A stopping node flushes its state and writes a last backup.
      terminationGracePeriodSeconds: 300
      nodeSelector: {{ toJson .nodeSelector }}
      tolerations: {{ toJson .tolerations }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" .topologyKey "labelSelector" (dict "matchLabels" (fromJson $labels)) | toJson }}
          {{- if eq .antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm: {{ $term }} }]
          {{- end }}
      initContainers:
        - name: keys
          {{- include "kanjo.container" (list $ "node") | nindent 10 }}
          args:
            - provision
            - member
            - --data=/data/node
            - --sentinel-dir=/keys/sentinel
            - --host=$(POD).{{ $.Release.Name }}-members
            - --provisioned=/secrets
            # The setup job reads the certificate from the pod's status.
            - --out=/dev/termination-log
          env: [{ name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }]
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: keys, mountPath: /keys }
            - { name: secrets, mountPath: /secrets }
        # A sidecar stops after the node, which needs it to hand over leadership.
        - name: sentinel
          restartPolicy: Always
          {{- include "kanjo.confinedContainer" (list $ "sentinel") | nindent 10 }}
          command: [kanjo-sentinel, run]
          args: [--dir=/keys/sentinel, --node-key-file=/keys/sentinel/node.pub, --socket=/socket/sentinel/node.sock]
          resources: { requests: { cpu: 50m, memory: 32Mi } }
          volumeMounts:
            - { name: keys, mountPath: /keys }
            - { name: socket, mountPath: /socket }
      containers:
        - name: node
          {{- include "kanjo.confinedContainer" (list $ "node") | nindent 10 }}
          args: {{ concat (list "node" "--data=/data/node" "--provisioned=/secrets" "--sentinel-socket=/socket/sentinel/node.sock") .args | toJson }}
          env: [{ name: KANJO_NODE_CACHE_MIB, value: {{ .cacheMib | int | quote }} }]
          {{- with .envSecret }}
          envFrom: [{ secretRef: { name: {{ quote . }} } }]
          {{- end }}
          ports: [{ name: api, containerPort: 8480 }, { name: peer, containerPort: 8490 }]
          resources: {{ toJson .resources }}
          # Crash recovery of a large ledger may take up to an hour.
          startupProbe:
            httpGet: { scheme: HTTPS, port: api, path: /health/live }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: { scheme: HTTPS, port: api, path: /health/live }
            timeoutSeconds: 10
            failureThreshold: 12
          readinessProbe:
            httpGet: { scheme: HTTPS, port: api, path: /health/ready }
            periodSeconds: 3
            timeoutSeconds: 3
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: socket, mountPath: /socket, readOnly: true }
            - { name: secrets, mountPath: /secrets }
      volumes:
        - { name: socket, emptyDir: { medium: Memory, sizeLimit: 1Mi } }
        # Optional, because the genesis is made from the keys that this pod generates.
        - name: secrets
          secret: { secretName: {{ $.Release.Name }}-members, optional: true, defaultMode: 0440 }
  volumeClaimTemplates:
    {{- range $name, $size := dict "data" .storage "keys" "1Gi" }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: {{ $name }} }
      spec:
        {{- include "kanjo.claim" (list $ $size) | nindent 8 }}
    {{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "kanjo.metadata" (list $ "member") }}
spec:
  podSelector: { matchLabels: {{ $labels }} }
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{ podSelector: { matchLabels: {{ $labels }} } }]
      ports: [{ port: 8490 }]
    - from:
        - podSelector: { matchLabels: {{ omit (fromJson $labels) "app.kubernetes.io/component" | toJson }} }
        {{- range .Values.networkPolicy.monitors }}
        - {{ toJson . }}
        {{- end }}
      ports: [{ port: 8480 }]
  egress:
    - to: [{ podSelector: { matchLabels: {{ $labels }} } }]
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }]
    {{- range .Values.networkPolicy.memberEgress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
