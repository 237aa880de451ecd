//! Movements: the one derivation of what a transaction did with money. The node's payments,
//! movements and events, the Wallets Manager's objects and the SQL tables are projections of it.
//!
//! A payment between banks is two postings in a row, its *legs*. The first credits the payee in its
//! bank's token, and the second debits the payer in the other. A fee is the posting that follows.

use super::history::{Accounts, row_versions};
use super::kind::{KindFacts, MovementKind};
use super::labels::{PostingLabel, posting_labels};
use super::transaction::{StoredTransaction, is_signed_for};
use super::{PaymentStatus, Returns};
use crate::history::VersionLink;
use crate::journal::is_booked;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::record::RowKey;
use kanjo_types::transaction::carried;
use kanjo_types::{Amount, ChainId, Operation, PaymentId, Record, Table, UserId, WalletId};

/// A posting that changed what a wallet owns, or an attempt that failed. Setting money aside and
/// releasing it are no movements.
#[derive(Debug, Clone, Copy)]
pub struct Movement<'a> {
    /// Its transaction.
    pub transaction: &'a StoredTransaction,
    /// The number of its posting.
    pub number: u32,
    /// That posting.
    pub posting: &'a Posting,
}

impl<'a> Movement<'a> {
    pub(super) fn new(transaction: &'a StoredTransaction, number: u32) -> Option<Self> {
        let posting = transaction.postings.get(number as usize)?;
        let it = Self { transaction, number, posting };
        let is_movement = transaction.failure.is_some()
            || posting.kind.is_payment()
            || is_booked(posting) && it.payer().or(it.payee()).is_some();
        is_movement.then_some(it)
    }

    /// Returns its id.
    #[must_use]
    pub fn id(self) -> PaymentId {
        PaymentId { transaction: self.transaction.entry.record.id, posting: self.number }
    }

    /// Returns the wallet that the money left, at this bank or another.
    #[must_use]
    pub fn payer(self) -> Option<WalletId> {
        self.posting.from.party()
    }

    /// Returns the wallet that the money entered, at this bank or another.
    #[must_use]
    pub fn payee(self) -> Option<WalletId> {
        self.posting.to.party()
    }

    /// Returns whether it is a payment that was made, or any attempt between two wallets.
    #[must_use]
    pub fn is_payment(self) -> bool {
        match self.transaction.failure {
            Some(_) => self.payer().and(self.payee()).is_some(),
            None => self.posting.kind.is_payment(),
        }
    }

    /// Returns whether it is the second leg between banks. Refunds and reversals name the first.
    #[must_use]
    pub fn is_payers_leg(self) -> bool {
        self.posting.to.other_token().is_some()
    }

    /// Returns the other leg of a movement between banks. One that failed has no legs.
    #[must_use]
    pub fn other_leg(self) -> Option<Self> {
        let number = match (self.posting.from.other_token(), self.is_payers_leg()) {
            (Some(_), _) => self.number.checked_add(1),
            (None, true) => self.number.checked_sub(1),
            (None, false) => None,
        };
        self.transaction.movement(number?)
    }

    /// Returns the key of the channel through which it has left for another ledger, if it has.
    #[must_use]
    pub fn channel(self) -> Option<RowKey> {
        self.posting.to.ledger().map(|client| RowKey::channel(self.posting.token, client))
    }

    /// Returns the fee that the payer paid on top, in its own token.
    #[must_use]
    pub fn fee(self) -> Amount {
        let last = self.other_leg().filter(|it| it.is_payers_leg()).unwrap_or(self);
        let next = self.transaction.postings.get(last.number as usize + 1);
        next.filter(|next| next.kind == PostingKind::Fee).map_or(Amount::ZERO, |fee| fee.amount)
    }

    /// Returns the user who asked for it. The run of a schedule has no author of its own, and a
    /// carried transaction keeps its own.
    #[must_use]
    pub fn author(self) -> UserId {
        let StoredTransaction { entry, body, .. } = self.transaction;
        match (body.operations.first(), entry.rows.first().map(|row| &row.record)) {
            (Some(Operation::RunSchedule { .. }), Some(Record::Schedule(it))) => it.payer,
            _ => carried(&body.operations).map_or(body.author, |it| it.author),
        }
    }

    /// Returns the hold, request, schedule, bundle or action behind it, or the payment that it
    /// refunds or whose chargeback it repays.
    #[must_use]
    pub fn item(self) -> Option<Item> {
        let payment = self.unstated_payment().or(self.posting.counts_against());
        payment
            .map(Item::Payment)
            .or(self.posting.item.filter(|_| self.posting.arrival().is_none()))
    }

    /// Returns the payment whose label it takes although its operation has no evidence of it: as a
    /// declined refund, a repayment, or a refund or return from another ledger.
    fn unstated_payment(self) -> Option<PaymentId> {
        let StoredTransaction { entry, body, .. } = self.transaction;
        match (self.posting.kind, self.posting.item) {
            (PostingKind::Refund, None) => {
                match body.operations.get(self.posting.operation as usize)? {
                    Operation::Refund(refund) => Some(refund.payment),
                    _ => None,
                }
            }
            (PostingKind::Claim, Some(Item::Claim(id))) => {
                entry.rows.iter().find_map(|row| match &row.record {
                    Record::Claim(claim) if claim.id == id => claim.payment,
                    _ => None,
                })
            }
            _ => self.posting.from.ledger().and(self.posting.counts_against()),
        }
    }

    /// Returns its status, given what has gone back.
    #[must_use]
    pub fn status(self, returns: Returns) -> PaymentStatus {
        match self.transaction.failure {
            Some(_) => PaymentStatus::Failed,
            None => returns.status(self.posting.kind, self.posting.amount),
        }
    }

    /// Returns whether it was made, or was attempted with the authority of its payer, whose wallet
    /// has the `owner`. Anyone can name any wallet in a transaction that fails.
    #[must_use]
    pub fn is_authorised_by(self, owner: Option<UserId>) -> bool {
        self.transaction.entry.result.is_ok() || is_signed_for(&self.transaction.body, owner)
    }

    /// Returns whether it is listed at all: it is [authorised](Self::is_authorised_by) by its
    /// payer or, as an issuance, by the sponsor of its payee.
    #[must_use]
    pub fn is_genuine(self, accounts: &impl Accounts) -> bool {
        let sponsor = |wallet| Some(accounts.user(accounts.owner(wallet)?)?.sponsor);
        self.transaction.entry.result.is_ok()
            || self.is_authorised_by(match self.payer() {
                Some(payer) => accounts.owner(payer),
                None => self.payee().and_then(sponsor),
            })
    }

    /// Returns what it is.
    ///
    /// # Errors
    /// Fails if `accounts` does.
    pub fn kind<A: Accounts>(self, accounts: &mut A) -> Result<MovementKind, A::Error> {
        let facts = KindFacts::of(self.posting);
        MovementKind::of(facts, |wallet| treasury_of(accounts, self.transaction.body.chain, wallet))
    }

    /// Returns its own label, completed by that of its [item](Self::item).
    ///
    /// # Errors
    /// Fails if `accounts` does.
    pub fn label<A: Accounts>(self, accounts: &mut A) -> Result<PostingLabel, A::Error> {
        let StoredTransaction { entry, body, postings, .. } = self.transaction;
        let mut labels = posting_labels(accounts, entry, body, postings, &[self.number])?;
        let own = labels.remove(&self.number).unwrap_or_default();
        let Some(payment) = self.unstated_payment() else { return Ok(own) };
        let at = accounts.locate(payment.transaction, entry.record.height)?;
        let earlier = at.map_or(Ok(None), |at| accounts.transaction(at))?;
        // Nobody has checked that a declined refund names a payment to its payer.
        let is_own = |it: &Movement<'_>| entry.result.is_ok() || it.payee() == self.payer();
        let paid = earlier.as_deref().filter(|it| it.failure.is_none());
        match paid.and_then(|it| it.movement(payment.posting)).filter(is_own) {
            Some(paid) if paid.is_payment() => Ok(paid.label(accounts)?.under(own.label)),
            _ => Ok(own),
        }
    }
}

/// Returns the treasury of the Wallets Manager whose customer has `wallet`. A customer is a user
/// who has a key of its sponsor: the present one or, during a rotation, an earlier one.
///
/// # Errors
/// Fails if `accounts` does.
pub fn treasury_of<A: Accounts>(
    accounts: &mut A,
    chain: ChainId,
    wallet: WalletId,
) -> Result<Option<WalletId>, A::Error> {
    let owner = accounts.owner(wallet).filter(|it| WalletId::derive(chain, *it, 0) == wallet);
    let customer = owner.and_then(|id| accounts.user(id).filter(|it| it.sponsor != id));
    let Some((manager, customer)) = customer.and_then(|it| Some((accounts.user(it.sponsor)?, it)))
    else {
        return Ok(None);
    };
    let mut has_key = manager.access == customer.access;
    if !has_key && manager.version > 1 {
        let newest = VersionLink::new(Table::Users, RowKey::user(customer.sponsor), manager.at);
        has_key = row_versions(accounts, newest)?
            .iter()
            .any(|it| matches!(&it.record, Record::User(it) if it.access == customer.access));
    }
    Ok(has_key.then(|| WalletId::derive(chain, customer.sponsor, 0)))
}
