//! `kanjo import`: moves a ledger in from CSV files.
//!
//! # Invariants
//! - Nothing is written unless every row passes the checks.
//! - The only state is on the ledger. Each transaction with entries takes an external id, which is
//!   unique for ever, so no run can repeat it. The label of an empty wallet of the sponsor, the
//!   manifest, ties the import's name to the digest of its files.
//! - The final totals are read from the ledger's blocks, not counted while sending.

mod batch;
mod check;
mod looks;
mod plan;
mod source;
mod table;
mod writer;

use crate::books::{books_of, signers_for};
use check::Checker;
use clap::{ArgGroup, Args};
use jiff::tz::TimeZone;
use kanjo_api::accounts::{AccountQuery, LabelView};
use kanjo_cli_kit::args::parse_amount_or_zero;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::draft::DraftSeries;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::keyring::{Keyring, parties};
use kanjo_cli_kit::output::format::{per_second, seconds};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, group_digits, grouped, red};
use kanjo_cli_kit::roles::holders;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::SignArgs;
use kanjo_client::Optional as _;
use kanjo_table::Unit;
use kanjo_types::hash::{TAG_ITEM, digest_of};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::Role;
use kanjo_types::record::{self, RowKey};
use kanjo_types::{Operation, SignedAmount, WalletId};
use plan::{Plan, Presence, number_from};
use serde_json::json;
use source::{FileArgs, Source, is_valid, net, signed};
use std::path::{Path, PathBuf};
use std::time::Instant;
use table::{Problems, Sample};
use writer::Totals;

/// Number of categories that one transaction defines.
const DEFINITIONS_MAX: usize = 4_096;

/// The arguments that name what is imported.
const INPUTS: [&str; 5] = ["dir", "categories", "customers", "balances", "entries"];
/// The arguments that only an import of CSV files has.
const CSV_ARGUMENTS: [&str; 8] =
    ["token", "FileArgs", "control_count", "control_sum", "name", "signers", "draft", "Options"];

/// Options of `kanjo import`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").required(true).multiple(true).args(INPUTS))]
#[command(after_help = "Example:\n  \
    kanjo import --token JPY --customers customers.csv --balances balances.csv --dry-run\n  \
    kanjo import --token JPY --customers customers.csv --balances balances.csv \\\n    \
    --control-count 120000 --control-sum 8451200300\n  \
    kanjo import ./moved\n\n\
    Files are CSV with a header. A positive amount is a credit, and a negative one a debit.\n\
    Nothing is written if any row is bad. To resume, repeat the command.\n\
    The issuer and the accountant sign. A credential needs the scopes 'submit' and 'read-all';\n\
    with 'replicate', the import is faster. An operator signs the import of an export.")]
pub struct ImportArgs {
    /// A directory that 'kanjo export' has written, to load into a ledger that is new and empty.
    #[arg(conflicts_with_all = CSV_ARGUMENTS)]
    dir: Option<PathBuf>,
    /// Where to list the ids that change with DIR. Default: DIR/new-ids.csv.
    #[arg(long, value_name = "FILE", requires = "dir")]
    ids: Option<PathBuf>,
    /// The token of the CSV files, by symbol or number. Its books must be open.
    #[arg(long, value_name = "SYMBOL", required_unless_present = "dir")]
    token: Option<String>,
    #[command(flatten)]
    files: FileArgs,
    /// The number of accounts in the files, according to the old ledger.
    #[arg(long, value_name = "N", required_unless_present_any = ["dry_run", "dir"])]
    control_count: Option<u64>,
    /// The sum of their balances according to the old ledger: the credits less the debits.
    #[arg(
        long,
        value_name = "AMOUNT",
        required_unless_present_any = ["dry_run", "dir"],
        allow_negative_numbers = true
    )]
    control_sum: Option<String>,
    /// Show the first rows as they are understood, list all that are bad, and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// A name for a further import into the same token, with other rows.
    #[arg(long)]
    name: Option<String>,
    /// The customers' sponsor, such as the user of a Wallets Manager; repeat to add signers.
    /// Customers without a public key get the sponsor's. Default: the issuer.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    /// Signing key, by name or path; can be repeated. Default: those of the home directory.
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
    /// Write the transactions as unsigned drafts to the new directory DIR. Once they are signed and
    /// submitted, repeat the command to compare the ledger with the control totals.
    #[arg(long, value_name = "DIR")]
    draft: Option<PathBuf>,
    #[command(flatten)]
    csv: kanjo_table::Options,
}

/// Returns whether the token's issuer or accountant signed a transaction that both created a wallet
/// and gave it its external id.
fn is_signed_for_token(plan: &Plan, wallet: WalletId, id: &str) -> CliResult<bool> {
    let created = plan.client.record(record::Table::Wallets, RowKey::wallet(wallet)).optional()?;
    let Some(created) = created else { return Ok(false) };
    let Some(view) = plan.client.transaction(created.transaction_id).optional()? else {
        return Ok(false);
    };
    let body = view.transaction.body;
    let mut signers = vec![body.author];
    let mut is_labelled = false;
    for operation in body.operations {
        match operation {
            Operation::Parties { users } => signers.extend(users),
            Operation::Label { target, external_id, .. } => {
                is_labelled |=
                    target == LabelTarget::Wallet(wallet) && external_id.as_deref() == Some(id);
            }
            _ => {}
        }
    }
    let holds = |role| holders(&plan.token, role).users.iter().any(|user| signers.contains(user));
    Ok(is_labelled && (holds(Role::Issuer) || holds(Role::Accountant)))
}

/// Returns the label of the sponsor's manifest, or else that of another sponsor's. Anybody can take
/// the external id, so another's counts only if a role holder signed it.
fn find_manifest(plan: &Plan, id: &str) -> CliResult<Option<LabelView>> {
    for namespace in [Some(plan.sponsor), None] {
        let external_id = Some(id.to_owned());
        let mut query = AccountQuery { external_id, namespace, ..AccountQuery::default() };
        loop {
            let page = plan.client.wallets(&query)?;
            for wallet in page.wallets {
                let Some(label) = wallet.label else { continue };
                if label.namespace == plan.sponsor
                    || (label.namespace == wallet.owner
                        && is_signed_for_token(plan, wallet.id, id)?)
                {
                    return Ok(Some(label));
                }
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                break;
            }
        }
    }
    Ok(None)
}

/// Returns the operations that create the manifest; none if an earlier run has.
fn manifest(session: &Session, plan: &Plan, name: Option<&String>) -> CliResult<Vec<Operation>> {
    let name = name.map(|name| format!(":{name}")).unwrap_or_default();
    let external_id = format!("import:{}{name}", plan.token.symbol);
    let digest = plan.digest().to_string();
    let another = "for other rows, choose another name with --name NAME";
    match find_manifest(plan, &external_id)? {
        Some(it) if it.namespace != plan.sponsor => {
            let user = session.user_label(it.namespace);
            Err(CliError::new("import_exists", format!("{user} has begun {external_id}"))
                .hint(format!("resume it with --as {user}; {another}")))
        }
        Some(it) if it.metadata.get("digest") != Some(&digest) => {
            Err(CliError::new("import_changed", format!("{external_id} was begun with other rows"))
                .hint(format!("resume it with the files as they were; {another}")))
        }
        Some(_) => Ok(Vec::new()),
        None => {
            let owner = plan.sponsor;
            let number = number_from(digest_of(TAG_ITEM, &external_id));
            let label = Operation::Label {
                target: LabelTarget::Wallet(WalletId::derive(plan.chain, owner, number)),
                external_id: Some(external_id),
                category: None,
                metadata: [("digest".to_owned(), digest)].into(),
            };
            if !is_valid(label.clone()) {
                return Err(CliError::usage("--name is too long, or not printable"));
            }
            Ok(vec![Operation::CreateWallet { owner, number }, label])
        }
    }
}

/// Reads the files, and finds the users who sign.
fn prepare(
    ctx: &Context,
    session: &Session,
    args: &ImportArgs,
    problems: &mut Problems,
) -> CliResult<Plan> {
    let token = session.token(args.token.as_deref().unwrap_or_default())?;
    let books = books_of(session, token.id)?;
    let time_zone = TimeZone::posix(&books.time_zone);
    let time_zone = time_zone.map_err(|error| CliError::new("bad_response", error))?;
    let unit = Unit { currency: token.symbol.clone(), decimals: token.decimals, time_zone };
    let source = Source::read(&args.files, &unit, &args.csv, problems)?;
    let sign =
        SignArgs { keys: args.keys.clone(), draft: args.draft.clone(), ..SignArgs::default() };
    let roles = [Role::Issuer, Role::Accountant];
    let signers = signers_for(ctx, session, &token, &roles, &args.signers, &sign)?;
    Plan::new(session, token, books, signers, source)
}

/// Runs `kanjo import`.
pub fn import(ctx: &Context, args: &ImportArgs) -> CliResult {
    if let Some(dir) = &args.dir {
        return crate::carry::import(ctx, dir, &args.keys, args.ids.clone(), args.dry_run);
    }
    let session = ctx.session()?;
    let started = Instant::now();
    let mut problems = Problems::default();
    let mut plan = prepare(ctx, &session, args, &mut problems)?;
    let source = &plan.source;
    let decimals = plan.token.decimals;
    let accounts = source.accounts.len() as u64;
    let entries = source.entries.len() as u64;
    let files = Totals { accounts, entries, sum: signed(net(&source.entries)) };
    let control_sum = args.control_sum.as_deref().map(|text| {
        let sum = SignedAmount::from(parse_amount_or_zero(
            text.strip_prefix('-').unwrap_or(text),
            decimals,
        )?);
        Ok::<_, CliError>(if text.starts_with('-') { sum.negated() } else { sum })
    });
    let accounts = args.control_count.unwrap_or(accounts);
    let sum = control_sum.transpose()?;
    let control = Totals { accounts, entries, sum: sum.unwrap_or(files.sum) };
    // Rows that cannot be read are missing from the totals.
    if problems.is_empty() && control != files {
        let text =
            |it: Totals| format!("{} accounts and {}", it.accounts, it.sum.to_decimal(decimals));
        problems.add(
            None,
            format!("the control totals are {}, but the files have {}", text(control), text(files)),
        );
    }
    let setup = manifest(&session, &plan, args.name.as_ref())?;
    let mut keyring = match args.draft {
        Some(_) => Keyring::for_drafts(&session),
        None => Keyring::new(ctx, &session, &args.keys)?,
    };
    keyring.require(&session, &plan.signers)?;
    plan.resolve(&session, &mut problems)?;
    Checker { session: &session, plan: &mut plan, keyring: &mut keyring, problems: &mut problems }
        .check()?;
    if args.dry_run || !problems.is_empty() {
        return report_check(ctx, &plan, files, &mut problems);
    }
    let preparations = preparations(&plan, &setup);
    if let Some(path) = &args.draft
        && write_drafts(ctx, &session, &plan, &keyring, &preparations, path)?
    {
        return Ok(());
    }
    keyring.unlock(ctx)?;
    let write = || {
        preparations.into_iter().try_for_each(|it| writer::send(&plan, &keyring, it).map(drop))?;
        writer::write_all(&plan, &keyring)
    };
    let ledger = write()
        .map_err(|error| error.hint("remove the cause, and repeat the command to resume"))?;
    report_result(ctx, &plan, control, ledger, started)
}

/// Returns the transactions that define the files' categories and create the manifest.
fn preparations(plan: &Plan, manifest: &[Operation]) -> Vec<Vec<Operation>> {
    let definitions = plan.definitions();
    let transactions = definitions.chunks(DEFINITIONS_MAX).chain([manifest]);
    let declared = |operations: &[Operation]| {
        let parties = parties(plan.sponsor, plan.signers.iter().copied());
        parties.into_iter().chain(operations.to_vec()).collect()
    };
    transactions.filter(|it| !it.is_empty()).map(declared).collect()
}

/// Writes the transactions that are missing as drafts. Returns `false` if there are none.
fn write_drafts(
    ctx: &Context,
    session: &Session,
    plan: &Plan,
    keyring: &Keyring,
    preparations: &[Vec<Operation>],
    path: &Path,
) -> CliResult<bool> {
    let batches = plan.batches.iter().filter(|batch| !plan.is_written(batch));
    let batches = batches.map(|batch| plan.operations(batch)).filter(|it| !it.is_empty());
    let mut missing = preparations.iter().cloned().chain(batches).peekable();
    if missing.peek().is_none() {
        return Ok(false);
    }
    let mut drafts = DraftSeries::new(path, usize::MAX)?;
    missing.try_for_each(|it| drafts.add(session, keyring.draft(plan.sponsor, it)?))?;
    ctx.output(&json!({ "draft": path }), || {
        say!("Every row is good. Wrote the drafts to {}.", path.display());
        ctx.suggest(&format!("tx sign {} --key KEY (by each signer)", path.display()));
    })?;
    Ok(true)
}

/// Returns the number of customers to create, and of the transactions that earlier runs wrote.
fn counts(plan: &Plan) -> (usize, usize) {
    let new = plan.targets.iter().filter(|it| it.presence == Presence::New).count();
    (new, plan.written.iter().flatten().count())
}

fn print_sample(Sample { file, header_line, columns, rows }: &Sample) {
    say!("{}", dim(&format!("{file}, whose header is on line {header_line}, starts with:")));
    let titles = columns.iter().map(|name| (*name, Align::Left));
    let titles: Vec<_> = [("line", Align::Right)].into_iter().chain(titles).collect();
    let mut table = Table::new(&titles).indented(2);
    for row in rows {
        table.row([row.line.to_string()].into_iter().chain(row.cells.iter().cloned()));
    }
    table.print();
}

fn report_check(ctx: &Context, plan: &Plan, files: Totals, problems: &mut Problems) -> CliResult {
    let problems = problems.sorted();
    let (new, written) = counts(plan);
    let json = json!({
        "ok": problems.is_empty(), "problems": problems, "files": files, "new_customers": new,
        "written_earlier": written, "samples": plan.source.samples,
    });
    ctx.output(&json, || {
        plan.source.samples.iter().for_each(print_sample);
        for it in &problems {
            let place = it.file.zip(it.line).map(|(file, line)| format!("{file}:{line}: "));
            say!("{}{}", place.unwrap_or_default(), it.reason);
        }
        if problems.is_empty() {
            say!("{} {}", green("✓"), bold("Dry run: every row is good. Nothing was written."));
            say!("  accounts  {} ({} new)", grouped(files.accounts), grouped(new as u64));
            say!("  entries   {}", grouped(files.entries));
            say!("  sum       {}", group_digits(&files.sum.to_decimal(plan.token.decimals)));
        }
    })?;
    let code = if ctx.json { ALREADY_REPORTED } else { "bad_rows" };
    let error =
        CliError::new(code, format!("problems found: {}. Nothing was written.", problems.len()));
    if problems.is_empty() { Ok(()) } else { Err(error) }
}

fn report_result(
    ctx: &Context,
    plan: &Plan,
    control: Totals,
    ledger: Totals,
    started: Instant,
) -> CliResult {
    let is_ok = control == ledger;
    let (new, written) = counts(plan);
    let took = started.elapsed();
    let rate = per_second(new as u64, took);
    let json = json!({
        "ok": is_ok, "control": control, "ledger": ledger, "new_customers": new,
        "written_earlier": written, "seconds": seconds(took), "customers_per_second": rate,
    });
    ctx.output(&json, || {
        let (mark, verdict) =
            if is_ok { (green("✓"), "matches") } else { (red("✗"), "differs from") };
        say!("{mark} {}", bold(&format!("Imported. The ledger {verdict} the control totals.")));
        let [accounts, entries, sum] = ["accounts", "entries", "sum"].map(|it| (it, Align::Right));
        let mut table = Table::new(&[("", Align::Left), accounts, entries, sum]).indented(2);
        for (name, it) in [("control", control), ("ledger", ledger)] {
            let sum = group_digits(&it.sum.to_decimal(plan.token.decimals));
            table.row([name.to_owned(), grouped(it.accounts), grouped(it.entries), sum]);
        }
        table.print();
        if written > 0 {
            say!(
                "  Written earlier and not repeated: {written} of {} transactions.",
                plan.batches.len()
            );
        }
        let new = grouped(new as u64);
        let took = seconds(took);
        say!("  {}", dim(&format!("{new} new customers in {took} s, {} a second", grouped(rate))));
    })?;
    let code = if ctx.json { ALREADY_REPORTED } else { "not_reconciled" };
    if is_ok {
        Ok(())
    } else {
        Err(CliError::new(code, "the ledger differs from the control totals"))
    }
}
