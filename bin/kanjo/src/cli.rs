//! The top-level command-line definition: global options and subcommands.

use crate::commands::{
    ActionCommand, ArchiveArgs, AttributeCommand, BlockCommand, BundleCommand, ClaimCommand,
    ClusterCommand, DevArgs, FreezeArgs, GatewayArgs, GenesisArgs, InitArgs, InterestCommand,
    KeyCommand, NettingCommand, NodeArgs, PayArgs, PendingCommand, ProofCommand, RecoveryCommand,
    ReverseArgs, ScheduleCommand, TerminalCommand, TermsCommand, TokenCommand, TxCommand,
    UnfreezeArgs, UserCommand, VerifyArgs, WalletCommand,
};
use crate::commands::{ApiKeyCommand, TlsCommand};
use crate::connect::ConnectArgs;
use crate::demo::DemoArgs;
use crate::external::ExternalArgs;
use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

/// A relational ledger for digital money: signed payments, hash-linked records, proofs.
#[derive(Debug, Parser)]
#[command(
    name = "kanjo",
    version,
    subcommand_required = true,
    arg_required_else_help = true,
    max_term_width = 100,
    after_help = "First steps:\n  \
        kanjo demo                 run 100,000 payments and verify proofs, in seconds\n  \
        kanjo dev                  run a development ledger on this machine\n  \
        kanjo help pay             show help and an example for any command\n\n\
        Keys, users and wallets can be given by id or by the local name that they got when created."
)]
pub struct Cli {
    /// Options accepted by every command.
    #[command(flatten)]
    pub global: Global,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Options accepted by every command.
#[derive(Debug, Args)]
pub struct Global {
    /// Print one JSON object instead of text.
    #[arg(long, global = true, help_heading = "Global options")]
    pub json: bool,
    /// Node or gateway address, several separated by commas, or the name of a zone [env:
    /// KANJO_NODE; default: http://127.0.0.1:8480].
    #[arg(long, global = true, value_name = "URL", help_heading = "Global options")]
    pub node: Option<String>,
    /// Directory for keys and local names [env: KANJO_HOME; default: ~/.kanjo].
    #[arg(long, global = true, value_name = "DIR", help_heading = "Global options")]
    pub home: Option<PathBuf>,
    /// File containing the passphrase for encrypted keys [env: KANJO_PASSPHRASE holds the
    /// passphrase itself].
    #[arg(long, global = true, value_name = "FILE", help_heading = "Global options")]
    pub passphrase_file: Option<PathBuf>,
    /// Credentials and TLS.
    #[command(flatten)]
    pub connect: ConnectArgs,
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a short demonstration: 100,000 signed payments, proofs and tamper detection.
    Demo(DemoArgs),
    /// Run a persistent development ledger on this machine.
    Dev(DevArgs),
    /// Create a single-node ledger: its genesis file and its node's data directory.
    Init(InitArgs),
    /// Run a node on its data directory, or make it join or leave a cluster.
    Node(NodeArgs),
    /// Clusters: run one locally, create one, show its status, change its members.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Set up a cluster in containers, as the Helm chart and the Compose file do.
    #[command(subcommand)]
    Provision(crate::commands::ProvisionCommand),
    /// Upgrade a cluster to a signed release, member by member, with automatic rollback.
    Upgrade(crate::commands::UpgradeArgs),
    /// Run a gateway: one API address for a cluster, with automatic failover.
    Gateway(GatewayArgs),
    /// Deliver the ledger's events to a webhook, or to an AMQP or MQTT broker.
    Events(crate::commands::EventsArgs),
    /// Run an IBC relayer, which carries packets between two zones.
    Relay(crate::commands::RelayArgs),
    /// Run a Wallets Manager: key custody, and payments as plain REST.
    #[command(subcommand)]
    WalletsManager(crate::commands::WalletsManagerCommand),
    /// Link a bank's deposits to a token: issue, redeem, pay files, reconcile.
    #[command(subcommand)]
    Bank(crate::commands::BankCommand),
    /// Credentials for the API of nodes and gateways: create, list, revoke, audit.
    #[command(subcommand)]
    ApiKey(ApiKeyCommand),
    /// TLS certificates for nodes, gateways and clients.
    #[command(subcommand)]
    Tls(TlsCommand),
    /// Show the status of the node and its ledger.
    #[command(after_help = "Example:\n  kanjo status")]
    Status,
    /// List the clients that the node or gateway is refusing repeatedly.
    #[command(after_help = "Example:\n  kanjo alerts\n\n\
        An alert is raised by 20 refusals of one kind within a minute, and ends five minutes\n\
        after they have stopped. Each node and gateway has its own.")]
    Alerts,
    /// Fetch the ledger's genesis file, against which proofs are verified.
    Genesis(GenesisArgs),
    /// Signing keys on this machine: generate, list, show.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Users, who sign transactions and own wallets: register, list, show, rotate keys.
    #[command(subcommand)]
    User(UserCommand),
    /// Wallets, which hold balances: open, list, show, watch, close.
    #[command(subcommand)]
    Wallet(WalletCommand),
    /// Tokens (currencies and assets): create, list, issue, redeem, policy, roles.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Pay from one wallet to another.
    Pay(PayArgs),
    /// Return all or part of a payment to its payer.
    Refund(crate::commands::RefundArgs),
    /// Pending payments: reserve now, post or void later.
    #[command(subcommand)]
    Pending(PendingCommand),
    /// Bundles: atomic payments between several parties.
    #[command(subcommand)]
    Bundle(BundleCommand),
    /// Scheduled and recurring payments, which the ledger executes automatically.
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    /// Administrative actions (maker-checker): list, show, approve, reject.
    #[command(subcommand)]
    Action(ActionCommand),
    /// Freeze a wallet, a user or a whole token, if the token's policy permits it.
    Freeze(FreezeArgs),
    /// Lift a freeze.
    Unfreeze(UnfreezeArgs),
    /// A wallet's terms for a token: approval, class, credit limit, minimum balance.
    #[command(subcommand)]
    Terms(TermsCommand),
    /// Pay interest on balances.
    #[command(subcommand)]
    Interest(InterestCommand),
    /// Reverse payments, if the token's policy permits it.
    Reverse(ReverseArgs),
    /// Claims: debts that reversals left on wallets.
    #[command(subcommand)]
    Claim(ClaimCommand),
    /// Personal data: stored locally, with only a salted hash on the ledger.
    #[command(subcommand)]
    Attribute(AttributeCommand),
    /// Key recovery: guardians assign new keys to a user who lost theirs.
    #[command(subcommand)]
    Recovery(RecoveryCommand),
    /// Show a wallet's statement for a range of dates, proven to be complete.
    Statement(crate::commands::StatementArgs),
    /// Show a token's trial balance by account category.
    TrialBalance(crate::commands::TrialBalanceArgs),
    /// Transactions: show one, or collect signatures from several keys.
    #[command(subcommand)]
    Tx(TxCommand),
    /// Blocks: list, show.
    #[command(subcommand)]
    Block(BlockCommand),
    /// Proofs: fetch one from a node, or verify one offline against a genesis file.
    #[command(subcommand)]
    Proof(ProofCommand),
    /// Zones: deposit money in business zones, settled by a bank's financial zone.
    #[command(subcommand)]
    Zone(crate::commands::ZoneCommand),
    /// Smart contracts: deploy and call them, and use tokens as ERC-20.
    #[command(subcommand)]
    Contract(crate::commands::ContractCommand),
    /// Bridges: move tokens to and from EVM chains, and anchor the ledger there.
    #[command(subcommand)]
    Bridge(crate::commands::BridgeCommand),
    /// Netting between banks: see a demonstration, or register banks on the ledger.
    #[command(subcommand)]
    Netting(NettingCommand),
    /// Run or control a bank's netting terminal, which records and settles obligations.
    #[command(subcommand)]
    Terminal(TerminalCommand),
    /// Run SQL interactively or from a script.
    #[command(after_help = "Example:\n  kanjo sql --help\n  kanjo sql -c 'SELECT * FROM balances'")]
    Sql(ExternalArgs),
    /// Manage SQL access to a node: roles and passwords, TLS certificate, audit log.
    #[command(after_help = "Example:\n  kanjo access --help\n  kanjo access list --data ./bank")]
    Access(ExternalArgs),
    /// Re-execute and verify a node's ledger or a backup from the genesis.
    Verify(VerifyArgs),
    /// Back up a node to a directory or S3: online, incremental and encrypted.
    Backup(crate::commands::BackupArgs),
    /// Restore a node or a whole site from a backup, to a height or a time.
    Restore(crate::commands::RestoreArgs),
    /// Move old blocks of a stopped node to an archive.
    Archive(ArchiveArgs),
    /// Print a completion script for a shell.
    Completions(crate::commands::CompletionsArgs),
    /// Write a man page for every command.
    ManPages(crate::commands::ManPagesArgs),
    /// Measure payments, netting and SQL on this machine.
    #[command(after_help = "Example:\n  kanjo bench --help\n  kanjo bench emoney")]
    Bench(ExternalArgs),
    /// Rehearse node failures, tampering and attacks on a local cluster.
    #[command(after_help = "Example:\n  kanjo drill --help\n  kanjo drill tamper")]
    Drill(ExternalArgs),
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn every_command_shows_an_example() {
        fn visit(command: &clap::Command, path: &str, missing: &mut Vec<String>) {
            let path = format!("{path} {}", command.get_name());
            if command.get_subcommands().next().is_none() {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                if !help.contains("Example") {
                    missing.push(path.clone());
                }
            }
            command.get_subcommands().for_each(|sub| visit(sub, &path, missing));
        }
        let mut missing = Vec::new();
        visit(&Cli::command(), "", &mut missing);
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn no_positional_argument_shadows_a_global_option() {
        fn visit(command: &clap::Command, global_names: &[String], clashes: &mut Vec<String>) {
            for positional in command.get_positionals() {
                let name = positional.get_id().to_string();
                if global_names.contains(&name) {
                    clashes.push(format!("{} {name}", command.get_name()));
                }
            }
            command.get_subcommands().for_each(|sub| visit(sub, global_names, clashes));
        }
        let command = Cli::command();
        let global = command.get_arguments().filter(|option| option.is_global_set());
        let global_names: Vec<String> = global.map(|option| option.get_id().to_string()).collect();
        assert!(global_names.contains(&"node".to_owned()), "{global_names:?}");
        let mut clashes = Vec::new();
        visit(&command, &global_names, &mut clashes);
        assert!(clashes.is_empty(), "{clashes:?}");
    }

    #[test]
    fn global_options_are_accepted_in_any_position() {
        let cli = Cli::try_parse_from(["kanjo", "block", "list", "--json", "--node", "http://a:1"]);
        let cli = cli.expect("parses");
        assert!(cli.global.json);
        assert_eq!(cli.global.node.as_deref(), Some("http://a:1"));
    }

    #[test]
    fn invalid_arguments_are_usage_errors() {
        for bad in [
            &["kanjo", "pay", "a", "b"][..],
            &["kanjo", "pay", "a", "b", "1", "--token", "JPY", "--valid-for", "2"],
            &["kanjo", "key", "new", "a", "--kind", "rsa"],
            &["kanjo", "block", "show", "last"],
            &["kanjo", "tx", "show", "abc"],
            &["kanjo", "frobnicate"],
        ] {
            let error = Cli::try_parse_from(bad).expect_err("must be rejected");
            assert_eq!(error.exit_code(), 2, "{bad:?}");
        }
    }
}
