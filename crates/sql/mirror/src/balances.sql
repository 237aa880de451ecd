SELECT s.wallet, s.token, t.symbol,
       s.balance * t.unit AS amount,
       s.reserved * t.unit AS reserved,
       s.overdraft * t.unit AS overdraft,
       (s.balance + s.reserved - s.overdraft) * t.unit AS booked,
       s.version, s.height, s.position, s.record_hash, s.previous, s.transaction, s.kanjo_key
FROM kanjo.wallet_states s
JOIN (SELECT id, symbol, ('1e-' || decimals)::numeric AS unit FROM kanjo.tokens) t ON t.id = s.token
