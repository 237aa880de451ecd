sources:
  - name: ledger
    schema: kanjo
    tables: [{ name: balances }]
models:
  - name: orders
    description: One row for each order
    columns:
      - name: id
        description: The number of the order
        data_tests: [unique, not_null]
      - name: status
        data_tests:
          - accepted_values: { arguments: { values: [open, paid] } }
      - name: customer
        data_tests:
          - relationships: { arguments: { to: ref('customers'), field: customer } }
unit_tests:
  - name: totals_add_up
    model: customers
    given:
      - input: ref('orders')
        rows: [{ customer: ann, amount: 1 }, { customer: ann, amount: 2 }]
    expect:
      rows: [{ customer: ann, total: "3.00" }]
