//! The token in which the payees of a proven transaction were paid.
//!
//! An operation names only the payer's token. The postings name both, but proving one reveals its
//! wallet's balance. So the token is deduced from proofs that show no balance:
//!
//! - A wallet that has held only one token was paid in it. Two non-inclusion proofs show that.
//! - A wallet that has never held the payer's token was paid in that of its bank.
//!
//! # Invariant
//! Both rest on a wallet's state in a token never being retired.

use super::document::parse;
use kanjo_api::TransactionView;
use kanjo_api::journal::JournalEntry;
use kanjo_api::keys::split_key;
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::error::CliResult;
use kanjo_proof::{Fact, Proof, ProofFile, Statement};
use kanjo_types::interbank::WalletBankRecord;
use kanjo_types::journal::{Posting, PostingKind, Side};
use kanjo_types::record::RowKey;
use kanjo_types::{Receipt, Record, Table, TokenId, WalletId};
use std::collections::BTreeSet;

/// A payment between banks writes at least two wallet states and both sides of an agreement.
const INTERBANK_ROWS_MIN: u32 = 4;
/// The most payees of one transaction whose tokens are proven.
const PAYEES_MAX: usize = 32;

/// Returns whether a transaction wrote enough rows for a payment between banks.
fn may_cross_banks(receipt: &Receipt) -> bool {
    receipt.rows >= INTERBANK_ROWS_MIN
}

/// Returns the keys below and above those of all states of `wallet`.
fn bounds(wallet: WalletId) -> [RowKey; 2] {
    [0, u32::MAX].map(|token| RowKey::wallet_state(wallet, TokenId(token)))
}

/// Two neighbouring keys, between which a wallet has no state.
#[derive(Clone, Copy)]
struct Gap {
    wallet: WalletId,
    low: RowKey,
    next: RowKey,
}

impl Gap {
    fn of(file: &ProofFile) -> Option<Self> {
        match &file.proof {
            Proof::Absence(it) if it.table == Table::WalletStates => {
                let wallet = WalletId(split_key(it.key).0);
                Some(Self { wallet, low: it.low.leaf.key, next: it.low.leaf.next })
            }
            _ => None,
        }
    }
}

/// What is proven about the payees of one transaction.
#[derive(Default)]
pub(super) struct Payees {
    /// As of the transaction's block or a later one.
    gaps: Vec<Gap>,
    /// Versions that an earlier block wrote.
    earlier_banks: Vec<WalletBankRecord>,
    /// Versions that were current in the transaction's block or a later one.
    later_banks: Vec<WalletBankRecord>,
}

impl Payees {
    /// Adds a proof and the statement that it has established. `height` is the transaction's.
    pub(super) fn add(&mut self, height: u64, file: &ProofFile, statement: &Statement) {
        match (&statement.fact, statement.at.height >= height) {
            (Fact::Absence { .. }, true) => self.gaps.extend(Gap::of(file)),
            (Fact::State { record: Record::WalletBank(it) }, true) => {
                self.later_banks.push(WalletBankRecord::clone(it));
            }
            (Fact::Version { record: Record::WalletBank(it), .. }, false) => {
                self.earlier_banks.push(WalletBankRecord::clone(it));
            }
            _ => {}
        }
    }

    /// Returns the token that the payee of `movement` got, if that is proven.
    pub(super) fn token_of(&self, movement: &Posting, receipt: &Receipt) -> Option<TokenId> {
        let payee = movement.to.wallet()?;
        if movement.from.wallet().is_none() || !may_cross_banks(receipt) {
            return Some(movement.token);
        }
        // A refund, a request or a hold can have fixed another token than that of the payee's bank.
        let is_routed = matches!(movement.kind, PostingKind::Payment | PostingKind::Split)
            && movement.item.is_none()
            && self.gap_at(payee, RowKey::wallet_state(payee, movement.token)).is_some();
        self.only_token(payee).or_else(|| self.only_bank(payee).filter(|_| is_routed))
    }

    fn gap_at(&self, wallet: WalletId, key: RowKey) -> Option<&Gap> {
        self.gaps.iter().find(|it| it.wallet == wallet && it.low < key && key < it.next)
    }

    fn only_token(&self, wallet: WalletId) -> Option<TokenId> {
        let [below, above] = bounds(wallet).map(|key| self.gap_at(wallet, key));
        let (lowest, highest) = (below?.next, above?.low);
        (lowest == highest).then(|| split_key(lowest).1)
    }

    fn only_bank(&self, wallet: WalletId) -> Option<TokenId> {
        let mut unchanged = self.earlier_banks.iter().filter(|it| self.later_banks.contains(it));
        match unchanged.find(|it| it.wallet == wallet)?.tokens.as_slice() {
            [token] => Some(*token),
            _ => None,
        }
    }
}

/// Returns the entries of wallets for the payments and refunds of a transaction.
fn payments(view: &TransactionView) -> impl Iterator<Item = &JournalEntry> {
    let is_paid = |kind: PostingKind| kind.is_payment() || kind == PostingKind::Refund;
    view.entries.iter().filter(move |it| it.wallet.is_some() && is_paid(it.kind))
}

/// Returns the token that a payee got, if all payments of a transaction in `token` left its bank.
pub(super) fn other_token_only(view: &TransactionView, token: TokenId) -> Option<TokenId> {
    let others = payments(view)
        .filter(|it| it.token == token)
        .map(|it| it.counterparty_token.filter(|_| it.direction == Side::Debit));
    others.collect::<Option<Vec<_>>>()?.first().copied()
}

/// A wallet that was paid from another bank.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Crossing {
    payee: WalletId,
    payer_token: TokenId,
    pub payee_token: TokenId,
}

impl Crossing {
    /// Returns those of a transaction whose wallets the client may read.
    pub(super) fn all_of(view: &TransactionView) -> Vec<Self> {
        let credits = payments(view).filter(|it| it.direction == Side::Credit);
        let crossings = credits.filter_map(|it| {
            let (payee, payer_token) = it.wallet.zip(it.counterparty_token)?;
            Some(Self { payee, payer_token, payee_token: it.token })
        });
        crossings.collect::<BTreeSet<_>>().into_iter().take(PAYEES_MAX).collect()
    }

    /// Fetches the proofs from which [`Payees`] deduces the payee's token, if there are any.
    pub(super) fn proofs(self, session: &Session) -> CliResult<Vec<ProofFile>> {
        let (client, Self { payee, payer_token, .. }) = (&session.client, self);
        let read = |text: String| parse("the node's proof", &text, session.status.chain);
        let prove = |table, key| read(client.proof_of_record(table, key)?);
        let [below, above] = bounds(payee).map(|key| prove(Table::WalletStates, key));
        let ends = vec![below?, above?];
        let gaps = ends.iter().filter_map(Gap::of).collect();
        // Otherwise they would only reveal which further tokens the payee holds.
        if (Payees { gaps, ..Payees::default() }).only_token(payee).is_some() {
            return Ok(ends);
        }
        let never_held = prove(Table::WalletStates, RowKey::wallet_state(payee, payer_token))?;
        let (table, key) = (Table::WalletBanks, RowKey::wallet(payee));
        let bank = prove(table, key)?;
        // The proof of a state that exists would show its balance.
        let (Proof::Absence(_), Proof::State(current)) = (&never_held.proof, &bank.proof) else {
            return Ok(Vec::new());
        };
        let named = client.proof_of_record_version(table, key, current.row.record.version())?;
        Ok(vec![never_held, read(named)?, bank])
    }
}
