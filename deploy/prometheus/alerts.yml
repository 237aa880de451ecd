# Alerting rules for nodes, gateways, bridge relayers, event relays and Wallets Managers. Scrape each
# ledger as one job whose name contains "kanjo".
# `runbook` is a path in the source tree and in a release archive.
groups:
  - name: kanjo-availability
    rules:
      - alert: KanjoTargetDown
        expr: up{job=~".*kanjo.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          runbook: docs/operating/alerts.md#kanjotargetdown
      - alert: KanjoAllTargetsDown
        expr: max by (job) (up{job=~".*kanjo.*"}) == 0 or absent(up{job=~".*kanjo.*"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus reaches no target of a Kanjo job, or has no such job"
          runbook: docs/operating/alerts.md#kanjoalltargetsdown
      - alert: KanjoNodeNotReady
        expr: kanjo_ready == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          runbook: docs/operating/alerts.md#kanjonodenotready
      - alert: KanjoNoNodeReady
        expr: max by (job) (kanjo_ready) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} can make payments final"
          runbook: docs/operating/alerts.md#kanjononodeready
      - alert: KanjoNoLeader
        expr: max by (job) (kanjo_has_leader) == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "No member of {{ $labels.job }} has a leader"
          runbook: docs/operating/alerts.md#kanjonoleader
      - alert: KanjoQuorumAtRisk
        expr: max by (job) (kanjo_voters_connected - kanjo_quorum) <= 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no spare voter"
          runbook: docs/operating/alerts.md#kanjoquorumatrisk
      - alert: KanjoCannotVote
        expr: kanjo_sentinel_up == 0 or kanjo_binary_allowed == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no working sentinel, or its binary is not allowed"
          runbook: docs/operating/alerts.md#kanjocannotvote
      - alert: KanjoCopiesMissing
        expr: kanjo_history_copies_min < kanjo_history_copies
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} sees too few copies of some blocks"
          runbook: docs/operating/alerts.md#kanjocopiesmissing
      - alert: KanjoBlocksLost
        expr: kanjo_history_lost_blocks > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows of blocks of which no member has a copy"
          runbook: docs/operating/alerts.md#kanjoblockslost
      - alert: KanjoFrequentLeaderChanges
        expr: max by (job) (increase(kanjo_leader_changes_total[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} changed its leader more than three times in 15 minutes"
          runbook: docs/operating/alerts.md#kanjofrequentleaderchanges
      - alert: KanjoLagging
        expr: kanjo_lag_blocks > 128
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} blocks behind"
          runbook: docs/operating/alerts.md#kanjolagging
      - alert: KanjoClockAlert
        expr: kanjo_clock_alert == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not trust its clock"
          runbook: docs/operating/alerts.md#kanjoclockalert
      - alert: KanjoClockSkew
        expr: abs(kanjo_peer_clock_skew_seconds) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} differ by more than 1 s"
          runbook: docs/operating/alerts.md#kanjoclockskew

  - name: kanjo-storage
    rules:
      - alert: KanjoDiskFull
        expr: kanjo_disk_full == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is out of disk space"
          runbook: docs/operating/alerts.md#kanjodiskfull
      - alert: KanjoDiskFillsWithinADay
        expr: predict_linear(kanjo_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          runbook: docs/operating/alerts.md#kanjodiskfillswithinaday
      - alert: KanjoSlowDisk
        expr: histogram_quantile(0.99, rate(kanjo_log_append_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Log writes on {{ $labels.instance }} take more than 100 ms"
          runbook: docs/operating/alerts.md#kanjoslowdisk
      - alert: KanjoBackupStale
        expr: time() - kanjo_backup_success_timestamp_seconds > 900
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no recent successful backup"
          runbook: docs/operating/alerts.md#kanjobackupstale
      - alert: KanjoBackupMissing
        expr: count by (job) (kanjo_height) unless count by (job) (kanjo_backup_height)
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.job }} runs a continuous backup"
          runbook: docs/operating/alerts.md#kanjobackupmissing

  - name: kanjo-load
    rules:
      - alert: KanjoSlowFinality
        expr: histogram_quantile(0.99, rate(kanjo_submit_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Submissions to {{ $labels.instance }} take more than 1 s"
          runbook: docs/operating/alerts.md#kanjoslowfinality
      - alert: KanjoBacklog
        expr: kanjo_in_flight > 100000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has more than 100,000 transactions in flight"
          runbook: docs/operating/alerts.md#kanjobacklog
      - alert: KanjoConnectionsNearLimit
        expr: |
          kanjo_connections / kanjo_connections_max > 0.8
          or kanjo_streams / kanjo_streams_max > 0.8
          or kanjo_gateway_connections / kanjo_gateway_connections_max > 0.8
          or kanjo_gateway_streams / kanjo_gateway_streams_max > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80% of its connections or streams"
          runbook: docs/operating/alerts.md#kanjoconnectionsnearlimit

  - name: kanjo-security
    rules:
      - alert: KanjoAttestationFailed
        expr: kanjo_peer_attested == 0 and kanjo_peer_up == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no accepted attestation of {{ $labels.peer }}"
          runbook: docs/operating/alerts.md#kanjoattestationfailed
      - alert: KanjoMemberSuspected
        expr: kanjo_suspicions > min_over_time(kanjo_suspicions[1h])
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has observed a misbehaving member"
          runbook: docs/operating/alerts.md#kanjomembersuspected
      - alert: KanjoQuorumFloorLowered
        expr: kanjo_quorum_floor < max_over_time(kanjo_quorum_floor[1h])
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports a lowered quorum floor"
          runbook: docs/operating/alerts.md#kanjoquorumfloorlowered
      - alert: KanjoRepeatedRefusals
        expr: kanjo_alerts{reason!~"quota|growth_budget"} > 0 or kanjo_gateway_alerts > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing a client ({{ $labels.reason }})"
          runbook: docs/operating/alerts.md#kanjorepeatedrefusals
      - alert: KanjoQuotaRunningOut
        expr: kanjo_alerts{reason=~"quota|growth_budget"} > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a user close to a quota ({{ $labels.reason }})"
          runbook: docs/operating/alerts.md#kanjoquotarunningout
      - alert: KanjoCredentialGuessing
        expr: |
          sum by (job) (
            rate(kanjo_client_refusals_total{reason="authentication"}[5m])
            or rate(kanjo_gateway_client_refusals_total{reason="authentication"}[5m])
          ) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses more than one credential per second"
          runbook: docs/operating/alerts.md#kanjocredentialguessing
      - alert: KanjoCertificateExpiring
        expr: |
          (kanjo_tls_expiry_timestamp_seconds > 0 or kanjo_gateway_tls_expiry_timestamp_seconds > 0)
          - time() < 30 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within 30 days"
          runbook: docs/operating/alerts.md#kanjocertificateexpiring
  - name: kanjo-bridge
    rules:
      - alert: KanjoBridgeHalted
        expr: kanjo_bridge_halted == 1
        labels: { severity: critical }
        annotations:
          summary: "The bridge of the relayer {{ $labels.instance }} is halted"
          runbook: docs/operating/alerts.md#kanjobridgehalted
  - name: kanjo-webhooks
    rules:
      - alert: KanjoEventsFailing
        expr: kanjo_wallets_webhook_failing == 1 or kanjo_events_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot deliver its events"
          runbook: docs/operating/alerts.md#kanjoeventsfailing
      - alert: KanjoEventsParked
        expr: kanjo_wallets_webhook_parked > 0 or kanjo_events_parked > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has parked events that a webhook keeps refusing"
          runbook: docs/operating/alerts.md#kanjoeventsparked
      - alert: KanjoSettingsNotShared
        expr: kanjo_wallets_settings_failing == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The Wallets Manager {{ $labels.instance }} cannot share its settings"
          runbook: docs/operating/alerts.md#kanjosettingsnotshared
