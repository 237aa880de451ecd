select wallet, token
from {{ source('kanjo', 'wallet_states') }} s
full join (select wallet, token, sum(change) as total from {{ source('kanjo', 'journal') }}
           where wallet is not null group by wallet, token) j using (wallet, token)
where coalesce(j.total, 0) is distinct from s.balance + s.reserved - s.overdraft
