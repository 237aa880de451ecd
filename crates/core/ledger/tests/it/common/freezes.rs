//! An independent check that nothing leaves a frozen wallet except by the issuer's recorded action.

use kanjo_types::journal::{Account, Item, Posting, PostingKind};
use kanjo_types::money::FreezeTarget;
use kanjo_types::policy::TokenRules;
use kanjo_types::record::auxiliary::FreezeRecord;
use kanjo_types::stored::{Entry, Row};
use kanjo_types::{Record, TokenId, UserId, WalletId};
use std::collections::BTreeMap;

/// The freezes, policies and owners, kept from the rows of the blocks.
#[derive(Default)]
pub struct Freezes {
    freezes: BTreeMap<(TokenId, FreezeTarget), FreezeRecord>,
    rules: BTreeMap<TokenId, TokenRules>,
    owners: BTreeMap<WalletId, UserId>,
    /// The number of postings that took money from a frozen wallet.
    pub taken: usize,
}

impl Freezes {
    fn is_frozen(&self, wallet: WalletId, token: TokenId, time_ms: u64) -> bool {
        let owner = self.owners.get(&wallet).map(|owner| FreezeTarget::User(*owner));
        let targets = [FreezeTarget::Token, FreezeTarget::Wallet(wallet)].into_iter().chain(owner);
        let mut freezes = targets.filter_map(|it| self.freezes.get(&(token, it))?.at(time_ms));
        self.rules.get(&token).is_some_and(|rules| rules.at(time_ms).freezable)
            && freezes.any(|freeze| freeze.direction.stops_outgoing())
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
        self.note(&entry.rows);
    }

    pub fn note(&mut self, rows: &[Row]) {
        for row in rows {
            if let Record::Freeze(it) = &row.record {
                self.freezes.insert((it.token, it.target), (**it).clone());
            } else if let Record::Wallet(it) = &row.record {
                self.owners.insert(it.id, it.owner);
            } else if let Record::Token(it) = &row.record {
                self.rules.extend(it.rules.as_deref().map(|rules| (it.id, rules.clone())));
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
