# Run with `promtool test rules alerts_test.yml`. Samples are one minute apart. Each check lists all
# alerts that fire at that time, so it also fails on a false alarm.
rule_files: [alerts.yml]
tests:
  - name: one target is down, and then all
    interval: 1m
    input_series:
      - series: 'up{job="kanjo", instance="a"}'
        values: 1 0x10
      - series: 'up{job="kanjo", instance="b"}'
        values: 1x4 0x5
      - series: 'up{job="other", instance="x"}'
        values: 0x10
    promql_expr_test:
      - eval_time: 1m
        expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoTargetDown", instance="a"}', value: 1 }
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoTargetDown", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoTargetDown", instance="b"}', value: 1 }
          - { labels: '{alertname="KanjoAllTargetsDown"}', value: 1 }

  - name: no job scrapes Kanjo
    interval: 1m
    input_series:
      - series: 'up{job="other", instance="x"}'
        values: 1x5
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoAllTargetsDown"}', value: 1 }

  - name: one node is not ready, and then none is
    interval: 1m
    input_series:
      - &scraped { series: 'up{job="kanjo", instance="a"}', values: 1x130 }
      - series: 'kanjo_ready{job="kanjo", instance="a"}'
        values: 1 0x10
      - series: 'kanjo_ready{job="kanjo", instance="b"}'
        values: 1x4 0x5
    promql_expr_test:
      - { eval_time: 1m, expr: *firing, exp_samples: [] }
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoNodeNotReady", instance="a"}', value: 1 }
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoNodeNotReady", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoNodeNotReady", instance="b"}', value: 1 }
          - { labels: '{alertname="KanjoNoNodeReady"}', value: 1 }

  - name: an isolated member or a short election is no outage, and another ledger hides none
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_has_leader{job="kanjo", instance="a"}'
        values: 0x10
      - series: 'kanjo_has_leader{job="kanjo", instance="b"}'
        values: 1x4 0x5
      - series: 'kanjo_has_leader{job="kanjo-zone", instance="z"}'
        values: 1x10
    promql_expr_test:
      - { eval_time: 4m, expr: *firing, exp_samples: [] }
      - { eval_time: 5m, expr: *firing, exp_samples: [] }
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoNoLeader"}', value: 1 }

  - name: five voters lose one, and then another
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_voters_connected{job="kanjo", instance="a"}'
        values: 5 4x3 3x5
      - series: 'kanjo_quorum{job="kanjo", instance="a"}'
        values: 3x10
      - series: 'kanjo_voters_connected{job="kanjo", instance="b"}'
        values: 5 1x9
      - series: 'kanjo_quorum{job="kanjo", instance="b"}'
        values: 3x10
    promql_expr_test:
      - { eval_time: 4m, expr: *firing, exp_samples: [] }
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoQuorumAtRisk"}', value: 1 }

  - name: a sentinel stops, and a binary is disallowed
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_sentinel_up{job="kanjo", instance="a"}'
        values: 1x2 0x5
      - series: 'kanjo_binary_allowed{job="kanjo", instance="a"}'
        values: 1x8
      - series: 'kanjo_sentinel_up{job="kanjo", instance="b"}'
        values: 1x8
      - series: 'kanjo_binary_allowed{job="kanjo", instance="b"}'
        values: 1x2 0x5
    promql_expr_test:
      - { eval_time: 2m, expr: *firing, exp_samples: [] }
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoCannotVote", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoCannotVote", instance="b"}', value: 1 }

  - name: a short move is normal, and a copy that stays missing or a lost block is not
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_history_copies{job="kanjo", instance="a"}'
        values: 2x10
      - series: 'kanjo_history_copies_min{job="kanjo", instance="a"}'
        values: 2 1 1 2 1x3 0x2
      - series: 'kanjo_history_lost_blocks{job="kanjo", instance="a"}'
        values: 0x7 3x2
    promql_expr_test:
      - { eval_time: 2m, expr: *firing, exp_samples: [] }
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoCopiesMissing", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoBlocksLost", instance="a"}', value: 1 }

  - name: one failover is normal, and one per minute is not
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_leader_changes_total{job="kanjo", instance="a"}'
        values: 1x9 2x9 2+1x10
    promql_expr_test:
      - { eval_time: 19m, expr: *firing, exp_samples: [] }
      - eval_time: 30m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoFrequentLeaderChanges"}', value: 1 }

  - name: a member that catches up is not lagging
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_lag_blocks{job="kanjo", instance="a"}'
        values: 500x5 0x10
      - series: 'kanjo_lag_blocks{job="kanjo", instance="b"}'
        values: 500x16
    promql_expr_test:
      - { eval_time: 5m, expr: *firing, exp_samples: [] }
      - eval_time: 12m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoLagging", instance="b"}', value: 1 }

  - name: clocks jump, and drift in either direction
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_clock_alert{job="kanjo", instance="a"}'
        values: 0x2 1x5
      - series: 'kanjo_peer_clock_skew_seconds{job="kanjo", instance="a", peer="b"}'
        values: 0.5x2 2x5
      - series: 'kanjo_peer_clock_skew_seconds{job="kanjo", instance="b", peer="a"}'
        values: -0.5x2 -2x5
    promql_expr_test:
      - { eval_time: 2m, expr: *firing, exp_samples: [] }
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoClockAlert", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoClockSkew", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoClockSkew", instance="b"}', value: 1 }

  - name: a disk fills in hours, and another in months
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_disk_free_bytes{job="kanjo", instance="a"}'
        values: 10000-10x120
      - series: 'kanjo_disk_free_bytes{job="kanjo", instance="b"}'
        values: 1000000-10x120
      - series: 'kanjo_disk_full{job="kanjo", instance="a"}'
        values: 0x99 1x20
    promql_expr_test:
      - { eval_time: 30m, expr: *firing, exp_samples: [] }
      - eval_time: 90m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoDiskFillsWithinADay", instance="a"}', value: 1 }
      - eval_time: 110m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoDiskFillsWithinADay", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoDiskFull", instance="a"}', value: 1 }

  - name: a tenth of the writes and submissions are slow
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_log_append_duration_seconds_bucket{job="kanjo", instance="a", le="0.1"}'
        values: 0+90x30
      - series: 'kanjo_log_append_duration_seconds_bucket{job="kanjo", instance="a", le="10.0"}'
        values: 0+100x30
      - series: 'kanjo_log_append_duration_seconds_bucket{job="kanjo", instance="a", le="+Inf"}'
        values: 0+100x30
      - series: 'kanjo_log_append_duration_seconds_bucket{job="kanjo", instance="b", le="0.1"}'
        values: 0+100x30
      - series: 'kanjo_log_append_duration_seconds_bucket{job="kanjo", instance="b", le="10.0"}'
        values: 0+100x30
      - series: 'kanjo_log_append_duration_seconds_bucket{job="kanjo", instance="b", le="+Inf"}'
        values: 0+100x30
      - series: 'kanjo_submit_duration_seconds_bucket{job="kanjo", instance="a", le="1.0"}'
        values: 0+100x30
      - series: 'kanjo_submit_duration_seconds_bucket{job="kanjo", instance="a", le="10.0"}'
        values: 0+100x30
      - series: 'kanjo_submit_duration_seconds_bucket{job="kanjo", instance="a", le="+Inf"}'
        values: 0+100x30
      - series: 'kanjo_submit_duration_seconds_bucket{job="kanjo", instance="b", le="1.0"}'
        values: 0+90x30
      - series: 'kanjo_submit_duration_seconds_bucket{job="kanjo", instance="b", le="10.0"}'
        values: 0+100x30
      - series: 'kanjo_submit_duration_seconds_bucket{job="kanjo", instance="b", le="+Inf"}'
        values: 0+100x30
    promql_expr_test:
      - { eval_time: 5m, expr: *firing, exp_samples: [] }
      - eval_time: 20m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoSlowDisk", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoSlowFinality", instance="b"}', value: 1 }

  - name: a backup stops, while a restarted node reports 0 until its first round
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_backup_success_timestamp_seconds{job="kanjo", instance="a"}'
        values: 0+60x5 300x30
      - series: 'kanjo_backup_success_timestamp_seconds{job="kanjo", instance="b"}'
        values: 0+60x27 0 0 1800+60x5
    promql_expr_test:
      - { eval_time: 20m, expr: *firing, exp_samples: [] }
      - eval_time: 29m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoBackupStale", instance="a"}', value: 1 }

  - name: one node with a backup is enough
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_height{job="kanjo", instance="a"}'
        values: 1x130
      - series: 'kanjo_height{job="kanjo", instance="b"}'
        values: 1x130
      - series: 'kanjo_backup_height{job="kanjo", instance="a"}'
        values: 1x62 stale
    promql_expr_test:
      - { eval_time: 62m, expr: *firing, exp_samples: [] }
      - eval_time: 125m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoBackupMissing"}', value: 1 }

  - name: nodes and gateways are overloaded
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_in_flight{job="kanjo", instance="a"}'
        values: 9x9 200000x9
      - series: 'kanjo_connections{job="kanjo", instance="a"}'
        values: 70x9 90x9
      - series: 'kanjo_connections_max{job="kanjo", instance="a"}'
        values: 100x19
      - series: 'kanjo_streams{job="kanjo", instance="b"}'
        values: 70x9 90x9
      - series: 'kanjo_streams_max{job="kanjo", instance="b"}'
        values: 100x19
      - series: 'kanjo_gateway_connections{job="kanjo", instance="g"}'
        values: 70x9 90x9
      - series: 'kanjo_gateway_connections_max{job="kanjo", instance="g"}'
        values: 100x19
      - series: 'kanjo_gateway_streams{job="kanjo", instance="h"}'
        values: 70x9 90x9
      - series: 'kanjo_gateway_streams_max{job="kanjo", instance="h"}'
        values: 100x19
    promql_expr_test:
      - { eval_time: 9m, expr: *firing, exp_samples: [] }
      - eval_time: 16m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoBacklog", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoConnectionsNearLimit", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoConnectionsNearLimit", instance="b"}', value: 1 }
          - { labels: '{alertname="KanjoConnectionsNearLimit", instance="g"}', value: 1 }
          - { labels: '{alertname="KanjoConnectionsNearLimit", instance="h"}', value: 1 }

  - name: an attestation is rejected, but a peer that is down owes none
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_peer_attested{job="kanjo", instance="a", peer="c"}'
        values: 1 0x10
      - series: 'kanjo_peer_up{job="kanjo", instance="a", peer="c"}'
        values: 1x11
      - series: 'kanjo_peer_attested{job="kanjo", instance="b", peer="c"}'
        values: 1 0x10
      - series: 'kanjo_peer_up{job="kanjo", instance="b", peer="c"}'
        values: 1 0x10
    promql_expr_test:
      - { eval_time: 3m, expr: *firing, exp_samples: [] }
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoAttestationFailed", instance="a"}', value: 1 }

  - name: a new suspicion and a lowered floor are reported for an hour
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_suspicions{job="kanjo", instance="a"}'
        values: 0x4 1x70
      - series: 'kanjo_quorum_floor{job="kanjo", instance="a"}'
        values: 2 3x3 2x70
    promql_expr_test:
      - { eval_time: 4m, expr: *firing, exp_samples: [] }
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoMemberSuspected", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoQuorumFloorLowered", instance="a"}', value: 1 }
      - { eval_time: 70m, expr: *firing, exp_samples: [] }

  - name: a client is refused repeatedly
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_alerts{job="kanjo", instance="a", reason="authentication"}'
        values: 0 1
      - series: 'kanjo_gateway_alerts{job="kanjo", instance="g", reason="authentication"}'
        values: 0 1
    promql_expr_test:
      - { eval_time: 0m, expr: *firing, exp_samples: [] }
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoRepeatedRefusals", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoRepeatedRefusals", instance="g"}', value: 1 }

  - name: a user comes close to a quota
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_alerts{job="kanjo", instance="a", reason="growth_budget"}'
        values: 0 1
    promql_expr_test:
      - { eval_time: 0m, expr: *firing, exp_samples: [] }
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoQuotaRunningOut", instance="a"}', value: 1 }

  - name: guesses at a node and a gateway add up, and other refusals do not
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_client_refusals_total{job="kanjo", instance="a", reason="authentication"}'
        values: 0+40x40
      - series: 'kanjo_client_refusals_total{job="kanjo", instance="a", reason="limit"}'
        values: 0+900x40
      - series: 'kanjo_gateway_client_refusals_total{job="kanjo", instance="g", reason="authentication"}'
        values: 0x19 0+40x20
    promql_expr_test:
      - { eval_time: 19m, expr: *firing, exp_samples: [] }
      - eval_time: 40m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoCredentialGuessing"}', value: 1 }

  - name: certificates expire in 10 and 100 days, and one node has none
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_tls_expiry_timestamp_seconds{job="kanjo", instance="a"}'
        values: 864000x9
      - series: 'kanjo_tls_expiry_timestamp_seconds{job="kanjo", instance="b"}'
        values: 8640000x9
      - series: 'kanjo_tls_expiry_timestamp_seconds{job="kanjo", instance="c"}'
        values: 0x9
      - series: 'kanjo_gateway_tls_expiry_timestamp_seconds{job="kanjo", instance="g"}'
        values: 864000x9
    promql_expr_test:
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoCertificateExpiring", instance="a"}', value: 1 }
          - { labels: '{alertname="KanjoCertificateExpiring", instance="g"}', value: 1 }

  - name: one of two bridges halts
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_bridge_halted{job="kanjo-bridge", instance="a"}'
        values: 0x2 1x2
      - series: 'kanjo_bridge_halted{job="kanjo-bridge", instance="b"}'
        values: 0x5
    promql_expr_test:
      - { eval_time: 2m, expr: *firing, exp_samples: [] }
      - eval_time: 4m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoBridgeHalted", instance="a"}', value: 1 }

  - name: a manager parks an event, and a relay keeps failing
    interval: 1m
    input_series:
      - *scraped
      - series: 'kanjo_wallets_webhook_failing{job="kanjo-wallets", instance="m"}'
        values: 1 1 0x6
      - series: 'kanjo_wallets_webhook_parked{job="kanjo-wallets", instance="m"}'
        values: 0 0 1x6
      - series: 'kanjo_wallets_settings_failing{job="kanjo-wallets", instance="m"}'
        values: 1x8
      - series: 'kanjo_events_failing{job="kanjo-events", instance="r"}'
        values: 1x8
    promql_expr_test:
      - { eval_time: 1m, expr: *firing, exp_samples: [] }
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="KanjoEventsFailing", instance="r"}', value: 1 }
          - { labels: '{alertname="KanjoEventsParked", instance="m"}', value: 1 }
          - { labels: '{alertname="KanjoSettingsNotShared", instance="m"}', value: 1 }
