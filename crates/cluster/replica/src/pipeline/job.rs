//! Jobs: the parts of a request, as admission hands them to the sequencer.

use crate::pipeline::run_queue::TRANSFER_US;
use crate::pipeline::submission::Submission;
use kanjo_cache::Prefetch;
use kanjo_ledger::admission::AuthorKeys;
use kanjo_ledger::{
    Ledger, PreparedTransaction, SignatureMismatch, VerifiedTransaction, verify_one,
};
use kanjo_types::Hash;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use parking_lot::{RwLock, RwLockReadGuard};
use std::sync::Arc;

/// A job after signature verification.
pub struct CheckedJob {
    /// The request that the job is part of.
    pub submission: Arc<Submission>,
    /// The position in the submission of the first of `items`.
    pub first: usize,
    /// The position after the job's last transaction.
    pub end: usize,
    /// The transactions that have no outcome yet.
    pub items: std::vec::IntoIter<Item>,
    /// The [estimated](super::run_queue::estimate_us) execution time of the most expensive one.
    pub estimate_us: u64,
    /// The share of its client's memory that the decoded transactions take, unless they are small.
    pub memory: Option<kanjo_limits::Permit>,
}

impl CheckedJob {
    /// Refuses the rest of the job immediately.
    pub(crate) fn refuse(&mut self, refusal: Refusal) {
        self.submission.refuse(self.first..self.end, refusal, "node");
        self.items = Vec::new().into_iter();
    }

    /// Returns whether no transaction is more than a [payment](kanjo_ledger::is_payment).
    pub(crate) fn is_all_transfers(&self) -> bool {
        self.estimate_us <= TRANSFER_US
    }
}

/// A transaction after signature verification.
pub enum Item {
    /// Valid for the author's keys at the time of verification.
    Verified(VerifiedTransaction),
    /// Refused definitively.
    Refused(RefusalError),
    /// Invalid for the author's keys at the time of verification. An earlier transaction may still
    /// create the author or change its keys, in which case the sequencer verifies it again.
    NeedsRecheck(Box<NeedsRecheck>),
}

/// See [`Item::NeedsRecheck`].
pub struct NeedsRecheck {
    /// The refusal, unless the keys change.
    pub refused: RefusalError,
    /// The transaction.
    pub prepared: PreparedTransaction,
    /// The hash of the author's record at the time of verification.
    record: Option<Hash>,
}

impl Item {
    /// Classifies the result of a signature check.
    #[inline]
    #[must_use]
    pub fn new(checked: Result<VerifiedTransaction, Box<SignatureMismatch>>) -> Self {
        match checked {
            Ok(verified) => Self::Verified(verified),
            Err(mismatch) => {
                let SignatureMismatch { refused, prepared, record } = *mismatch;
                // No recheck: verifying proofs on the sequencer's thread would delay everyone else.
                if prepared.proofs() > 0 {
                    return Self::Refused(refused);
                }
                Self::NeedsRecheck(Box::new(NeedsRecheck { refused, prepared, record }))
            }
        }
    }

    /// Returns the transaction if its signatures are valid.
    #[inline]
    #[must_use]
    pub fn verified(&self) -> Option<&VerifiedTransaction> {
        match self {
            Self::Verified(verified) => Some(verified),
            _ => None,
        }
    }

    /// Returns the cost, in Ed25519 verifications, of verifying the signatures again because the
    /// signers' keys have changed.
    pub(crate) fn recheck_cost(&self, ledger: &Ledger) -> usize {
        match self {
            Self::Verified(verified) => ledger.reverification_cost(verified),
            Self::NeedsRecheck(unverified) => {
                unverified.new_keys(ledger).flatten().map_or(0, |keys| keys.cost())
            }
            Self::Refused(_) => 0,
        }
    }
}

impl NeedsRecheck {
    /// Returns the keys that must sign, if they have changed.
    fn new_keys(&self, ledger: &Ledger) -> Option<Option<AuthorKeys>> {
        let keys = ledger.author_keys(self.prepared.transaction());
        (keys.as_ref().map(AuthorKeys::record) != self.record).then_some(keys)
    }

    /// Verifies the signatures again if the author's keys have changed.
    ///
    /// # Errors
    /// Returns the first refusal that applies at `time_ms`. A transaction that has expired or is
    /// already recorded is refused for that reason, whatever has become of its keys.
    pub(crate) fn recheck(
        self,
        ledger: &Ledger,
        time_ms: u64,
    ) -> Result<VerifiedTransaction, RefusalError> {
        let invalid = ledger.check_validity(&self.prepared, time_ms).err();
        let verified = match self.new_keys(ledger) {
            None => Err(self.refused),
            Some(keys) => verify_one(self.prepared, keys),
        };
        verified.map_err(|refused| invalid.unwrap_or(refused))
    }
}

/// The longest chain of reads that depend on each other: a balance that turns out to be new, its
/// wallet, and the entry of that wallet's owner in an index.
const PREFETCH_ROUNDS: usize = 3;
/// The number of transactions whose rows are loaded into the CPU cache together. Each row is on a
/// page of its own, and the CPU keeps the addresses of about a thousand pages.
const WARMED_MAX: usize = 32;

/// Reads from the state store what `transactions` will need, and returns a read lock on the ledger.
/// No lock is held while the disk works. For `limits`, see [`kanjo_ledger::State::predict_reads`].
pub fn prefetch<'a, 't>(
    ledger: &'a RwLock<Ledger>,
    transactions: impl Iterator<Item = &'t PreparedTransaction>,
    limits: (u64, usize),
) -> RwLockReadGuard<'a, Ledger> {
    let mut waiting: Vec<_> = transactions.collect();
    // Only the transactions that lack something are named again.
    let mut name = |prefetch: &mut Prefetch| {
        let ledger = ledger.read();
        let mut lacking = Vec::new();
        for transactions in waiting.chunks(WARMED_MAX) {
            ledger.warm(transactions);
            lacking.extend(transactions.iter().copied().filter(|transaction| {
                let before = prefetch.len();
                ledger.predict_reads(transaction, limits.0, limits.1, prefetch);
                prefetch.len() != before
            }));
        }
        waiting = lacking;
        ledger
    };
    let mut prefetch = Prefetch::default();
    for _ in 0..PREFETCH_ROUNDS {
        let locked = name(&mut prefetch);
        if prefetch.is_empty() {
            return locked;
        }
        drop(locked);
        prefetch.read();
    }
    name(&mut prefetch)
}

/// Refuses expired and duplicate transactions, and those of suspended users, before their
/// signatures are verified. That is cheaper, and yields the refusal that comes first in the
/// documented order. The block's time will be `now_ms` or slightly later; a node that cannot date a
/// block cannot judge validity either.
///
/// A transaction that may repeat another by its idempotency key is let through: the sequencer
/// answers it with the first outcome, but only if it is signed.
///
/// # Errors
/// Returns the refusal.
pub fn precheck(
    ledger: &Ledger,
    now_ms: Option<u64>,
    item: &PreparedTransaction,
) -> Result<(), RefusalError> {
    let now_ms = now_ms.ok_or_else(|| RefusalError::new(Refusal::NoLeader, "node"))?;
    let check = || ledger.check_validity(item, now_ms).and_then(|()| ledger.precheck_proofs(item));
    if item.transaction().body.idempotency_key.is_none() {
        return check();
    }
    match ledger.first_outcome(item, now_ms) {
        Some(first) if first.id == item.id() => Err(RefusalError::new(Refusal::AlreadyUsed, "id")),
        // This may repeat a transaction that is still queued. Check it anyway, because its proofs
        // are too expensive to verify for a transaction that will probably be refused.
        None if item.proofs() > 0 => check(),
        _ => Ok(()),
    }
}
