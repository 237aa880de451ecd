//! `kanjo ledgers`: several ledgers that share tokens. `--node` is their home, and the home
//! directory has a named connection to each of the others.

mod add;
mod check;
mod proof;
mod relay;
mod status;

use clap::{Args, Subcommand};
use kanjo_api::channels::ChannelView;
use kanjo_cli_kit::args::parse_amount_or_zero;
use kanjo_cli_kit::connect::Connection;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::governors::GovernArgs;
use kanjo_cli_kit::roles::holders;
use kanjo_cli_kit::submit::print_sent;
use kanjo_cli_kit::trust::TrustArgs;
use kanjo_client::Client;
use kanjo_types::money::Role;
use kanjo_types::{ChainId, Operation};
use serde_json::json;

/// The local name of the user that relays, on each ledger, and of its key.
const RELAYER: &str = "relayer";

/// Commands for several ledgers.
#[derive(Debug, Subcommand)]
pub enum LedgersCommand {
    /// Add a running ledger: share tokens with it, and let the Wallets Managers serve it.
    Add(Box<add::AddArgs>),
    /// Carry payments between all ledgers, also those that are added later.
    Relay(relay::RelayArgs),
    /// Show each ledger and the money in transit. Exits with 1 if something needs attention.
    #[command(after_help = "Example:\n  kanjo ledgers status")]
    Status,
    /// Prove that the balances and the money in transit add up to the supply.
    Check(check::CheckArgs),
    /// Fetch the proofs of the debit and the credit of a payment between two ledgers.
    Prove(proof::ProveArgs),
    /// Verify those proofs offline, trusting only the two genesis files.
    Verify(proof::VerifyArgs),
    /// Change how much another ledger may bring into the one at --node, and end a halt.
    Limit(LimitArgs),
}

/// Options of `kanjo ledgers limit`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo ledgers limit west 5000000 --token USD\n  \
    kanjo --node west ledgers limit home 5000000 --token USD\n\n\
    Each side of a channel has its own limit. On the token's home ledger its issuers sign, and\n\
    elsewhere the governors. A channel halts again if the cause of its halt is still there.")]
pub struct LimitArgs {
    /// The other ledger.
    ledger: String,
    /// The largest payment in either direction, and the most by which payments from that ledger may
    /// exceed those to it in one day (UTC). 0 stops both directions.
    amount: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Runs `kanjo ledgers`.
pub fn ledgers(ctx: &Context, command: &LedgersCommand) -> CliResult {
    match command {
        LedgersCommand::Add(args) => add::add(ctx, args),
        LedgersCommand::Relay(args) => relay::relay(ctx, args),
        LedgersCommand::Status => status::status(ctx),
        LedgersCommand::Check(args) => check::check(ctx, args),
        LedgersCommand::Prove(args) => proof::prove(ctx, args),
        LedgersCommand::Verify(args) => proof::verify(ctx, args),
        LedgersCommand::Limit(args) => limit(ctx, args),
    }
}

fn refuse_trusted_header(trust: &TrustArgs) -> CliResult {
    let refusal = |_| Err(CliError::usage("--trusted-header cannot apply to several ledgers"));
    trust.trusted_header().map_or(Ok(()), refusal)
}

fn limit(ctx: &Context, args: &LimitArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let daily_limit = parse_amount_or_zero(&args.amount, token.decimals)?;
    let mut channels = session.client.channels(None)?.channels.into_iter();
    let channel =
        channels.find(|it| it.token == token.id && it.ledger == args.ledger).ok_or_else(|| {
            let message = format!(
                "'{}' does not share {} with {}",
                session.status.ledger, token.symbol, args.ledger
            );
            CliError::new("no_channel", message).hint("list the channels: kanjo ledgers status")
        })?;
    let operation = Operation::OpenChannel { token: token.id, ledger: channel.client, daily_limit };
    let sent = match channel.home == session.status.chain {
        true => args.govern.send_as(ctx, &session, holders(&token, Role::Issuer), operation),
        false => args.govern.send_as_governors(ctx, &session, operation),
    };
    let json =
        json!({ "ledger": args.ledger, "token": token.id, "daily_limit_minor": daily_limit });
    let done =
        format!("{} may bring in up to {} {} a day.", args.ledger, args.amount, token.symbol);
    print_sent(ctx, json, &sent?, &done, "")
}

/// A ledger with which the one at `--node` has a channel.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Peer {
    name: String,
    chain: ChainId,
}

impl Peer {
    fn all(channels: &[ChannelView]) -> Vec<Self> {
        let mut peers = Vec::from_iter(
            channels.iter().map(|it| Self { name: it.ledger.clone(), chain: it.peer }),
        );
        peers.sort_unstable();
        peers.dedup();
        peers
    }

    /// Returns the further ledgers that have a name here and answer, for when the home does not.
    fn named(ctx: &Context) -> CliResult<Vec<Self>> {
        let joined = |(name, connection): (String, Connection)| {
            let (chain, client) = (connection.chain?, connection.client().ok()?);
            let channels = client.bound_to(chain).channels(None).ok()?.channels;
            channels.iter().any(|it| it.home != chain).then_some(Self { name, chain })
        };
        let mut peers = Vec::from_iter(ctx.home.connections()?.into_iter().filter_map(joined));
        peers.sort_by_key(|it| it.chain);
        peers.dedup_by_key(|it| it.chain);
        peers.sort_unstable();
        Ok(peers)
    }

    fn connection(&self, ctx: &Context) -> CliResult<Connection> {
        let found = ctx.home.connections()?.into_values().find(|it| it.chain == Some(self.chain));
        found.ok_or_else(|| {
            let Self { name, chain } = self;
            CliError::new(
                "unknown_peer",
                format!("the address of the ledger {name}, {chain}, is not known"),
            )
            .hint(format!("name it once: kanjo --node URL zone connect {name}"))
        })
    }

    fn client(&self, ctx: &Context) -> CliResult<Client> {
        Ok(self.connection(ctx)?.client()?.bound_to(self.chain))
    }
}
