//! The dry run endpoint.
//!
//! # Invariants
//! - It records nothing, and takes no signed transaction.
//! - Its answer depends only on final rows that the client may read, and on which ids exist.

use super::access::{Caller, forbidden};
use super::duplicates::original_of;
use super::extract::{JsonBody, Query};
use super::limits::run_as_query;
use super::lookup::wait_final;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::dry_run::{
    DRY_RUN_OPERATIONS_MAX, DryRun, DryRunBalance, DryRunMovement, DryRunRequest,
};
use kanjo_api::submit::duplicate_detail;
use kanjo_auth::policy::Viewer;
use kanjo_http::ApiError;
use kanjo_ledger::admission::required_header_heights;
use kanjo_ledger::{BlockContext, DryRunOutcome, Ledger, PlannedMovement, PlannedState};
use kanjo_limits::FairSemaphore;
use kanjo_node_data::query::reader::Reader;
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_types::journal::{Account, PostingKind};
use kanjo_types::money::Condition;
use kanjo_types::record::StateExtra;
use kanjo_types::stored::Location;
use kanjo_types::{Operation, ResultCode, TransactionBody};
use serde::Deserialize;
use std::sync::{Arc, LazyLock};

/// A dry run holds the ledger's read lock, which delays the sequencer, so one runs at a time.
static RUNNERS: LazyLock<FairSemaphore> = LazyLock::new(|| FairSemaphore::new(1));

#[derive(Debug, Deserialize)]
pub(super) struct DryRunQuery {
    #[serde(default)]
    restricted: bool,
}

/// Returns the outcome and the fees that a payment would have now, and records nothing. The status
/// is 200 also if it would fail: see `result`.
///
/// Without the scope `read-all`, the rules about other users' wallets are skipped, so that the
/// answer says nothing about their balances, freezes or terms.
#[utoipa::path(post, path = "/v1/dry-runs", tag = "transactions", operation_id = "dry_run",
    params(("restricted" = Option<bool>, Query,
        description = "Skips those rules also with `read-all`, for a service that passes the answer on.")),
    request_body = DryRunRequest,
    responses((status = 200, body = DryRun, description = "What the transaction would do."),
        (status = 422, description = "The transaction would be refused."), (status = 410)))]
pub(super) async fn dry_run(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(DryRunQuery { restricted }): Query<DryRunQuery>,
    JsonBody(DryRunRequest { author, operations }): JsonBody<DryRunRequest>,
) -> ApiResult<DryRun> {
    if operations.len() > DRY_RUN_OPERATIONS_MAX {
        let message = format!("A dry run has at most {DRY_RUN_OPERATIONS_MAX} operations.");
        return Err(ApiError::bad_request(message, "operations"));
    }
    let body = TransactionBody {
        version: TransactionBody::version_for(&operations),
        chain: api.reader.chain(),
        author,
        valid_until_ms: api.reader.time_ms(),
        salt: 0,
        operations,
        idempotency_key: None,
    };
    let reader = api.reader.clone();
    let outcome =
        run_as_query(&RUNNERS, move || run(&reader, caller.0.viewer(), &body, restricted)).await?;
    wait_final(&api, outcome.height).await?;
    Ok(Json(outcome))
}

/// Checks that the client may read the signers, and all that the conditions ask about.
fn authorize(ledger: &Ledger, viewer: Viewer<'_>, body: &TransactionBody) -> Result<(), ApiError> {
    if !body.parties().iter().chain([&body.author]).all(|user| viewer.may_read_user(*user)) {
        return Err(forbidden(
            "Without the scope read-all, the author and the parties of a dry run must be users of \
             the credential.",
        ));
    }
    let rows = LedgerRows(ledger);
    // Unlike a submission, a dry run leaves no record, and has no signer whose privileges count.
    let asks_too_much = |operation: &Operation| match *operation {
        Operation::Require { condition: Condition::Approved { wallet, .. } } => {
            !viewer.may_read_wallet(&rows, wallet)
        }
        Operation::Require { condition: Condition::RowIs { relation, .. } } => {
            !viewer.may_select(&rows, relation)
        }
        _ => false,
    };
    let index = viewer.forbidden_condition(&rows, body);
    match index.or_else(|| body.operations.iter().position(asks_too_much)) {
        Some(index) => Err(forbidden(&format!(
            "Operation {index} has a condition on something that the client may not read."
        ))),
        None => Ok(()),
    }
}

/// Leaves one movement for each payment between banks: its payer's.
fn join_legs(movements: &mut Vec<PlannedMovement>) {
    // The payee's leg comes first, and is the only one if it fails.
    for PlannedMovement { posting, .. } in movements.iter_mut() {
        if let (Account::Interbank { token, wallet: payer }, Some(wallet)) =
            (posting.from, posting.to.wallet())
        {
            posting.to = Account::Interbank { token: posting.token, wallet };
            (posting.token, posting.from) = (token, Account::Balance(payer));
        }
    }
    movements.dedup_by(|debit, credit| {
        let is_pair = debit.posting.is_interbank() && debit.posting == credit.posting;
        credit.fee = if is_pair { debit.fee } else { credit.fee };
        is_pair
    });
}

fn run(
    reader: &Reader,
    viewer: Viewer<'_>,
    body: &TransactionBody,
    is_restricted: bool,
) -> Result<DryRun, ApiError> {
    authorize(&reader.ledger.read(), viewer, body)?;
    let mut headers = Vec::new();
    for height in required_header_heights(&body.operations) {
        if height <= reader.tip().height {
            headers.push((height, reader.store.log.signed_header(height)?.header.hash()));
        }
    }
    let (time_ms, ledger) = (reader.time_ms(), reader.ledger.read());
    let height = ledger.executed_height().max(reader.tip().height);
    let block = BlockContext { height: height + 1, time_ms };
    let DryRunOutcome { failure, mut movements, mut states, has_skipped_rules } =
        ledger.dry_run(block, body, &headers, is_restricted || !viewer.reads_ledger())?;
    join_legs(&mut movements);
    movements.retain(|PlannedMovement { posting, .. }| {
        // What a capture above a hold sets aside first is part of that capture.
        let cause = body.operations.get(posting.operation as usize);
        !(posting.kind == PostingKind::Hold && matches!(cause, Some(Operation::Post { .. })))
            && posting.states().any(|(it, _)| viewer.may_read_wallet(&LedgerRows(&ledger), it))
    });
    let view = |PlannedMovement { posting, fee }| DryRunMovement {
        operation: posting.operation,
        kind: posting.kind,
        token: posting.token,
        from: posting.from.wallet(),
        to: posting.to.party(),
        payee_token: posting.to.other_token(),
        amount: posting.amount,
        fee,
    };
    states.retain(|it| viewer.may_read_wallet(&LedgerRows(&ledger), it.wallet));
    let balance = |PlannedState { wallet, token, previous, balance, extra }| {
        let StateExtra { reserved, overdraft, claims, .. } = extra;
        DryRunBalance { wallet, token, balance, reserved, overdraft, claims, previous }
    };
    let result = failure.map_or(ResultCode::Ok, |(code, _)| code);
    drop(ledger);
    let failed_operation = failure.map(|(_, operation)| operation);
    let next = Location { height: height + 1, position: 0 };
    let duplicate_of = original_of(reader, body, (result, failed_operation), next)
        .filter(|_| viewer.may_read_user(body.author));
    Ok(DryRun {
        result,
        message: duplicate_of
            .as_ref()
            .map_or_else(|| result.message().to_owned(), |it| duplicate_detail(result.code(), it)),
        duplicate_of,
        failed_operation,
        movements: movements.into_iter().map(view).collect(),
        balances: states.into_iter().map(balance).collect(),
        is_complete: !has_skipped_rules,
        height,
    })
}
