{{- with .Values.maintenance }}
{{- if .args }}
{{- if ge (int .member) (int $.Values.members.count) }}
  {{- fail "maintenance.member must be below members.count" }}
{{- end }}
{{- $member := printf "%s-member-%d" $.Release.Name (int .member) }}
# Members admit no second command, so this pod mounts the data of one. It does not get the vote key.
apiVersion: v1
kind: Pod
metadata: {{ include "kanjo.metadata" (list $ "maintenance" $.Values.podAnnotations) }}
spec:
  {{- include "kanjo.pod" $ | nindent 2 }}
    {{- with $.Values.members.seLinuxLevel }}
    seLinuxOptions: { level: {{ quote . }} }
    {{- end }}
  automountServiceAccountToken: false
  restartPolicy: Never
  tolerations: {{ toJson $.Values.members.tolerations }}
  # The volume can be attached to only one machine.
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector: { matchLabels: { statefulset.kubernetes.io/pod-name: {{ $member }} } }
  containers:
    - name: kanjo
      {{- include "kanjo.container" (list $ "services") | nindent 6 }}
      args: {{ toJson .args }}
      env: [{ name: KANJO_HOME, value: /tmp/home }]
      {{- with $.Values.members.envSecret }}
      envFrom: [{ secretRef: { name: {{ quote . }} } }]
      {{- end }}
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: secrets, mountPath: /secrets }
        - { name: scratch, mountPath: /tmp }
  volumes:
    - { name: data, persistentVolumeClaim: { claimName: data-{{ $member }} } }
    - { name: scratch, emptyDir: {} }
    - {{- include "kanjo.memberSecrets" $ | nindent 6 }}
{{- end }}
{{- end }}
