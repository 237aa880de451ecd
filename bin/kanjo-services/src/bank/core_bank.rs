//! `kanjo bank core`: the reference core bank.

use super::{CORE, directory_error, run_server};
use clap::Subcommand;
use kanjo_auth::files::CORE_BANK_FILE;
use kanjo_bank::core_bank::AccountChange;
use kanjo_bank::reference::{self, ADMIN_KEY_FILE, BANK_KEY_FILE, Settings};
use kanjo_bank::{CoreClient, Decimal};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, group_digits};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::AccessArgs;
use kanjo_http::server::HttpService;
use kanjo_runtime::settings::ConfigArg;
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Commands of the reference core bank.
#[derive(Debug, Subcommand)]
pub enum CoreCommand {
    /// Create its directory, with opening balances and API keys.
    #[command(after_help = "Example:\n  \
        kanjo bank core init --data ./core --currency JPY --account 0001-001-1234567=5000000\n\n\
        It also has the accounts 'control', 'suspense' and 'interbank', which are empty unless\n\
        you list them. Only 'interbank' can be overdrawn.")]
    Init {
        /// Directory to create.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// ISO 4217 code of the accounts.
        #[arg(long, value_name = "CODE")]
        currency: String,
        /// Decimal places of the currency [default: 0 for JPY, otherwise 2].
        #[arg(long, value_name = "N")]
        decimals: Option<u8>,
        /// An account and its opening balance. Can be repeated.
        #[arg(long = "account", value_name = "ACCOUNT=BALANCE", value_parser = parse_balance)]
        accounts: Vec<(String, Decimal)>,
    },
    /// Serve the core banking interface.
    #[command(after_help = "Example:\n  kanjo bank core serve --data ./core")]
    Serve {
        /// Its directory.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Listen address. One that other machines can reach needs TLS: see 'kanjo tls init'.
        #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8510",
            value_parser = parse_listen)]
        listen: SocketAddr,
        #[command(flatten)]
        access: AccessArgs,
        #[command(flatten)]
        config: ConfigArg,
        /// Stop when standard input closes. For programs that run it as a child process.
        #[arg(long, hide = true)]
        stop_with_stdin: bool,
    },
    /// Show an account; or, with the administrator's key, open, change or close it.
    #[command(after_help = "Example:\n  \
        kanjo bank core account control --api-key-file core/admin.key\n  \
        kanjo bank core account 0001-001-1234567 --close --api-key-file core/admin.key")]
    Account {
        /// The account.
        account: String,
        /// Set the balance, and open the account if it is new.
        #[arg(long, value_name = "AMOUNT")]
        set_balance: Option<Decimal>,
        /// Refuse all further bookings.
        #[arg(long, conflicts_with = "reopen")]
        close: bool,
        /// Accept bookings again.
        #[arg(long)]
        reopen: bool,
        /// Address of the core bank [env: KANJO_CORE] [default: that of 'kanjo zone dev', or
        /// http://127.0.0.1:8510].
        #[arg(long, value_name = "URL")]
        core: Option<String>,
    },
}

fn parse_balance(text: &str) -> Result<(String, Decimal), clap::Error> {
    let pair = text
        .split_once('=')
        .and_then(|(it, balance)| Some((it.to_owned(), Decimal::parse(balance)?)));
    let expected = "expected ACCOUNT=BALANCE, such as 0001-001-1234567=5000000";
    pair.ok_or_else(|| clap::Error::raw(clap::error::ErrorKind::InvalidValue, expected))
}

pub(super) fn run(ctx: &Context, command: &CoreCommand) -> CliResult {
    match command {
        CoreCommand::Init { data, currency, decimals, accounts } => {
            let decimals = decimals.unwrap_or(if currency == "JPY" { 0 } else { 2 });
            let accounts = accounts.iter().map(|(account, balance)| (account.as_str(), *balance));
            init(ctx, data, &Settings::new(currency, decimals, accounts))
        }
        CoreCommand::Serve { data, listen, access, config: _, stop_with_stdin } => {
            if !data.join(CORE_BANK_FILE).exists() {
                return Err(CliError::file(data, "it is not the directory of a core bank")
                    .hint("create one: kanjo bank core init --help"));
            }
            let start = |listener| reference::serve(data, &access.config(), listener);
            let title = "Reference core bank";
            run_server(ctx, title, *listen, *stop_with_stdin, start, HttpService::url, |_| Ok(()))
        }
        CoreCommand::Account { account, set_balance, close, reopen, core } => {
            let (url, auth) = CORE.locate(ctx, core.as_deref())?;
            let balance = *set_balance;
            let closed = (*close || *reopen).then_some(*close);
            let shown = CoreClient::new(&url, &auth).and_then(|core| match (balance, closed) {
                (None, None) => core.balance(account),
                // A mistyped number must not open an account in order to close it.
                (None, Some(_)) => core
                    .balance(account)
                    .and_then(|_| core.change(account, &AccountChange { balance, closed })),
                (Some(_), _) => core.change(account, &AccountChange { balance, closed }),
            });
            let shown = shown.map_err(|error| CORE.error(error))?;
            ctx.output(&shown, || {
                let closed = if shown.closed { ", closed" } else { "" };
                say!(
                    "{}  {} {}{closed}",
                    bold(account),
                    group_digits(&shown.balance),
                    shown.currency
                );
            })
        }
    }
}

fn init(ctx: &Context, data: &Path, settings: &Settings) -> CliResult {
    reference::create(data, settings).map_err(directory_error)?;
    let bank_key = data.join(BANK_KEY_FILE);
    let admin_key = data.join(ADMIN_KEY_FILE);
    ctx.output(&json!({ "data": data, "bank_key": bank_key, "admin_key": admin_key }), || {
        say!("Created a reference core bank in {}.", bold(&data.display().to_string()));
        say!("  key for the bank link     {}", bank_key.display());
        say!("  key of the administrator  {}", admin_key.display());
        ctx.suggest(&format!("bank core serve --data {}", data.display()));
    })
}
