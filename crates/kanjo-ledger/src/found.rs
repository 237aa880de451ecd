//! What is looked up for a transaction before its turn, on any thread, and goes with it (mission
//! M23).
//!
//! Users and wallets hardly ever change, and those of a large ledger are [not in
//! memory](crate::spill). So the one thread that executes does not read them again, as long as none
//! has changed since.
//!
//! # Invariants
//! - A ledger gets a new [`Edition`] whenever a user or a wallet that was there changes or goes.
//!   New ones change nothing that was found.
//! - No result depends on any of this: what was found in another edition is looked up again.

use crate::admission::{AuthorKeys, Prepared, Verified};
use crate::ledger::Ledger;
use crate::table::Slot;
use kanjo_types::{Hash, Operation, UserId, WalletId};
use std::sync::atomic::{AtomicU64, Ordering};

/// Names the users and wallets of one ledger for as long as none of them changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Edition(u64);

impl Edition {
    /// One that no ledger of this process had: a transaction may be brought to another one than it
    /// was looked up in.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// Where the two wallet states of a payment are, as far as they were there when its signatures were
/// checked. A row keeps its slot, so what is found there is the state, or another's.
pub(crate) type Places = [Option<Slot>; 2];

/// What a payment needs of a wallet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FoundWallet {
    pub slot: Slot,
    pub owner: UserId,
    /// Of its record.
    pub hash: Hash,
}

/// All that was found but the signers.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    /// In which the signers were found, and the wallets.
    edition: Edition,
    pub places: Places,
    /// Of a plain payment whose states are both there, the payer's first.
    wallets: Option<[FoundWallet; 2]>,
}

impl Found {
    /// Of all its lines in the processor's cache: see [`near`](crate::near).
    pub(crate) fn some_bytes(&self) -> u8 {
        let wallets = self.wallets.iter().flatten();
        wallets.fold(0, |all, wallet| all ^ wallet.owner.0[0] ^ wallet.hash.0[31])
    }
}

impl Ledger {
    /// Nothing yet; for signers that are looked up now.
    pub(crate) fn nothing_found(&self) -> Found {
        Found { edition: self.edition, places: Places::default(), wallets: None }
    }

    /// Are users and wallets as they were when this was looked up?
    pub(crate) fn still_holds(&self, found: &Found) -> bool {
        found.edition == self.edition
    }

    /// A wallet whose slot is known.
    pub(crate) fn wallet_at(&self, wallet: WalletId, slot: Slot) -> Option<FoundWallet> {
        let row = self.wallets.at(slot)?;
        assert!(row.id == wallet, "a wallet is where it was found");
        Some(FoundWallet { slot, owner: row.owner, hash: row.hash })
    }

    /// Looks up where the wallet states of plain payments are, and whose the wallets are.
    pub fn locate(&self, batch: &mut [(Prepared, Option<AuthorKeys>)]) {
        let mut payments = Vec::with_capacity(batch.len());
        let mut wanted = Vec::with_capacity(2 * batch.len());
        for (prepared, keys) in batch {
            let operations = &prepared.transaction().body.operations[..];
            if let ([Operation::Transfer { token, from, to, .. }], Some(keys)) = (operations, keys)
                && self.still_holds(&keys.found)
            {
                payments.push(&mut keys.found);
                wanted.extend([(*from, *token), (*to, *token)]);
            }
        }
        let states = self.states.find_all(&wanted);
        let wallets: Vec<_> = states.iter().map(|state| self.wallet_of((*state)?)).collect();
        self.bring_wallets_in_memory_nearer(&wallets);
        let read = |((wallet, _), slot): (_, Option<Slot>)| self.wallet_at(wallet, slot?);
        let mut wallets = wanted.into_iter().zip(wallets).map(read);
        for (found, places) in payments.into_iter().zip(states.as_chunks().0) {
            let (payer, payee) = (wallets.next().flatten(), wallets.next().flatten());
            (found.places, found.wallets) = (*places, payer.zip(payee).map(Into::into));
        }
    }

    /// Puts on the empty scratch pad what was found for a transaction.
    pub(crate) fn take_found(&mut self, transaction: &Verified) {
        let found = transaction.found();
        self.scratch.places = found.places;
        let operations = &transaction.prepared().transaction().body.operations[..];
        if let [Operation::Transfer { from, to, .. }] = operations
            && let Some([payer, payee]) = found.wallets
            && from != to
            && self.still_holds(found)
        {
            self.scratch.found_wallets.push(*from, payer);
            self.scratch.found_wallets.push(*to, payee);
        }
    }
}
