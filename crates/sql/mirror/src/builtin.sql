CREATE INDEX ON kanjo.users (id);
CREATE INDEX ON kanjo.wallets (id);
CREATE INDEX ON kanjo.wallets (owner);
CREATE INDEX ON kanjo.tokens (id);
CREATE INDEX ON kanjo.wallet_states (wallet, token);
CREATE INDEX ON kanjo.labels (subject);
CREATE INDEX ON kanjo.labels (external_id);
CREATE INDEX ON kanjo.refunds (payment_id);
CREATE INDEX ON kanjo.reversals (original);
CREATE INDEX ON kanjo.closures (wallet);
CREATE INDEX ON kanjo.classifications (wallet, token);

-- Each of these slows the mirror down. Ids have 64 random characters, which a hash index omits.
CREATE INDEX ON kanjo.blocks (height);
CREATE INDEX ON kanjo.blocks (time);
CREATE INDEX ON kanjo.journal (height);
CREATE INDEX ON kanjo.journal USING brin (time, token) WITH (autosummarize = on);
CREATE INDEX ON kanjo.journal USING hash (transaction_id);
CREATE INDEX ON kanjo.journal (wallet);
CREATE INDEX ON kanjo.payment_statuses (height);
CREATE INDEX ON kanjo.payment_statuses USING brin (time, token) WITH (autosummarize = on);
CREATE INDEX ON kanjo.payment_statuses USING hash (id);
CREATE INDEX ON kanjo.payment_statuses USING hash (transaction_id);
CREATE INDEX ON kanjo.payment_statuses (from_wallet);
CREATE INDEX ON kanjo.payment_statuses (to_wallet);
CREATE INDEX ON kanjo.payment_statuses (reference) WHERE reference <> '';
CREATE INDEX ON kanjo.payment_statuses (external_id) WHERE external_id IS NOT NULL;
CREATE INDEX ON kanjo.payment_statuses (token) WHERE symbol IS NULL;

-- A view, so that a payment changes one row for each wallet.
CREATE VIEW kanjo.balances AS
SELECT s.wallet, s.token, t.symbol,
       trim_scale(s.balance * t.unit) AS amount,
       trim_scale(s.reserved * t.unit) AS reserved,
       trim_scale(s.overdraft * t.unit) AS overdraft,
       trim_scale((s.balance + s.reserved - s.overdraft) * t.unit) AS booked,
       s.version, s.height, s.position, s.record_hash, s.previous, s.transaction, s.kanjo_key
FROM kanjo.wallet_states s
JOIN (SELECT id, symbol, ('1e-' || decimals)::numeric AS unit FROM kanjo.tokens) t ON t.id = s.token;
