//! `kanjo api-key`: creates, lists and revokes the credentials of nodes and gateways, and checks
//! their audit log. It calls the API or, with `--data`, edits the file of a server, which passes
//! the change on to the others by itself. That needs no quorum and no credential.

use clap::{Args, Subcommand};
use kanjo_api::access::{CreateKeyRequest, CredentialRevocation, CredentialView};
use kanjo_auth::files::{WALLETS_MANAGER_FILE, write_private};
use kanjo_auth::{ApiKey, AuthDir, Credential, Credentials, Scope, Scopes, now_ms, pki, url_token};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials::{Files, audit, is_service, server_dirs};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{chain_file, read_genesis};
use kanjo_cli_kit::output::text::{Align, Table, TimeArg, bold, note, parse_when, utc};
use kanjo_cli_kit::say;
use kanjo_http::credentials::view;
use kanjo_node::persist::is_running;
use kanjo_types::UserId;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Commands for API credentials.
#[derive(Debug, Subcommand)]
pub enum ApiKeyCommand {
    /// Create an API key, or register a client certificate.
    Create(CreateArgs),
    /// List the credentials with their scopes and status.
    #[command(after_help = "Example:\n  kanjo api-key list\n  kanjo api-key list --data ./bank")]
    List(Location),
    /// Revoke a credential and all that it has created, at every node and gateway.
    #[command(after_help = "Example:\n  kanjo api-key revoke shop\n  \
        kanjo api-key revoke shop --data ./bank\n\n\
        Without --data, it needs a key with the scope administer and a majority of the voters.\n\
        With the directory of any one member, it needs neither. It cannot be undone.")]
    Revoke {
        /// Name of the credential.
        name: String,
        /// The credentials files to change.
        #[command(flatten)]
        location: Location,
        /// Keep the credentials that it has created, as when an administrator's key is rotated.
        #[arg(long, requires = "Location")]
        keep_created: bool,
    },
    /// Verify the hash chain of a node's or gateway's audit log, and show its newest entries.
    #[command(after_help = "Example:\n  kanjo api-key audit --data ./bank")]
    Audit {
        /// Directory of the node or gateway.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Number of entries to show.
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
    },
}

/// The credentials files that a command works on. Without any, it calls the API at `--node`.
#[derive(Debug, Args)]
#[group(multiple = true)]
pub struct Location {
    /// Directory of a node, of a cluster with its members in it, or of a service such as a Wallets
    /// Manager, instead of the API at --node. Can be repeated.
    #[arg(long, value_name = "DIR")]
    data: Vec<PathBuf>,
    /// A credentials file that servers use with --credentials. Can be repeated.
    #[arg(long, value_name = "FILE")]
    credentials: Vec<PathBuf>,
}

/// Options of `kanjo api-key create`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo api-key create till --scope submit --expires 90d --out till.key\n  \
    kanjo api-key create shop --data ./bank --scope submit,read-own --user shop --out shop.key\n  \
    kanjo api-key create auditor --data ./bank --scope replicate --certificate auditor.crt\n  \
    kanjo api-key create clerk --scope submit,read-all --manager ./manager --out clerk.key\n  \
    kanjo api-key create carol --scope submit,read-own --user 0x70997970…79C8 --url-token\n\n\
    Scopes:\n  \
    submit      submit signed transactions\n  \
    read-own    read the users, wallets, transactions and events of --user\n  \
    read-all    read all of those, and the user tables that PUBLIC or --user may select from\n  \
    replicate   read everything, including raw blocks and private tables\n  \
    monitor     read /metrics\n  \
    administer  administer a node or a Wallets Manager\n  \
    proxy       act for other clients; see 'kanjo cluster enroll'\n  \
    fund        at a Wallets Manager: top up, withdraw, pay from its treasury or to other wallets\n\n\
    Only a hash of the key is stored, at every node and gateway. Without --data, the key has at most\n\
    the rights of the one that creates it, and is revoked with that one. From its first credential\n\
    on, a development ledger refuses anonymous requests too.")]
pub struct CreateArgs {
    /// Name under which the client appears in logs and limits. It is never reused.
    name: String,
    #[command(flatten)]
    location: Location,
    /// Comma-separated scopes.
    #[arg(long = "scope", value_name = "SCOPES", value_delimiter = ',', required = true)]
    scopes: Vec<Scope>,
    /// A ledger user for whom the client reads: an id or a local name. Can be repeated.
    #[arg(long = "user", value_name = "USER")]
    users: Vec<String>,
    /// With read-own: a zone, by name, whose packets, bindings and zone wallets the client reads,
    /// as its relayers must. Can be repeated.
    #[arg(long = "zone", value_name = "ZONE")]
    zones: Vec<String>,
    /// When the credential expires: a time (2027-06-01T00:00:00Z) or a duration from now (90d).
    #[arg(long, value_name = "TIME", value_parser = parse_when)]
    expires: Option<TimeArg>,
    /// Write the key to a new file with mode 0600, instead of printing it.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Register this client certificate (PEM) for mutual TLS, instead of creating a key. The
    /// credential expires no later than the certificate.
    #[arg(long, value_name = "FILE", conflicts_with = "out", requires = "Location")]
    certificate: Option<PathBuf>,
    /// Create a token for a wallet that cannot set headers, and print its URL. Only Ethereum's
    /// JSON-RPC accepts it.
    #[arg(long, conflicts_with = "certificate")]
    url_token: bool,
    /// Also admit the key at the Wallets Manager in this directory, with the same scopes, so that a
    /// clerk signs in to the console once. Revoking it at the nodes ends it there too.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["url_token", "certificate", "users", "zones"])]
    manager: Option<PathBuf>,
}

/// Returns the directories of nodes among `dirs`. A cluster's own directory may have a genesis too.
pub(crate) fn node_dirs(dirs: &[PathBuf]) -> impl Iterator<Item = &PathBuf> {
    let with_genesis = dirs.iter().filter(|dir| dir.join("genesis.json").exists());
    with_genesis.filter(|dir| !chain_file(dir).exists() && !is_service(dir))
}

impl Location {
    fn dirs(&self) -> CliResult<Vec<PathBuf>> {
        Ok(self.data.iter().map(|dir| server_dirs(dir)).collect::<CliResult<Vec<_>>>()?.concat())
    }

    fn is_api(&self) -> bool {
        self.data.is_empty() && self.credentials.is_empty()
    }

    /// Opens the files for a change. Refuses a directory from which it would reach no node.
    fn open_for_change(&self) -> CliResult<Files> {
        for dir in &self.data {
            let is_of_ledger = chain_file(dir).exists() || AuthDir::of(dir).service_key().exists();
            if is_of_ledger && node_dirs(&server_dirs(dir)?).next().is_none() {
                let message = format!("no node takes its credentials from {}", dir.display());
                return Err(CliError::new("no_ledger", message).hint(
                    "leave out --data to call the API at --node, or pass the directory of a member",
                ));
            }
        }
        Files::open(&self.dirs()?, &self.credentials)
    }

    /// Resolves users' ids, and their local names if the ledger is known.
    fn users(&self, ctx: &Context, users: &[String]) -> CliResult<Vec<UserId>> {
        let genesis =
            self.dirs()?.iter().map(|dir| dir.join("genesis.json")).find(|it| it.exists());
        let chain = match genesis {
            Some(path) => read_genesis(&path)?.chain_id(),
            None if self.is_api() => ctx.client()?.status()?.chain,
            None => Default::default(),
        };
        let book = ctx.home.book(chain)?;
        users.iter().map(|user| book.user(user)).collect()
    }
}

/// Runs `kanjo api-key`.
pub fn api_key(ctx: &Context, command: &ApiKeyCommand) -> CliResult {
    match command {
        ApiKeyCommand::Create(args) => create(ctx, args),
        ApiKeyCommand::List(location) => list(ctx, location),
        ApiKeyCommand::Revoke { name, location, keep_created } => {
            revoke(ctx, name, location, *keep_created)
        }
        ApiKeyCommand::Audit { data, limit } => audit(ctx, &AuthDir::of(data).audit(), *limit),
    }
}

/// Fails if `path` exists, because a secret is never overwritten.
pub(crate) fn check_new(path: &Path) -> CliResult {
    match path.symlink_metadata() {
        Ok(_) => Err(CliError::file(path, "it exists already").hint("choose another name")),
        Err(_) => Ok(()),
    }
}

/// Returns whether `dir` is that of a Wallets Manager which has run there, and does not now.
fn is_stopped_manager(dir: &Path) -> bool {
    let audit = std::fs::File::open(dir.join("audit"));
    dir.join(WALLETS_MANAGER_FILE).exists() && audit.is_ok_and(|it| it.try_lock().is_ok())
}

/// Opens the credentials of the Wallets Manager in `dir`, if it would take the new one. Otherwise
/// the nodes would use up the name for nothing.
fn open_manager(dir: &Path, args: &CreateArgs) -> CliResult<Files> {
    if !dir.join(WALLETS_MANAGER_FILE).exists() {
        let message = format!("{} is not the directory of a Wallets Manager", dir.display());
        return Err(CliError::new("no_manager", message).hint("a node's own is in DIR/wallets"));
    }
    let is_same = |it: &PathBuf| it.canonicalize().ok() == dir.canonicalize().ok();
    if args.location.data.iter().any(is_same) {
        return Err(CliError::usage("--data names the nodes, and --manager the Wallets Manager"));
    }
    if is_stopped_manager(dir) {
        note(
            "warning: no Wallets Manager runs from --manager, so none admits the key until one does",
        );
    }
    let files = Files::open(&[dir.to_owned()], &[])?;
    let trial =
        Credential::new(&args.name, ApiKey::generate()?.fingerprint(), Scopes::of(&args.scopes));
    files.files.iter().try_for_each(|(_, file)| file.clone().add(trial.clone()))?;
    Ok(files)
}

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    args.out.as_deref().map_or(Ok(()), check_new)?;
    let request = CreateKeyRequest {
        name: args.name.clone(),
        scopes: args.scopes.iter().map(|scope| scope.name().to_owned()).collect(),
        users: args.location.users(ctx, &args.users)?,
        zones: args.zones.clone(),
        expires_ms: args.expires.map(|when| when.ms(now_ms())),
        url_token: args.url_token,
    };
    let manager = args.manager.as_deref().map(|dir| open_manager(dir, args)).transpose()?;
    let (key, credential, files) = if args.location.is_api() {
        // The secret is shown only once, so a file that cannot be written must fail first.
        if let Some(path) = &args.out {
            write_private(path, b"")?;
            std::fs::remove_file(path).map_err(|error| CliError::file(path, error))?;
        }
        let created = ctx.client()?.create_api_key(&request)?;
        let key: ApiKey = created.key.parse()?;
        args.out.iter().try_for_each(|path| key.write(path))?;
        (Some(key), created.credential, None)
    } else {
        let (key, credential, files) = create_in_files(args, request)?;
        (key, view(credential), Some(files))
    };
    let manager = manager.zip(key.as_ref()).map(|(mut files, key)| {
        let new = Credential::new(&args.name, key.fingerprint(), Scopes::of(&args.scopes));
        files.add(&Credential { expires_ms: credential.expires_ms, ..new })?;
        files.write().map(|()| files)
    });
    let files = Vec::from_iter(files.into_iter().chain(manager.transpose()?));
    let updated =
        Some(Vec::from_iter(files.iter().flat_map(Files::paths))).filter(|it| !it.is_empty());
    let shown = key.filter(|_| args.out.is_none());
    let url =
        shown.as_ref().filter(|_| args.url_token).map(|it| url_token::url(ctx.node_url(), it));
    let json = json!({
        "credential": credential, "key": shown, "url": url, "file": args.out, "updated": updated,
    });
    ctx.output(&json, || {
        let scopes = credential.scopes.join(",");
        say!("Created credential {} with the scopes {scopes}.", bold(&args.name));
        shown.iter().for_each(|key| say!("  key      {}  (shown only once)", key.expose()));
        url.iter().for_each(|url| say!("  url      {url}"));
        args.out.iter().for_each(|path| say!("  key      {}", path.display()));
        credential.expires_ms.iter().for_each(|at| say!("  expires  {}", utc(*at)));
        credential.created_by.iter().for_each(|name| say!("  creator  {name}"));
        files.iter().for_each(Files::print_paths);
    })
}

fn create_in_files(
    args: &CreateArgs,
    request: CreateKeyRequest,
) -> CliResult<(Option<ApiKey>, Credential, Files)> {
    let (key, fingerprint, certificate_expires_ms) = match &args.certificate {
        Some(path) => pki::inspect(path).map(|(it, expires_ms)| (None, it, Some(expires_ms)))?,
        None => ApiKey::generate_for(args.url_token)
            .map(|key| (Some(key.clone()), key.fingerprint(), None))?,
    };
    let credential = Credential {
        users: request.users,
        zones: request.zones,
        expires_ms: request.expires_ms.into_iter().chain(certificate_expires_ms).min(),
        ..Credential::new(&args.name, fingerprint, Scopes::of(&args.scopes))
    };
    if credential.status(now_ms()) != "active" {
        return Err(CliError::usage("the credential or its certificate has expired already"));
    }
    let mut files = args.location.open_for_change()?;
    // A Wallets Manager never admits anonymous requests.
    let is_manager = args.location.data.iter().any(|dir| dir.join(WALLETS_MANAGER_FILE).exists());
    let was_open = !is_manager && files.files.iter().any(|(_, file)| !file.has_clients());
    files.add(&credential)?;
    if let Some((key, path)) = key.as_ref().zip(args.out.as_ref()) {
        key.write(path)?;
    }
    files.write()?;
    if was_open && !credential.scopes.has(Scope::Proxy) {
        note("note: from now on anonymous requests are refused, also on this machine");
    }
    Ok((key, credential, files))
}

/// Returns the credentials in the files. Of several copies of one, a revoked one counts.
fn read_files(location: &Location) -> CliResult<Vec<CredentialView>> {
    let mut all: BTreeMap<_, Credential> = BTreeMap::new();
    for (_, file) in Files::open(&location.dirs()?, &location.credentials)?.files {
        for copy in file.all() {
            let key = (copy.name.clone(), copy.fingerprint);
            all.entry(key).and_modify(|it| *it = it.join(copy)).or_insert_with(|| copy.clone());
        }
    }
    Ok(all.into_values().map(view).collect())
}

fn list(ctx: &Context, location: &Location) -> CliResult {
    let all = if location.is_api() { ctx.client()?.credentials()? } else { read_files(location)? };
    ctx.output(&json!({ "credentials": all }), || {
        let columns = ["name", "kind", "status", "scopes", "expires", "created by", "users"];
        let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
        for credential in &all {
            let zones = credential.zones.iter().map(|zone| format!("zone:{zone}"));
            let users = credential.users.iter().map(UserId::to_string);
            let users: Vec<String> = users.chain(zones).collect();
            table.row([
                credential.name.clone(),
                credential.kind.clone(),
                credential.status.clone(),
                credential.scopes.join(","),
                credential.expires_ms.map_or_else(|| "never".to_owned(), utc),
                credential.created_by.clone().unwrap_or_default(),
                users.join(" "),
            ]);
        }
        table.print();
    })
}

fn revoke(ctx: &Context, name: &str, location: &Location, keeps_created: bool) -> CliResult {
    let (also_revoked, unreachable, files) = if location.is_api() {
        let CredentialRevocation { also_revoked, unreachable, .. } =
            ctx.client()?.revoke_credential(name)?;
        (BTreeSet::from_iter(also_revoked), unreachable, None)
    } else {
        let (also_revoked, files) = revoke_in_files(name, location, keeps_created)?;
        (also_revoked, Vec::new(), Some(files))
    };
    let json = json!({
        "revoked": name, "also_revoked": also_revoked, "unreachable": unreachable,
        "updated": files.as_ref().map(Files::paths),
    });
    ctx.output(&json, || {
        say!("Revoked credential {}.", bold(name));
        also_revoked.iter().for_each(|other| say!("  revoked  {other}, which descends from it"));
        for member in &unreachable {
            say!("  {member} is unreachable, and learns of it before it serves data again");
        }
        files.iter().for_each(Files::print_paths);
    })
}

/// Returns the names of the other credentials that the revocation has ended.
fn revoke_in_files(
    name: &str,
    location: &Location,
    keeps_created: bool,
) -> CliResult<(BTreeSet<String>, Files)> {
    let (mut files, revoked_ms) = (location.open_for_change()?, Some(now_ms()));
    let mut also_revoked = BTreeSet::new();
    files.files.retain_mut(|(_, file)| {
        let Some(found) = file.named(name).cloned() else { return false };
        let before = file.clone();
        file.merge([Credential { revoked_ms, keeps_created, ..found }]);
        also_revoked.extend(file.revoked_besides(name, &before));
        true
    });
    if files.files.is_empty() {
        return Err(CliError::new(
            "unknown_credential",
            format!("there is no credential '{name}'"),
        )
        .hint("list them with 'kanjo api-key list'; without --data, it asks the node"));
    }
    // A stopped server must not lose the revocation if its file is replaced before it starts. A
    // running one saves its own copy again once it has read the file.
    let dirs = location.dirs()?;
    for dir in dirs.iter().map(|dir| AuthDir::of(dir)).filter(|dir| dir.audit().exists()) {
        let mut known = Credentials::of_server(&dir)?;
        if let Some(found) = known.named(name).cloned() {
            known.merge([Credential { revoked_ms, keeps_created, ..found }]);
            known.write(&dir.known_credentials())?;
        }
    }
    files.write()?;
    if node_dirs(&dirs).next().is_some() && !node_dirs(&dirs).any(|dir| is_running(dir)) {
        note(
            "warning: no node runs from this directory, so other servers accept the credential \
            until one does; to reach them now, repeat this without --data",
        );
    }
    if dirs.iter().all(|dir| is_stopped_manager(dir)) && !dirs.is_empty() {
        note(
            "warning: no Wallets Manager runs from this directory, so its other processes accept \
            the credential until one does; to reach them now, repeat this in one of theirs",
        );
    }
    Ok((also_revoked, files))
}
