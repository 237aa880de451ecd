//! The commands that use and inspect a bridge.

use super::{AccountArgs, bridge_error, bridged, connect, find, ledger_adapter};
use alloy_primitives::Bytes;
use alloy_sol_types::SolCall as _;
use clap::Args;
use kanjo_bridge::{BridgeError, anchor, bridge_tokens, check_coverage};
use kanjo_cli_commands::accounts::wallet;
use kanjo_cli_commands::ethereum::{RpcArgs, ethereum_error};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{
    self, Align, bold, green, group_digits, grouped, parse_duration, red, utc,
};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SignArgs, print_sent, send_cosigned};
use kanjo_client::{Subject, now_ms};
use kanjo_types::bridge::{
    BRIDGES_MAX, BridgeCounters, BridgeOperation, BridgeRecord, TIMEOUT_MAX_S,
};
use kanjo_types::record::{Record, Table};
use kanjo_types::{Address, Amount, ResultCode, TransactionId};
use serde_json::json;
use std::time::Duration;

/// The number of transfers that `kanjo bridge show` lists.
const TRANSFERS_SHOWN: usize = 20;

#[derive(Debug, Args)]
struct MoneyArgs {
    /// Amount in tokens, such as 12.50.
    amount: String,
    /// The token's symbol or number on this ledger.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The transfer is refunded unless it arrives within this time: 1s to 7d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "6h")]
    timeout: Duration,
}

impl MoneyArgs {
    fn timeout_s(&self) -> CliResult<u32> {
        let seconds = u32::try_from(self.timeout.as_secs()).ok();
        let seconds = seconds.filter(|seconds| (1..=TIMEOUT_MAX_S).contains(seconds));
        seconds.ok_or_else(|| CliError::usage("--timeout must be from 1s to 7d"))
    }
}

/// Options of `kanjo bridge send`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge send ethereum alice 0x7099… 5000 --token JPY\n\n\
    The command returns when the money is in the escrow. The token's fee is not refunded.")]
pub struct SendArgs {
    /// The bridge.
    bridge: String,
    /// Paying wallet: id or local name.
    from: String,
    /// The receiver on the foreign chain.
    to: Address,
    #[command(flatten)]
    money: MoneyArgs,
    #[command(flatten)]
    sign: SignArgs,
}

pub(super) fn send(ctx: &Context, args: &SendArgs) -> CliResult {
    let timeout_s = args.money.timeout_s()?;
    let (session, bridge) = find(ctx, &args.bridge)?;
    let token = session.token(&args.money.token)?;
    let from = session.book.wallet(&args.from)?;
    let to = args.to;
    let amount = parse_amount(&args.money.amount, token.decimals)?;
    let operation =
        BridgeOperation::Send { bridge: bridge.id, token: token.id, from, to, amount, timeout_s };
    let owner = wallet::find(&session, from)?.owner;
    let sent = send_cosigned(ctx, &session, &[owner], vec![operation.into()], &args.sign)?;
    let done = format!("{} {} are on their way to {to}.", args.money.amount, token.symbol);
    let next =
        format!("See whether they arrive or are refunded: kanjo bridge show {}", bridge.name);
    print_sent(
        ctx,
        json!({ "token": token.id, "to": to, "amount_minor": amount }),
        &sent,
        &done,
        &next,
    )
}

/// Options of `kanjo bridge deposit`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bridge deposit ethereum alice 5000 --token JPY --foreign-key holder --rpc URL\n\n\
    The money arrives once its block there is final, which takes about 15 minutes on Ethereum.")]
pub struct DepositArgs {
    /// The bridge.
    bridge: String,
    /// Receiving wallet: id or local name.
    to: String,
    #[command(flatten)]
    money: MoneyArgs,
    /// Send a guest token by an ERC-223 transfer instead of an ERC-20 approval.
    #[arg(long)]
    erc223: bool,
    #[command(flatten)]
    account: AccountArgs,
}

pub(super) fn deposit(ctx: &Context, args: &DepositArgs) -> CliResult {
    let timeout_s = args.money.timeout_s()?;
    let (session, bridge) = find(ctx, &args.bridge)?;
    let token = session.token(&args.money.token)?;
    let to = session.book.wallet(&args.to)?;
    let amount = parse_amount(&args.money.amount, token.decimals)?;
    if bridge.halt.is_some() {
        return Err(bridge_error(BridgeError::Halted));
    }
    let foreign = connect(&args.account.rpc, &session, &bridge)?;
    let unlisted = || CliError::new("not_bridged", "the contract does not list this token");
    let (contract, is_erc223) = match bridged(&session, &bridge, token.id)?.guest {
        Some(guest) => (guest, args.erc223),
        None => (foreign.wrapped(&token.symbol).map_err(bridge_error)?.ok_or_else(unlisted)?, true),
    };
    let holder = args.account.open(ctx)?;
    let deadline_s = now_ms() / 1_000 + u64::from(timeout_s);
    let transaction = foreign
        .deposit(&holder, contract, is_erc223, to, amount, deadline_s)
        .map_err(bridge_error)?;
    ctx.output(&json!({ "to": to, "amount_minor": amount, "transaction": transaction }), || {
        let amount = &args.money.amount;
        let to = session.wallet_label(to);
        say!("{}", bold(&format!("{amount} {} are on their way to {to}.", token.symbol)));
        say!("  transaction {transaction}");
    })
}

/// Options of `kanjo bridge show`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo bridge show\n  kanjo bridge show ethereum --wallet alice"
)]
pub struct ShowArgs {
    /// The bridge.
    bridge: Option<String>,
    /// Show only this wallet's transfers.
    #[arg(long, value_name = "WALLET", requires = "bridge")]
    wallet: Option<String>,
}

fn print_bridge(bridge: &BridgeRecord) {
    let signers = &bridge.signers;
    let BridgeCounters { sent, received, finished } = bridge.counters;
    say!("{}  {}", bold(&bridge.name), bridge.id);
    if let Some(halt) = bridge.halt {
        say!("  {}     since {}: {}", red("halted"), utc(halt.since_ms), halt.reason.message());
    }
    say!("  contract   {} on chain {}", bridge.contract, bridge.chain_id);
    say!("  trusts     {} of {:?}", signers.threshold, signers.addresses);
    if let Some(head) = bridge.head {
        let time = utc(head.time_s.saturating_mul(1_000));
        say!("  attested   block {} of {time}, 0x{}", grouped(head.number), head.hash);
    }
    let in_flight = sent.saturating_sub(finished);
    say!("  transfers  {sent} outbound ({in_flight} in flight), {received} inbound");
}

fn rows(session: &Session, table: Table, of: Subject, limit: usize) -> CliResult<Vec<Record>> {
    Ok(session
        .client
        .records(table, of, limit, None)?
        .records
        .into_iter()
        .map(|it| it.record)
        .collect())
}

pub(super) fn show(ctx: &Context, args: &ShowArgs) -> CliResult {
    let Some(name) = &args.bridge else {
        let bridges = rows(&ctx.session()?, Table::Bridges, Subject::All, BRIDGES_MAX)?;
        return ctx.output(&json!({ "bridges": bridges }), || {
            for record in &bridges {
                if let Record::Bridge(bridge) = record {
                    print_bridge(bridge);
                }
            }
            if bridges.is_empty() {
                say!("This ledger has no bridge. See one at work: kanjo bridge demo");
            }
        });
    };
    let (session, bridge) = find(ctx, name)?;
    let wallet = args.wallet.as_ref().map(|name| session.book.wallet(name)).transpose()?;
    let of = wallet.map_or(Subject::Bridge(bridge.id), Subject::Wallet);
    let own = |record| match record {
        // After a rewind, a number that a wallet once had can be that of another.
        Record::BridgeTransfer(it)
            if it.bridge == bridge.id && wallet.is_none_or(|own| it.wallet == Some(own)) =>
        {
            Some(it)
        }
        _ => None,
    };
    let transfers = rows(&session, Table::BridgeTransfers, of, TRANSFERS_SHOWN)?;
    let transfers: Vec<_> = transfers.into_iter().filter_map(own).collect();
    let tokens = bridge_tokens(&session.client, bridge.id).map_err(bridge_error)?;
    let labels = Labels::of(&session);
    ctx.output(&json!({ "bridge": bridge, "tokens": tokens, "transfers": transfers }), || {
        print_bridge(&bridge);
        for it in &tokens {
            let guest = it.guest.map_or(String::new(), |guest| format!(", a guest from {guest}"));
            say!("  allows     {} a day{guest}", labels.money(it.token, it.limits.daily));
            for (name, amount) in [("shortfall", it.shortfall), ("unclaimed", it.unclaimed)] {
                if amount > Amount::ZERO {
                    say!("  {}  {}", red(name), labels.money(it.token, amount));
                }
            }
        }
        let columns = ["transfer", "wallet", "address", "amount", "result"];
        let mut table = text::Table::new(&columns.map(|title| (title, Align::Left))).indented(2);
        for it in &transfers {
            let waits = if it.unclaimed { ", refund unclaimed" } else { "" };
            table.row([
                format!("{} {}", it.direction.name(), it.sequence),
                it.wallet.map_or("?".to_owned(), |wallet| session.wallet_label(wallet)),
                it.address.to_string(),
                it.token.map_or(it.amount.to_string(), |token| labels.money(token, it.amount)),
                format!("{}{waits}", it.result.map_or("in flight", ResultCode::code)),
            ]);
        }
        if !transfers.is_empty() {
            say!();
            table.print();
        }
    })
}

/// Options of `kanjo bridge check`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge check ethereum --rpc URL\n\n\
    It fails on a halt, a fork, an escrow that is short, a guest token that would not pay, a\n\
    paused token, an unclaimed refund, and a transfer that is open past its timeout. An escrow\n\
    exceeds what circulates by the transfers in flight.")]
pub struct CheckArgs {
    /// The bridge.
    bridge: String,
    /// Simulate the payouts of guest tokens to this address [default: an unused one].
    #[arg(long, value_name = "ADDRESS")]
    receiver: Option<Address>,
    #[command(flatten)]
    rpc: RpcArgs,
}

pub(super) fn check(ctx: &Context, args: &CheckArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let foreign = connect(&args.rpc, &session, &bridge)?;
    let coverage =
        check_coverage(&ledger_adapter(&session, &bridge.name)?, &foreign, args.receiver)
            .map_err(bridge_error)?;
    ctx.output(&coverage, || {
        for it in &coverage.tokens {
            let shown = |amount: Amount| group_digits(&amount.to_decimal(it.decimals));
            let (home, abroad) = if it.guest { ("there", "here") } else { ("here", "there") };
            let escrow = shown(it.escrow);
            let circulating = shown(it.circulating);
            say!("  {}: {escrow} in escrow {home}, {circulating} circulating {abroad}", it.symbol);
        }
        coverage.problems.iter().for_each(|problem| say!("{} {problem}", red("✗")));
        if coverage.ok {
            say!("{} Covered, as of the final block {}.", green("✓"), coverage.foreign_block);
        }
    })?;
    if coverage.ok { Ok(()) } else { Err(CliError::new(ALREADY_REPORTED, "")) }
}

/// Options of `kanjo bridge prove`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo bridge prove ethereum 3f9a… --rpc URL --json\n\n\
    The JSON output has the call data, with which any contract there can do the same.")]
pub struct ProveArgs {
    /// The bridge.
    bridge: String,
    /// The transaction's id.
    transaction: TransactionId,
    #[command(flatten)]
    rpc: RpcArgs,
}

pub(super) fn prove(ctx: &Context, args: &ProveArgs) -> CliResult {
    let (session, bridge) = find(ctx, &args.bridge)?;
    let ledger = ledger_adapter(&session, &bridge.name)?;
    let foreign = connect(&args.rpc, &session, &bridge)?;
    let call =
        anchor::receipt_call(&ledger, &foreign, args.transaction).map_err(|error| match error {
            BridgeError::NotFinal => CliError::new("not_anchored", "its block is not anchored yet")
                .hint("wait for the relayer's next anchor"),
            other => bridge_error(other),
        })?;
    let anchor = anchor::address(&foreign).map_err(bridge_error)?;
    let input = Bytes::from(call.abi_encode());
    let result = ResultCode::ALL
        .get(usize::from(args.rpc.client()?.call(anchor, &call).map_err(ethereum_error)?.result));
    ctx.output(&json!({ "anchor": anchor, "result": result, "input": input }), || {
        let result = result.map_or("unknown", |result| result.code());
        say!("The contract {anchor} confirms the transaction, with the result {}.", bold(result));
    })
}
