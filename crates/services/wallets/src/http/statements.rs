//! Statements with decimal amounts, and the outcomes of transactions.

use super::Api;
use super::customers::CustomerPath;
use super::fields::{Decimal, Label, SignedDecimal};
use crate::manager::Manager;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use kanjo_api::journal::{
    self, AccountKind, DateBasis, JournalEntry, Period, PeriodError, StatementQuery,
};
use kanjo_api::payments::{KindFacts, MovementKind};
use kanjo_api::{TokenRef, schema};
use kanjo_http::ApiError;
use kanjo_http::extract::{Path, Query};
use kanjo_types::journal::Side;
use kanjo_types::{PaymentId, ResultCode, TransactionId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// The format of a statement.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Format {
    /// JSON.
    Json,
    /// CSV, with the columns that a node writes.
    Csv,
}

/// The parameters that select a statement.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct StatementParameters {
    /// The token.
    token: TokenRef,
    /// The first date; by default the statement starts with the ledger.
    #[param(format = Date)]
    from: Option<String>,
    /// The last date, which is included; by default the statement has no end.
    #[param(format = Date)]
    to: Option<String>,
    /// The IANA time zone of the dates; by default that of the token's books, or else UTC.
    #[param(example = "Asia/Tokyo")]
    time_zone: Option<String>,
    /// The date by which entries are selected; by default the value date, if the days are those of
    /// the token's books.
    #[param(inline)]
    by: Option<DateBasis>,
    /// `json`, which is the default, or `csv`.
    #[param(inline)]
    format: Option<Format>,
    /// The `next_cursor` of the previous page. In CSV it is in the last row, `carried_forward`.
    cursor: Option<String>,
}

/// A booked change of a wallet's balance, or money that was set aside or released.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Entry {
    /// The date for which it counts, in the time zone of the token's books or of the statement.
    #[schema(format = Date, examples("2026-03-01"))]
    value_date: String,
    /// The time of the block, in milliseconds since 1970-01-01 UTC.
    time_ms: u64,
    /// What moved the money.
    kind: MovementKind,
    /// `balance`, or `reserved` for held money.
    account: AccountKind,
    /// `debit` if money left the account, `credit` if it arrived.
    #[schema(value_type = schema::Side)]
    direction: Side,
    /// The amount.
    amount: Decimal,
    /// The booked balance after this entry, which includes the held money.
    booked: SignedDecimal,
    /// The held money after this entry.
    held: Decimal,
    /// The booked balance less the held money after this entry.
    available: SignedDecimal,
    /// The other side: a wallet id, a netting id or `issuance`.
    #[schema(examples("issuance"))]
    counterparty: String,
    /// The payee name of the other side of a booked entry, if it has one.
    #[schema(examples("Cafe Sakura"))]
    counterparty_name: Option<String>,
    /// The reference, or empty.
    reference: String,
    /// The id of the hold or of the refunded payment behind the entry, if any.
    item: Option<String>,
    /// The id of the payment, if the entry belongs to one that can be refunded.
    #[schema(value_type = Option<schema::PaymentId>)]
    payment_id: Option<PaymentId>,
    #[serde(flatten)]
    label: Label,
    /// Whether a label that the entry may inherit is in a block that the ledger has pruned.
    label_unavailable: bool,
    /// The transaction.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

/// A statement, or one page of a long one. The balances and totals are those of the page.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Statement {
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The time zone of the dates: an IANA name, or the POSIX TZ rule of the token's books.
    #[schema(examples("Asia/Tokyo"))]
    time_zone: String,
    /// The date by which the entries are selected.
    by: DateBasis,
    /// The booked balance at the start, which includes the held money.
    opening_booked: SignedDecimal,
    /// The held money at the start.
    opening_held: Decimal,
    /// The booked balance less the held money at the start, without any credit line or floor.
    opening_available: SignedDecimal,
    /// The sum of the booked debits.
    total_debits: Decimal,
    /// The sum of the booked credits.
    total_credits: Decimal,
    /// The booked balance at the end, which includes the held money.
    closing_booked: SignedDecimal,
    /// The held money at the end.
    closing_held: Decimal,
    /// The booked balance less the held money at the end, without any credit line or floor.
    closing_available: SignedDecimal,
    /// The booked entries, oldest first. A hold appears here only when it is captured.
    entries: Vec<Entry>,
    /// The entries that are not booked, oldest first: a credit of the account `reserved` where
    /// money was set aside, and of the account `balance` where it was released.
    hold_entries: Vec<Entry>,
    /// Whether this is the last page of a period that has ended or, by value date, is closed.
    is_final: bool,
    /// Pass as `cursor`, with the same other parameters, to get the next page; null on the last.
    next_cursor: Option<String>,
}

/// The outcome of a transaction that is final.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Outcome {
    /// The transaction.
    #[schema(value_type = schema::TransactionId)]
    id: TransactionId,
    /// `ok`, or the code of the failure.
    #[schema(value_type = schema::ResultCode)]
    result: ResultCode,
    /// The height of its block.
    height: u64,
    /// The time of that block, in milliseconds since 1970-01-01 UTC.
    time_ms: u64,
}

fn kind_of(manager: &Manager, entry: &JournalEntry) -> Result<MovementKind> {
    let [payer, payee] = match entry.direction {
        Side::Debit => [entry.wallet, entry.counterparty_wallet()],
        Side::Credit => [entry.counterparty_wallet(), entry.wallet],
    };
    let (rule, reference) = (entry.kind, &*entry.reference);
    manager.kind_of(KindFacts { rule, payer, payee, reference, has_item: entry.item.is_some() })
}

fn in_decimals(manager: &Manager, statement: journal::Statement) -> Result<Statement> {
    let decimal = |amount| Decimal::new(amount, statement.decimals);
    let signed = |amount| SignedDecimal::new(amount, statement.decimals);
    let entry = |kind, entry: JournalEntry| Entry {
        value_date: entry.value_date,
        time_ms: entry.time_ms,
        kind,
        account: entry.account,
        direction: entry.direction,
        amount: decimal(entry.amount),
        booked: signed(entry.booked.unwrap_or_default()),
        available: signed(entry.balance.unwrap_or_default()),
        held: decimal(entry.reserved.unwrap_or_default()),
        counterparty: entry.counterparty,
        counterparty_name: entry.counterparty_name,
        reference: entry.reference,
        item: entry.item,
        payment_id: entry.payment_id,
        label: entry.label.map(Label::from).unwrap_or_default(),
        label_unavailable: entry.label_unavailable,
        transaction_id: entry.transaction_id,
    };
    let entries = |all: Vec<JournalEntry>| -> Result<Vec<Entry>> {
        all.into_iter().map(|it| Ok(entry(kind_of(manager, &it)?, it))).collect()
    };
    Ok(Statement {
        opening_booked: signed(statement.opening_booked),
        opening_held: decimal(statement.opening_reserved),
        opening_available: signed(statement.opening_available),
        total_debits: decimal(statement.total_debits),
        total_credits: decimal(statement.total_credits),
        closing_booked: signed(statement.closing_booked),
        closing_held: decimal(statement.closing_reserved),
        closing_available: signed(statement.closing_available),
        entries: entries(statement.entries)?,
        hold_entries: entries(statement.hold_entries)?,
        token: statement.symbol,
        time_zone: statement.time_zone,
        by: statement.by,
        is_final: statement.is_final,
        next_cursor: statement.next_cursor,
    })
}

/// Returns the statement of a customer, or with the name `treasury` that of the manager.
#[utoipa::path(get, path = "/v1/customers/{customer}/statement", tag = "customers", operation_id = "get_statement",
    params(CustomerPath, StatementParameters),
    responses((status = 200, description = "The statement, or a page of it.",
        content((Statement = "application/json"), (String = "text/csv")))))]
pub(super) async fn statement(
    State(api): State<Arc<Api>>,
    Path(path): Path<CustomerPath>,
    Query(parameters): Query<StatementParameters>,
) -> Result<Response> {
    let StatementParameters { token, from, to, time_zone, by, format, cursor } = parameters;
    let query = StatementQuery { token, from, to, time_zone, by };
    let invalid = |it: PeriodError| ApiError::bad_request(it.to_string(), it.field());
    // A rule that is not that of the token's books is left for the node to refuse.
    let name = query.time_zone.as_deref().filter(|it| !kanjo_api::time_zone::is_rule(it));
    Period::parse(query.from.as_deref(), query.to.as_deref(), name).map_err(invalid)?;
    api.routed(move |manager| {
        let wallet = manager.own_party(&path.customer, "customer")?.wallet;
        let query = StatementQuery {
            token: TokenRef::Number(manager.token(&query.token)?.id),
            ..query.clone()
        };
        let page = manager.node()?.statement(wallet, &query, cursor.as_deref());
        let mut page = page.map_err(problem::of_query)?;
        if wallet == manager.treasury {
            // They decide which of its payments are top-ups and withdrawals.
            manager.prefetch(page.entries.iter().filter_map(JournalEntry::counterparty_wallet))?;
        }
        manager.complete_entries(&mut page.entries)?;
        for entry in page.entries.iter_mut().chain(&mut page.hold_entries) {
            // A stranger's payment must not pass for one that the application has labelled.
            entry.label.take_if(|label| label.namespace != manager.user);
        }
        let Some(Format::Csv) = format else {
            return Ok(Json(in_decimals(manager, page)?).into_response());
        };
        let kinds = page.entries.iter().map(|it| kind_of(manager, it).map(MovementKind::name));
        let kinds = kinds.collect::<Result<Vec<_>>>()?;
        let csv = page.to_csv_with_kinds(&page.zone().map_err(invalid)?, &kinds);
        Ok(([(header::CONTENT_TYPE, "text/csv; charset=utf-8")], csv).into_response())
    })
    .await
}

/// Returns the outcome of one of the manager's transactions. Use it after `outcome_unknown`, if the
/// request had no `Idempotency-Key`. A transaction is valid for at most two minutes.
#[utoipa::path(get, path = "/v1/transactions/{id}", tag = "payments", operation_id = "get_transaction",
    params(("id" = schema::TransactionId, Path, description = "The `transaction_id`.")),
    responses((status = 200, description = "The outcome, which may be a failure.", body = Outcome)))]
pub(super) async fn outcome(
    State(api): State<Arc<Api>>,
    Path(id): Path<TransactionId>,
) -> Result<Json<Outcome>> {
    api.routed(move |manager| {
        let view = problem::optional(manager.node()?.transaction(id))?;
        let view = view.filter(|view| view.transaction.body.author == manager.user);
        let view = view.ok_or_else(|| problem::unknown("transaction", "id"))?;
        Ok(Json(Outcome { id, result: view.result, height: view.height, time_ms: view.time_ms }))
    })
    .await
}
