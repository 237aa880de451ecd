SELECT s.wallet, s.token, t.symbol,
       s.balance_minor * t.unit AS amount,
       s.reserved_minor * t.unit AS reserved,
       s.overdraft_minor * t.unit AS overdraft,
       (s.balance_minor + s.reserved_minor - s.overdraft_minor) * t.unit AS booked,
       s.version, s.height, s.position, s.record_hash, s.previous, s.transaction_hash, s.kanjo_key
FROM kanjo.wallet_states s
JOIN (SELECT id, symbol, ('1e-' || decimals)::numeric AS unit FROM kanjo.tokens) t ON t.id = s.token
