//! The journal: entries, statements and their proofs, and payments.

use crate::client::Client;
use crate::error::ClientError;
use kanjo_api::TokenRef;
use kanjo_api::dry_run::{DRY_RUN_PATH, DryRun, DryRunRequest};
use kanjo_api::journal::{
    JournalEntry, JournalPage, PaymentPage, PaymentView, Statement, StatementQuery,
};
use kanjo_api::payee_name::is_valid_payee_name;
use kanjo_api::payments::{
    HoldPage, HoldView, MovementKind, MovementPage, MovementView, PaymentQuery, PaymentRequestView,
    ScheduleView, TransactionMovements,
};
use kanjo_types::journal::Side;
use kanjo_types::stored::Location;
use kanjo_types::{PaymentId, PaymentRequestId, PendingId, ScheduleId, TokenId, UserId, WalletId};
use std::collections::HashMap;
use std::ops::Range;

/// Encodes the parameters that have a value.
pub(crate) fn encode<const N: usize>(pairs: [(&str, Option<String>); N]) -> String {
    let pairs = pairs.into_iter().filter_map(|(name, value)| Some((name, value?)));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn statement_path(wallet: WalletId, query: &StatementQuery, cursor: Option<&str>) -> String {
    let StatementQuery { token, from, to, time_zone, by } = query.clone();
    let (token, cursor) = (Some(token.to_string()), cursor.map(str::to_owned));
    let query = encode([
        ("token", token),
        ("from", from),
        ("to", to),
        ("time_zone", time_zone),
        ("by", by.map(|it| it.name().to_owned())),
        ("cursor", cursor),
    ]);
    format!("/v1/wallets/{wallet}/statement?{query}")
}

fn encode_payment_query(query: &PaymentQuery) -> String {
    encode([
        ("wallet", query.wallet.map(|it| it.to_string())),
        ("token", query.token.as_ref().map(ToString::to_string)),
        ("status", query.status.map(|it| it.name().to_owned())),
        ("from_ms", query.from_ms.map(|it| it.to_string())),
        ("to_ms", query.to_ms.map(|it| it.to_string())),
        ("min_amount_minor", query.min_amount.map(|it| it.0.to_string())),
        ("max_amount_minor", query.max_amount.map(|it| it.0.to_string())),
        ("external_id", query.external_id.clone()),
        ("namespace", query.namespace.map(|it| it.to_string())),
        ("cursor", query.cursor.clone()),
        ("limit", query.limit.map(|it| it.to_string())),
    ])
}

impl Client {
    /// Fetches a page of a wallet's journal, oldest first.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn journal(
        &self,
        wallet: WalletId,
        token: &TokenRef,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<JournalPage, ClientError> {
        let cursor = ("cursor", cursor.map(str::to_owned));
        let query = encode([
            ("token", Some(token.to_string())),
            cursor,
            ("limit", Some(limit.to_string())),
        ]);
        self.transport.get_json(&format!("/v1/wallets/{wallet}/journal?{query}"))
    }

    /// Fetches a page of a statement. [`Client::statement_proof`] proves it.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn statement(
        &self,
        wallet: WalletId,
        query: &StatementQuery,
        cursor: Option<&str>,
    ) -> Result<Statement, ClientError> {
        self.transport.get_json(&statement_path(wallet, query, cursor))
    }

    /// Adds the labels and payee names, which proofs do not cover, to a whole proven statement. It
    /// takes nothing else from the node. An entry that the node omits gets `label_unavailable`.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn annotate_statement(&self, proven: &mut Statement) -> Result<(), ClientError> {
        let query = StatementQuery {
            token: TokenRef::Number(proven.token),
            from: proven.from.clone(),
            to: proven.to.clone(),
            time_zone: Some(proven.time_zone.clone()),
            by: Some(proven.by),
        };
        let key = |it: &JournalEntry| (it.transaction_id, it.posting, it.direction == Side::Debit);
        let entries = proven.entries.iter_mut().chain(&mut proven.hold_entries);
        let mut missing: HashMap<_, _> = entries.map(|entry| (key(entry), entry)).collect();
        let mut cursor = None;
        // Every page has an entry, so a node cannot keep the client paging.
        for _ in 0..missing.len() {
            let page = self.statement(proven.wallet, &query, cursor.as_deref())?;
            for reported in page.entries.into_iter().chain(page.hold_entries) {
                let Some(entry) = missing.remove(&key(&reported)) else { continue };
                entry.label = reported.label;
                entry.label_unavailable = reported.label_unavailable;
                entry.counterparty_name =
                    reported.counterparty_name.filter(|name| is_valid_payee_name(name));
            }
            cursor = page.next_cursor;
            if cursor.is_none() || missing.is_empty() {
                break;
            }
        }
        missing.into_values().for_each(|entry| entry.label_unavailable = true);
        Ok(())
    }

    /// Fetches a page of a statement as CSV.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn statement_csv(
        &self,
        wallet: WalletId,
        query: &StatementQuery,
        cursor: Option<&str>,
    ) -> Result<Vec<u8>, ClientError> {
        self.transport.get(&format!("{}&format=csv", statement_path(wallet, query, cursor)))
    }

    /// Fetches the proof of a statement's page, for a range of milliseconds since 1970-01-01 UTC.
    /// `after` is the `next` of the previous page's verified statement.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn statement_proof(
        &self,
        wallet: WalletId,
        token: TokenId,
        range_ms: Range<u64>,
        after: Option<u64>,
    ) -> Result<String, ClientError> {
        let query = format!("token={}&from_ms={}&to_ms={}", token.0, range_ms.start, range_ms.end);
        let after = after.map(|after| format!("&after={after}")).unwrap_or_default();
        self.proof(&format!("wallets/{wallet}/statement?{query}{after}"))
    }

    /// Fetches a payment by its id, or by the id of a transaction that made only this payment.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn payment(&self, id: impl std::fmt::Display) -> Result<PaymentView, ClientError> {
        let id: String = form_urlencoded::byte_serialize(id.to_string().as_bytes()).collect();
        self.transport.get_json(&format!("/v1/payments/{id}"))
    }

    /// Finds the payments to which the author `namespace` gave an external id.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn find_payment(
        &self,
        namespace: UserId,
        external_id: &str,
    ) -> Result<PaymentPage, ClientError> {
        let (namespace, external_id) = (Some(namespace), Some(external_id.to_owned()));
        self.payments(&PaymentQuery { namespace, external_id, ..PaymentQuery::default() })
    }

    /// Fetches a page of the payments that match a query.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn payments(&self, query: &PaymentQuery) -> Result<PaymentPage, ClientError> {
        self.transport.get_json(&format!("/v1/payments?{}", encode_payment_query(query)))
    }

    /// Fetches a payment or any other movement of money.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn movement(&self, id: PaymentId) -> Result<MovementView, ClientError> {
        self.transport.get_json(&format!("/v1/movements/{id}"))
    }

    /// Fetches a page of the movements that match a query: those of one `kind`, or all but fees.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn movements(
        &self,
        query: &PaymentQuery,
        kind: Option<MovementKind>,
    ) -> Result<MovementPage, ClientError> {
        let kind = kind.map(|it| format!("kind={}&", it.name())).unwrap_or_default();
        self.transport.get_json(&format!("/v1/movements?{kind}{}", encode_payment_query(query)))
    }

    /// Fetches the movements that up to 1,000 transactions made, as these left them.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn transaction_movements(
        &self,
        locations: &[Location],
    ) -> Result<TransactionMovements, ClientError> {
        let at = locations.iter().map(|at| format!("{}-{}", at.height, at.position));
        let path = format!("/v1/transaction-movements?at={}", Vec::from_iter(at).join(","));
        let found: TransactionMovements = self.transport.get_json(&path)?;
        let mismatch = || self.transport.bad_response("there is not one list per transaction");
        Some(found).filter(|it| it.transactions.len() == locations.len()).ok_or_else(mismatch)
    }

    /// Fetches those of up to 256 schedules that exist.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn schedules(&self, ids: &[ScheduleId]) -> Result<Vec<ScheduleView>, ClientError> {
        let ids = Vec::from_iter(ids.iter().map(ScheduleId::to_string));
        self.transport.get_json(&format!("/v1/schedules?ids={}", ids.join(",")))
    }

    /// Fetches a hold with its status and timeline.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn hold(&self, id: PendingId) -> Result<HoldView, ClientError> {
        self.transport.get_json(&format!("/v1/holds/{id}"))
    }

    /// Returns the outcome and the fees that a transaction would have now. Nothing is recorded.
    ///
    /// # Errors
    /// Any [`ClientError`]. That the transaction would fail is not an error.
    pub fn dry_run(&self, request: &DryRunRequest) -> Result<DryRun, ClientError> {
        self.transport.post_json(DRY_RUN_PATH, request)
    }

    /// Works like [`Client::dry_run`], but skips the rules about the wallets of users who would not
    /// sign, even if this client may read them.
    ///
    /// # Errors
    /// See [`Client::dry_run`].
    pub fn restricted_dry_run(&self, request: &DryRunRequest) -> Result<DryRun, ClientError> {
        self.transport.post_json(&format!("{DRY_RUN_PATH}?restricted=true"), request)
    }

    /// Fetches a payment request.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn payment_request(&self, id: PaymentRequestId) -> Result<PaymentRequestView, ClientError> {
        self.transport.get_json(&format!("/v1/payment-requests/{id}"))
    }

    /// Fetches a page of the holds that match a query.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn holds(&self, query: &PaymentQuery) -> Result<HoldPage, ClientError> {
        self.transport.get_json(&format!("/v1/holds?{}", encode_payment_query(query)))
    }
}
