//! `kanjo statement`: a wallet's entries for a range of dates.
//!
//! A statement is computed from proofs, so a node can neither omit nor invent an entry. Only the
//! labels and payee names in its files are the node's word. With `--unverified` all of it is, and
//! the output says so.

use super::document::Document;
use crate::lookup;
use clap::{Args, ValueEnum};
use jiff::Timestamp;
use kanjo_api::TokenRef;
use kanjo_api::journal::{
    DateBasis, END_OF_TIME_MS, JournalEntry, Period, Statement, StatementQuery, TokenUnit,
    TotalTooLarge,
};
use kanjo_bank_files::iso20022::{MessageHeader, camt};
use kanjo_bank_files::statement::{Holder, OffLedger};
use kanjo_bank_files::{WriteError, zengin};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{
    Align, Table, bold, dim, green, group_digits, line, note, short, utc, write_file,
};
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::say;
use kanjo_proof::light_client::VerifiedHeader;
use kanjo_proof::{Fact, Proof, ProofFile, Subject, VerifiedStatement};
use kanjo_types::books::BooksRecord;
use kanjo_types::journal::Side;
use kanjo_types::record::{self, Record, RowKey};
use kanjo_types::{Amount, Date, SignedAmount, TokenId, WalletId};
use std::ops::Range;
use std::path::PathBuf;

const PRUNED_HINT: &str = "a proof needs the wallet's last entry before the period: use a node with \
    the full history, or take the node's word with --unverified";
const UNVERIFIED: &str = "Not verified: this statement is the node's word.";

/// Options of `kanjo statement`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo statement alice --token JPY\n  \
    kanjo statement alice --token JPY --from 2026-03-01 --to 2026-03-31 \\\n    \
    --time-zone Asia/Tokyo --csv --proof march.proof > march.csv\n  \
    kanjo statement alice --token JPY --format camt.053 > statement.xml\n\n\
    Only booked entries count: a hold changes what is available, and its capture is the debit.\n\
    The statement is verified against the genesis. Its files and JSON add external ids and\n\
    payee names as the node reports them.")]
pub struct StatementArgs {
    /// Wallet id, local name or external id.
    wallet: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The first date, such as 2026-03-01. Default: the start of the ledger.
    #[arg(long, value_name = "DATE")]
    from: Option<String>,
    /// The last date. Default: none.
    #[arg(long, value_name = "DATE")]
    to: Option<String>,
    /// The IANA time zone of the dates. Default: that of the token's books, or else UTC.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// The date by which entries are selected. Default: the value date, if the days are those of
    /// the token's books.
    #[arg(long, value_name = "DATE_KIND", value_enum)]
    by: Option<DateBasisArg>,
    /// Print CSV for a spreadsheet instead of a table.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Write a bank file instead of a table.
    #[arg(long, value_enum, conflicts_with_all = ["json", "csv"])]
    format: Option<BankFormat>,
    /// The ISO 4217 code of which one token is one unit, for --format. Default: the symbol.
    #[arg(long, value_name = "CODE", requires = "format")]
    currency: Option<String>,
    /// The bank account that a Zengin file names, such as 0001-001-1234567. Default: zeros.
    #[arg(long, value_name = "BANK-BRANCH-NUMBER", requires = "format")]
    zengin_account: Option<zengin::statement::Account>,
    /// Also write the statement's proof to FILE, for 'kanjo proof check'.
    #[arg(long, value_name = "FILE")]
    proof: Option<PathBuf>,
    /// Take the node's word. A node that has pruned the wallet's last entry before the period
    /// can state the period, but cannot prove it.
    #[arg(long, conflicts_with = "proof")]
    unverified: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum DateBasisArg {
    /// The day on which an entry was recorded. A statement of past days never changes.
    BookingDate,
    /// The day for which it counts. The statements add up to the trial balance.
    ValueDate,
}

/// The formats of bank statements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum BankFormat {
    /// ISO 20022 account report, which also lists open holds as pending.
    #[value(name = "camt.052")]
    Camt052,
    /// ISO 20022 statement.
    #[value(name = "camt.053")]
    Camt053,
    /// ISO 20022 debit and credit notification.
    #[value(name = "camt.054")]
    Camt054,
    /// Zengin statement (type 03), in Shift_JIS.
    Zengin,
}

/// A page of a statement that has been verified.
struct ProvenPage {
    file: ProofFile,
    at: VerifiedHeader,
    statement: Box<VerifiedStatement>,
}

impl ProvenPage {
    fn fetch(
        session: &Session,
        wallet: WalletId,
        token: TokenId,
        range_ms: &Range<u64>,
        after: Option<u64>,
    ) -> CliResult<Self> {
        let Range { start: from_ms, end: to_ms } = *range_ms;
        let text = session.client.statement_proof(wallet, token, from_ms..to_ms, after)?;
        let file = ProofFile::from_json(&text).map_err(untrusted)?;
        let subject = Subject::StatementPage { wallet, token, from_ms, to_ms, after };
        let verified = session.proven.check(&file, Some(subject))?;
        match verified.fact {
            Fact::Statement(statement) => Ok(Self { file, at: verified.at, statement }),
            _ => Err(untrusted("the proof is not a statement")),
        }
    }

    /// Appends the next page. Its versions are kept only if the proof is wanted.
    fn append(self, mut next: Self, keeps_proof: bool) -> Self {
        if keeps_proof
            && let (Proof::Statement(mut proof), Proof::Statement(page)) =
                (self.file.proof, &mut next.file.proof)
        {
            proof.append(page.as_ref().clone());
            *page = proof;
        }
        let VerifiedStatement { opening, mut lines, .. } = *self.statement;
        lines.append(&mut next.statement.lines);
        *next.statement = VerifiedStatement { after: None, opening, lines, ..*next.statement };
        next
    }
}

/// Returns the time from which no block has an entry that counts for `period`. An entry can be
/// dated into it until it is closed, but only accountants may read when that was.
fn booked_until_ms(session: &Session, token: TokenId, period: &Period) -> u64 {
    let closed_ms = || {
        let closes = session.client.books(&TokenRef::Number(token)).ok()?.closes;
        let last = Date::try_from(period.to?).ok()?;
        let through = closes.iter().map(|it| it.through).filter(|it| *it >= last).min()?;
        match session.proven.record(record::Table::Closes, RowKey::close(token, through)) {
            Ok(Some(Record::Close(close))) => Some(close.time_ms + 1),
            _ => None,
        }
    };
    match period.by {
        DateBasis::BookingDate => period.to_ms,
        DateBasis::ValueDate => closed_ms().unwrap_or(END_OF_TIME_MS),
    }
}

/// Returns whether no entry can be added to the statement that `whole` proves.
fn is_final(whole: &ProvenPage, period: &Period, books: Option<&BooksRecord>) -> bool {
    let Some(books) = books.filter(|_| period.by == DateBasis::ValueDate) else {
        return whole.statement.is_final;
    };
    let is_closed = period.to.is_some_and(|to| books.closed_through.map(Date::civil) >= Some(to));
    // The node chooses the block of a proof, which must not be from before the last entry.
    let is_recent = whole.at.height >= books.backdated_height && whole.at.time_ms >= period.to_ms;
    is_closed && (whole.statement.is_final || is_recent)
}

/// Runs `kanjo statement`.
pub fn statement(ctx: &Context, args: &StatementArgs) -> CliResult {
    if args.zengin_account.is_some() && args.format != Some(BankFormat::Zengin) {
        return Err(CliError::usage("--zengin-account needs --format zengin"));
    }
    let session = ctx.session()?;
    let wallet = lookup::wallet(&session, &args.wallet)?;
    let token = session.token(&args.token)?;
    let symbol = args.currency.clone().unwrap_or(token.symbol);
    let books = match session.proven.record(record::Table::Books, RowKey::token(token.id))? {
        Some(Record::Books(books)) => Some(*books),
        _ => None,
    };
    let books_zone = books.as_ref().map(BooksRecord::zone);
    let unit = TokenUnit { id: token.id, symbol, decimals: token.decimals, books_zone };
    let [from, to, zone] = [&args.from, &args.to, &args.time_zone].map(Option::as_deref);
    let by = args.by.map(|by| match by {
        DateBasisArg::BookingDate => DateBasis::BookingDate,
        DateBasisArg::ValueDate => DateBasis::ValueDate,
    });
    let period = Period::of_token(from, to, zone, &unit).and_then(|it| it.dated_by(by, &unit));
    let period = period.map_err(CliError::usage)?;
    let is_file = args.csv || args.format.is_some();
    let Fetched { mut statement, as_of_ms, assurance } = match args.unverified {
        true => fetch_reported(&session, args, wallet, &unit, &period)?,
        false => fetch_proven(&session, args, wallet, &unit, &period, books.as_ref())?,
    };
    if !args.unverified && (is_file || ctx.json) {
        session.client.annotate_statement(&mut statement)?;
    }
    if !is_file {
        ctx.output(&statement, || {
            print_statement(&session, &statement, &period);
            if !args.unverified {
                say!("{} {assurance}", green("✓"));
            }
        })?;
        if args.unverified {
            note(&assurance);
        }
        return Ok(());
    }
    let unlabelled = statement.entries.iter().filter(|entry| entry.label_unavailable).count();
    write_file(&file(&session, args, statement, &period, as_of_ms)?)?;
    if unlabelled > 0 {
        note(&format!("warning: the node cannot read the external ids of {unlabelled} entries"));
    }
    note(&assurance);
    if !args.unverified {
        note("External ids and payee names are as the node reports them.");
    }
    Ok(())
}

/// A whole statement.
struct Fetched {
    statement: Statement,
    /// The time up to which it is complete.
    as_of_ms: u64,
    /// A sentence that says how far it can be trusted.
    assurance: String,
}

/// Computes the statement from proofs, and writes the proof if one is wanted.
fn fetch_proven(
    session: &Session,
    args: &StatementArgs,
    wallet: WalletId,
    unit: &TokenUnit,
    period: &Period,
    books: Option<&BooksRecord>,
) -> CliResult<Fetched> {
    let range_ms = period.from_ms..booked_until_ms(session, unit.id, period);
    let fetch = |after| {
        let mut page = ProvenPage::fetch(session, wallet, unit.id, &range_ms, after)?;
        page.statement.lines.retain(|line| period.place_of(line).is_le());
        CliResult::Ok(page)
    };
    let mut whole = fetch(None).map_err(|error| match &*error.code {
        "dropped" => error.hint(PRUNED_HINT),
        "forbidden" => error.hint("an officer takes the node's word: pass --unverified"),
        _ => error,
    })?;
    while let Some(after) = whole.statement.next {
        whole = whole.append(fetch(Some(after))?, args.proof.is_some());
    }
    if let Some(path) = &args.proof {
        let text = Document::fetch(session, whole.file.clone()).to_json();
        let text = text.map_err(|error| error.hint("choose a shorter period"))?;
        std::fs::write(path, text).map_err(|error| CliError::file(path, error))?;
    }
    let is_final = is_final(&whole, period, books);
    let VerifiedStatement { opening, lines, .. } = *whole.statement;
    let mut statement = Statement::of_lines(wallet, unit, period, opening, lines)
        .map_err(|error| CliError::new("total_too_large", error))?;
    statement.is_final = is_final;
    let height = whole.at.height;
    let time = utc(whole.at.time_ms);
    let coverage = match is_final {
        true => "no entry is missing, and the period is over.".to_owned(),
        false => format!("complete up to block {height} ({time}); later blocks can add entries."),
    };
    let assurance = format!("Verified against the genesis: {coverage}");
    Ok(Fetched { statement, as_of_ms: whole.at.time_ms, assurance })
}

/// Joins the pages of the statement that the node reports.
fn fetch_reported(
    session: &Session,
    args: &StatementArgs,
    wallet: WalletId,
    unit: &TokenUnit,
    period: &Period,
) -> CliResult<Fetched> {
    let as_of_ms = session.status.time_ms;
    let query = StatementQuery {
        token: TokenRef::Number(unit.id),
        from: args.from.clone(),
        to: args.to.clone(),
        time_zone: args.time_zone.clone(),
        by: Some(period.by),
    };
    let add = |sum: Amount, amount| {
        sum.checked_add(amount).ok_or_else(|| CliError::new("total_too_large", TotalTooLarge))
    };
    let mut whole = session.client.statement(wallet, &query, None)?;
    while let Some(cursor) = whole.next_cursor.take() {
        let mut page = session.client.statement(wallet, &query, Some(&cursor))?;
        whole.entries.append(&mut page.entries);
        whole.hold_entries.append(&mut page.hold_entries);
        whole = Statement {
            total_debits: add(whole.total_debits, page.total_debits)?,
            total_credits: add(whole.total_credits, page.total_credits)?,
            closing_booked: page.closing_booked,
            closing_reserved: page.closing_reserved,
            closing_available: page.closing_available,
            is_final: page.is_final,
            next_cursor: page.next_cursor,
            ..whole
        };
    }
    whole.symbol.clone_from(&unit.symbol);
    Ok(Fetched { statement: whole, as_of_ms, assurance: UNVERIFIED.to_owned() })
}

/// Returns the statement as CSV or as a bank file. A local name stands in for a payee name that is
/// missing, or that the format cannot hold.
fn file(
    session: &Session,
    args: &StatementArgs,
    mut statement: Statement,
    period: &Period,
    as_of_ms: u64,
) -> CliResult<Vec<u8>> {
    let local = |wallet| session.book.wallet_name(wallet).map(str::to_owned);
    let holder = |wallet| (wallet, Holder { account: None, names: Vec::from_iter(local(wallet)) });
    let others = statement.entries.iter().filter_map(JournalEntry::counterparty_wallet);
    let mut known = OffLedger { holders: others.map(holder).collect(), ..OffLedger::default() };
    let Some(format) = args.format else {
        for entry in &mut statement.entries {
            entry.counterparty_name = known.counterparty(entry).names.into_iter().next();
        }
        return Ok(statement.to_csv(&period.zone));
    };
    for token in statement.entries.iter().filter_map(|entry| entry.counterparty_token) {
        known.banks.insert(token, session.proven.token(token)?.symbol);
    }
    let attested = session.client.payee_name(statement.wallet)?.name;
    known.owner.names = attested.into_iter().chain(local(statement.wallet)).collect();
    let file = bank_file(format, args, &statement, &known, as_of_ms).map_err(|error| {
        let hint = match error {
            WriteError::Value { what: "currency", .. } => "name it with --currency, or use --csv",
            _ => "--csv can hold it",
        };
        CliError::new("file", error).hint(hint)
    })?;
    if format == BankFormat::Zengin
        && let unnamed @ 1.. = zengin::statement::count_unnamed(&statement, &known)
    {
        note(&format!(
            "warning: {unnamed} entries have no name, because their wallets have neither a local \
             name nor a payee name in kana or Latin letters"
        ));
    }
    Ok(file)
}

fn bank_file(
    format: BankFormat,
    args: &StatementArgs,
    statement: &Statement,
    known: &OffLedger,
    as_of_ms: u64,
) -> Result<Vec<u8>, WriteError> {
    let created = Timestamp::now();
    let header = MessageHeader { id: &format!("KANJO-{}", created.as_microsecond()), created };
    let camt =
        |report| camt::write(report, header, statement, known, as_of_ms).map(String::into_bytes);
    match format {
        BankFormat::Camt052 => camt(camt::Report::Interim),
        BankFormat::Camt053 => camt(camt::Report::Statement),
        BankFormat::Camt054 => camt(camt::Report::Notification),
        BankFormat::Zengin => {
            let account = args.zengin_account.unwrap_or_default();
            zengin::statement::write(statement, account, known, as_of_ms)
        }
    }
}

fn print_statement(session: &Session, statement: &Statement, period: &Period) {
    let Statement { wallet, symbol, decimals, from, to, time_zone, .. } = statement;
    let amount = |amount: Amount| group_digits(&amount.to_decimal(*decimals));
    let signed = |signed: SignedAmount| group_digits(&signed.to_decimal(*decimals));
    say!("{}", bold(&format!("Statement of {} in {symbol}", session.wallet_label(*wallet))));
    let from = from.as_deref().unwrap_or("the start");
    let to = to.as_deref().unwrap_or("now");
    let by = if statement.by == DateBasis::ValueDate { ", by value date" } else { "" };
    say!("{}", dim(&format!("From {from} to {to}, {time_zone}{by}")));
    let left = |title| (title, Align::Left);
    let right = |title| (title, Align::Right);
    let mut table = Table::new(&[
        left("date"),
        left("kind"),
        left("counterparty"),
        right("debit"),
        right("credit"),
        right("booked"),
        right("held"),
        right("available"),
        left("reference"),
    ]);
    let summary = |kind: &str, totals: [String; 2], balances: [SignedAmount; 3]| {
        let cells = ["", kind, ""].map(str::to_owned).into_iter().chain(totals);
        cells.chain(balances.map(signed))
    };
    let held = statement.opening_reserved.into();
    let opening = [statement.opening_booked, held, statement.opening_available];
    table.row(summary("opening", Default::default(), opening));
    for entry in &statement.entries {
        let on = |side| if entry.direction == side { amount(entry.amount) } else { String::new() };
        let name = entry.counterparty_wallet().and_then(|id| session.book.wallet_name(id));
        let date = match entry.booking_date(&period.zone).to_string() {
            booked if booked == entry.value_date => booked,
            booked => format!("{booked} (value {})", entry.value_date),
        };
        table.row([
            date,
            entry.kind.name().to_owned(),
            name.map_or_else(|| short(&entry.counterparty), str::to_owned),
            on(Side::Debit),
            on(Side::Credit),
            entry.booked.map(signed).unwrap_or_default(),
            entry.reserved.map(amount).unwrap_or_default(),
            entry.balance.map(signed).unwrap_or_default(),
            entry.reference.escape_debug().to_string(),
        ]);
    }
    let totals = [statement.total_debits, statement.total_credits].map(amount);
    let held = statement.closing_reserved.into();
    let closing = [statement.closing_booked, held, statement.closing_available];
    table.row(summary("closing", totals, closing));
    table.print();
    for hold in statement.open_holds() {
        let held = amount(hold.amount);
        let item = hold.item.unwrap_or_default();
        let date = hold.value_date;
        let reference = hold.reference.escape_debug();
        let text = format!("Pending, not booked: {held} held on {date}  {item}  {reference}");
        line(text.trim_end());
    }
}
