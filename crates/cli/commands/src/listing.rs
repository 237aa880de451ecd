//! Shared helpers for paginated listings of the rows that concern a wallet, a user or a token.

use crate::lookup;
use clap::Args;
use kanjo_api::{RecordPage, RecordView};
use kanjo_cli_kit::args::resolve_subject;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Table as TextTable, dim};
use kanjo_cli_kit::say;
use kanjo_client::Optional as _;
use kanjo_client::Subject;
use kanjo_types::record::{Record, RowKey, SubjectKind, Table};

/// The subject and page of a listing.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// The wallet, user or token to list for, by name, symbol, id or external id.
    #[arg(value_name = "WALLET|USER|TOKEN")]
    pub subject: String,
    /// Treat the name as a user even if a wallet has the same name.
    #[arg(long)]
    pub user: bool,
    /// Maximum number of rows.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=999))]
    pub limit: u16,
    /// Cursor printed by the previous page.
    #[arg(long, value_name = "CURSOR")]
    pub cursor: Option<String>,
}

/// Fetches one page of `table` for the subject in `args`.
pub fn page(session: &Session, table: Table, args: &ListArgs) -> CliResult<RecordPage> {
    // If a table is indexed only by user, a wallet with the same name is irrelevant.
    let user_first = args.user || table.descriptor().subject_kinds == [SubjectKind::User];
    let subject = resolve_subject(session, &args.subject, user_first).or_else(|unknown| {
        let is_by_wallet = table.descriptor().subject_kinds.contains(&SubjectKind::Wallet);
        let found = if is_by_wallet && !user_first {
            lookup::wallet(session, &args.subject).map(Subject::Wallet)
        } else {
            lookup::user(session, &args.subject).map(Subject::User)
        };
        found.map_err(|error| if error.code == "ambiguous_name" { error } else { unknown })
    })?;
    check_kind(table, subject)?;
    let limit = usize::from(args.limit);
    Ok(session.client.records(table, subject, limit, args.cursor.as_deref())?)
}

/// Rejects a subject by which `table` is not indexed. The listing would otherwise be silently
/// empty.
fn check_kind(table: Table, subject: Subject) -> CliResult {
    let kinds = table.descriptor().subject_kinds;
    let kind = match subject {
        Subject::User(_) => SubjectKind::User,
        Subject::Wallet(_) => SubjectKind::Wallet,
        Subject::Token(_) => SubjectKind::Token,
        Subject::Address(_) => SubjectKind::Address,
        Subject::Bridge(_) => SubjectKind::Bridge,
        Subject::All => SubjectKind::All,
    };
    if kinds.contains(&kind) {
        return Ok(());
    }
    let names: Vec<String> = kinds.iter().map(|kind| format!("{kind:?}").to_lowercase()).collect();
    let by = names.join(" or ");
    Err(CliError::usage(format!("these records are listed by {by}: pass the name or id of a {by}")))
}

/// Prints a page as JSON, or as a table whose cells `row` produces.
pub fn print_page(
    ctx: &Context,
    page: &RecordPage,
    table: TextTable,
    row: impl Fn(&Record) -> Option<Vec<String>>,
) -> CliResult {
    print_rows(ctx, page, table, page.records.iter().filter_map(|view| row(&view.record)))
}

/// Prints a page as JSON, or as a table with these rows.
pub fn print_rows(
    ctx: &Context,
    page: &RecordPage,
    mut table: TextTable,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> CliResult {
    ctx.output(page, || {
        if page.records.is_empty() && page.next_cursor.is_none() {
            say!("None.");
            return;
        }
        for cells in rows {
            table.row(cells);
        }
        table.print();
        if let Some(cursor) = &page.next_cursor {
            say!("{}", dim(&format!("More: add --cursor {cursor}")));
        }
    })
}

/// Fetches the latest version of a row and verifies its proof, because users rely on its content
/// when they sign. `what` names the row in the not-found error.
pub fn record(session: &Session, table: Table, key: RowKey, what: &str) -> CliResult<Record> {
    session.proven.record(table, key)?.ok_or_else(|| {
        CliError::new("not_found", format!("there is no {what} on this ledger"))
            .hint("check the id; the 'list' subcommand shows the existing ones")
    })
}

/// Returns the error for a response that contains the wrong type of record.
pub fn unexpected_record() -> CliError {
    CliError::new("bad_response", "the node returned an unexpected type of record")
}

/// Fetches a user's latest revocation of its standing authority, if there is one.
pub fn revocation(session: &Session, user: kanjo_types::UserId) -> CliResult<Option<RecordView>> {
    Ok(session.client.record(Table::Revocations, RowKey::user(user)).optional()?)
}

/// Returns whether `user` has revoked its standing authority since a row was last written. A
/// revocation that the credential may not read counts as none.
pub fn has_revoked_since(
    session: &Session,
    user: kanjo_types::UserId,
    table: Table,
    key: RowKey,
) -> CliResult<bool> {
    let Some(revocation) = revocation(session, user)? else { return Ok(false) };
    let row = session.client.record(table, key)?;
    Ok((revocation.height, revocation.position) > (row.height, row.position))
}
