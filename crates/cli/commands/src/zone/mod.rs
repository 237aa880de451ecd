//! `kanjo zone`: registers zones, moves money between a financial zone and its business zones, and
//! follows payments through both.
//!
//! A signature covers client ids, whereas people mean zones' names. As for tokens, that translation
//! comes from a proof, never from a plain response.

mod binding;
mod custody;
mod order;
mod pay;
mod refund;
mod registration;
mod show;

use crate::listing::unexpected_record;
use crate::zone_client::{client_record, find_zone};
use clap::Subcommand;
use kanjo_api::TokenView;
use kanjo_cli_kit::connect::Connection;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::{Binary, ExternalArgs};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::zone::binding::MirrorTokenRecord;
use kanjo_types::{ChainId, Record};

/// Zone commands.
#[derive(Debug, Subcommand)]
pub enum ZoneCommand {
    /// Follow deposits through two zones and two banks, in seconds, and prove the result.
    Demo(ExternalArgs),
    /// Run a financial zone, two business zones, relayers and a bank on this machine.
    Dev(ExternalArgs),
    /// Give the ledger at --node a local name, which --node then accepts.
    Connect(show::ConnectArgs),
    /// List the zones that this ledger has registered.
    #[command(after_help = "Example:\n  kanjo zone list")]
    List,
    /// Show a zone: its light client, tokens, bindings and newest orders.
    Show(show::ShowArgs),
    /// Register another ledger as a zone. Each of the two ledgers registers the other.
    Register(registration::RegisterArgs),
    /// Make a frozen or expired zone usable again.
    Revive(registration::ReviveArgs),
    /// Freeze a zone that has certified two different blocks at one height.
    Report(registration::ReportArgs),
    /// Financial zone: as its issuer, allow a token in a business zone.
    Allow(registration::PermitArgs),
    /// Financial zone: stop a token's use in a business zone. Holders can still recall.
    Disallow(registration::PermitArgs),
    /// Financial zone: as its issuer, let the contracts of a business zone hold a token.
    AllowContracts(custody::AllowContractsArgs),
    /// Financial zone: as their custodian, recall a contract's money from a zone that has failed.
    RecallContract(custody::RecallContractArgs),
    /// Business zone: create the mirror of a financial zone's token.
    Mirror(registration::MirrorArgs),
    /// Financial zone: bind a wallet to a business zone.
    Bind(binding::BindArgs),
    /// Financial zone: move money from a bound wallet into a business zone.
    Charge(binding::ChargeArgs),
    /// Financial zone: take money back from a business zone, even if that is down.
    Recall(binding::RecallArgs),
    /// Financial zone: recall everything, and end a wallet's binding to a business zone.
    #[command(after_help = "Example:\n  kanjo zone unbind alice retail --token JPY\n\n\
        The business zone can then neither spend from the zone wallet nor pay to it. A refund can\n\
        still arrive, and can be recalled. The owner can bind again, also another wallet.")]
    Unbind(binding::BindArgs),
    /// Business zone: pay, optionally against goods, and wait for the delivery.
    Pay(pay::PayArgs),
    /// Show or follow a payment: accepted, settled, and then delivered or returned.
    Order(order::OrderArgs),
    /// Financial zone: as its payee, return all or part of an order's money.
    Refund(refund::OrderRefundArgs),
    /// Financial zone: as the payee's bank, reverse one order, wholly or in part.
    Reverse(refund::OrderReversalArgs),
    /// Prove that a business zone's mirrors agree with the financial zone.
    Check(ExternalArgs),
}

/// Runs `kanjo zone`.
pub fn zone(ctx: &Context, command: &ZoneCommand) -> CliResult {
    match command {
        ZoneCommand::Demo(_) | ZoneCommand::Dev(_) => Binary::Lab.exec(),
        ZoneCommand::Check(_) => Binary::Services.exec(),
        ZoneCommand::Connect(args) => show::connect(ctx, args),
        ZoneCommand::List => show::list(ctx),
        ZoneCommand::Show(args) => show::show(ctx, args),
        ZoneCommand::Register(args) => registration::register(ctx, args),
        ZoneCommand::Revive(args) => registration::revive(ctx, args),
        ZoneCommand::Report(args) => registration::report(ctx, args),
        ZoneCommand::Allow(args) => registration::permit(ctx, args, true),
        ZoneCommand::Disallow(args) => registration::permit(ctx, args, false),
        ZoneCommand::AllowContracts(args) => custody::allow(ctx, args),
        ZoneCommand::RecallContract(args) => custody::recall(ctx, args),
        ZoneCommand::Mirror(args) => registration::mirror(ctx, args),
        ZoneCommand::Bind(args) => binding::bind(ctx, args),
        ZoneCommand::Charge(args) => binding::charge(ctx, args),
        ZoneCommand::Recall(args) => binding::recall(ctx, args),
        ZoneCommand::Unbind(args) => binding::unbind(ctx, args),
        ZoneCommand::Refund(args) => refund::refund(ctx, args),
        ZoneCommand::Reverse(args) => refund::reverse(ctx, args),
        ZoneCommand::Pay(args) => pay::pay(ctx, args),
        ZoneCommand::Order(args) => order::show(ctx, args),
    }
}

/// Returns the proven record that makes a token a mirror, if it is one.
fn mirror_record(session: &Session, token: &TokenView) -> CliResult<Option<MirrorTokenRecord>> {
    match session.proven.record(Table::MirrorTokens, RowKey::token(token.id))? {
        Some(Record::MirrorToken(mirror)) => Ok(Some(*mirror)),
        Some(_) => Err(unexpected_record()),
        None => Ok(None),
    }
}

/// Fails if a business zone's mirror is given where the financial zone's token is meant.
fn refuse_mirror(session: &Session, token: &TokenView) -> CliResult {
    let Some(mirror) = mirror_record(session, token)? else { return Ok(()) };
    let (ledger, bank) = (&session.status.ledger, client_record(session, mirror.client)?.name);
    let message = format!("{} in '{ledger}' only mirrors a token of the zone {bank}", token.symbol);
    Err(CliError::new("mirror_token", message)
        .hint(format!("the two ledgers are swapped; select the financial zone, {bank}, instead")))
}

/// Replaces the hint of an error that has this code.
fn with_hint(error: CliError, code: &str, hint: &str) -> CliError {
    if error.code == code { error.hint(hint) } else { error }
}

/// Returns the local name and the connection of a ledger, if it has one.
fn connection_of(ctx: &Context, chain: ChainId) -> CliResult<Option<(String, Connection)>> {
    Ok(ctx.home.connections()?.into_iter().find(|(_, it)| it.chain == Some(chain)))
}

/// Opens a session with the other ledger `chain`: at `given`, which is an address or a name, or
/// else through its named connection.
fn peer_session(ctx: &Context, chain: ChainId, given: Option<&str>) -> CliResult<Session> {
    let client = match (given, connection_of(ctx, chain)?) {
        (Some(given), _) => ctx.peer_client(given)?,
        (None, _) if ctx.names_chain(chain) => ctx.client()?,
        (None, Some((_, connection))) => connection.client()?,
        (None, None) => {
            let message = format!("the address of the other ledger, {chain}, is not known");
            return Err(CliError::new("unknown_peer", message)
                .hint("pass --peer URL, or name it once: kanjo --node URL zone connect NAME"));
        }
    };
    ctx.session_of(client, Some(chain))
}
