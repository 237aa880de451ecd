//! `kanjo zone check`: proves that a business zone's mirrors agree with the zone wallets.

use clap::Args;
use kanjo_cli_kit::context::{Context, PeerArgs};
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{
    self, Align, Table, bold, dim, green, group_digits, grouped, red,
};
use kanjo_cli_kit::say;
use kanjo_cli_kit::trust::{TrustArgs, proof_error};
use kanjo_client::{ProvenToken, Prover};
use kanjo_relay::{Balances, CheckError, Discrepancy, Report};
use kanjo_types::zone::client::ClientStatus;
use kanjo_types::{SignedAmount, TokenId};
use std::path::PathBuf;

/// Number of differing bindings that the text shows.
const SHOWN_MAX: usize = 20;

/// Options of `kanjo zone check`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo zone check --node financial --genesis financial/genesis.json \\\n    \
    --peer retail --peer-genesis retail/genesis.json\n\n\
    Trusts only the two genesis files, and works while both ledgers are busy. Exits with 0 if each\n\
    mirror equals its zone wallet, or syncs and orders in flight explain the difference exactly.")]
#[command(mut_arg("trusted_header", |arg| arg.hide(true)))]
pub struct CheckArgs {
    /// Genesis file of the ledger at --node, from a source that you trust.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    peer: PeerArgs,
    /// Genesis file of the other ledger.
    #[arg(long, value_name = "FILE")]
    peer_genesis: PathBuf,
}

/// Converts the error that prevents a check to the error of a command.
pub(crate) fn check_error(error: CheckError) -> CliError {
    let message = error.to_string();
    match error {
        CheckError::Node { source, .. } if source.code() == Some("behind") => {
            CliError::new("behind", message).hint(
                "it lacks blocks that the other ledger has verified. If none of its nodes \
                 catches up, it has lost them, or its keys are stolen",
            )
        }
        CheckError::Node { source, .. } => CliError { message, field: None, ..(*source).into() },
        CheckError::Proof { source, .. } => CliError { message, ..proof_error(&source) },
        CheckError::Untrusted { .. } => {
            CliError::new("invalid_proof", message).hint("repeat the check with another node")
        }
        CheckError::NotRegistered { .. } => CliError::new("unknown_zone", message)
            .hint("check the two genesis files, or see: kanjo zone register --help"),
    }
}

/// Runs `kanjo zone check`.
pub fn run(ctx: &Context, args: &CheckArgs) -> CliResult {
    if args.trust.trusted_header().is_some() {
        return Err(CliError::usage("--trusted-header cannot apply to two ledgers"));
    }
    let (one, other) = (read_genesis(&args.genesis)?, read_genesis(&args.peer_genesis)?);
    let (node, peer) = (ctx.client()?, args.peer.connection(&ctx.home)?.client()?);
    for (client, genesis, path) in
        [(&node, &one, &args.genesis), (&peer, &other, &args.peer_genesis)]
    {
        if client.status()?.chain != genesis.chain_id() {
            let message =
                format!("{} does not serve the ledger of {}", client.url(), path.display());
            return Err(CliError::new("wrong_chain", message)
                .hint("--genesis belongs to --node, and --peer-genesis to --peer"));
        }
    }
    let policy = args.trust.policy();
    let report =
        kanjo_relay::check((&node, &one), (&peer, &other), &policy).map_err(check_error)?;
    let is_first = report.financial.chain == one.chain_id();
    let (client, genesis) = if is_first { (node, one) } else { (peer, other) };
    let prover = Prover::new(client, genesis, policy);
    let book = ctx.home.book(report.financial.chain)?;
    // A token that cannot be proven is shown by its number, in smallest units.
    let token = |id: TokenId| {
        let symbol = id.to_string();
        prover.token(&symbol).unwrap_or(ProvenToken { id, symbol, decimals: 0 })
    };
    ctx.output(&report, || {
        print_ledgers(&report);
        let totals =
            report.tokens.iter().map(|(id, sums)| ("all".to_owned(), token(*id), *sums, ""));
        let bindings = report.differences.iter().take(SHOWN_MAX).map(|it| {
            let owner =
                book.user_name(it.owner).map_or_else(|| it.owner.to_string(), str::to_owned);
            (owner, token(it.token), it.balances, verdict(it.discrepancy))
        });
        print_balances(totals.chain(bindings).collect());
        print_result(&report);
    })?;
    if report.ok { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}

fn verdict(discrepancy: Option<Discrepancy>) -> &'static str {
    match discrepancy {
        None => "explained",
        Some(Discrepancy::Unexplained) => "NOT EXPLAINED",
        Some(Discrepancy::SyncLost) => "SYNC LOST",
        Some(Discrepancy::Unbound) => "MIRROR WITHOUT A BINDING",
    }
}

fn print_ledgers(report: &Report) {
    for ledger in [&report.financial, &report.business] {
        let (height, time) = (grouped(ledger.height), text::utc(ledger.time_ms));
        say!(
            "{}: block {height} of {time}, {} packets in flight",
            bold(&ledger.name),
            ledger.in_flight
        );
        if ledger.client_status != ClientStatus::Active {
            say!(
                "  {}",
                dim(&format!("Its client of the other is {}.", ledger.client_status.name()))
            );
        }
    }
}

fn print_balances(rows: Vec<(String, ProvenToken, Balances, &str)>) {
    if rows.is_empty() {
        return;
    }
    let amounts =
        ["zone wallet", "= mirror", "+ unsynced", "+ undelivered"].map(|it| (it, Align::Right));
    let columns =
        [&[("owner", Align::Left), ("token", Align::Left)], &amounts[..], &[("", Align::Left)]];
    let mut table = Table::new(&columns.concat());
    for (owner, token, Balances { zone_wallet, mirror, unsynced, undelivered }, verdict) in rows {
        let decimal = |amount: SignedAmount| group_digits(&amount.to_decimal(token.decimals));
        let amounts = [zone_wallet, mirror, unsynced, undelivered].map(decimal);
        table.row([owner, token.symbol].into_iter().chain(amounts).chain([verdict.to_owned()]));
    }
    say!("");
    table.print();
    say!("");
}

fn print_result(report: &Report) {
    let wrong = report.differences.iter().filter(|it| it.discrepancy.is_some()).count();
    let (bindings, explained) = (report.bindings, report.differences.len() - wrong);
    if report.differences.len() > SHOWN_MAX {
        say!("{}", dim("--json lists all bindings that differ."));
    }
    match report.ok {
        true => say!(
            "{} All bindings are proven to agree: {} equal, {explained} explained.",
            green("✓"),
            bindings - explained
        ),
        false => say!("{} {wrong} mirrors do not agree with the financial zone.", red("✗")),
    }
}
