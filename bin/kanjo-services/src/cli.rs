//! The commands of this binary.
//!
//! `kanjo` declares each of them with only its name and summary. The lab's tests compare both.

use crate::bank::BankCommand;
use crate::bridge::BridgeCommand;
use crate::events::EventsArgs;
use crate::ledgers::LedgersCommand;
use crate::netting::NettingCommand;
use crate::relay::RelayArgs;
use crate::terminal::TerminalCommand;
use crate::wallets_manager::WalletsManagerCommand;
use crate::zone::CheckArgs;
use clap::{Parser, Subcommand};
use kanjo_cli_kit::context::Global;

/// The services of Kanjo, which are run as subcommands of 'kanjo'.
#[derive(Debug, Parser)]
#[command(name = "kanjo", bin_name = "kanjo", version, max_term_width = 100)]
pub struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Deliver the ledger's events to a webhook, or to an AMQP or MQTT broker.
    Events(EventsArgs),
    /// Run an IBC relayer, which carries packets between two zones.
    Relay(RelayArgs),
    /// Spread tokens over several ledgers, to carry more payments.
    #[command(subcommand)]
    Ledgers(LedgersCommand),
    /// Run a Wallets Manager: key custody, and payments as plain REST.
    #[command(subcommand)]
    WalletsManager(WalletsManagerCommand),
    /// Link a bank's deposits to a token: issue, redeem, pay, reconcile.
    #[command(subcommand)]
    Bank(BankCommand),
    /// Bridges: move tokens to and from EVM chains, and anchor there.
    #[command(subcommand)]
    Bridge(BridgeCommand),
    /// Confidential netting between banks: try, create or end one.
    #[command(subcommand)]
    Netting(NettingCommand),
    /// Run or control a bank's terminal for confidential netting.
    #[command(subcommand)]
    Terminal(TerminalCommand),
    /// Zones: spend a bank's deposit money on other ledgers.
    #[command(subcommand)]
    Zone(ZoneCommand),
}

#[derive(Debug, Subcommand)]
pub enum ZoneCommand {
    /// Prove that a business zone's mirrors agree with the financial zone.
    Check(CheckArgs),
}
