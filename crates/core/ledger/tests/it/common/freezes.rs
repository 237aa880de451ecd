//! An independent check that nothing leaves a frozen wallet except by the issuer's recorded action.

use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::money::{AdminAction, FreezeTarget};
use kanjo_types::record::auxiliary::FreezeRecord;
use kanjo_types::stored::{Entry, Row};
use kanjo_types::{Record, TokenId, UserId, WalletId};
use std::collections::BTreeMap;

/// The freezes and owners, kept from the rows of the blocks.
#[derive(Default)]
pub struct Freezes {
    freezes: BTreeMap<(TokenId, FreezeTarget), FreezeRecord>,
    owners: BTreeMap<WalletId, UserId>,
    /// The number of postings that took money from a frozen wallet.
    pub taken: usize,
}

impl Freezes {
    fn is_frozen(&self, wallet: WalletId, token: TokenId, time_ms: u64) -> bool {
        let owner = self.owners.get(&wallet).map(|owner| FreezeTarget::User(*owner));
        let targets = [FreezeTarget::Token, FreezeTarget::Wallet(wallet)].into_iter().chain(owner);
        let records = targets.filter_map(|it| self.freezes.get(&(token, it)));
        records.flat_map(|it| it.at(time_ms)).any(|freeze| freeze.direction.stops_outgoing())
    }

    /// Checks the postings of a transaction, and takes note of its rows.
    pub fn check(&mut self, entry: &Entry) {
        // The rows do not tell whether a freeze changed before or after a payment beside it.
        let changes_freezes = entry.rows.iter().any(|row| matches!(row.record, Record::Freeze(_)));
        for posting in entry.postings().unwrap().iter().filter(|_| !changes_freezes) {
            let Some(payer) = posting.from.wallet() else { continue };
            let leaves = posting.to.wallet() != Some(payer);
            if leaves && self.is_frozen(payer, posting.token, entry.record.time_ms) {
                assert!(may_leave(posting), "money left a frozen wallet: {posting:?}");
                self.taken += 1;
            }
        }
        self.check_none_is_lost(entry);
        self.note(&entry.rows);
    }

    /// Checks that each freeze in force stays as it is, unless an action of `entry` lifts it.
    fn check_none_is_lost(&self, entry: &Entry) {
        let is_lifted = |id| {
            entry.rows.iter().any(|row| {
                matches!(&row.record, Record::Action(it)
                    if matches!(it.action, AdminAction::Unfreeze { freeze, .. } if freeze == id))
            })
        };
        for row in &entry.rows {
            let Record::Freeze(after) = &row.record else { continue };
            let before = self.freezes.get(&(after.token, after.target));
            for freeze in before.into_iter().flat_map(|it| it.at(entry.record.time_ms)) {
                assert!(after.freezes.contains(&freeze) || is_lifted(freeze.action), "{freeze:?}");
            }
        }
    }

    pub fn note(&mut self, rows: &[Row]) {
        for row in rows {
            if let Record::Freeze(it) = &row.record {
                self.freezes.insert((it.token, it.target), (**it).clone());
            } else if let Record::Wallet(it) = &row.record {
                self.owners.insert(it.id, it.owner);
            }
        }
    }
}

fn may_leave(posting: &Posting) -> bool {
    match (posting.kind, posting.item) {
        (PostingKind::Reversal | PostingKind::Seizure, Some(_))
        | (PostingKind::Interest, Some(Item::Period(_)))
        | (PostingKind::Claim, Some(Item::Claim(_))) => true,
        // A bridge's escrow belongs to no party, and must always be able to refund.
        (PostingKind::Bridge, _) => matches!(posting.from, Account::Reserved(_)),
        _ => false,
    }
}
