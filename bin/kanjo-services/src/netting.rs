//! `kanjo netting`: demonstrates decentralised netting and creates and winds down netting
//! arrangements on the ledger.

use clap::{Args, Subcommand};
use kanjo_cli_commands::money::token::issuers;
use kanjo_cli_devnet::demo::netting::Banks;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, grouped};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signers, send_cosigned};
use kanjo_netting::obligation::{Saving, example, positions};
use kanjo_netting::ring::{self, NettingTransaction};
use kanjo_netting::round::Timeouts;
use kanjo_netting::{Obligation, Party};
use kanjo_terminal::config::{Arrangement, LedgerConfig, read_json};
use kanjo_types::netting::Commitment;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{Amount, Hash, NettingId, Operation, UserId};
use serde_json::{Value, json};
use std::path::PathBuf;

/// Decentralised netting between banks.
#[derive(Debug, Subcommand)]
pub enum NettingCommand {
    /// Net eight payments between four banks in three ways: plain ring, masked ring and hidden
    /// round.
    #[command(after_help = "Example:\n  kanjo netting demo\n\n\
        Runs the example from patent JP 6971127, then nets the same payments in a hidden round\n\
        with real signatures, commitments and proofs. See docs/concepts/netting.md for what\n\
        each method reveals.")]
    Demo,
    /// Register an arrangement of banks on the ledger, so that they can settle there.
    #[command(after_help = "Example:\n  kanjo netting create arrangement.json\n\n\
        The token's issuer signs. Every bank's terminal must have run at least once, because it\n\
        creates that bank's user and wallet.")]
    Create(NettingArgs),
    /// End a netting's rounds and deposits for good, so that every bank is paid its balance.
    #[command(after_help = "Example:\n  kanjo netting wind-down arrangement.json\n\n\
        The token's issuer signs. Each running terminal then withdraws its bank's whole balance;\n\
        'kanjo netting close' pays the others. Unsettled obligations remain owed, outside the\n\
        ledger, so run a last round first.")]
    WindDown(NettingArgs),
    /// Pay a bank's balance in a wound-down netting to its wallet, without its terminal.
    #[command(after_help = "Examples:\n  kanjo netting close arrangement.json Asa\n  \
        kanjo netting close arrangement.json Asa --amount 4000 --blinding 9f2c…\n\n\
        The last bank gets what is left, even if it is frozen or has lost its key. For any other,\n\
        give the amount and the blinding factor that its terminal shows. From 30 days after the\n\
        wind-down, the issuer needs only the amount.")]
    Close(CloseArgs),
}

/// Options of `kanjo netting close`.
#[derive(Debug, Args)]
pub struct CloseArgs {
    #[command(flatten)]
    netting: NettingArgs,
    /// The bank's name.
    bank: String,
    /// The bank's balance, such as 12.50. Not needed for the last bank.
    #[arg(long)]
    amount: Option<String>,
    /// The blinding factor that proves the amount, as 64 hexadecimal digits.
    #[arg(long, value_name = "HEX", requires = "amount")]
    blinding: Option<Hash>,
}

/// The options that select a netting and a signer.
#[derive(Debug, Args)]
pub struct NettingArgs {
    /// The file written by 'kanjo terminal arrange --token'.
    arrangement: PathBuf,
    /// The signer; repeat for users who sign together. Default: enough holders of the token's
    /// issuer role.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo netting`.
pub fn netting(ctx: &Context, command: &NettingCommand) -> CliResult {
    match command {
        NettingCommand::Demo => demo(ctx),
        NettingCommand::Create(args) => create(ctx, args),
        NettingCommand::WindDown(args) => wind_down(ctx, args),
        NettingCommand::Close(args) => close(ctx, args),
    }
}

/// A netting that a command acts on, and who signs.
struct Target {
    arrangement: Arrangement,
    ledger: LedgerConfig,
    netting: NettingId,
    session: Session,
    signers: Vec<UserId>,
}

fn target(ctx: &Context, args: &NettingArgs) -> CliResult<Target> {
    let failed = |error| CliError::new("arrangement", error);
    let arrangement: Arrangement = read_json(&args.arrangement).map_err(failed)?;
    arrangement.check().map_err(failed)?;
    let ledger = arrangement.ledger.ok_or_else(|| {
        CliError::new("arrangement", "this arrangement does not settle on a ledger")
            .hint("recreate the arrangement: kanjo terminal arrange --token SYMBOL")
    })?;
    let session = ctx.session()?;
    if ledger.chain != session.status.chain {
        return Err(CliError::new("wrong_chain", "the arrangement is for another ledger"));
    }
    let issuers = issuers(&session.client.token(ledger.token)?);
    let signers = pick_signers(ctx, &session, issuers, &args.signers, &args.sign)?;
    let netting = NettingId::derive(arrangement.roster().id(), ledger.token);
    Ok(Target { arrangement, ledger, netting, session, signers })
}

fn create(ctx: &Context, args: &NettingArgs) -> CliResult {
    let Target { arrangement, ledger, netting, session, signers } = target(ctx, args)?;
    let create = Operation::CreateNetting {
        token: ledger.token,
        context: arrangement.context(),
        members: arrangement.members(),
        timeouts: ledger.timeouts,
    };
    let sent = send_cosigned(ctx, &session, &signers, vec![create], &args.sign)?;
    let done = format!("{} banks can settle in netting {netting}", arrangement.banks.len());
    report(ctx, &json!({ "netting": netting, "transaction": sent }), &sent, &done)
}

fn wind_down(ctx: &Context, args: &NettingArgs) -> CliResult {
    let Target { netting, session, signers, .. } = target(ctx, args)?;
    let wind_down = Operation::WindDownNetting { netting };
    let sent = send_cosigned(ctx, &session, &signers, vec![wind_down], &args.sign)?;
    let done = format!("netting {netting} is wound down");
    report(ctx, &json!({ "netting": netting, "transaction": sent }), &sent, &done)
}

fn close(ctx: &Context, args: &CloseArgs) -> CliResult {
    let Target { arrangement, netting, session, signers, .. } = target(ctx, &args.netting)?;
    let (bank, decimals) = (&args.bank, arrangement.decimals);
    let member = (0..).zip(&arrangement.banks).find(|(_, card)| card.name == *bank);
    let (member, _) =
        member.ok_or_else(|| CliError::usage(format!("the arrangement has no bank '{bank}'")))?;
    let amount = match &args.amount {
        Some(text) => Amount::parse_decimal(text, decimals).map_err(CliError::usage)?,
        None => held_for_last(&session, netting, member)?,
    };
    let close = Operation::CloseNettingAccount { netting, member, amount, blinding: args.blinding };
    let sent = send_cosigned(ctx, &session, &signers, vec![close], &args.netting.sign)?;
    let money = format!("{} {}", amount.to_decimal(decimals), arrangement.currency);
    let done = format!("paid {money} to {bank} and closed its account");
    report(ctx, &json!({ "netting": netting, "amount": amount, "transaction": sent }), &sent, &done)
}

/// Prints what was `done`, unless the transaction was only drafted.
fn report(ctx: &Context, json: &Value, sent: &SendOutcome, done: &str) -> CliResult {
    ctx.output(json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("{} {done}", green("✓"));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

/// Returns what a netting holds, provided that only `member` has an open account. Otherwise the
/// issuer could give one bank the others' money by omitting an option.
fn held_for_last(session: &Session, id: NettingId, member: u16) -> CliResult<Amount> {
    let view = session.client.record(LedgerTable::Nettings, RowKey::item(id.0))?;
    let Record::Netting(netting) = view.record else {
        return Err(CliError::new("bad_response", "the node did not return a netting"));
    };
    for other in (0..netting.members).filter(|other| *other != member) {
        let key = RowKey::netting_account(id, other);
        let account = session.client.record(LedgerTable::NettingAccounts, key)?.record;
        if !matches!(account, Record::NettingAccount(it) if it.balance == Commitment::ZERO) {
            let why = "other banks still have open accounts, so this bank's balance is not known";
            return Err(CliError::new("balance_not_proven", why)
                .hint("let their terminals run, or give --amount and --blinding"));
        }
    }
    Ok(netting.held)
}

/// Deposits of banks 1 to 4, enough to cover their net obligations.
const FUNDS: [u64; 4] = [0, 80, 0, 20];

fn number(party: Party) -> u32 {
    u32::from(party.0) + 1
}

fn demo(ctx: &Context) -> CliResult {
    let payments = example();
    let nets: Vec<(Party, i128)> = positions(&payments).into_iter().collect();
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| CliError::new("random", error))?;
    let mask = i128::from_le_bytes(random);
    let run_ring = |mask| ring::run(1, &nets, mask).map_err(|error| CliError::new("ring", error));
    let (plain, masked) = (run_ring(None)?, run_ring(Some(mask))?);
    let after = run_hidden_round(&payments)?;
    if ctx.json {
        let amounts = |sent: &[NettingTransaction]| -> Vec<String> {
            sent.iter().map(|one| one.amount.to_string()).collect()
        };
        print_json(&json!({
            "payments": payments.iter().map(payment_json).collect::<Vec<_>>(),
            "positions": nets.iter().map(|(_, net)| net.to_string()).collect::<Vec<_>>(),
            "ring": amounts(&plain),
            "mask": mask.to_string(),
            "masked_ring": amounts(&masked),
            "before": FUNDS,
            "after": after.iter().map(i128::to_string).collect::<Vec<_>>(),
        }));
        return Ok(());
    }
    let saving = Saving::of(&payments);
    say!("{}", bold("Eight payments between four banks. Each bank sees only its own."));
    print_positions(&payments, &nets);
    say!(
        "  Gross settlement would move {}; netting needs only {}.\n",
        grouped(saving.gross),
        grouped(saving.net)
    );
    say!("{}", bold("Ring: each bank subtracts its net position and forwards the result."));
    say!("  {}", render_ring(&plain, None));
    say!(
        "  {}\n",
        dim("− marks a claim. Bank 4 ends with 0, so the positions cancel. But bank 2 saw 40.")
    );
    say!("{}", bold("Masked ring: the first bank adds a random mask r, which returns to it."));
    say!("  {}", render_ring(&masked, Some(mask)));
    say!("  {}", dim(&format!("bank 2 gets {}", masked.first().map_or(0, |one| one.amount))));
    say!(
        "  {}\n",
        dim("That value reveals nothing. But banks 2 and 4 can collude to learn that bank 3 \
            gets 60.")
    );
    say!("{}", bold("Hidden round: commitments are summed, and each bank proves that it can pay."));
    let mut table = Table::new(&[
        ("bank", Align::Right),
        ("paid in", Align::Right),
        ("new balance", Align::Right),
    ])
    .indented(2);
    for ((party, before), after) in (0..).map(Party).zip(FUNDS).zip(&after) {
        table.row([number(party).to_string(), grouped(before), after.to_string()]);
    }
    table.print();
    say!("  {} settled atomically; each bank knows only its own row", green("✓"));
    Ok(())
}

fn payment_json(one: &Obligation) -> Value {
    json!({ "from": number(one.payer), "to": number(one.payee), "amount": one.amount })
}

fn print_positions(payments: &[Obligation], nets: &[(Party, i128)]) {
    let mut table = Table::new(&[
        ("payment", Align::Right),
        ("bank 1", Align::Right),
        ("bank 2", Align::Right),
        ("bank 3", Align::Right),
        ("bank 4", Align::Right),
    ])
    .indented(2);
    let signed = |amount: i128| if amount > 0 { format!("+{amount}") } else { amount.to_string() };
    for one in payments {
        let amount = i128::from(one.amount);
        let cell = |party: &Party| match *party {
            party if party == one.payer => signed(-amount),
            party if party == one.payee => signed(amount),
            _ => String::new(),
        };
        let name = format!("{} → {}", number(one.payer), number(one.payee));
        table.row(std::iter::once(name).chain(nets.iter().map(|(party, _)| cell(party))));
    }
    let positions = nets.iter().map(|(_, net)| signed(*net));
    table.row(std::iter::once("position".to_owned()).chain(positions));
    table.print();
}

/// Renders the ring's messages as arrows. If there is a `mask`, it is removed from the amounts and
/// shown as `r`.
fn render_ring(sent: &[NettingTransaction], mask: Option<i128>) -> String {
    let mut out = String::new();
    for one in sent {
        let shown = match mask {
            None => one.amount.to_string(),
            Some(mask) => match one.amount.wrapping_add(mask) {
                0 => "−r".to_owned(),
                amount => format!("{amount}−r"),
            },
        };
        out.push_str(&format!("{} ──{}──▶ ", number(one.sender), shown.replace('-', "−")));
    }
    out + &sent.last().map_or(0, |last| number(last.receiver)).to_string()
}

/// Runs a hidden netting round over `payments` and returns each bank's resulting balance.
fn run_hidden_round(payments: &[Obligation]) -> CliResult<Vec<i128>> {
    let banks = Banks::new(&FUNDS)?;
    for one in payments {
        banks.owe(one.payer, one.payee, vec![one.clone()])?;
    }
    let settlement = banks.run_round(Timeouts { gathering_ms: 1, proving_ms: 1 }, |_, _| Ok(()))?;
    banks.books.settle(1, &settlement).map_err(|error| CliError::new("settlement", error))?;
    let after = (0..banks.count()).map(Party).map(|party| {
        let mut terminal = banks.terminal(party)?;
        terminal.settle(&settlement).map_err(|error| CliError::new("terminal", error))?;
        Ok(terminal.balance())
    });
    after.collect()
}
