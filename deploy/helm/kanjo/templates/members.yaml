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
metadata: {{ include "kanjo.metadata" (list $ "member") }}
spec:
  serviceName: {{ $.Release.Name }}-members
  replicas: {{ .count }}
  podManagementPolicy: Parallel
  # updateStrategy keeps its default, because 'kanjo upgrade' changes it and Helm would change it back.
  minReadySeconds: 10
  selector: { matchLabels: {{ $labels }} }
  template:
    metadata: {{ include "kanjo.podMetadata" (list $ "member" (dict "kubectl.kubernetes.io/default-container" "node")) }}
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
            {{- with $.Values.restore.from }}
            - {{ print "--restore-from=" . | quote }}
            - --restore-key=/restore/restore.key
            {{- end }}
            {{- with $.Values.restore.height }}
            - --restore-height={{ int64 . }}
            {{- end }}
          env: [{ name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }]
          {{- if and $.Values.restore.from .envSecret }}
          envFrom: [{ secretRef: { name: {{ quote .envSecret }} } }]
          {{- end }}
          # A restore audits the ledger, and a pod reserves the most that any of its steps needs.
          resources: {{ toJson .resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: keys, mountPath: /keys }
            - { name: secrets, mountPath: /secrets }
            {{- if $.Values.restore.from }}
            - { name: restore, mountPath: /restore }
            {{- end }}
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
          {{- $args := list "node" "--data=/data/node" "--provisioned=/secrets" "--sentinel-socket=/socket/sentinel/node.sock" }}
          {{- with $.Values.backup.to }}
            {{- $args = concat $args (list (print "--backup-to=" .) "--backup-key=/secrets/backup.key") }}
          {{- end }}
          args: {{ concat $args .args | toJson }}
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
        - {{- include "kanjo.memberSecrets" $ | nindent 10 }}
        {{- if $.Values.restore.from }}
        # Optional, so that the key can be deleted as soon as the members are restored.
        - name: restore
          secret: { secretName: {{ $.Release.Name }}-restore, optional: true, defaultMode: 0440 }
        {{- end }}
  volumeClaimTemplates:
    {{- range $name, $size := dict "data" .storage "keys" "1Gi" }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: {{ $name }}, annotations: {{ include "kanjo.keep" $ }} }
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
    # OpenShift's DNS pods listen on 5353.
    - ports: [{ port: 53, protocol: UDP }, { port: 53, protocol: TCP }, { port: 5353, protocol: UDP }, { port: 5353, protocol: TCP }]
    {{- range .Values.networkPolicy.memberEgress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
