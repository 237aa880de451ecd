snapshots:
  - name: order_versions
    relation: ref('orders')
    config: { unique_key: id, strategy: timestamp, updated_at: updated_at }
  - name: customer_versions
    relation: ref('customers')
    config: { unique_key: customer, strategy: check, check_cols: all, hard_deletes: invalidate }
