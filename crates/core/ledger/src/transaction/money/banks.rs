//! A wallet's banks: the deposit tokens in which it is paid. The first of these decides:
//!
//! 1. those on record in `wallet_banks`;
//! 2. the first bank whose token the wallet got, with that issuer's other currencies;
//! 3. those that it inherits from its owner's wallet number 0, or else from its sponsor;
//! 4. those that have frozen its owner.
//!
//! A ledger therefore needs no row for the customers that it had before its first agreement.
//! Without a record, the answer is for a **viewer**, the bank that wants to pay: anyone may be able
//! to create a token and set terms for it, so only tokens that the viewer recognises count.
//!
//! Under protocol version 1, a wallet without a record has every deposit token that it has held.
//!
//! # Invariant
//! From protocol version 2, no token that a wallet gets changes a bank that it has. The exception
//! is a bank that it only shares with a sponsor who has none on record.

use crate::state::State;
use crate::transaction::Transaction;
use crate::transaction::money::Movement;
use crate::work::ROW_SCANNED;
use kanjo_types::interbank::{BANKS_MAX, InterbankRecord, WalletBankRecord};
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{TokenId, UserId, WalletId, protocol};

/// How many of a wallet's tokens, or of a bank's partners, are examined, lowest numbers first.
/// Anyone can add to them, and must not thereby make a timer or a packet run out of work.
const EXAMINED_MAX: usize = 64;
/// How many of a token's partners are asked whether it is a bank's.
const VOUCHERS_MAX: usize = 8;

/// The banks that a wallet inherits.
#[derive(Default)]
struct Inherited {
    banks: Vec<TokenId>,
    /// False if they rest on nothing but the first token that a sponsor got. A gift of one unit to
    /// a sponsor must not bind all of its customers.
    is_binding: bool,
}

impl Transaction<'_> {
    /// Returns the banks that are on record for a wallet, in order of preference.
    pub(crate) fn recorded_banks(&self, wallet: WalletId) -> Option<&[TokenId]> {
        let record = self.get::<WalletBankRecord>(RowKey::wallet(wallet))?;
        Some(record.tokens.as_slice()).filter(|tokens| !tokens.is_empty())
    }

    /// Returns the banks of a wallet, in order of preference.
    pub(super) fn banks_of(&self, wallet: WalletId, viewer: Option<TokenId>) -> Vec<TokenId> {
        match self.recorded_banks(wallet) {
            Some(recorded) => recorded.to_vec(),
            None if self.committed().is_empty(Table::InterbankAgreements) => Vec::new(),
            None if self.follows(protocol::SECOND) => self.derived_banks(wallet, viewer),
            None => {
                let held = self.held_tokens(wallet).inspect(|_| self.work().add(ROW_SCANNED));
                held.filter(|token| self.may_be_bank(*token, viewer)).collect()
            }
        }
    }

    /// Returns `true` only if `token` is among the banks of a wallet, and does so for nearly all of
    /// a bank's customers. It counts no work, which must be known before a batch of payments runs.
    pub(super) fn is_plainly_customer_of(&self, wallet: WalletId, token: TokenId) -> bool {
        if let Some(banks) = self.recorded_banks(wallet) {
            return banks.contains(&token);
        }
        let arrival = |token| self.committed().arrival(wallet, token);
        if !self.follows(protocol::SECOND) {
            return self.writes.states.position(&(wallet, token)).is_some()
                || arrival(token).is_some();
        }
        arrival(token).is_some_and(|own| {
            let mut earlier =
                self.held_tokens(wallet).filter(|it| *it != token && arrival(*it) < Some(own));
            !earlier.any(|it| self.may_be_bank(it, Some(token)))
        })
    }

    /// Returns the banks that a wallet has if none is on record.
    pub(crate) fn derived_banks(&self, wallet: WalletId, viewer: Option<TokenId>) -> Vec<TokenId> {
        merged(self.first_bank(wallet, viewer), self.inherited_banks(wallet, viewer).banks)
    }

    /// Records the banks that a wallet inherits, if another bank's token is about to be its first.
    #[inline]
    pub(super) fn record_inherited_bank(&mut self, movement: &Movement) {
        let token = movement.posting.token;
        if let Some(wallet) = movement.posting.to.wallet()
            && self.committed().is_deposit_token(token)
            && self.follows(protocol::SECOND)
            && self.committed().state_hash(wallet, token).is_none()
            && self.recorded_banks(wallet).is_none()
            && !(movement.to_contract || self.takes_any_token(wallet))
            && self.first_bank(wallet, Some(token)).is_empty()
            && let Inherited { banks, is_binding: true } = self.inherited_banks(wallet, Some(token))
            && !(banks.is_empty() || self.is_currency_of(token, &banks))
        {
            let record = WalletBankRecord { wallet, links: Links::default(), tokens: banks };
            // The row counts for nobody's quota, because the movement may be one that cannot fail.
            self.on_behalf_of(LEDGER, |tx| tx.put(record));
        }
    }

    /// Returns whether a wallet has no bank by its nature. A contract accounts for each token
    /// itself, and a zone wallet takes no ordinary payment, which the rules of the token report.
    pub(super) fn takes_any_token(&self, wallet: WalletId) -> bool {
        self.is_zone_wallet(wallet) || self.is_contract_wallet(wallet)
    }

    /// Returns whether `token` is one of `banks`, or a further currency of one of them.
    pub(super) fn is_currency_of(&self, token: TokenId, banks: &[TokenId]) -> bool {
        let issuer = |token| self.token_record(token).map(|it| it.issuer);
        let is_sibling =
            |bank: &TokenId| issuer(*bank) == issuer(token) && !self.has_terms(token, *bank);
        banks.iter().any(is_sibling)
    }

    /// Returns the payments of a wallet that a bank's freezes of it or of its owner block.
    pub(crate) fn freeze_at(&self, wallet: WalletId, bank: TokenId) -> Option<Direction> {
        let targets =
            [FreezeTarget::Wallet(wallet), FreezeTarget::User(self.owner_of_actor(wallet))];
        targets.into_iter().filter_map(|it| self.blocked(bank, it)).reduce(Direction::union)
    }

    fn held_tokens(&self, wallet: WalletId) -> impl Iterator<Item = TokenId> {
        self.committed().tokens_of(wallet).take(EXAMINED_MAX)
    }

    /// Returns whether a token is a deposit token, or has yet to answer the viewer's terms.
    fn may_be_bank(&self, token: TokenId, viewer: Option<TokenId>) -> bool {
        self.committed().is_deposit_token(token)
            || viewer.is_some_and(|it| self.has_terms(it, token))
    }

    /// Returns whether the viewer takes `token` for a bank's: its own, a partner's, or one that has
    /// an agreement with a third. Where anyone can create tokens, that must be a partner.
    fn is_recognised(&self, token: TokenId, viewer: Option<TokenId>) -> bool {
        self.work().add(ROW_SCANNED);
        let is_known = |bank| viewer.is_some_and(|it| it == bank || self.has_terms(it, bank));
        let trusts_any = viewer.is_none() || !self.settings().open_tokens;
        let vouches = |bank| self.has_terms(bank, token) && (trusts_any || is_known(bank));
        is_known(token)
            || self.committed().terms_of(token).take(VOUCHERS_MAX).any(|it| vouches(it.other))
    }

    /// Returns the first bank whose token a wallet got, and then its later currencies.
    fn first_bank(&self, wallet: WalletId, viewer: Option<TokenId>) -> Vec<TokenId> {
        let mut held: Vec<_> =
            self.held_tokens(wallet).filter(|it| self.is_recognised(*it, viewer)).collect();
        held.sort_by_cached_key(|token| self.committed().arrival(wallet, *token));
        let first = held.first().copied();
        held.retain(|token| self.is_currency_of(*token, first.as_slice()));
        held
    }

    fn inherited_banks(&self, wallet: WalletId, viewer: Option<TokenId>) -> Inherited {
        let owner = self.owner_of_actor(wallet);
        let inherited = self.banks_of_owner(wallet, owner, viewer);
        if !inherited.banks.is_empty() || !self.may_have_rows(Table::Freezes) {
            return inherited;
        }
        // A customer whose money is not in its wallet number 0 could otherwise open a wallet that
        // has no bank, and so leave a freeze behind.
        let mut banks: Vec<_> = self.terms_around(viewer).iter().map(|it| it.token).collect();
        banks.sort_unstable();
        banks.dedup();
        banks.retain(|bank| self.blocked(*bank, FreezeTarget::User(owner)).is_some());
        banks.truncate(BANKS_MAX);
        Inherited { banks, is_binding: true }
    }

    fn banks_of_owner(
        &self,
        wallet: WalletId,
        owner: UserId,
        viewer: Option<TokenId>,
    ) -> Inherited {
        let from_sponsor =
            self.sponsor_of(&owner).map(|it| self.banks_of_sponsor(it, owner, viewer));
        let from_sponsor = from_sponsor.unwrap_or_default();
        let Some(main) = self.main_wallet_beside(wallet) else { return from_sponsor };
        let banks = match (self.recorded_banks(main), self.first_bank(main, viewer)) {
            (Some(recorded), _) => recorded.to_vec(),
            (None, first) if first.is_empty() => return from_sponsor,
            (None, first) => merged(first, from_sponsor.banks),
        };
        Inherited { banks, is_binding: true }
    }

    /// Returns the banks that a sponsor passes on to `user`: those whose terms it has signed, or
    /// else its own. An operator passes on none, because it registers every bank's customers.
    fn banks_of_sponsor(
        &self,
        sponsor: UserId,
        user: UserId,
        viewer: Option<TokenId>,
    ) -> Inherited {
        if self.settings().is_operator(&sponsor) {
            return Inherited::default();
        }
        let mut banks = Vec::new();
        for terms in self.terms_around(viewer) {
            let is_new = !banks.contains(&terms.token) && banks.len() < BANKS_MAX;
            banks.extend((is_new && terms.signers.contains(&sponsor)).then_some(terms.token));
        }
        if !banks.is_empty() || sponsor == user {
            return Inherited { banks, is_binding: true };
        }
        let main = WalletId::derive(self.chain(), sponsor, 0);
        match self.recorded_banks(main) {
            Some(recorded) => Inherited { banks: recorded.to_vec(), is_binding: true },
            None => Inherited { banks: self.first_bank(main, viewer), is_binding: false },
        }
    }

    /// Returns the viewer's terms and its partners' answers, or without a viewer the oldest terms.
    fn terms_around(&self, viewer: Option<TokenId>) -> Vec<&InterbankRecord> {
        let Some(viewer) = viewer else {
            let rows = self.committed().all(Table::InterbankAgreements).take(EXAMINED_MAX.pow(2));
            return rows.filter_map(|row| InterbankRecord::from_record(&row.record)).collect();
        };
        let own = self.committed().terms_of(viewer).take(EXAMINED_MAX);
        let answer = |it: &InterbankRecord| self.get(RowKey::interbank(it.other, viewer));
        let own = own.inspect(|_| self.work().add(ROW_SCANNED));
        own.flat_map(|it| [Some(it), answer(it)]).flatten().collect()
    }
}

/// Returns the banks of a wallet from its first one and those that it inherits. It keeps these
/// unless its first token came from elsewhere.
fn merged(first: Vec<TokenId>, mut inherited: Vec<TokenId>) -> Vec<TokenId> {
    if first.first().is_some_and(|bank| !inherited.contains(bank)) {
        return first;
    }
    inherited.retain(|bank| !first.contains(bank));
    [first, inherited].concat()
}

impl State {
    /// Returns the deposit tokens in which a wallet is paid, in order of preference.
    #[must_use]
    pub fn banks_of(&self, wallet: WalletId) -> Vec<TokenId> {
        self.read_in(self.next_block(), |tx| {
            tx.owner_of(wallet).map_or_else(Vec::new, |_| tx.banks_of(wallet, None))
        })
    }
}
