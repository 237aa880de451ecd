select wallet, token
from {{ source('kanjo', 'wallet_states') }} s
full join (select wallet, token, sum(change_minor) as total from {{ source('kanjo', 'journal') }}
           where wallet is not null group by wallet, token) j using (wallet, token)
where coalesce(j.total, 0) is distinct from s.balance_minor + s.reserved_minor - s.overdraft_minor
