//! `kanjo bridge`: sets up, uses and runs a bridge to an EVM chain.

mod processes;
mod recovery;
mod setup;
mod transfers;

use clap::{Args, Subcommand};
use kanjo_bridge::{BridgeError, EthereumAccount, EthereumAdapter, LedgerAdapter};
use kanjo_cli_commands::contract::not_ethereum;
use kanjo_cli_commands::ethereum::{RpcArgs, ethereum_error};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult, EXIT_UNKNOWN};
use kanjo_cli_kit::external::{Binary, ExternalArgs};
use kanjo_evm_abi::bridge::Domain;
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_types::TokenId;
use kanjo_types::bridge::{BridgeRecord, BridgeTokenRecord};
use kanjo_types::record::{Record, RowKey, Table};

/// Commands for bridges.
#[derive(Debug, Subcommand)]
pub enum BridgeCommand {
    /// Show transfers, refunds, attacks and anchors between a temporary ledger and anvil.
    Demo(ExternalArgs),
    /// Send tokens from a wallet to the foreign chain.
    Send(transfers::SendArgs),
    /// Send tokens from the foreign chain to a wallet.
    Deposit(transfers::DepositArgs),
    /// Pay a refund that waits in the escrow to its sender.
    Claim(recovery::ClaimArgs),
    /// List the bridges, or show one with its tokens and newest transfers.
    Show(transfers::ShowArgs),
    /// Check that every holder can get their money. Exits with 1 if someone cannot.
    Check(transfers::CheckArgs),
    /// Have the anchor contract on the foreign chain verify a transaction's receipt.
    Prove(transfers::ProveArgs),
    /// Deploy this ledger's bridge and anchor contracts on the foreign chain.
    Deploy(setup::DeployArgs),
    /// Register a deployed contract as a bridge. The governors sign.
    Register(setup::RegisterArgs),
    /// Let a token cross, or change its limits on the ledger.
    Allow(setup::AllowArgs),
    /// Create the token that stands for a foreign ERC-20 or ERC-223 token. The governors sign.
    Guest(Box<setup::GuestArgs>),
    /// List a token in the contract, or change its limit there. The contract's owner signs.
    ListToken(setup::ListTokenArgs),
    /// Replace the signers that one side trusts.
    Rotate(setup::RotateArgs),
    /// Stop all transfers, as a fork of the foreign chain does. The governors sign.
    Halt(recovery::HaltArgs),
    /// Undo on a halted bridge what the foreign chain no longer has. The governors sign.
    Rewind(recovery::RecoverArgs),
    /// End a halt, once both sides have the same history. The governors sign.
    Resume(recovery::RecoverArgs),
    /// Give up money to make good what a fork has left without backing.
    Cover(recovery::CoverArgs),
    /// Run a signer, which attests what its own nodes show to be final.
    Sign(processes::SignArgs),
    /// Run a relayer, which carries transfers and anchors in both directions.
    Relay(processes::RelayArgs),
}

/// Runs `kanjo bridge`.
pub fn bridge(ctx: &Context, command: &BridgeCommand) -> CliResult {
    match command {
        BridgeCommand::Demo(_) => Binary::Lab.exec(),
        BridgeCommand::Send(args) => transfers::send(ctx, args),
        BridgeCommand::Deposit(args) => transfers::deposit(ctx, args),
        BridgeCommand::Show(args) => transfers::show(ctx, args),
        BridgeCommand::Check(args) => transfers::check(ctx, args),
        BridgeCommand::Prove(args) => transfers::prove(ctx, args),
        BridgeCommand::Deploy(args) => setup::deploy(ctx, args),
        BridgeCommand::Register(args) => setup::register(ctx, args),
        BridgeCommand::Allow(args) => setup::allow(ctx, args),
        BridgeCommand::Guest(args) => setup::guest(ctx, args),
        BridgeCommand::ListToken(args) => setup::list_token(ctx, args),
        BridgeCommand::Rotate(args) => setup::rotate(ctx, args),
        BridgeCommand::Halt(args) => recovery::halt(ctx, args),
        BridgeCommand::Rewind(args) => recovery::rewind(ctx, args),
        BridgeCommand::Resume(args) => recovery::resume(ctx, args),
        BridgeCommand::Cover(args) => recovery::cover(ctx, args),
        BridgeCommand::Claim(args) => recovery::claim(ctx, args),
        BridgeCommand::Sign(args) => processes::sign(ctx, args),
        BridgeCommand::Relay(args) => processes::relay(ctx, args),
    }
}

/// Converts an error of a bridge to the error of a command.
pub fn bridge_error(error: BridgeError) -> CliError {
    let plain = CliError::new(error.code(), &error);
    match error {
        BridgeError::Client(error) => error.into(),
        BridgeError::Auth(error) => error.into(),
        BridgeError::UnknownBridge(_) => plain.hint("list the bridges: kanjo bridge show"),
        BridgeError::Ethereum(error) => ethereum_error(error),
        BridgeError::WrongChain { .. } => plain.hint("check --rpc"),
        BridgeError::HaltNotFinal => {
            plain.hint("keep a relayer and the signers running, and repeat this later")
        }
        BridgeError::Pending(_) | BridgeError::Unconfirmed(..) => {
            CliError { exit: EXIT_UNKNOWN, ..plain }.hint("look it up there before you repeat this")
        }
        _ => plain,
    }
}

/// A key that acts on the foreign chain.
#[derive(Debug, Args)]
struct AccountArgs {
    /// The secp256k1 key that signs and pays on the foreign chain, by name or path.
    #[arg(long, value_name = "KEY")]
    foreign_key: String,
    #[command(flatten)]
    rpc: RpcArgs,
}

impl AccountArgs {
    fn open(&self, ctx: &Context) -> CliResult<EthereumAccount> {
        Ok(EthereumAccount::new(self.rpc.client()?, ethereum_key(ctx, &self.foreign_key)?))
    }
}

fn ethereum_key(ctx: &Context, name: &str) -> CliResult<EthereumKey> {
    EthereumKey::new(&ctx.unlock(&ctx.key(name)?)?).ok_or_else(|| not_ethereum(name))
}

/// Opens a session, and returns it with the proven row of a bridge.
fn find(ctx: &Context, name: &str) -> CliResult<(Session, BridgeRecord)> {
    let session = ctx.session()?;
    let id = session.book.bridge(name);
    match session.proven.record(Table::Bridges, RowKey::item(id.0))? {
        Some(Record::Bridge(bridge)) => Ok((session, *bridge)),
        _ => {
            let message = format!("the ledger has no bridge '{name}'");
            Err(CliError { message, ..bridge_error(BridgeError::UnknownBridge(id)) })
        }
    }
}

fn bridged(
    session: &Session,
    bridge: &BridgeRecord,
    token: TokenId,
) -> CliResult<BridgeTokenRecord> {
    match session.proven.record(Table::BridgeTokens, RowKey::bridge_token(bridge.id, token))? {
        Some(Record::BridgeToken(bridged)) => Ok(*bridged),
        _ => {
            Err(CliError::new("not_bridged", format!("the token may not cross '{}'", bridge.name))
                .hint("its issuer can allow that: kanjo bridge allow --help"))
        }
    }
}

fn ledger_adapter(session: &Session, name: &str) -> CliResult<LedgerAdapter> {
    let (genesis, policy) = (session.proven.genesis()?.clone(), kanjo_cli_kit::proven::policy()?);
    Ok(LedgerAdapter::new(session.client.clone(), genesis, policy, name))
}

/// Connects to a bridge's contract on the foreign chain.
fn connect(rpc: &RpcArgs, session: &Session, bridge: &BridgeRecord) -> CliResult<EthereumAdapter> {
    EthereumAdapter::connect(rpc.client()?, Domain::of(session.status.chain, bridge))
        .map_err(bridge_error)
}
