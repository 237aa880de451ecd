select id, customer, amount::numeric(12, 2) as amount, status, updated_at
from {{ ref('raw_orders') }}
