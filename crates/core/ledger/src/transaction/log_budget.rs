//! Log budget: a leaky bucket for each user, which bounds what it can add to the log for nothing.
//!
//! A failed transaction is charged its size. A successful one is charged what exceeds the allowance
//! of its effects, and only effects that need money, a granted right or another quota have one.
//! The charge is known after execution. If it does not fit, the transaction is refused, so a user
//! who has run out can still do all that is free. `docs/guides/quotas.md` lists the allowances.
//! The leader bounds the rate of what is free here by the [growth budget](crate::growth_charge).
//!
//! # Invariants
//! - Only the author is charged, and nobody if an operator signs.
//! - The bucket is part of the author's row in `quotas`. No row is written for an author who does
//!   not exist.
//! - A refusal is no dry run. A transaction is refused only if it could not have been recorded as a
//!   plain failure either, and the refusal is then the same whether or not it would have succeeded.
//! - A single transfer that succeeds is free, and does not read that row.

use crate::state::table::Row as _;
use crate::state::{BlockContext, State};
use crate::transaction::Transaction;
use crate::transaction::write_set::WriteSet;
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::quota::{QuotaRecord, Quotas, RETRY_IN, Resource, UNRECORDED_RESULT};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::{Entry, Location, Row};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Hash, Operation, TransactionBody, UserId, codec};

/// The time in which a bucket drains by its limit, in milliseconds.
const PERIOD_MS: u64 = 3_600_000;
/// What a charged transaction costs beyond its size, in bytes: its result, its version of the quota
/// record, and the header of a block that may hold nothing else.
const OVERHEAD_BYTES: usize = 1_024;
/// The allowance for a changed balance or contract slot, or for a new user or wallet, in bytes.
const ITEM_BYTES: usize = 1_024;
/// The allowance for a posting, in bytes. It covers a transfer with the longest reference.
const POSTING_BYTES: usize = 128;
/// The allowance for another row beyond its own size, in bytes.
const ROW_BYTES: usize = 512;
/// The allowance for a row that evidence from another zone has changed, in bytes.
const PROVEN_ROW_BYTES: usize = 8_192;
/// The versions of a user that have an allowance. See [`super::key_change`] for later ones.
const FREE_USER_VERSIONS: u64 = 64;
/// The ratio of the default limit to that of a user whom only open registration has admitted.
const UNSPONSORED_DIVISOR: u64 = 16;
/// The limit for a transaction whose author does not exist and is not created by it, in bytes.
const UNREGISTERED_BYTES: u64 = 4_096;

/// The size up to which a successful payment is free, whatever its label and its signatures.
pub(crate) const FREE_PAYMENT_BYTES: usize = 2 * ITEM_BYTES;

/// Returns the charge for a failed transaction of `bytes` bytes that leaves no rows.
pub(crate) fn failure_charge(bytes: usize) -> u64 {
    (bytes + OVERHEAD_BYTES) as u64
}

/// How a changed row counts towards the charge for its transaction.
enum RowClass {
    /// Anyone can write it again and again, so its size is charged.
    Charged,
    /// It makes this many bytes of the transaction free.
    Allowance(usize),
    /// Writing it needs a right to add any amount of data, so the transaction is free.
    Privileged,
}

impl RowClass {
    fn of(record: &Record, is_relay: bool) -> Self {
        let ordinary = || Self::Allowance(ROW_BYTES + codec::length(record));
        match record {
            Record::Row(_)
            | Record::Relation(_)
            | Record::Netting(_)
            | Record::NettingAccount(_)
            | Record::Reversal(_)
            | Record::Bridge(_)
            | Record::BridgeTransfer(_) => Self::Privileged,
            Record::EvmReceipt(_) => Self::Charged,
            // It changes only if the evidence has brought news, of any size.
            Record::Channel(_) if is_relay => Self::Privileged,
            Record::EvmStorage(_) => Self::Allowance(ITEM_BYTES),
            // The growth budget bounds the first versions.
            Record::Label(_)
            | Record::Attribute(_)
            | Record::Authority(_)
            | Record::Revocation(_)
            | Record::NettingLimit(_)
            | Record::EvmAccount(_) => match record.version() {
                1 => ordinary(),
                _ => Self::Charged,
            },
            Record::ZoneClient(_)
            | Record::ZonePacket(_)
            | Record::ZoneReceipt(_)
            | Record::Binding(_)
            | Record::Mirror(_) => match is_relay {
                true => Self::Allowance(PROVEN_ROW_BYTES + codec::length(record)),
                false => ordinary(),
            },
            Record::User(_)
            | Record::Wallet(_)
            | Record::Token(_)
            | Record::WalletState(_)
            | Record::Transaction(_)
            | Record::Pending(_)
            | Record::PaymentRequest(_)
            | Record::Schedule(_)
            | Record::Bundle(_)
            | Record::Action(_)
            | Record::Membership(_)
            | Record::Closure(_)
            | Record::Terms(_)
            | Record::Freeze(_)
            | Record::Claim(_)
            | Record::Quota(_)
            | Record::Suspension(_)
            | Record::ExternalId(_)
            | Record::Refund(_)
            | Record::ZonePermit(_)
            | Record::MirrorToken(_)
            | Record::EvmCode(_)
            | Record::Books(_)
            | Record::Category(_)
            | Record::Classification(_)
            | Record::Accrual(_)
            | Record::Close(_)
            | Record::Interbank(_)
            | Record::WalletBank(_)
            | Record::Origin(_)
            | Record::Channel(_)
            | Record::ChannelPacket(_)
            | Record::Route(_)
            | Record::BridgeToken(_) => ordinary(),
        }
    }
}

impl Transaction<'_> {
    /// Determines the charge for a transaction of `bytes` bytes whose operations have run. If they
    /// succeeded, also adds it to the author's usage, whether or not it fits.
    pub(crate) fn meter(&mut self, operations: &[Operation], bytes: usize, has_failed: bool) {
        let is_payment = !has_failed && matches!(operations, [Operation::Transfer { .. }]);
        if is_payment || self.signing_operator().is_some() {
            return;
        }
        if !has_failed && self.claim_key_change_exemption(operations) {
            return;
        }
        let charge = if has_failed {
            let kept = self.staged().filter(|_| self.writes.survives_failure);
            failure_charge(bytes + kept.map(|(_, record)| codec::length(record)).sum::<usize>())
        } else {
            self.excess(operations, bytes).map_or(0, failure_charge)
        };
        self.writes.log_charge = charge;
        let (author, time_ms) = (self.author(), self.time_ms());
        if !has_failed && charge > 0 && self.user_known(&author) {
            let used = self.state.quotas_at(author, time_ms).0.log_bytes.saturating_add(charge);
            if let Some(write) = self.stage_quota(author) {
                (write.record.used.log_bytes, write.record.log_charged_ms) = (used, time_ms);
            }
        }
    }

    /// Returns by how many bytes a successful transaction exceeds its allowance, if it does.
    fn excess(&self, operations: &[Operation], mut bytes: usize) -> Option<usize> {
        let writes = &*self.writes;
        let remote = writes.postings.iter().filter(|it| it.to.ledger().is_some()).count();
        let balances = (writes.states.iter().count() + remote).min(2 * writes.postings.len());
        let mut items = balances + writes.wallets.iter().count() + writes.tokens.iter().count();
        for (user, write) in writes.users.iter() {
            match self.committed().user(*user) {
                Some(row) if row.version >= FREE_USER_VERSIONS => {
                    bytes += codec::length(&write.access);
                }
                _ => items += 1,
            }
        }
        let is_relay = matches!(operations.first(), Some(Operation::RelayPackets { .. }));
        let postings = if balances > 0 { writes.postings.len() } else { 0 };
        let mut allowance = ITEM_BYTES * items + POSTING_BYTES * postings;
        for (_, record) in self.staged() {
            match RowClass::of(record, is_relay) {
                RowClass::Charged => bytes += codec::length(record),
                RowClass::Allowance(free) => allowance += free,
                RowClass::Privileged => return None,
            }
        }
        bytes.checked_sub(allowance).filter(|excess| *excess > 0)
    }
}

impl State {
    /// Returns whether an operator has given a user a limit of its own that is not zero.
    #[must_use]
    pub fn has_own_quota(&self, user: UserId, resource: Resource) -> bool {
        self.committed().recorded_quota(user).own_limit(resource).is_some_and(|limit| limit > 0)
    }

    /// Returns a user's usage at `time_ms`, and its limits. Neither applies to an operator.
    #[must_use]
    pub fn quotas_at(&self, user: UserId, time_ms: u64) -> (Quotas, Quotas) {
        let record = self.committed().recorded_quota(user);
        let mut defaults = self.settings.default_quotas;
        if self.is_unsponsored(user) {
            defaults.log_bytes /= UNSPONSORED_DIVISOR;
        }
        let limits = record.limits(defaults);
        let elapsed_ms = time_ms.saturating_sub(record.log_charged_ms);
        let drained = u128::from(limits.log_bytes) * u128::from(elapsed_ms) / u128::from(PERIOD_MS);
        // The last transaction may overdraw the budget, and an operator may have lowered it.
        let log_bytes = record.used.log_bytes.min(limits.log_bytes.saturating_mul(2));
        let log_bytes = log_bytes.saturating_sub(drained.try_into().unwrap_or(u64::MAX));
        (Quotas { log_bytes, ..record.used }, limits)
    }

    /// Returns whether nothing but open registration has admitted a user, who may be one of many.
    fn is_unsponsored(&self, user: UserId) -> bool {
        let may_sponsor = |sponsor: UserId| {
            self.is_operator(&sponsor)
                || self.committed().recorded_quota(sponsor).own_limit(Resource::Users).is_some()
        };
        self.settings.open_registration
            && !self.settings.genesis_users.contains(&user)
            && !self.committed().user(user).is_some_and(|row| may_sponsor(row.sponsor))
    }

    /// Returns whether `author` could be charged `bytes` at `time_ms`.
    pub(crate) fn has_log_budget(&self, author: UserId, bytes: u64, time_ms: u64) -> bool {
        let (used, limits) = self.quotas_at(author, time_ms);
        used.log_bytes + bytes <= limits.log_bytes || self.is_operator(&author)
    }

    /// Checks that the author's budget covers a transaction with this body and size in bytes, whose
    /// effects are in `writes`.
    pub(crate) fn check_log_budget(
        &self,
        writes: &WriteSet,
        body: &TransactionBody,
        bytes: usize,
        time_ms: u64,
        failure: Option<(ResultCode, u32)>,
    ) -> Result<(), RefusalError> {
        if writes.log_charge == 0 {
            return Ok(());
        }
        let TransactionBody { author, operations, .. } = body;
        let (used, limits) = self.quotas_at(*author, time_ms);
        let limit_if = |exists| if exists { limits.log_bytes } else { UNREGISTERED_BYTES };
        let existed = self.users().contains(author);
        let is_kept = failure.is_none() || writes.survives_failure;
        let exists = existed || is_kept && writes.users.get(author).is_some();
        let (charge, limit) = (failure_charge(bytes), limit_if(existed));
        let missing = (used.log_bytes + charge).saturating_sub(limit);
        if missing == 0 || used.log_bytes + writes.log_charge <= limit_if(exists) {
            return Ok(());
        }
        let advice = if charge > limit {
            format!("more than the whole budget of {limit}")
        } else {
            let wait_s =
                (u128::from(missing) * u128::from(PERIOD_MS / 1_000)).div_ceil(limit.into());
            format!("{RETRY_IN}{wait_s} s")
        };
        // A single transfer that succeeds is never refused, and no payment fails in a table.
        let reveals_nothing = |index: u32| {
            matches!(operations[..], [Operation::Transfer { .. }])
                || matches!(
                    operations.get(index as usize),
                    Some(
                        Operation::Define { .. }
                            | Operation::Write { .. }
                            | Operation::RequireUnchanged { .. }
                    )
                )
        };
        let result = failure.filter(|(_, index)| reveals_nothing(*index));
        let result = result.map(|(it, _)| format!("; {UNRECORDED_RESULT}{}", it.code()));
        let field =
            format!("body.author: it needs {charge} bytes, {advice}{}", result.unwrap_or_default());
        Err(RefusalError::new(Refusal::LogBudgetExceeded, field))
    }

    /// Adds `charge` to the usage of the author of a failed transaction, and the new quota record
    /// to its entry. This is apart from the write set, so that it can follow parallel execution.
    pub(crate) fn charge_failure(
        &mut self,
        block: BlockContext,
        entry: &mut Entry,
        author: UserId,
        charge: u64,
    ) {
        if entry.result.is_ok() || charge == 0 || !self.users().contains(&author) {
            return;
        }
        let mut record: QuotaRecord = self.committed().recorded_quota(author);
        record.used.log_bytes = self.quotas_at(author, block.time_ms).0.log_bytes + charge;
        record.log_charged_ms = block.time_ms;
        let old = self.committed().row(Table::Quotas, RowKey::user(author));
        record.links = Links {
            version: record.links.version + 1,
            previous: old.map_or(Hash::ZERO, |row| row.hash()),
            transaction: entry.hash,
        };
        let previous_at = old.map_or_else(Location::default, |row| row.location());
        let row = Row::new(Record::Quota(Box::new(record)), previous_at);
        let at = Location { height: block.height, position: entry.record.position };
        self.install(&row, at, block.time_ms);
        entry.rows.push(row);
    }
}
