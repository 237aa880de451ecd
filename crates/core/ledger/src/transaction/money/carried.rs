//! The money of a transaction that another ledger has already judged.

use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::{Account, Posting, Side};
use kanjo_types::netting::{NettingRecord, NettingTimeouts};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Amount, Hash, NettingId, SignedAmount, TokenId};
use std::collections::{BTreeMap, BTreeSet};

impl Transaction<'_> {
    /// Makes carried postings. No rule of a token applies, but the books must add up: nothing stays
    /// in clearing, and neither held funds nor a supply become negative.
    pub(crate) fn move_carried(&mut self, postings: &[Posting]) -> OperationResult {
        let mut clearing = BTreeMap::<TokenId, SignedAmount>::new();
        for posting in postings {
            let token = posting.token;
            self.token_record(token).ok_or(ResultCode::UnknownToken)?;
            for (side, account) in posting.sides() {
                if let Some(wallet) = account.wallet() {
                    self.wallet_owner(wallet, token).ok_or(ResultCode::UnknownWallet)?;
                } else if let Account::Netting(netting) = account {
                    self.change_netting_funds(netting, token, side, posting.amount)?;
                } else if account == Account::Clearing {
                    let amount = SignedAmount::from(posting.amount);
                    let change = if side == Side::Debit { amount.negated() } else { amount };
                    let sum = clearing.entry(token).or_default();
                    *sum = sum.checked_add(change).ok_or(ResultCode::BalanceOverflow)?;
                }
            }
        }
        if clearing.values().any(|sum| *sum != SignedAmount::default()) {
            return Err(ResultCode::InsufficientFunds);
        }
        // Between the postings of one operation, a balance may have been negative.
        for operation in postings.chunk_by(|a, b| a.operation == b.operation) {
            self.begin_operation(operation.first().map_or(0, |it| it.operation));
            let dated =
                |it: &Posting| (Movement::new(MoveReason::Carried, it.clone()), it.value_date);
            self.dated(None, |tx| tx.move_unfunded(operation.iter().map(dated)))?;
        }
        self.begin_operation(0);
        let tokens: BTreeSet<_> = postings.iter().map(|it| it.token).collect();
        tokens.into_iter().try_for_each(|token| self.check_supply(token, false))
    }

    /// Keeps the funds of a netting in a row that has no members and is wound down, so that the
    /// supply still adds up.
    fn change_netting_funds(
        &mut self,
        id: NettingId,
        token: TokenId,
        side: Side,
        amount: Amount,
    ) -> OperationResult {
        let found = self.get::<NettingRecord>(RowKey::item(id.0)).cloned();
        let record = found.unwrap_or_else(|| NettingRecord {
            id,
            links: Links::default(),
            token,
            roster: Hash::ZERO,
            context: Hash::ZERO,
            members: 0,
            timeouts: NettingTimeouts { gathering_ms: 0, proving_ms: 0, round_ms: 0 },
            held: Amount::ZERO,
            round: 0,
            opened_ms: 0,
            message_counts: Vec::new(),
            settled: 0,
            settlement: Hash::ZERO,
            excluded: Vec::new(),
            wound_down_ms: Some(self.time_ms()),
        });
        let held = match side {
            Side::Credit => record.held.checked_add(amount),
            Side::Debit => record.held.checked_sub(amount),
        };
        let held = held.filter(|_| record.token == token).ok_or(ResultCode::InsufficientFunds)?;
        self.put(NettingRecord { held, ..record });
        Ok(())
    }
}
