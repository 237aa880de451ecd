{{- range $name, $it := .Values.services }}
{{- with $it.keda }}
{{- if ne $it.kind "events" }}
  {{- fail (printf "services.%s.keda: only the kind events scales by backlog" $name) }}
{{- end }}
{{- $members := printf "{job=%q}" .membersJob }}
{{- $relay := printf "{job=%q}" .relayJob }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata: {{ include "kanjo.metadata" (list $ $name) }}
spec:
  scaleTargetRef: { name: {{ $.Release.Name }}-{{ $name }} }
  # A relay delivers in order and owns its cursor, so it never runs twice.
  minReplicaCount: 0
  maxReplicaCount: 1
  pollingInterval: 15
  cooldownPeriod: 120
  fallback: { failureThreshold: 3, replicas: 1 }
  triggers:
    - type: prometheus
      metricType: AverageValue
      metadata:
        serverAddress: {{ quote .prometheus }}
        threshold: "1"
        ignoreNullValues: "false"
        # The first term that has a value decides, and the relay runs unless that is 0. A cursor inside
        # the last block already has the ledger's height, so a busy relay is recognised first.
        query: |
          max(kanjo_events_failing{{ $relay }}) > 0
          or max(changes(kanjo_events_delivered_total{{ $relay }}[3m])) > 0
          or abs(max(kanjo_height{{ $members }}) - (
            min(kanjo_events_cursor_height{{ $relay }})
            or max(last_over_time(kanjo_events_cursor_height{{ $relay }}[1h]))
          ))
          or vector(1)
    # While Prometheus is down, the fallback keeps a relay running, but does not start one. This does.
    - type: cron
      metadata: { timezone: Etc/UTC, start: "0,15,30,45 * * * *", end: "1,16,31,46 * * * *", desiredReplicas: "1" }
{{- end }}
{{- end }}
