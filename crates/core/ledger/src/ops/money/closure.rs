//! Closed wallets.
//!
//! Nothing is paid to or from a closed wallet, except money that must not be stopped, which reopens
//! it: what a reversal returns, a recall, and what a sync or an accepted order brings. Otherwise a
//! thief who has emptied a wallet could close it to keep the money.
//!
//! # Invariant
//! A closed wallet has a balance of zero in every token, so a payment between wallets that hold
//! money never has to look for a closure.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::work::ROW_SCANNED;
use crate::ledger::Ledger;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{ClosureRecord, Links};
use kanjo_types::record::{Record, RowKey, StateExtra, Table};
use kanjo_types::{Amount, TokenId, WalletId};

fn says_closed(record: Option<&Record>) -> bool {
    matches!(record, Some(Record::Closure(record)) if record.closed)
}

impl Ledger {
    /// Returns whether a wallet is closed.
    #[must_use]
    pub fn is_closed(&self, wallet: WalletId) -> bool {
        let row = self.auxiliary(Table::Closures).get(&RowKey::wallet(wallet));
        says_closed(row.map(|row| &row.record))
    }

    /// Like [`Ledger::is_closed`], including this transaction's pending writes.
    pub(crate) fn is_closed_now(&self, wallet: WalletId) -> bool {
        says_closed(self.auxiliary_record(Table::Closures, RowKey::wallet(wallet)))
    }

    /// Checks that the wallets are open to ordinary payments in `token`: none is closed or a zone
    /// wallet, and the token is no mirror.
    pub(crate) fn check_open(&self, token: TokenId, wallets: &[WalletId]) -> OperationResult {
        self.check_not_zone_money(token, wallets)?;
        if self.write_set.auxiliary.is_empty() && self.auxiliary(Table::Closures).is_empty() {
            return Ok(());
        }
        let is_closed = |wallet: &WalletId| {
            self.current_state(*wallet, token).0 == Amount::ZERO && self.is_closed_now(*wallet)
        };
        if wallets.iter().any(is_closed) { Err(ResultCode::WalletClosed) } else { Ok(()) }
    }

    pub(crate) fn close_wallet(
        &mut self,
        ctx: &ExecutionContext<'_>,
        wallet: WalletId,
    ) -> OperationResult {
        let owner = self.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
        if !ctx.signed_by(&owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        self.check_not_zone_wallet(wallet)?;
        if self.is_closed_now(wallet) {
            return Err(ResultCode::WalletClosed);
        }
        let recorded = self.states.range(&(wallet, TokenId(0)), &(wallet, TokenId(u32::MAX)));
        let staged = self.write_set.states.iter().map(|(key, _)| *key);
        for (other, token) in recorded.map(|row| (row.wallet, row.token)).chain(staged) {
            self.write_set.work.charge(ROW_SCANNED)?;
            if other == wallet && !self.is_empty(wallet, token) {
                return Err(ResultCode::WalletNotEmpty);
            }
        }
        self.stage_closure(ctx, wallet, true);
        Ok(())
    }

    fn is_empty(&self, wallet: WalletId, token: TokenId) -> bool {
        let (balance, StateExtra { reserved, overdraft, claims, .. }) =
            self.current_state(wallet, token);
        [balance, reserved, overdraft, claims] == [Amount::ZERO; 4]
    }

    /// Reopens a wallet, if it is closed, before it receives money that must not be stopped.
    pub(crate) fn reopen(&mut self, ctx: &ExecutionContext<'_>, wallet: WalletId) {
        if self.is_closed_now(wallet) {
            self.stage_closure(ctx, wallet, false);
        }
    }

    pub(crate) fn stage_closure(
        &mut self,
        ctx: &ExecutionContext<'_>,
        wallet: WalletId,
        closed: bool,
    ) {
        let (links, since_ms) = (Links::default(), ctx.time_ms());
        let record = ClosureRecord { wallet, links, closed, since_ms };
        self.stage_auxiliary(Record::Closure(Box::new(record)));
    }
}
