//! The top-level command-line definition: global options and subcommands.

use crate::cluster::ClusterCommand;
use clap::{Parser, Subcommand};
use kanjo_cli_commands::accounts::attribute::AttributeCommand;
use kanjo_cli_commands::accounts::balance::BalanceArgs;
use kanjo_cli_commands::accounts::key::KeyCommand;
use kanjo_cli_commands::accounts::user::UserCommand;
use kanjo_cli_commands::accounts::wallet::WalletCommand;
use kanjo_cli_commands::books::booking::BookArgs;
use kanjo_cli_commands::books::interest::InterestCommand;
use kanjo_cli_commands::books::trial_balance::TrialBalanceArgs;
use kanjo_cli_commands::carry::ExportArgs;
use kanjo_cli_commands::contract::ContractCommand;
use kanjo_cli_commands::governance::claim::ClaimCommand;
use kanjo_cli_commands::governance::freeze::{FreezeArgs, UnfreezeArgs};
use kanjo_cli_commands::governance::proposal::ActionCommand;
use kanjo_cli_commands::governance::recovery::RecoveryCommand;
use kanjo_cli_commands::governance::reverse::ReverseArgs;
use kanjo_cli_commands::governance::seize::SeizeArgs;
use kanjo_cli_commands::import::ImportArgs;
use kanjo_cli_commands::inspect::block::BlockCommand;
use kanjo_cli_commands::inspect::proof::ProofCommand;
use kanjo_cli_commands::inspect::statement::StatementArgs;
use kanjo_cli_commands::inspect::status::GenesisArgs;
use kanjo_cli_commands::interbank::InterbankCommand;
use kanjo_cli_commands::money::bundle::BundleCommand;
use kanjo_cli_commands::money::hold::HoldCommand;
use kanjo_cli_commands::money::pay::PayArgs;
use kanjo_cli_commands::money::payment::PaymentCommand;
use kanjo_cli_commands::money::refund::RefundArgs;
use kanjo_cli_commands::money::request::RequestCommand;
use kanjo_cli_commands::money::schedule::ScheduleCommand;
use kanjo_cli_commands::money::split::SplitArgs;
use kanjo_cli_commands::money::terms::TermsCommand;
use kanjo_cli_commands::money::token::TokenCommand;
use kanjo_cli_commands::money::tx::TxCommand;
use kanjo_cli_commands::zone::ZoneCommand;
use kanjo_cli_devnet::demo::DemoArgs;
use kanjo_cli_devnet::dev::DevArgs;
use kanjo_cli_kit::context::Global;
use kanjo_cli_kit::external::ExternalArgs;
use kanjo_cli_operate::api_key::ApiKeyCommand;
use kanjo_cli_operate::archive::ArchiveArgs;
use kanjo_cli_operate::backup::{BackupArgs, RestoreArgs};
use kanjo_cli_operate::books::BooksCommand;
use kanjo_cli_operate::gateway::GatewayArgs;
use kanjo_cli_operate::init::InitArgs;
use kanjo_cli_operate::node::NodeArgs;
use kanjo_cli_operate::provision::ProvisionCommand;
use kanjo_cli_operate::tls::TlsCommand;
use kanjo_cli_operate::upgrade::UpgradeArgs;
use kanjo_cli_operate::verify::VerifyArgs;

/// What `--version` prints after the name. `cargo xtask dist` reads the protocol version from it.
static VERSION: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| {
    format!("{} (protocol version {})", env!("CARGO_PKG_VERSION"), kanjo_types::protocol::newest())
});

/// A relational ledger for digital money: signed payments, hash-linked records, proofs.
#[derive(Debug, Parser)]
#[command(
    name = "kanjo",
    bin_name = "kanjo",
    version = VERSION.as_str(),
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
    Provision(ProvisionCommand),
    /// Upgrade a cluster to a signed release, member by member, with automatic rollback.
    Upgrade(UpgradeArgs),
    /// Run a gateway: one API address for a cluster, with automatic failover.
    Gateway(GatewayArgs),
    /// Deliver the ledger's events to a webhook, or to an AMQP or MQTT broker.
    Events(ExternalArgs),
    /// Run an IBC relayer, which carries packets between two zones.
    Relay(ExternalArgs),
    /// Spread tokens over several ledgers, to carry more payments.
    Ledgers(ExternalArgs),
    /// Run a Wallets Manager: key custody, and payments as plain REST.
    WalletsManager(ExternalArgs),
    /// Link a bank's deposits to a token: issue, redeem, pay, reconcile.
    Bank(ExternalArgs),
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
        after they have stopped. Each node and gateway has its own. The leader also lists the\n\
        users who have reached 80 % of a quota.")]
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
    /// Divide one payment among several payees, by amount, share and remainder.
    Split(SplitArgs),
    /// Payment requests: invoices that expire and can be paid once.
    #[command(subcommand)]
    Request(RequestCommand),
    /// Payments: show the status and timeline of one, or list them.
    #[command(subcommand)]
    Payment(PaymentCommand),
    /// Return all or part of a payment to its payer.
    Refund(RefundArgs),
    /// Holds: set funds aside now, and capture or release them later.
    #[command(subcommand)]
    Hold(HoldCommand),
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
    /// Make an entry of the bank's own, such as a loan, a write-off or a correction.
    Book(BookArgs),
    /// Interest on end-of-day balances: show, pay, charge.
    #[command(subcommand)]
    Interest(InterestCommand),
    /// Reverse payments, wholly or in part, if the token's policy permits it.
    Reverse(ReverseArgs),
    /// Take an amount from a wallet, if the token's policy permits it.
    Seize(SeizeArgs),
    /// Claims: debts that reversals left on wallets.
    #[command(subcommand)]
    Claim(ClaimCommand),
    /// Personal data: stored locally, with only a salted hash on the ledger.
    #[command(subcommand)]
    Attribute(AttributeCommand),
    /// Key recovery: guardians assign new keys to a user who lost theirs.
    #[command(subcommand)]
    Recovery(RecoveryCommand),
    /// Show what a wallet has booked, held and available, and whether it is frozen.
    Balance(BalanceArgs),
    /// Show a wallet's statement for a range of dates, proven to be complete.
    Statement(StatementArgs),
    /// Show a token's trial balance as of a date, by category.
    TrialBalance(TrialBalanceArgs),
    /// A token's books: open them, keep the chart, close periods, verify the closes.
    #[command(subcommand)]
    Books(BooksCommand),
    /// Move a ledger in: an export, or CSV files of customers, balances and history.
    Import(ImportArgs),
    /// Write a ledger's accounts, tokens, history and tables out, for a new ledger.
    Export(ExportArgs),
    /// Transactions: show one, or collect signatures from several keys.
    #[command(subcommand)]
    Tx(TxCommand),
    /// Blocks: list, show.
    #[command(subcommand)]
    Block(BlockCommand),
    /// Proofs: fetch one from a node, or verify one offline against a genesis file.
    #[command(subcommand)]
    Proof(ProofCommand),
    /// Zones: spend a bank's deposit money on other ledgers.
    #[command(subcommand)]
    Zone(ZoneCommand),
    /// Payments between banks: agreements, limits and settlement.
    #[command(subcommand)]
    Interbank(InterbankCommand),
    /// Smart contracts: deploy and call them, and use tokens as ERC-20.
    #[command(subcommand)]
    Contract(ContractCommand),
    /// Bridges: move tokens to and from EVM chains, and anchor there.
    Bridge(ExternalArgs),
    /// Confidential netting between banks: try, create or end one.
    Netting(ExternalArgs),
    /// Run or control a bank's terminal for confidential netting.
    Terminal(ExternalArgs),
    /// Run SQL interactively or from a script.
    #[command(after_help = "Example:\n  kanjo sql --help\n  kanjo sql -c 'SELECT * FROM balances'")]
    Sql(ExternalArgs),
    /// Manage SQL access to a node: roles and passwords, TLS certificate, audit log.
    #[command(after_help = "Example:\n  kanjo access --help\n  kanjo access list --data ./bank")]
    Access(ExternalArgs),
    /// Copy the ledger into a PostgreSQL database, for reports and analysis.
    #[command(after_help = "Example:\n  kanjo mirror --help\n  \
        kanjo mirror --database postgresql://mirror@127.0.0.1/reports")]
    Mirror(ExternalArgs),
    /// Re-execute and verify a node's ledger or a backup from the genesis.
    Verify(VerifyArgs),
    /// Back up a node to a directory or S3: online, incremental and encrypted.
    Backup(BackupArgs),
    /// Restore a node or a whole site from a backup, to a height or a time.
    Restore(RestoreArgs),
    /// Move old blocks of a stopped node to an archive.
    Archive(ArchiveArgs),
    /// Print a completion script for a shell.
    Completions(ExternalArgs),
    /// Write a man page for every command.
    ManPages(ExternalArgs),
    /// Measure payments, netting and SQL on this machine.
    #[command(after_help = "Example:\n  kanjo bench --help\n  kanjo bench emoney")]
    Bench(ExternalArgs),
    /// Rehearse failures, tampering and attacks on a local cluster.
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
    fn global_options_are_accepted_in_any_position() {
        let cli = Cli::try_parse_from(["kanjo", "block", "list", "--json", "--node", "http://a:1"]);
        let cli = cli.expect("parses");
        assert!(cli.global.json);
        assert_eq!(cli.global.node.as_deref(), Some("http://a:1"));
    }

    #[test]
    fn no_command_or_option_has_a_hidden_alias() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            let name = command.get_name();
            assert!(command.get_all_aliases().eq(command.get_visible_aliases()), "{name}");
            for option in command.get_arguments() {
                assert_eq!(option.get_aliases().unwrap_or_default(), [""; 0], "{name} {option:?}");
            }
            commands.extend(command.get_subcommands().cloned());
        }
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
            &["kanjo", "pay", "a", "b", "1", "--token", "JPY", "--dry-run", "--draft", "f"],
            &["kanjo", "wallet", "close", "a", "--dry-run"],
            &["kanjo", "hold", "list", "a", "--agent", "b"],
        ] {
            let error = Cli::try_parse_from(bad).expect_err("must be rejected");
            assert_eq!(error.exit_code(), 2, "{bad:?}");
        }
    }
}
