//! The bank's side of `kanjo bank`: creates a bank link, adds companies, and runs it.

use super::{CORE, directory_error, run_server};
use clap::Args;
use kanjo_auth::ApiKey;
use kanjo_bank::config::{Company, Mapping, Settings, Threshold};
use kanjo_bank::{Config, CoreClient, Decimal, Directory, Server};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{bold, dim, green, note};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::{AccessArgs, LimitArgs};
use kanjo_cli_kit::submit::access_of;
use kanjo_client::keys::KeyFile;
use kanjo_client::{Client, ClientAuth};
use kanjo_custody::{KeySource, pkcs11};
use kanjo_runtime::settings::ConfigArg;
use kanjo_types::{Access, UserId};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The directory that a command works on.
#[derive(Debug, Args)]
pub struct DataArg {
    /// Directory of the bank link.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

impl DataArg {
    pub(super) fn open(&self) -> CliResult<Directory> {
        Some(Directory::new(&self.data)).filter(Directory::exists).ok_or_else(|| {
            CliError::file(&self.data, "it is not the directory of a bank link")
                .hint("create one: kanjo bank init --help")
        })
    }
}

/// Options of `kanjo bank init`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bank init --data ./link --genesis genesis.json --token DJPY --currency JPY \\\n    \
    --core-key core/bank.key --operator ops --time-zone Asia/Tokyo\n\n\
    The token must exist. The other settings are in DIR/bank.json.")]
pub struct InitArgs {
    #[command(flatten)]
    data: DataArg,
    /// Genesis file of the ledger, from a source that you trust.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// The deposit token.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// ISO 4217 code of the deposits.
    #[arg(long, value_name = "CODE")]
    currency: String,
    /// The user who issues the token [default: the issuer with whom it was created].
    #[arg(long, value_name = "USER")]
    issuer: Option<String>,
    /// The issuer's key: the name or path of a key file, which is copied, or a PKCS#11 URI
    /// [default: the issuer's key in the home directory].
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Address of the core banking system.
    #[arg(long, value_name = "URL", default_value = CORE.url)]
    core: String,
    /// File with the API key for the core banking system, which is copied.
    #[arg(long, value_name = "FILE")]
    core_key: PathBuf,
    /// Certificate authority of the core banking system (PEM), instead of the system's.
    #[arg(long, value_name = "FILE")]
    core_ca: Option<PathBuf>,
    /// A person of the bank, who reads everything and reconciles. Can be repeated.
    #[arg(long = "operator", value_name = "NAME")]
    operators: Vec<String>,
    /// The IANA time zone of execution dates, statements and daily reports.
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    time_zone: String,
    /// The bank's BIC. A pain.001 message for another bank is then refused.
    #[arg(long, value_name = "BIC")]
    bic: Option<String>,
}

/// Options of `kanjo bank add-company`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bank add-company asa --data ./link --account 0001-001-1234567=asa --key asa \\\n    \
    --maker aiko --checker ben --approve-above 1000000\n\n\
    It writes DIR/companies/NAME.json, where you can also add rules for zone wallets. A bank link\n\
    reads its settings when it starts. People are known by the names of their API keys:\n  \
    kanjo api-key create aiko --data ./link --scope submit --out aiko.key")]
pub struct CompanyArgs {
    /// Name of the company.
    name: String,
    #[command(flatten)]
    data: DataArg,
    /// A deposit account and its wallet. Can be repeated; one user must own all the wallets. NAME
    /// is its holder in statements.
    #[arg(long = "account", value_name = "ACCOUNT=WALLET[=NAME]", required = true)]
    accounts: Vec<String>,
    /// The key of that user: a key file, which is copied, or a PKCS#11 URI. Without it, the bank
    /// link can issue to the company, but neither redeem nor pay for it.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// An account that its files may pay, besides those of the bank's companies. Can be repeated.
    #[arg(long = "payee", value_name = "ACCOUNT=WALLET[=NAME]")]
    payees: Vec<String>,
    /// A person who makes requests. Can be repeated.
    #[arg(long = "maker", value_name = "NAME", required = true)]
    makers: Vec<String>,
    /// A person who approves the requests of others. Can be repeated.
    #[arg(long = "checker", value_name = "NAME")]
    checkers: Vec<String>,
    /// A person who only reads. Can be repeated.
    #[arg(long = "viewer", value_name = "NAME")]
    viewers: Vec<String>,
    /// The most that moves in 24 hours without an approval. A second value is the most with one
    /// approval, and so on.
    #[arg(long, value_name = "AMOUNT")]
    approve_above: Vec<Decimal>,
}

/// Options of `kanjo bank serve`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo bank serve --data ./link --passphrase-file secret.txt \\\n    \
    --node https://10.0.0.1:8480,https://10.0.0.2:8480 --api-key-file node.key\n\n\
    The credential for the nodes needs the scopes submit and read-own, for the issuer and for each\n\
    company. The passphrase unlocks the key files, or is the PIN of the token.")]
pub struct ServeArgs {
    #[command(flatten)]
    data: DataArg,
    /// Listen address. One that other machines can reach needs TLS: see 'kanjo tls init'.
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8500", value_parser = parse_listen)]
    listen: SocketAddr,
    #[command(flatten)]
    access: AccessArgs,
    #[command(flatten)]
    limits: LimitArgs,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run it as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// Returns the key file of `user`, or `None` if `given` is a PKCS#11 URI. It must be its only key.
fn key_of(
    ctx: &Context,
    session: &Session,
    user: UserId,
    given: Option<&str>,
) -> CliResult<Option<KeyFile>> {
    let who = session.user_label(user);
    let Access::Single(public) = access_of(&session.client, user)? else {
        return Err(CliError::usage(format!(
            "{who} has several keys, but a bank link signs with one"
        )));
    };
    let (found, file) = match given {
        Some(uri) if uri.starts_with(pkcs11::SCHEME) => (Some(ctx.public_key(uri)?), None),
        Some(name) => ctx.key(name).map(|key| (Some(key.public()), Some(key)))?,
        None => {
            ctx.home.keys().find(&public).map(|key| (key.as_ref().map(KeyFile::public), key))?
        }
    };
    if found != Some(public) {
        return Err(
            CliError::usage(format!("the key of {who} is {public}")).hint("name it with --key")
        );
    }
    if file.as_ref().is_some_and(|key| !key.is_encrypted()) {
        note(&format!("warning: the key of {who} is not encrypted; use such keys only for tests"));
    }
    Ok(file)
}

pub(super) fn init(ctx: &Context, args: &InitArgs) -> CliResult {
    let directory = Directory::new(&args.data.data);
    let genesis = read_genesis(&args.genesis)?;
    let session = ctx.session_of(ctx.client()?, Some(genesis.chain_id()))?;
    let token = session.token(&args.token)?;
    let core_key = ApiKey::read(&args.core_key)?;
    let issuer = args.issuer.as_deref().map_or(Ok(token.issuer), |it| session.book.user(it))?;
    let key = key_of(ctx, &session, issuer, args.key.as_deref())?;
    let mut settings = Settings::new(&token.symbol, &args.currency, issuer, &args.core);
    if let (None, Some(uri)) = (&key, &args.key) {
        settings.key.clone_from(uri);
    }
    let absolute = |path: &Path| std::path::absolute(path).map_err(|it| CliError::file(path, it));
    settings.core.ca = args.core_ca.as_deref().map(absolute).transpose()?;
    settings.operators = args.operators.iter().cloned().collect();
    (settings.time_zone, settings.bic) = (args.time_zone.clone(), args.bic.clone());
    let auth = ClientAuth {
        api_key: Some(core_key.clone()),
        ca: settings.core.ca.clone(),
        ..Default::default()
    };
    CoreClient::new(&args.core, &auth).map_err(CliError::usage)?;
    directory.create(&genesis, &settings, key, &core_key).map_err(directory_error)?;
    ctx.output(&json!({ "data": directory.path(), "settings": settings }), || {
        let data = directory.path().display().to_string();
        say!("Created a bank link in {}.", bold(&data));
        say!("  token   {}, issued by {}", token.symbol, session.user_label(issuer));
        say!("  core    {}", args.core);
        if token.supply.0 > 0 {
            let supply = token.supply.to_decimal(token.decimals);
            say!("The supply is already {supply}, so the control account must hold that much.");
        }
        ctx.suggest(&format!(
            "bank add-company NAME --data {data} --account ACCOUNT=WALLET --key KEY --maker NAME"
        ));
    })
}

/// Resolves `ACCOUNT=WALLET[=NAME]`, and returns the wallet's owner too.
fn mapping(session: &Session, text: &str) -> CliResult<(Mapping, UserId)> {
    let malformed = || CliError::usage(format!("'{text}' must be ACCOUNT=WALLET"));
    let (account, wallet) = text.split_once('=').ok_or_else(malformed)?;
    let (wallet, name) =
        wallet.split_once('=').map_or((wallet, None), |(it, name)| (it, Some(name.to_owned())));
    let wallet = session.client.wallet(session.book.wallet(wallet)?)?;
    Ok((Mapping { name, ..Mapping::new(account, wallet.id) }, wallet.owner))
}

pub(super) fn add_company(ctx: &Context, args: &CompanyArgs) -> CliResult {
    let directory = args.data.open()?;
    let session = ctx.session_of(
        ctx.client()?,
        Some(directory.load().map_err(directory_error)?.genesis.chain_id()),
    )?;
    let resolve = |texts: &[String]| -> CliResult<(Vec<Mapping>, Vec<UserId>)> {
        texts.iter().map(|text| mapping(&session, text)).collect()
    };
    let (accounts, mut owners) = resolve(&args.accounts)?;
    owners.dedup();
    let [user] = owners[..] else {
        return Err(CliError::usage("one user must own all of the company's wallets"));
    };
    let key = args
        .key
        .as_deref()
        .map(|key| key_of(ctx, &session, user, Some(key)))
        .transpose()?
        .flatten();
    let mut amounts = args.approve_above.clone();
    amounts.sort_unstable();
    let company = Company {
        user,
        key: args.key.clone(),
        accounts,
        payees: resolve(&args.payees)?.0,
        makers: args.makers.iter().cloned().collect(),
        checkers: args.checkers.iter().cloned().collect(),
        viewers: args.viewers.iter().cloned().collect(),
        thresholds: (1..=u8::MAX)
            .zip(amounts)
            .map(|(approvals, above)| Threshold { above, approvals })
            .collect(),
        zones: Vec::new(),
    };
    directory.add_company(&args.name, company, key).map_err(directory_error)?;
    let path = directory.company_path(&args.name);
    ctx.output(&json!({ "company": args.name, "file": path, "user": user }), || {
        say!("Wrote {}.", bold(&path.display().to_string()));
        if args.key.is_none() {
            say!("Without the company's key (--key), the bank link can only issue to it.");
        }
        say!("{}", dim("It applies from the next start. Each person needs an API key:"));
        let kanjo = ctx.program_with_home();
        let data = directory.path().display();
        say!("  {kanjo}api-key create NAME --data {data} --scope submit --out NAME.key");
    })
}

pub(super) fn check(ctx: &Context, data: &DataArg) -> CliResult {
    let configuration = data.open()?.load().map_err(directory_error)?;
    let names: Vec<&str> = configuration.companies.keys().map(String::as_str).collect();
    ctx.output(&json!({ "ok": true, "companies": names }), || {
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        say!("{} The settings are valid. Companies: {names}.", green("✓"));
    })
}

pub(super) fn serve(ctx: &Context, args: &ServeArgs) -> CliResult {
    let directory = args.data.open()?;
    let limits = args.limits.limits()?;
    let configuration = directory.load().map_err(directory_error)?;
    let mut keys = BTreeMap::new();
    for key in configuration.keys() {
        // With a directory in it, the path cannot be taken for the name of a key.
        let path = Path::new(".").join(directory.path()).join(key).display().to_string();
        let source: KeySource =
            ctx.key_source(if key.starts_with(pkcs11::SCHEME) { key } else { &path })?;
        keys.insert(key.to_owned(), Arc::new(source.open()?));
    }
    // This reports a name that is neither an address nor a connection.
    ctx.client()?;
    let client = Client::with_auth(ctx.node_url(), kanjo_bank::client_limits(), &ctx.auth()?)?;
    let policy = kanjo_cli_kit::proven::policy()?;
    let access = args.access.config();
    let config = Config { directory, configuration, keys, client, policy, access, limits };
    let check = |server: &Server| server.check().map_err(|error| CliError::new("journal", error));
    let start = |listener| Server::start(config, listener);
    run_server(ctx, "Bank link", args.listen, args.stop_with_stdin, start, Server::url, check)
}
