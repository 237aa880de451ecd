//! Pre-resolved reads: look-ups that run on any thread before execution and are carried with the
//! transaction.
//!
//! Users and wallets rarely change, and in a large ledger each look-up misses the CPU cache. The
//! execution thread therefore reuses the earlier ones as long as no user or wallet has changed.
//!
//! # Invariants
//! - A ledger gets a new [`Generation`] whenever an existing user or wallet changes or is removed.
//!   Adding one invalidates nothing.
//! - This is only a cache and never affects results: reads from another generation are repeated.

use crate::state::State;
use crate::state::rows::WalletRow;
use crate::state::table::Change;
use kanjo_types::fast_path::FastPath;
use kanjo_types::{Hash, UserId, WalletId};
use std::sync::atomic::{AtomicU64, Ordering};

/// Identifies the users and wallets of one ledger for as long as none of them changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Generation(u64);

impl Generation {
    /// Returns a generation that is unique within the process, because a transaction may be
    /// executed on a different `Ledger` than the one it was resolved against.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Starts a new generation if `change` has replaced a user or a wallet.
    pub(crate) fn renew_after<R>(&mut self, change: &Change<R>) {
        if change.replaced().is_some() {
            *self = Self::new();
        }
    }
}

/// The parts of a wallet row that a payment needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResolvedWallet {
    pub owner: UserId,
    pub is_zone_wallet: bool,
    /// The hash of the wallet record.
    pub hash: Hash,
}

/// The pre-resolved reads of a transaction, other than its signers.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedReads {
    /// The generation in which the signers and wallets were looked up.
    generation: Generation,
    /// The payer's and the payee's wallet, for a single transfer whose two states both exist.
    pub wallets: Option<[ResolvedWallet; 2]>,
}

impl ResolvedReads {
    /// Reads a byte from each cache line of this value, to load it into the CPU cache.
    pub(crate) fn touch(&self) -> u8 {
        let wallets = self.wallets.iter().flatten();
        wallets.fold(0, |all, wallet| all ^ wallet.owner.0[0] ^ wallet.hash.0[31])
    }
}

impl State {
    /// Returns empty reads of the current generation, for signers that are being looked up now.
    pub(crate) fn empty_reads(&self) -> ResolvedReads {
        ResolvedReads { generation: self.generation, wallets: None }
    }

    /// Returns `true` if the reads may be used: no user or wallet has changed since they were
    /// resolved.
    pub(crate) fn is_current(&self, resolved: &ResolvedReads) -> bool {
        resolved.generation == self.generation && FastPath::ResolvedReads.enter()
    }

    pub(crate) fn resolve_wallet(&self, wallet: WalletId) -> Option<ResolvedWallet> {
        let WalletRow { owner, is_zone_wallet, hash, .. } = *self.wallets.get(&wallet)?;
        Some(ResolvedWallet { owner, is_zone_wallet, hash })
    }
}
