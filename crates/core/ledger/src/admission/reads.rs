//! What a transaction will read, as far as its body shows: for prefetching, and for running
//! payments together.

use super::PreparedTransaction;
use crate::state::State;
use crate::transaction::log_budget::FREE_PAYMENT_BYTES;
use kanjo_cache::Prefetch;
use kanjo_proof::runs;
use kanjo_types::label::{LabelKind, LabelSubject, LabelTarget};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Operation, TokenId, TransactionBody, UserId, WalletId};

type StateKey = (WalletId, TokenId);

/// The rows that a payment names. A payment is one transfer, which may have further signers, the
/// ledger of its payee and a label. That is what the Wallets Manager and the SDKs send for an
/// order.
#[derive(Clone, Copy)]
pub(crate) struct Payment<'a> {
    /// The wallet states of the payer and the payee.
    pub states: [StateKey; 2],
    /// Whether it names another ledger for its payee.
    pub crosses: bool,
    pub external_id: Option<&'a RowKey>,
}

impl Payment<'_> {
    /// Returns the states that it writes, with the payer's in place of one on another ledger.
    pub(crate) fn written(&self) -> [StateKey; 2] {
        let [payer, payee] = self.states;
        [payer, if self.crosses { payer } else { payee }]
    }
}

/// Returns a payment without its external id, and its label if it has one.
fn parts_of_payment(body: &TransactionBody) -> Option<(Payment<'static>, Option<&Operation>)> {
    let ([Operation::Parties { .. }, operations @ ..] | operations) = &body.operations[..];
    let (located, operations) = match operations {
        [Operation::Locate { wallet, .. }, rest @ ..] => (Some(wallet), rest),
        _ => (None, operations),
    };
    let [Operation::Transfer { token, from, to, .. }, label @ ..] = operations else { return None };
    let (states, crosses) = ([(*from, *token), (*to, *token)], located == Some(to));
    matches!(label, [] | [Operation::Label { target: LabelTarget::Operation(_), .. }])
        .then(|| (Payment { states, crosses, external_id: None }, label.first()))
}

/// Returns the external id of a payment.
pub(super) fn id_of_payment(body: &TransactionBody) -> Option<&str> {
    parts_of_payment(body)?.1?.as_label()?.1.external_id
}

/// Returns the key of the external id that an operation of `author` assigns.
fn external_id_of(operation: &Operation, author: UserId) -> Option<RowKey> {
    let (target, label) = operation.as_label()?;
    let kind = match target {
        LabelTarget::User(_) => LabelKind::User,
        LabelTarget::Wallet(_) => LabelKind::Wallet,
        LabelTarget::Operation(_) => LabelKind::Payment,
    };
    Some(RowKey::external_id(kind, label.external_id?, author))
}

impl PreparedTransaction {
    /// Returns whether this is one transfer, which may have further signers and a label, and is
    /// small enough to be free of charge. Such transactions are executed in batches and in
    /// parallel.
    #[must_use]
    pub fn is_payment(&self) -> bool {
        self.payment().is_some()
    }

    pub(crate) fn payment(&self) -> Option<Payment<'_>> {
        let (payment, _) = parts_of_payment(&self.transaction.body)?;
        let payment = Payment { external_id: self.external_id.as_ref(), ..payment };
        (self.raw.len() <= FREE_PAYMENT_BYTES).then_some(payment)
    }
}

impl State {
    /// Names to `prefetch` what admitting a transaction at ledger time `time_ms` will read, and
    /// what its operations will probably read if it has at most `operations_max`. Some rows are
    /// named only once others have been read.
    pub fn predict_reads(
        &self,
        transaction: &PreparedTransaction,
        time_ms: u64,
        operations_max: usize,
        prefetch: &mut Prefetch,
    ) {
        let body = &transaction.transaction().body;
        self.users().prefetch(&body.author, prefetch);
        self.auxiliary(Table::Quotas).prefetch(&RowKey::user(body.author), prefetch);
        self.windows.prefetch(transaction.id_key(), transaction.fingerprint(), time_ms, prefetch);
        if body.operations.len() > operations_max {
            return;
        }
        for party in body.parties().iter().take(operations_max) {
            self.users().prefetch(party, prefetch);
        }
        // The user and the wallet that the transaction has created last.
        let (mut new_user, mut new_wallet) = (None, None);
        for operation in &body.operations {
            if let Operation::CreateUser { access, number } = operation {
                let user = new_user.insert(UserId::derive(self.chain(), access, *number));
                self.users().prefetch_new(user, prefetch);
            }
            if let Operation::CreateWallet { owner, number } = *operation {
                let wallet = WalletId::derive(self.chain(), owner, number);
                new_wallet = Some((wallet, owner));
                self.wallets().prefetch_new(&wallet, prefetch);
                if new_user != Some(owner) {
                    self.users().prefetch(&owner, prefetch);
                }
            }
            for state in operation.touches().into_iter().flatten() {
                match new_wallet.filter(|(wallet, _)| *wallet == state.0) {
                    Some((_, owner)) => self.prefetch_new_state(state, owner, prefetch),
                    None => self.predict_state(state, prefetch),
                }
            }
            self.predict_label(transaction, operation, prefetch);
        }
    }

    fn predict_state(&self, state: StateKey, prefetch: &mut Prefetch) {
        let is_new = self.states().prefetch(&state, prefetch).is_some_and(|row| row.is_none());
        if is_new && let Some(Some(wallet)) = self.wallets().prefetch(&state.0, prefetch) {
            self.prefetch_new_state(state, wallet.owner, prefetch);
        }
        let terms = self.auxiliary(Table::Terms);
        if !terms.is_empty() {
            terms.prefetch(&RowKey::wallet_state(state.0, state.1), prefetch);
        }
        // A wallet's bank is in its row, or else among the states that follow this key.
        if !self.auxiliary(Table::InterbankAgreements).is_empty() {
            let row =
                self.auxiliary(Table::WalletBanks).prefetch(&RowKey::wallet(state.0), prefetch);
            if row.is_some_and(|row| row.is_none()) {
                self.states().prefetch(&(state.0, TokenId(0)), prefetch);
            }
        }
    }

    fn predict_label(
        &self,
        transaction: &PreparedTransaction,
        operation: &Operation,
        prefetch: &mut Prefetch,
    ) {
        let Some((target, _)) = operation.as_label() else { return };
        let known = transaction.external_id;
        let key = known.or_else(|| external_id_of(operation, transaction.transaction.body.author));
        if let Some(key) = &key {
            self.auxiliary(Table::ExternalIds).prefetch(key, prefetch);
            if !runs::is_unlinked(Table::ExternalIds, self.membership().protocol) {
                self.auxiliary(Table::ExternalIds).prefetch_new(key, prefetch);
            }
        }
        let subject = match target {
            LabelTarget::User(user) => LabelSubject::User(user),
            LabelTarget::Wallet(wallet) => LabelSubject::Wallet(wallet),
            LabelTarget::Operation(_) => return,
        };
        self.auxiliary(Table::Labels).prefetch_new(&RowKey::label(subject), prefetch);
    }

    /// Loads what admitting a few dozen transactions will read into the CPU cache.
    pub fn warm(&self, transactions: &[&PreparedTransaction]) {
        let transactions = transactions.iter().copied();
        let bodies = transactions.clone().map(|it| &it.transaction.body);
        // A custodian is the author of many, and its customer is then the first party.
        self.users().warm(bodies.map(|it| it.parties().first().copied().unwrap_or(it.author)));
        self.warm_payments(transactions);
    }

    /// Loads the wallet states of payments, and the places of their ids, into the CPU cache.
    pub(crate) fn warm_payments<'a>(
        &self,
        transactions: impl Iterator<Item = &'a PreparedTransaction> + Clone,
    ) {
        self.windows.warm(transactions.clone().map(|it| (it.id_key(), it.fingerprint())));
        self.auxiliary(Table::ExternalIds)
            .warm(transactions.clone().filter_map(|it| it.external_id));
        self.states().warm(transactions.filter_map(|it| Some(it.payment()?.states)).flatten());
    }
}
