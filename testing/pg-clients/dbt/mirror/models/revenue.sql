select s.name, c.symbol, sum(c.display_amount) as revenue
from {{ ref('credits') }} c join {{ source('ledger_public', 'shops') }} s using (wallet)
group by s.name, c.symbol
