//! `kanjo ledgers check`.

use super::Peer;
use crate::zone::check_error;
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{Align, Table, green, group_digits, grouped, red};
use kanjo_cli_kit::say;
use kanjo_cli_kit::trust::TrustArgs;
use kanjo_relay::{SupplyReport, TokenSupply, check_supply};
use kanjo_types::{Genesis, SignedAmount};
use std::path::PathBuf;

/// Options of `kanjo ledgers check`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo ledgers check home/genesis.json west/genesis.json\n\n\
    Trusts only the genesis files, and works while the ledgers are busy. It finds money that one\n\
    ledger has credited and no other has debited, or that was acknowledged and is missing.")]
#[command(mut_arg("trusted_header", |arg| arg.hide(true)))]
pub struct CheckArgs {
    /// The genesis file of each ledger, from a source that you trust.
    #[arg(required = true, value_name = "GENESIS")]
    genesis: Vec<PathBuf>,
    #[command(flatten)]
    trust: TrustArgs,
}

fn print(report: &SupplyReport) {
    for TokenSupply { symbol, decimals, supply, balances, in_transit } in
        report.tokens.iter().filter(|_| report.ok)
    {
        let money = |amount: &SignedAmount| group_digits(&amount.to_decimal(*decimals));
        let mut table = Table::new(&[("", Align::Left), ("", Align::Right)]);
        for ((name, height), balance) in report.ledgers.iter().zip(balances) {
            table.row([
                format!("balances on '{name}' at block {}", grouped(*height)),
                money(balance),
            ]);
        }
        table.row(["in transit".to_owned(), money(in_transit)]);
        table.row([format!("supply of {symbol}"), group_digits(&supply.to_decimal(*decimals))]);
        table.print();
        say!();
    }
    report.faults.iter().for_each(|fault| say!("{} {fault}", red("✗")));
    if report.ok {
        say!("{} The balances and the money in transit add up to the supply.", green("✓"));
    }
}

/// Runs `kanjo ledgers check`.
pub(super) fn check(ctx: &Context, args: &CheckArgs) -> CliResult {
    super::refuse_trusted_header(&args.trust)?;
    let mut files =
        args.genesis.iter().map(|file| read_genesis(file)).collect::<CliResult<Vec<_>>>()?;
    let mut seen = std::collections::BTreeSet::new();
    files.retain(|genesis| seen.insert(genesis.chain_id()));
    let node = ctx.client()?;
    let own = node.status()?.chain;
    let client = |genesis: &Genesis| match genesis.chain_id() {
        chain if chain == own => Ok(node.clone()),
        chain => Peer { name: genesis.name.clone(), chain }.client(ctx),
    };
    let clients = files.iter().map(client).collect::<CliResult<Vec<_>>>()?;
    let sources = Vec::from_iter(clients.iter().zip(&files));
    let report = check_supply(&sources, &args.trust.policy()).map_err(check_error)?;
    if report.ok && report.tokens.is_empty() {
        return Err(CliError::new("no_channel", "these ledgers share no token")
            .hint("see: kanjo ledgers add --help"));
    }
    ctx.output(&report, || print(&report))?;
    if report.ok { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}
