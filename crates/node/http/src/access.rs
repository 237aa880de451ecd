//! The [authorisation rule](kanjo_auth::policy), applied to this node's rows.
//!
//! # Invariants
//! - A handler asks before it looks anything up. Another customer's row gets the same response as
//!   one that does not exist; the rows of a user table get a 403 whether or not they exist.

use super::Api;
use super::limits;
use super::record::unknown_row;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use kanjo_auth::Principal;
use kanjo_auth::policy::{Rows, Viewer};
use kanjo_http::ApiError;
use kanjo_ledger::admission::UNAUTHENTICATED_BYTES_MAX;
use kanjo_ledger::{Undecoded, decode};
use kanjo_limits::FairSemaphore;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::rows::{LedgerRows, WithWrittenItems};
use kanjo_node_engine::pipeline::admission::decode_or_authenticate;
use kanjo_types::journal::all_postings;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{Refusal, TokenId, TransactionBody, WalletId};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Instant;

/// The client of a request.
pub(super) struct Caller(pub Principal);

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let principal = parts.extensions.get().cloned();
        principal.map(Self).ok_or_else(|| forbidden("The request was not authenticated."))
    }
}

/// Returns the error for something that the client may not read.
pub(super) fn forbidden(message: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, "forbidden", message).field("authorization").withheld()
}

pub(super) fn no_select() -> ApiError {
    forbidden(
        "Reading the rows of a user table needs SELECT on it, for PUBLIC or for a user of the \
         credential.",
    )
}

/// Bytes of transactions that are examined before other tasks get a turn.
const EXAMINED_BYTES_MAX: usize = 16 << 10;

/// Limits the examination of large transactions to one at a time.
static EXAMINERS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(1));

/// Refuses a submission with a condition on something that its client may not read. Malformed
/// transactions are left to admission.
pub(super) async fn check_conditions(
    api: &Api,
    client: &Principal,
    raws: &[Bytes],
) -> Result<(), ApiError> {
    // Until there is a user table, a reader of the built-in tables reads everything.
    if client.viewer().reads_ledger() && LedgerRows(&api.reader.ledger.read()).has_no_relations() {
        return Ok(());
    }
    let mut examined = 0;
    for (index, raw) in raws.iter().enumerate() {
        examined += raw.len();
        let operation = if raw.len() > UNAUTHENTICATED_BYTES_MAX {
            let reader = api.reader.clone();
            let client = client.clone();
            let raw = raw.clone();
            let caller = limits::caller();
            limits::run_as_query(&EXAMINERS, move || examine_large(&reader, &client, &caller, raw))
                .await?
        } else {
            if examined > EXAMINED_BYTES_MAX {
                examined = 0;
                tokio::task::yield_now().await;
            }
            let signed = SignedTransaction::decode(raw).ok();
            signed.and_then(|signed| forbidden_condition(&api.reader, client, &signed.body))
        };
        if let Some(operation) = operation {
            return Err(forbidden(&format!(
                "Operation {operation} of transaction {index} has a condition on something that \
                 neither the client nor a signer may read. Nothing was submitted."
            )));
        }
    }
    Ok(())
}

/// Runs [`forbidden_condition`] on a transaction that may be heavy. If its author has not signed
/// it, the whole request is refused: admission could find other keys, and would then accept
/// conditions that nobody has examined.
fn examine_large(
    reader: &Reader,
    client: &Principal,
    caller: &kanjo_limits::Caller,
    raw: Bytes,
) -> Result<Option<usize>, ApiError> {
    let _memory;
    let decoded = match decode_or_authenticate(reader, vec![raw]).pop() {
        Some(Ok(decoded)) => Some(decoded),
        Some(Err(Undecoded::Heavy(raw))) => {
            _memory = caller.take_decoded(SignedTransaction::decoded_bytes_max(raw.len()))?;
            decode(raw, reader.chain()).ok()
        }
        Some(Err(Undecoded::Refused(refused))) => match refused.refusal {
            Refusal::BadSignature | Refusal::UnknownAuthor => {
                caller.note_signatures(0, 1, Instant::now());
                return Err(refused.into());
            }
            // It can never be recorded from now on, but may have an earlier outcome to look up.
            _ => None,
        },
        None => None,
    };
    Ok(decoded.and_then(|decoded| forbidden_condition(reader, client, decoded.body())))
}

/// Returns the index of an operation whose condition `client` may not use.
fn forbidden_condition(
    reader: &Reader,
    client: &Principal,
    body: &TransactionBody,
) -> Option<usize> {
    body.operations.iter().find(|it| it.discloses().is_through_outcome())?;
    client.viewer().forbidden_condition(&LedgerRows(&reader.ledger.read()), body)
}

/// Returns whether the mere keys of a table are confidential. They can say who is frozen or
/// suspended, had its keys stolen, or has an attribute or an agreement with a bank, and the key of
/// a payment request is the right to read it.
fn has_secret_keys(table: Table) -> bool {
    match table {
        Table::Freezes
        | Table::Suspensions
        | Table::Revocations
        | Table::Attributes
        | Table::PaymentRequests
        | Table::InterbankAgreements => true,
        Table::Users
        | Table::Wallets
        | Table::Tokens
        | Table::WalletStates
        | Table::PendingPayments
        | Table::Bundles
        | Table::Schedules
        | Table::Authorities
        | Table::Actions
        | Table::Terms
        | Table::Reversals
        | Table::Claims
        | Table::Memberships
        | Table::Relations
        | Table::Rows
        | Table::Nettings
        | Table::NettingAccounts
        | Table::NettingLimits
        | Table::Quotas
        | Table::Labels
        | Table::ExternalIds
        | Table::Refunds
        | Table::Closures
        | Table::WalletBanks
        | Table::Origins
        | Table::Channels
        | Table::ChannelPackets
        | Table::Routes
        | Table::ZoneClients
        | Table::ZonePackets
        | Table::ZoneReceipts
        | Table::ZonePermits
        | Table::Bindings
        | Table::MirrorTokens
        | Table::Mirrors
        | Table::EvmAccounts
        | Table::EvmCode
        | Table::EvmStorage
        | Table::EvmReceipts
        | Table::Bridges
        | Table::BridgeTokens
        | Table::BridgeTransfers
        | Table::Books
        | Table::Categories
        | Table::Classifications
        | Table::Accruals
        | Table::Closes => false,
    }
}

/// What a client sees of a transaction that it may know of.
pub(super) struct Visible {
    /// For each operation, whether the client may read it.
    pub operations: Vec<bool>,
    /// The same for each row that the transaction wrote.
    pub rows: Vec<bool>,
}

impl Visible {
    /// Returns whether the client may read the signed transaction as a whole.
    pub(super) fn has_all_operations(&self) -> bool {
        !self.operations.contains(&false)
    }
}

impl Caller {
    pub(super) fn reads_ledger(&self) -> bool {
        self.0.viewer().reads_ledger()
    }

    /// Asks the rule a question about the current rows.
    pub(super) fn ask<T>(&self, api: &Api, question: impl FnOnce(Viewer<'_>, &dyn Rows) -> T) -> T {
        question(self.0.viewer(), &LedgerRows(&api.reader.ledger.read()))
    }

    /// Checks that the client may read the row with `key`, or learn that there is none.
    pub(super) fn check_key(&self, api: &Api, table: Table, key: RowKey) -> Result<(), ApiError> {
        match self.ask(api, |viewer, rows| viewer.may_read_key(rows, table, key)) {
            true => Ok(()),
            false if table == Table::Rows => Err(no_select()),
            false => Err(unknown_row(table).withheld()),
        }
    }

    /// Checks that the client may get a proof of the state of a range of keys, which shows the keys
    /// of neighbouring rows. Those of a balance name its wallet's other tokens, so the officers of
    /// its token do not get it.
    pub(super) fn check_state_proof(
        &self,
        api: &Api,
        table: Table,
        from: RowKey,
        to: RowKey,
    ) -> Result<(), ApiError> {
        let is_hidden = self.ask(api, |viewer, rows| match table {
            Table::InterbankAgreements => !viewer.may_read_agreements(rows, from, to),
            _ if has_secret_keys(table) => !viewer.reads_ledger(),
            _ => {
                !viewer.may_read_range(rows, table, from, from)
                    && viewer.may_read_key(rows, table, from)
            }
        });
        if is_hidden {
            return Err(forbidden(
                "A proof of this state names other users or tokens, and needs the scope read-all. \
                 Prove a version of the row instead, with the parameter `version`.",
            ));
        }
        Ok(())
    }

    /// Checks that the client may read all that concerns a token.
    pub(super) fn check_token(&self, api: &Api, token: TokenId) -> Result<(), ApiError> {
        let message = "This needs the scope read-all, or a credential for a user who holds a role \
            of the token.";
        let is_permitted = self.ask(api, |viewer, rows| viewer.may_read_token(rows, token));
        is_permitted.then_some(()).ok_or_else(|| forbidden(message))
    }

    /// Checks that the client may read a wallet's balance and journal in one token.
    pub(super) fn check_state(
        &self,
        api: &Api,
        wallet: WalletId,
        token: TokenId,
    ) -> Result<(), ApiError> {
        let is_permitted = self.ask(api, |viewer, rows| viewer.may_read_state(rows, wallet, token));
        is_permitted.then_some(()).ok_or_else(|| unknown_row(Table::Wallets).withheld())
    }

    pub(super) fn check_wallet(&self, api: &Api, wallet: WalletId) -> Result<(), ApiError> {
        self.check_key(api, Table::Wallets, RowKey::wallet(wallet))
    }

    /// Returns what the client sees of the transaction in `entry`, or `None` if it may not know of
    /// it.
    pub(super) fn visible(
        &self,
        api: &Api,
        entry: &Entry,
        body: &TransactionBody,
    ) -> Option<Visible> {
        let written = || entry.rows.iter().map(|row| &row.record);
        let succeeded = entry.result.is_ok();
        self.ask(api, |viewer, rows| {
            let with_items = WithWrittenItems { rows, written: &entry.rows };
            let incoming = match written().any(|it| matches!(it, Record::Interbank(_))) {
                true => viewer.incoming_payments(
                    rows,
                    body,
                    &all_postings(&body.operations, &entry.stored_postings),
                ),
                false => BTreeSet::new(),
            };
            let may_read = |(index, it)| {
                viewer.may_read_operation(&with_items, body, succeeded, it)
                    || incoming.contains(&index)
            };
            viewer.may_know_of(rows, body, written()).then(|| Visible {
                operations: (0u32..).zip(&body.operations).map(may_read).collect(),
                rows: written().map(|record| viewer.may_read(rows, record)).collect(),
            })
        })
    }
}
