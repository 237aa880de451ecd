sources:
  - name: kanjo
    tables:
      - name: journal
      - name: wallet_states
      - name: payment_statuses
        columns:
          - name: id
            data_tests: [unique, not_null]
  - name: ledger_public
    tables:
      - name: shops
  - name: kanjo_mirror
    tables:
      - name: status
        config:
          loaded_at_field: as_of
          freshness:
            error_after: { count: 10, period: minute }
