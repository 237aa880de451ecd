# Tests of the chart's KEDA query, which kubernetes.sh records as `backlog`. Above 0, the relay runs.
rule_files: [backlog.yml]

tests:
  - name: the relay runs if Prometheus has no data
    interval: 1m
    promql_expr_test:
      - { expr: backlog > bool 0, eval_time: 0m, exp_samples: &runs [{ value: 1 }] }

  - name: a new relay runs, whatever other relays have delivered
    interval: 1m
    input_series:
      - { series: 'kanjo_height{job="kanjo"}', values: 7 }
      - { series: 'kanjo_events_cursor_height{job="other"}', values: 7 }
    promql_expr_test:
      - { expr: backlog > bool 0, eval_time: 0m, exp_samples: *runs }

  - name: a block wakes the relay, and its next pod catches up
    interval: 1m
    input_series:
      - { series: 'kanjo_height{job="kanjo",instance="a"}', values: 7x19 9x100 }
      - { series: 'kanjo_height{job="kanjo",instance="lagging"}', values: 7x120 }
      - { series: 'kanjo_height{job="other"}', values: 99x120 }
      - { series: 'kanjo_events_cursor_height{job="feed",instance="1"}', values: 7 stale }
      - { series: 'kanjo_events_cursor_height{job="feed",instance="2"}', values: _x22 9 stale }
    promql_expr_test:
      - { expr: backlog > bool 0, eval_time: 19m, exp_samples: &stops [{ value: 0 }] }
      - { expr: backlog > bool 0, eval_time: 20m, exp_samples: *runs }
      - { expr: backlog > bool 0, eval_time: 40m, exp_samples: *stops }
      # The cursor's series has expired.
      - { expr: backlog > bool 0, eval_time: 90m, exp_samples: *runs }

  - name: the relay runs if its cursor is rolled back, and if the members are not scraped
    interval: 1m
    input_series:
      - { series: 'kanjo_height{job="kanjo"}', values: 7 7 7 stale }
      - { series: 'kanjo_events_cursor_height{job="feed",instance="1"}', values: 7 stale }
      - { series: 'kanjo_events_cursor_height{job="feed",instance="2"}', values: _ 2 7 7 }
    promql_expr_test:
      - { expr: backlog > bool 0, eval_time: 1m, exp_samples: *runs }
      - { expr: backlog > bool 0, eval_time: 2m, exp_samples: *stops }
      - { expr: backlog > bool 0, eval_time: 3m, exp_samples: *runs }

  - name: the relay runs while it retries or delivers within the last block
    interval: 1m
    input_series:
      - { series: 'kanjo_height{job="kanjo"}', values: 7x20 }
      - { series: 'kanjo_events_cursor_height{job="feed"}', values: 7x20 }
      - { series: 'kanjo_events_failing{job="feed"}', values: 1x5 0x14 }
      - { series: 'kanjo_events_delivered_total{job="feed"}', values: 1x5 2+1x4 6x9 }
    promql_expr_test:
      - { expr: backlog > bool 0, eval_time: 5m, exp_samples: *runs }
      - { expr: backlog > bool 0, eval_time: 10m, exp_samples: *runs }
      - { expr: backlog > bool 0, eval_time: 20m, exp_samples: *stops }
