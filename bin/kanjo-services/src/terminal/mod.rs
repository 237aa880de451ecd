//! `kanjo terminal`: runs and controls a bank's netting terminal, which records bilaterally signed
//! obligations with other banks.

mod files;
mod ring;

use clap::{Args, Subcommand, ValueEnum};
use files::{ExportArgs, ImportArgs, ListArgs, export, import, list};
use kanjo_cli_commands::accounts::key::save_key;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{
    Align, Table, bold, dim, green, grouped, note, parse_duration, red, utc,
};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::log_to_stderr;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::api::TokenRef;
use kanjo_client::keys::KeyFile;
use kanjo_client::now_ms;
use kanjo_runtime::settings::ConfigArg;
use kanjo_terminal::config::{self, Arrangement, LedgerConfig, PeerInfo, SetupError};
use kanjo_terminal::control::{
    self, BilateralPosition, ControlError, Instruction, Request, Response, send_request,
};
use kanjo_terminal::interbank::InterbankStatus;
use kanjo_terminal::limits::{PreferenceChange, PreferencesFile};
use kanjo_terminal::rings::JoinPolicy;
use kanjo_terminal::service;
use kanjo_types::Amount;
use kanjo_types::netting::NettingTimeouts;
use kanjo_types::signature::KeyKind;
use ring::{RingArgs, print_ring_status, ring};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Run or control a bank's netting terminal, which holds obligations signed by both banks.
#[derive(Debug, Subcommand)]
pub enum TerminalCommand {
    /// Create a terminal's directory, its keys, and a public card for the other banks.
    #[command(
        after_help = "Example:\n  kanjo terminal new --data ./asa --name Asa --address 127.0.0.1:9101\n\n\
        DIR/card.json is public: send it to whoever writes the arrangement. Keep\n\
        DIR/terminal.key secret."
    )]
    New(NewArgs),
    /// Combine several banks' cards into an arrangement, their shared configuration.
    #[command(
        after_help = "Examples:\n  kanjo terminal arrange --name yen --currency JPY \\\n    \
        asa/card.json botan/card.json cha/card.json > arrangement.json\n  \
        kanjo terminal arrange --name yen --token JPY */card.json > arrangement.json\n\n\
        Every bank saves the same file as arrangement.json in its terminal's directory. With\n\
        --token, the banks settle their obligations on the ledger; the token's issuer must then\n\
        run 'kanjo netting create arrangement.json'."
    )]
    Arrange(ArrangeArgs),
    /// Run a terminal.
    #[command(after_help = "Example:\n  kanjo terminal run --data ./asa\n\n\
        The terminal connects to those of the other banks, countersigns their obligations and\n\
        has them countersign its own. Unsigned obligations are resent, even after a restart.\n\n\
        After the loss of a disk, run it with a backup, or with only terminal.key and\n\
        arrangement.json. It recovers its balance from the ledger, and its obligations from the\n\
        other banks.")]
    Run(RunArgs),
    /// Record an obligation to another bank.
    #[command(
        after_help = "Example:\n  kanjo terminal owe --data ./asa Botan 1500 --reference INV-7\n\n\
        The command is idempotent: each reference is recorded once per bank. Without\n\
        --reference, a reference is generated and printed; pass it if you retry the command."
    )]
    Owe(OweArgs),
    /// Record the obligations in a CSV, ISO 20022 pacs.008 or pacs.009 file.
    #[command(after_help = "Examples:\n  kanjo terminal import --data ./asa payments.csv\n  \
        kanjo terminal import --data ./asa --dry-run pacs008.xml\n\n\
        The CSV columns are to, amount and reference, and optionally currency and date. An ISO\n\
        20022 payment is owed by its instructing agent to its instructed agent. A payment with a\n\
        future date is held until then. A file is imported completely or not at all, and one\n\
        that repeats a recorded payment is refused.")]
    Import(ImportArgs),
    /// List this bank's obligations, and show which are held, signed or settled.
    #[command(after_help = "Example:\n  kanjo terminal list --data ./asa --only unsettled")]
    List(ListArgs),
    /// Write the obligations of this bank to standard output.
    #[command(after_help = "Examples:\n  kanjo terminal export --data ./asa > obligations.csv\n  \
        kanjo terminal export --data ./asa --format pacs009 --only settled > settled.xml\n\n\
        A pacs.009 message contains only obligations that both banks have signed.")]
    Export(ExportArgs),
    /// Deposit funds from the bank's ledger wallet into the netting.
    #[command(after_help = "Example:\n  kanjo terminal pay-in --data ./asa 100000\n\n\
        'kanjo terminal status' shows the wallet. Deposit at least the bank's expected net\n\
        obligation.")]
    PayIn(MoneyArgs),
    /// Withdraw funds from the netting into the bank's ledger wallet.
    #[command(after_help = "Example:\n  kanjo terminal pay-out --data ./asa 100000")]
    PayOut(MoneyArgs),
    /// Store the key of the bank's ledger user, so that other commands can sign for it.
    #[command(after_help = "Example:\n  kanjo terminal key --data ./asa asa\n  \
        kanjo pay WALLET treasury 100000 --token JPY\n\n\
        'kanjo terminal status' shows the wallet. The key also signs the bank's obligations, so\n\
        protect it like terminal.key.")]
    Key(KeyArgs),
    /// Open a netting round, in which all banks with running terminals settle their obligations.
    #[command(after_help = "Example:\n  kanjo terminal net --data ./asa\n\n\
        'kanjo terminal status' shows the result.")]
    Net(TerminalDirArgs),
    /// Limit this bank's net payment per round, to one bank or in total.
    #[command(after_help = "Examples:\n  kanjo terminal limit --data ./asa 500000\n  \
        kanjo terminal limit --data ./asa 100000 --to Botan\n  \
        kanjo terminal limit --data ./asa none --to Botan\n\n\
        Obligations above the limit remain outstanding until incoming payments offset them. The\n\
        other banks can see that a limit exists and which bank it applies to, but not its\n\
        amount.")]
    Limit(LimitArgs),
    /// Set the priority of payments to a bank, for rounds in which this bank cannot pay everything.
    #[command(after_help = "Example:\n  kanjo terminal priority --data ./asa Botan 5")]
    Priority(PriorityArgs),
    /// Net by passing a message around all banks. Needs no ledger and settles nothing.
    ///
    /// Each bank subtracts its position from the amount that the previous bank pays it, and pays
    /// the result to the next bank. Without a mask, the next bank learns this bank's position. With
    /// a mask, its two neighbours can learn it by colluding. See docs/concepts/netting.md.
    #[command(after_help = "Examples:\n  kanjo terminal ring --data ./asa\n  \
        kanjo terminal ring --data ./asa --plain Asa Botan Cha\n\n\
        The other terminals must run with --ring, or with --ring=any for an unmasked ring.\n\
        Alternatively, give each bank only its successor, and run the starting bank's command\n\
        last:\n  \
        kanjo terminal ring --data ./botan --id 7 --next Cha\n  \
        kanjo terminal ring --data ./cha --id 7 --next Asa\n  \
        kanjo terminal ring --data ./asa --id 7 --next Botan --begin")]
    Ring(RingArgs),
    /// Show this bank's net position and its position against each other bank.
    #[command(after_help = "Example:\n  kanjo terminal status --data ./asa")]
    Status(TerminalDirArgs),
}

/// The option that selects a terminal.
#[derive(Debug, Args)]
pub struct TerminalDirArgs {
    /// Directory of the terminal.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

/// Options of `kanjo terminal new`.
#[derive(Debug, Args)]
pub struct NewArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// The bank's name.
    #[arg(long)]
    name: String,
    /// The bank's business identifier code (BIC, ISO 9362), by which ISO 20022 files name it.
    #[arg(long)]
    bic: Option<String>,
    /// A clearing system member id by which ISO 20022 files name the bank, such as 0005 or
    /// JPZGN:0005. Can be repeated.
    #[arg(long = "member-id", value_name = "[SYSTEM:]ID")]
    member_ids: Vec<String>,
    /// Address at which other terminals reach this one.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9101")]
    address: String,
}

/// Options of `kanjo terminal arrange`.
#[derive(Debug, Args)]
pub struct ArrangeArgs {
    /// Name of the arrangement. A different name starts a separate set of accounts.
    #[arg(long)]
    name: String,
    /// ISO 4217 currency code. Defaults to the token's symbol with --token.
    #[arg(long, value_name = "CODE", required_unless_present = "token")]
    currency: Option<String>,
    /// Decimal places of the currency. Taken from the token with --token.
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with = "token",
        value_parser = clap::value_parser!(u8).range(0..=18))]
    decimals: u8,
    /// The IANA time zone in which settlement dates begin, such as Asia/Tokyo. Default: UTC.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Settle on the ledger, in this token.
    #[arg(long, value_name = "SYMBOL")]
    token: Option<String>,
    /// Timeout for each phase of a round: declaring obligations, and proving the ability to pay.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "10s")]
    phase: Duration,
    /// Timeout for a whole round. The next one can open as soon as it has ended.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "2m")]
    round: Duration,
    /// The banks' cards.
    #[arg(required = true, value_name = "CARD", num_args = 2..)]
    cards: Vec<PathBuf>,
}

/// The kinds of ring that a terminal joins when another bank starts one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum RingParticipation {
    /// Only masked rings.
    Masked,
    /// Masked and unmasked rings.
    Any,
}

/// Options of `kanjo terminal run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// Listen address. Default: the address on the terminal's card.
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Join rings that other banks start with 'kanjo terminal ring'. In a masked ring, two
    /// colluding neighbours can learn this bank's position; in an unmasked ring, the next bank
    /// learns it.
    #[arg(long, value_name = "MODE", value_enum, num_args = 0..=1, require_equals = true,
        default_missing_value = "masked")]
    ring: Option<RingParticipation>,
    /// The bank's deposit token. The terminal then records what the bank owes for its customers'
    /// payments to other banks, and confirms what rounds have paid to it. The terminal's user
    /// must own the bank's settlement wallets, or hold a role of the token.
    #[arg(long, value_name = "SYMBOL")]
    deposit_token: Option<TokenRef>,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the terminal as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Options of `kanjo terminal limit`.
#[derive(Debug, Args)]
pub struct LimitArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// The limit, such as 1250.50, or 'none' to remove it.
    limit: String,
    /// Limit only payments to this bank (name or business identifier code). Default: the total to
    /// all banks.
    #[arg(long, value_name = "BANK")]
    to: Option<String>,
    /// Apply even if a round is in progress. The bank then drops out of that round.
    #[arg(long)]
    now: bool,
}

/// Options of `kanjo terminal priority`.
#[derive(Debug, Args)]
pub struct PriorityArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// Name or business identifier code of the other bank.
    to: String,
    /// Payments with higher priority are deferred last. Banks without a priority have 0.
    priority: u8,
    /// Apply even if a round is in progress.
    #[arg(long)]
    now: bool,
}

/// Options of `kanjo terminal owe`.
#[derive(Debug, Args)]
pub struct OweArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// Name or business identifier code of the other bank.
    to: String,
    /// Amount, such as 12.50.
    amount: String,
    /// Payment reference, at most 140 bytes. Generated if omitted.
    #[arg(long)]
    reference: Option<String>,
}

/// Options of `kanjo terminal pay-in` and `pay-out`.
#[derive(Debug, Args)]
pub struct MoneyArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// Amount, such as 12.50.
    amount: String,
    /// Proceed even if a round is in progress. The bank then drops out of that round.
    #[arg(long)]
    now: bool,
}

/// Runs `kanjo terminal`.
pub fn terminal(ctx: &Context, command: &TerminalCommand) -> CliResult {
    match command {
        TerminalCommand::New(args) => new(ctx, args),
        TerminalCommand::Arrange(args) => arrange(ctx, args),
        TerminalCommand::Run(args) => run(ctx, args),
        TerminalCommand::Owe(args) => owe(ctx, args),
        TerminalCommand::Import(args) => import(ctx, args),
        TerminalCommand::List(args) => list(ctx, args),
        TerminalCommand::Export(args) => export(ctx, args),
        TerminalCommand::PayIn(args) => pay(ctx, args, Request::PayIn),
        TerminalCommand::PayOut(args) => pay(ctx, args, Request::PayOut),
        TerminalCommand::Key(args) => store_key(ctx, args),
        TerminalCommand::Net(args) => net(ctx, &args.data),
        TerminalCommand::Limit(args) => limit(ctx, args),
        TerminalCommand::Priority(args) => {
            let preference = PreferenceChange::Priority(args.to.clone(), args.priority);
            set_preference(ctx, &args.at.data, preference, args.now)
        }
        TerminalCommand::Ring(args) => ring(ctx, args),
        TerminalCommand::Status(args) => status(ctx, &args.data),
    }
}

fn setup_error(error: SetupError) -> CliError {
    CliError::new("terminal", error)
}

fn load_arrangement(dir: &Path) -> CliResult<Arrangement> {
    Arrangement::read(dir).map_err(setup_error)
}

/// Options of `kanjo terminal key`.
#[derive(Debug, Args)]
pub struct KeyArgs {
    #[command(flatten)]
    at: TerminalDirArgs,
    /// Local name of the key.
    name: String,
    /// Store the key unencrypted.
    #[arg(long)]
    no_passphrase: bool,
}

fn store_key(ctx: &Context, KeyArgs { at, name, no_passphrase }: &KeyArgs) -> CliResult {
    let seed = config::secret(&at.data).map_err(setup_error)?.signing_seed();
    let (key, path) = save_key(ctx, name, *no_passphrase, |protection| {
        KeyFile::from_seed(name, KeyKind::Ed25519, &seed, protection)
    })?;
    ctx.output(&json!({ "name": name, "public_key": key.public(), "path": path }), || {
        say!("{} stored the bank's key as {}", green("✓"), bold(name));
        say!("  file   {}", path.display());
    })
}

fn new(ctx: &Context, args: &NewArgs) -> CliResult {
    let NewArgs { at, name, bic, member_ids, address } = args;
    let card = config::create(&at.data, name, bic.clone(), address).map_err(setup_error)?;
    let card = PeerInfo { member_ids: member_ids.clone(), ..card };
    let path = at.data.join("card.json");
    config::write_json(&path, &card).map_err(setup_error)?;
    if ctx.json {
        print_json(&json!(card));
        return Ok(());
    }
    say!("{} created the terminal of {}", green("✓"), bold(name));
    say!("  card   {}", path.display());
    say!("  {}", dim("Next: kanjo terminal arrange, with the cards of all banks."));
    Ok(())
}

fn arrange(ctx: &Context, args: &ArrangeArgs) -> CliResult {
    let read = |path: &PathBuf| config::read_json::<PeerInfo>(path).map_err(setup_error);
    let banks = args.cards.iter().map(read).collect::<CliResult<Vec<PeerInfo>>>()?;
    let name = args.name.clone();
    let currency = args.currency.clone().unwrap_or_default();
    let decimals = args.decimals;
    let time_zone = args.time_zone.clone();
    let mut all = Arrangement { name, currency, decimals, time_zone, ledger: None, banks };
    if let Some(symbol) = &args.token {
        let session = ctx.session()?;
        let token = session.token(symbol)?;
        let gathering_ms = millis(args.phase);
        let proving_ms = millis(args.phase);
        let timeouts = NettingTimeouts { gathering_ms, proving_ms, round_ms: millis(args.round) };
        all.ledger = Some(LedgerConfig { chain: session.status.chain, token: token.id, timeouts });
        all.decimals = token.decimals;
        if args.currency.is_none() {
            all.currency = token.symbol.clone();
        }
    }
    all.check().map_err(setup_error)?;
    let text = serde_json::to_string_pretty(&all).map_err(|error| CliError::new("json", error))?;
    say!("{text}");
    if let Some(ledger) = all.ledger.filter(|_| !ctx.json) {
        for bank in &all.banks {
            note(&format!("{} acts as the user {}", bank.name, ledger.user(&bank.signing_key)));
        }
    }
    Ok(())
}

fn run(ctx: &Context, args: &RunArgs) -> CliResult {
    log_to_stderr();
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("kanjo-terminal")
        .enable_all()
        .build()
        .map_err(|error| CliError::new("start", error))?;
    runtime.block_on(async {
        let node = ctx.client()?;
        let started = service::start(&args.at.data, args.listen.as_deref(), Some(node)).await;
        let running = started.map_err(|error| CliError::new("start", error))?;
        if let Some(token) = &args.deposit_token {
            let why = "--deposit-token needs an arrangement that settles on a ledger";
            let rounds = running.service.rounds().ok_or_else(|| CliError::usage(why))?;
            rounds.set_deposit_token(token.clone());
        }
        match args.ring {
            Some(RingParticipation::Masked) => running.service.join_rings(JoinPolicy::Masked),
            Some(RingParticipation::Any) => running.service.join_rings(JoinPolicy::Any),
            None => {}
        }
        let address = running.address();
        let all = running.service.arrangement();
        let name = all.name_of(running.service.me());
        if ctx.json {
            print_json(&json!({ "bank": name, "address": address.to_string() }));
        } else {
            say!("Terminal of {} on {address}, one of {} banks", bold(&name), all.banks.len());
            say!("  {}", dim("Ctrl-C stops it without losing data."));
        }
        shutdown.requested().await;
        running.stop().await;
        Ok(())
    })
}

/// Sends a request to the running terminal. Refusals and unknown outcomes are returned as errors.
fn call_terminal(dir: &Path, all: &Arrangement, request: &Request) -> CliResult<Response> {
    match send_request(dir, all.roster().id(), request) {
        Ok(Response::Refused(why)) => Err(CliError::new("refused", why)),
        Ok(Response::OutcomeUnknown(why)) => Err(CliError::new("outcome_unknown", why)),
        Ok(answer) => Ok(answer),
        Err(error @ ControlError::NotRunning(_)) => Err(CliError::new("terminal", error)
            .hint(format!("start it: kanjo terminal run --data {}", dir.display()))),
        Err(error @ ControlError::NoResponse(_)) => Err(CliError::new("no_response", error)),
        Err(error @ ControlError::NotSent(_)) => Err(CliError::new("terminal", error)),
    }
}

fn record_obligations(dir: &Path, all: &Arrangement, owed: Vec<Instruction>) -> CliResult {
    let answer = call_terminal(dir, all, &Request::Owe(owed)).map_err(|fail| {
        if !matches!(fail.code.as_str(), "outcome_unknown" | "no_response") {
            return fail;
        }
        fail.hint(format!(
            "it may have been recorded: check with 'kanjo terminal export --data {}', and \
                retry only with the same references",
            dir.display()
        ))
    })?;
    match answer {
        Response::Done(_) => Ok(()),
        _ => Err(CliError::new("terminal", "unexpected response from the terminal")),
    }
}

fn obligations(count: u64) -> String {
    if count == 1 { "1 obligation".to_owned() } else { format!("{} obligations", grouped(count)) }
}

/// Generates a unique reference from the date and random digits.
fn new_reference() -> CliResult<String> {
    let mut random = [0u8; 6];
    getrandom::fill(&mut random).map_err(|error| CliError::new("randomness", error))?;
    let day: String = utc(now_ms()).chars().take(10).collect();
    Ok(format!("{day}-{}", hex::encode(random)))
}

fn parse_units(text: &str, all: &Arrangement) -> CliResult<u64> {
    let amount = Amount::parse_decimal(text, all.decimals).map_err(CliError::usage)?;
    u64::try_from(amount.0)
        .map_err(|_| CliError::usage(format!("{text} exceeds the maximum amount")))
}

fn owe(ctx: &Context, args: &OweArgs) -> CliResult {
    let all = load_arrangement(&args.at.data)?;
    let amount = parse_units(&args.amount, &all)?;
    let reference = match &args.reference {
        Some(reference) => reference.clone(),
        None => {
            let generated = new_reference()?;
            // Print the reference before sending: the user needs it to retry if no response
            // arrives.
            note(&format!(
                "Generated reference {generated}: to retry, add --reference {generated}"
            ));
            generated
        }
    };
    let owed =
        Instruction { to: args.to.clone(), amount, reference: reference.clone(), date: None };
    record_obligations(&args.at.data, &all, vec![owed])?;
    ctx.output(&json!({ "obligations": 1, "reference": reference }), || {
        say!("{} 1 obligation recorded, awaiting countersignature", green("✓"));
    })
}

fn pay(ctx: &Context, args: &MoneyArgs, request: fn(u64, bool) -> Request) -> CliResult {
    let all = load_arrangement(&args.at.data)?;
    let amount = parse_units(&args.amount, &all)?;
    call_terminal(&args.at.data, &all, &request(amount, args.now))?;
    ctx.output(&json!({ "amount_minor": amount.to_string() }), || {
        say!("{} {} {}, final on the ledger", green("✓"), args.amount, all.currency);
    })
}

fn net(ctx: &Context, dir: &Path) -> CliResult {
    let all = load_arrangement(dir)?;
    call_terminal(dir, &all, &Request::OpenRound)?;
    ctx.output(&json!({ "opened": true }), || {
        say!("{} round opened", green("✓"));
        say!("  {}", dim("'kanjo terminal status' shows the result."));
    })
}

fn limit(ctx: &Context, args: &LimitArgs) -> CliResult {
    let all = load_arrangement(&args.at.data)?;
    let most = match args.limit.as_str() {
        "none" => None,
        most => Some(parse_units(most, &all)?),
    };
    set_preference(ctx, &args.at.data, PreferenceChange::Limit(args.to.clone(), most), args.now)
}

fn set_preference(ctx: &Context, dir: &Path, preference: PreferenceChange, now: bool) -> CliResult {
    let all = load_arrangement(dir)?;
    call_terminal(dir, &all, &Request::SetPreference(preference, now))?;
    ctx.output(&json!({ "saved": true }), || {
        say!("{} saved; applies from the next round", green("✓"))
    })
}

/// Formats a signed amount in whole units of the currency.
fn signed(amount: i128, all: &Arrangement) -> String {
    let sign = if amount < 0 { "−" } else { "" };
    format!("{sign}{}", Amount(amount.unsigned_abs()).to_decimal(all.decimals))
}

fn print_preferences(preferences: &PreferencesFile, all: &Arrangement) {
    let amount = |most: u64| signed(most.into(), all);
    if let Some(most) = preferences.multilateral {
        say!("  net limit per round to all banks: {}", amount(most));
    }
    for (bank, most) in &preferences.bilateral {
        say!("  net limit per round to {bank}: {}", amount(*most));
    }
    for (bank, priority) in &preferences.priorities {
        say!("  payments to {bank} have priority {priority}");
    }
}

/// Returns the amount that the bank lacks if everything that is signed settles.
fn shortfall(ledger: &control::LedgerStatus, position: i128) -> i128 {
    (-position - ledger.balance).max(0)
}

fn print_ledger_status(ledger: &control::LedgerStatus, position: i128, all: &Arrangement) {
    let amount = Amount(ledger.balance.unsigned_abs()).to_decimal(all.decimals);
    say!("  has {amount} {} in the netting; its wallet is {}", all.currency, ledger.wallet);
    if ledger.wound_down {
        say!("  the netting is wound down: settle the remaining obligations in another way");
    } else if shortfall(ledger, position) > 0 {
        let shortfall = signed(shortfall(ledger, position), all);
        say!("  is short by {shortfall} {}: pay that in to settle all it owes", all.currency);
    }
    if let Some(phase) = &ledger.phase {
        say!("  round {} is {phase}", ledger.rounds.unwrap_or_default());
    }
    if let Some(last) = &ledger.last_round {
        say!("  {last}");
    }
    if let Some(why) = &ledger.exclusion {
        say!("  {} {why}", red("The token's rules exclude this bank from"));
    }
    if let Some(problem) = &ledger.error {
        say!("  {} {problem}", red("No rounds:"));
    }
    if let Some(InterbankStatus { token, agreements, problems }) = &ledger.interbank {
        if !agreements.is_empty() {
            say!("  settles the payments between {token} and {}", agreements.join(", "));
        } else if problems.is_empty() {
            say!("  no agreement of {token} names this netting, {}", ledger.netting);
        }
        problems.iter().for_each(|why| say!("  {} {why}", red("Payments are not settled:")));
    }
    print_preferences(&ledger.preferences, all);
}

/// Returns what the table of positions does not show about one bank.
fn notes_on(other: &BilateralPosition, all: &Arrangement) -> Vec<String> {
    let BilateralPosition { bank, held, error, reconciled, dropped, .. } = other;
    let mut notes = Vec::new();
    if !reconciled {
        notes.push(format!(
            "the obligations with {bank} are not reconciled yet, and may be incomplete"
        ));
    }
    notes.extend(error.iter().map(|why| format!("{bank} has not signed: {why}")));
    if *held > 0 {
        let held = Amount(*held).to_decimal(all.decimals);
        notes.push(format!("{held} to {bank} is held until its settlement date"));
    }
    notes.extend(dropped.iter().map(|reference| {
        format!("'{reference}' to {bank} was dropped: a restored obligation has this reference")
    }));
    notes
}

fn status(ctx: &Context, dir: &Path) -> CliResult {
    let all = load_arrangement(dir)?;
    let answer = call_terminal(dir, &all, &Request::Status)?;
    let Response::Status { bank, position, counterparties, fatal_error, ledger } = answer else {
        return Err(CliError::new("terminal", "unexpected response from the terminal"));
    };
    let Response::Ring(ring) = call_terminal(dir, &all, &Request::RingStatus)? else {
        return Err(CliError::new("terminal", "unexpected response from the terminal"));
    };
    if ctx.json {
        print_json(&json!({
            "bank": bank,
            "ring": ring,
            "currency": all.currency,
            "decimals": all.decimals,
            "position_minor": position.to_string(),
            "fatal_error": fatal_error,
            "short_by_minor": ledger.as_ref().map(|ledger| shortfall(ledger, position).to_string()),
            "ledger": ledger,
            "counterparties": counterparties.iter().map(|one| json!({
                "bank": one.bank,
                "connected": one.connected,
                "owes_us_minor": one.receivable.to_string(),
                "we_owe_minor": one.payable.to_string(),
                "not_signed_yet_minor": one.unaccepted.to_string(),
                "held_minor": one.held.to_string(),
                "error": one.error,
                "reconciled": one.reconciled,
                "dropped": one.dropped,
            })).collect::<Vec<_>>(),
        }));
        return Ok(());
    }
    let amount = |amount: u128| Amount(amount).to_decimal(all.decimals);
    say!("{}: position {} {}", bold(&bank), signed(position, &all), all.currency);
    let mut table = Table::new(&[
        ("bank", Align::Left),
        ("connected", Align::Left),
        ("owes us", Align::Right),
        ("we owe", Align::Right),
        ("not signed yet", Align::Right),
    ])
    .indented(2);
    let notes: Vec<String> = counterparties.iter().flat_map(|one| notes_on(one, &all)).collect();
    for BilateralPosition { bank, connected, receivable, payable, unaccepted, .. } in counterparties
    {
        let connected = if connected { "yes" } else { "no" }.to_owned();
        table.row([bank, connected, amount(receivable), amount(payable), amount(unaccepted)]);
    }
    table.print();
    notes.iter().for_each(|note| say!("  {note}"));
    if let Some(ledger) = &ledger {
        print_ledger_status(ledger, position, &all);
    }
    if let Some(ring) = &ring {
        print_ring_status(ring, &all);
    }
    if let Some(why) = fatal_error {
        say!("  {} {why}", red("The terminal accepts no more requests until it is restarted:"));
    }
    Ok(())
}
