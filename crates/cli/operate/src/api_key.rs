//! `kanjo api-key`: creates, lists, restricts and revokes the credentials of nodes and gateways,
//! and checks their audit log. It edits files, which running servers read again by themselves.

use clap::{Args, Subcommand};
use kanjo_auth::audit::reader::{AuditEntry, AuditReader};
use kanjo_auth::files::{BANK_LINK_FILE, CORE_BANK_FILE, WALLETS_MANAGER_FILE};
use kanjo_auth::{
    ApiKey, AuthDir, Credential, Credentials, Fingerprint, Scope, Scopes, now_ms, pki,
};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{Align, Table, TimeArg, bold, dim, note, parse_when, utc};
use kanjo_cli_kit::say;
use kanjo_types::UserId;
use serde_json::json;
use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};

/// Commands for API credentials.
#[derive(Debug, Subcommand)]
pub enum ApiKeyCommand {
    /// Create an API key, or register a client certificate.
    Create(CreateArgs),
    /// List the credentials with their scopes and status.
    #[command(after_help = "Example:\n  kanjo api-key list --data ./bank")]
    List(Location),
    /// Revoke a credential. Running servers refuse it at once, and end its streams.
    #[command(after_help = "Example:\n  kanjo api-key revoke shop --data ./bank")]
    Revoke {
        /// Name of the credential.
        name: String,
        /// The credentials files to change.
        #[command(flatten)]
        location: Location,
    },
    /// Reduce a credential to the scope monitor, so that it reads only public data and metrics.
    #[command(after_help = "Example:\n  kanjo api-key restrict member-b --data ./bank\n\n\
        Use it for the members that a disaster recovery has removed. If they return, they need a\n\
        key to fetch the proof that stops them. It cannot be undone.")]
    Restrict {
        /// Name of the credential.
        name: String,
        /// The credentials files to change.
        #[command(flatten)]
        location: Location,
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

/// The credentials files that a command works on.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Location {
    /// Directory of a node, a gateway, a Wallets Manager, or a cluster with all the directories in
    /// it. Can be repeated.
    #[arg(long, value_name = "DIR")]
    data: Vec<PathBuf>,
    /// A credentials file that servers use with --credentials. Can be repeated.
    #[arg(long, value_name = "FILE")]
    credentials: Vec<PathBuf>,
}

/// Options of `kanjo api-key create`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo api-key create shop --data ./bank --scope submit,read-own --user shop --out shop.key\n  \
    kanjo api-key create auditor --data ./bank --scope replicate --certificate auditor.crt\n\n\
    Scopes:\n  \
    submit      submit signed transactions\n  \
    read-own    read the users, wallets, transactions and events of --user\n  \
    read-all    read all of those, and the user tables that PUBLIC or --user may select from\n  \
    replicate   read everything, including raw blocks and private tables\n  \
    monitor     read /metrics\n  \
    administer  administer a node\n  \
    proxy       act for other clients; see 'kanjo cluster enroll'\n  \
    fund        at a Wallets Manager: top up, withdraw, pay from its treasury or to other wallets\n\n\
    Only a hash of the key is stored. From the first credential on, anonymous requests are refused.")]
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
    #[arg(long, value_name = "FILE", conflicts_with = "out")]
    certificate: Option<PathBuf>,
}

/// Returns `dir` and the directories in it that belong to a member or a gateway.
pub(crate) fn server_dirs(dir: &Path) -> CliResult<Vec<PathBuf>> {
    let has_auth = |dir: &Path| AuthDir::of(dir).path().is_dir();
    if !has_auth(dir) && !dir.join("genesis.json").exists() {
        let message =
            format!("{} is not the directory of a node, gateway or cluster", dir.display());
        return Err(CliError::new("no_ledger", message).hint("check --data"));
    }
    let entries = std::fs::read_dir(dir).map_err(|error| CliError::file(dir, error))?;
    let inside = entries.filter_map(Result::ok).map(|entry| entry.path());
    // A credential for the ledger must not gain rights at a service in its directory.
    let is_service = |path: &Path| {
        [WALLETS_MANAGER_FILE, BANK_LINK_FILE, CORE_BANK_FILE]
            .iter()
            .any(|file| path.join(file).exists())
    };
    let inside = inside.filter(|path| has_auth(path) && !is_service(path));
    let inside: BTreeSet<PathBuf> = inside.collect();
    Ok([dir.to_owned()].into_iter().chain(inside).collect())
}

/// Credentials files, read under a lock that keeps concurrent commands from losing each other's
/// changes.
pub struct Files {
    /// The path and the contents of each file.
    pub files: Vec<(PathBuf, Credentials)>,
    _locks: Vec<File>,
}

impl Files {
    /// Opens the files of the directories `dirs`, and the files `others`.
    pub fn open(dirs: &[PathBuf], others: &[PathBuf]) -> CliResult<Self> {
        let mut paths = others.to_vec();
        for dir in dirs {
            paths.push(AuthDir::create(dir)?.credentials());
        }
        // Sorted and distinct, so that the locks cannot deadlock.
        let mut located = BTreeSet::new();
        for path in paths {
            let locate = || {
                let path = path.canonicalize().or_else(|_| std::path::absolute(&path))?;
                let parent = path.parent().unwrap_or(&path).canonicalize()?;
                Ok::<_, std::io::Error>((parent, path.file_name().unwrap_or_default().to_owned()))
            };
            located.insert(locate().map_err(|error| CliError::file(&path, error))?);
        }
        let parents: BTreeSet<&PathBuf> = located.iter().map(|(parent, _)| parent).collect();
        let lock = |parent: &PathBuf| {
            let locked = File::open(parent).and_then(|dir| dir.lock().map(|()| dir));
            locked.map_err(|error| CliError::file(parent, error))
        };
        let _locks = parents.into_iter().map(lock).collect::<CliResult<_>>()?;
        let paths = located.iter().map(|(parent, name)| parent.join(name));
        let files = paths.map(|path| Ok((path.clone(), Credentials::read(&path)?)));
        Ok(Self { files: files.collect::<CliResult<_>>()?, _locks })
    }

    /// Adds a credential to all files, in memory.
    pub fn add(&mut self, credential: &Credential) -> CliResult {
        Ok(self.files.iter_mut().try_for_each(|(_, file)| file.add(credential.clone()))?)
    }

    /// Replaces each file with its contents in memory.
    pub fn write(&self) -> CliResult {
        Ok(self.files.iter().try_for_each(|(path, file)| file.write(path))?)
    }

    fn paths(&self) -> Vec<&Path> {
        self.files.iter().map(|(path, _)| path.as_path()).collect()
    }

    pub(crate) fn print_paths(&self) {
        self.paths().iter().for_each(|path| say!("  updated  {}", path.display()));
        if self.files.len() > 1 {
            say!("{}", dim("Copy credentials.json to the servers on other machines as well."));
        }
    }
}

impl Location {
    fn dirs(&self) -> CliResult<Vec<PathBuf>> {
        Ok(self.data.iter().map(|dir| server_dirs(dir)).collect::<CliResult<Vec<_>>>()?.concat())
    }

    fn open(&self) -> CliResult<Files> {
        Files::open(&self.dirs()?, &self.credentials)
    }

    /// Resolves users' ids, and their local names if one of the directories has a genesis.
    fn users(&self, ctx: &Context, users: &[String]) -> CliResult<Vec<UserId>> {
        let genesis =
            self.dirs()?.iter().map(|dir| dir.join("genesis.json")).find(|it| it.exists());
        let genesis = genesis.as_deref().map(read_genesis).transpose()?;
        let book = ctx.home.book(genesis.map(|it| it.chain_id()).unwrap_or_default())?;
        users.iter().map(|user| book.user(user)).collect()
    }
}

/// Runs `kanjo api-key`.
pub fn api_key(ctx: &Context, command: &ApiKeyCommand) -> CliResult {
    match command {
        ApiKeyCommand::Create(args) => create(ctx, args),
        ApiKeyCommand::List(location) => list(ctx, location),
        ApiKeyCommand::Revoke { name, location } => revoke(ctx, name, location),
        ApiKeyCommand::Restrict { name, location } => restrict(ctx, name, location),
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

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    args.out.as_deref().map_or(Ok(()), check_new)?;
    let (key, fingerprint, certificate_expires_ms) = match &args.certificate {
        Some(path) => pki::inspect(path).map(|(it, expires_ms)| (None, it, Some(expires_ms)))?,
        None => ApiKey::generate().map(|key| (Some(key.clone()), key.fingerprint(), None))?,
    };
    let expires_ms = args.expires.map(|when| when.ms(now_ms()));
    let credential = Credential {
        users: args.location.users(ctx, &args.users)?,
        zones: args.zones.clone(),
        expires_ms: expires_ms.into_iter().chain(certificate_expires_ms).min(),
        ..Credential::new(&args.name, fingerprint, Scopes::of(&args.scopes))
    };
    if credential.status(now_ms()) != "active" {
        return Err(CliError::usage("the credential or its certificate has expired already"));
    }
    let mut files = args.location.open()?;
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
    let shown = key.filter(|_| args.out.is_none());
    let json = json!({ "credential": credential, "key": shown, "file": args.out, "updated": files.paths() });
    ctx.output(&json, || {
        say!("Created credential {} with the scopes {}.", bold(&args.name), credential.scopes);
        shown.iter().for_each(|key| say!("  key      {}  (shown only once)", key.expose()));
        args.out.iter().for_each(|path| say!("  key      {}", path.display()));
        credential.expires_ms.iter().for_each(|at| say!("  expires  {}", utc(*at)));
        files.print_paths();
    })
}

fn list(ctx: &Context, location: &Location) -> CliResult {
    let files = location.open()?;
    let mut all: Vec<&Credential> = Vec::new();
    let mut seen = BTreeSet::new();
    for credential in files.files.iter().flat_map(|(_, file)| file.all()) {
        // One that is revoked in only some files is listed in both states.
        if seen.insert((credential.fingerprint, credential.revoked_ms.is_some())) {
            all.push(credential);
        }
    }
    if files.files.iter().any(|(_, file)| file.all().len() != all.len()) {
        note("warning: the credentials files differ; compare them with --credentials FILE");
    }
    let now = now_ms();
    let with_status = |credential: &&Credential| json!({ "credential": credential, "status": credential.status(now) });
    ctx.output(&json!({ "credentials": all.iter().map(with_status).collect::<Vec<_>>() }), || {
        let columns = ["name", "kind", "status", "scopes", "expires", "users"];
        let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
        for credential in &all {
            let is_key = matches!(credential.fingerprint, Fingerprint::KeySha256(_));
            let zones = credential.zones.iter().map(|zone| format!("zone:{zone}"));
            let users = credential.users.iter().map(UserId::to_string);
            let users: Vec<String> = users.chain(zones).collect();
            table.row([
                credential.name.clone(),
                if is_key { "key" } else { "certificate" }.to_owned(),
                credential.status(now).to_owned(),
                credential.scopes.to_string(),
                credential.expires_ms.map_or_else(|| "never".to_owned(), utc),
                users.join(" "),
            ]);
        }
        table.print();
    })
}

fn unknown_credential(name: &str) -> CliError {
    CliError::new("unknown_credential", format!("there is no credential '{name}'"))
        .hint("list them with 'kanjo api-key list'")
}

fn restrict(ctx: &Context, name: &str, location: &Location) -> CliResult {
    let mut files = location.open()?;
    files.files.retain(|(_, file)| file.named(name).is_some());
    if files.files.is_empty() {
        return Err(unknown_credential(name));
    }
    let was_open = files.files.iter().any(|(_, file)| !file.has_clients());
    for (_, file) in &mut files.files {
        for mut credential in std::mem::take(file).all().iter().cloned() {
            if credential.name == name {
                credential.scopes = Scopes::of(&[Scope::Monitor]);
                (credential.users, credential.zones) = Default::default();
            }
            file.add(credential)?;
        }
    }
    files.write()?;
    if was_open {
        note("note: from now on anonymous requests are refused, also on this machine");
    }
    ctx.output(&json!({ "restricted": name, "updated": files.paths() }), || {
        say!("Restricted credential {} to the scope monitor.", bold(name));
        files.print_paths();
    })
}

fn revoke(ctx: &Context, name: &str, location: &Location) -> CliResult {
    let (mut files, now) = (location.open()?, now_ms());
    files.files.retain_mut(|(_, file)| file.revoke(name, now));
    if files.files.is_empty() {
        return Err(unknown_credential(name));
    }
    files.write()?;
    ctx.output(&json!({ "revoked": name, "updated": files.paths() }), || {
        say!("Revoked credential {}.", bold(name));
        files.print_paths();
    })
}

/// Returns what an entry says besides its time, event and client.
fn detail(entry: &AuditEntry) -> Option<String> {
    let Some(transaction) = entry.transaction else { return entry.detail.clone() };
    let kinds = entry.kinds.iter().map(|kind| format!("{kind} "));
    let paid = entry.paid.iter().map(|paid| format!("{} of token {} ", paid.amount, paid.token));
    Some(kinds.chain(paid).chain([format!("in {transaction}")]).collect())
}

/// Verifies the audit log in `dir`, and shows its newest entries.
pub fn audit(ctx: &Context, dir: &Path, limit: usize) -> CliResult {
    if !dir.is_dir() {
        return Err(CliError::file(dir, "not found: no server has run here"));
    }
    let broken = |error| CliError::new("audit_log", error);
    let mut reader = AuditReader::open(dir).map_err(broken)?;
    let (mut newest, mut count, mut first) = (VecDeque::<AuditEntry>::new(), 0u64, None);
    for entry in reader.by_ref() {
        let entry = entry.map_err(broken)?;
        first.get_or_insert(entry.number);
        count += 1;
        newest.push_back(entry);
        newest.drain(..newest.len().saturating_sub(limit));
    }
    let hash = reader.hash().unwrap_or_default();
    let json = json!({ "entries": count, "first": first, "last_hash": hash, "newest": newest });
    ctx.output(&json, || {
        let columns = ["time", "event", "credential", "address", "detail"];
        let mut table = Table::new(&columns.map(|name| (name, Align::Left)));
        for entry in &newest {
            let texts = [&entry.role, &entry.address, &detail(entry)];
            let texts = texts.map(|text| text.clone().unwrap_or_default());
            table.row([utc(entry.time_ms), entry.event.clone()].into_iter().chain(texts));
        }
        table.print();
        let first = first.unwrap_or(0);
        say!("Verified {count} entries from number {first} on; the last has the hash {hash}.");
    })
}
