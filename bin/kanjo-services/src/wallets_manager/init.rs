//! `kanjo wallets-manager init`: the one way to set up a Wallets Manager, in development and in
//! production.
//!
//! # Invariants
//! - The command can be repeated. It does only the steps that are missing, so it replaces no key,
//!   and undoes no later decision, such as a lower quota or a revoked credential.
//! - The user, its treasury and its quotas are created in one transaction.

use super::{DataArg, keyring_error, relative_to, require_encrypted, webhook};
use clap::Args;
use kanjo_auth::files::{private_dir, read_private_text};
use kanjo_auth::pki::{self, Authority, CERTIFICATE_DAYS};
use kanjo_auth::{ApiKey, AuthDir, Credential, Scope, Scopes};
use kanjo_cli_commands::accounts::quota::operators;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::credentials::{Files, server_dirs};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::home::check_name;
use kanjo_cli_kit::output::text::{bold, dim, note};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signer, send_cosigned};
use kanjo_client::keys::{KdfCost, KeyFile, KeyStore, Passphrase, Protection};
use kanjo_client::{Client, ClientError, Optional as _};
use kanjo_custody::{parse_limit, pkcs11};
use kanjo_types::record::Record;
use kanjo_types::signature::KeyKind;
use kanjo_types::{Access, Genesis, Operation, PublicKey, UserId, WalletId};
use kanjo_wallets::directory::{Directory, KEY_NAME, KeyEntry, Settings};
use kanjo_wallets::rebuild::{Ancestry, RebuildError};
use kanjo_wallets::setup::{self, FIRST_CLIENT, FIRST_SCOPES, RANDOM_PASSPHRASE_COST};
use serde_json::json;
use std::iter::once;
use std::path::{Path, PathBuf};

/// The file with the manager's credential for the nodes, in its directory.
pub(super) const NODE_KEY_FILE: &str = "node.key";

/// Options of `kanjo wallets-manager init`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    kanjo wallets-manager init --data ./manager --ledger ./bank\n  \
    kanjo wallets-manager init --data ./manager --genesis genesis.json --draft manager.json\n  \
    kanjo wallets-manager init --data ./again --ledger ./bank --key signing-key.json\n\n\
    Run it with an operator's key in the home directory, while the ledger runs. It can be\n\
    repeated, and then does only what is missing. The manager's key signs for every customer, so\n\
    back it up: without it, their money cannot be moved. With that key as --key, the command\n\
    replaces a lost directory, and needs no operator's key.")]
#[command(group = clap::ArgGroup::new("source").required(true))]
pub struct InitArgs {
    #[command(flatten)]
    data: DataArg,
    /// Directory of the node, cluster or site. It provides the genesis, and gets the credential
    /// with which the manager reaches the nodes.
    #[arg(long, value_name = "DIR", group = "source")]
    ledger: Option<PathBuf>,
    /// Genesis file of the ledger, from a source that you trust, if its directory is elsewhere.
    #[arg(long, value_name = "FILE", group = "source")]
    genesis: Option<PathBuf>,
    /// Local name of the manager's user and treasury, and of its credential at the nodes.
    #[arg(long, default_value = "manager")]
    name: String,
    /// Use this key: the name or path of an encrypted key file, which is copied, or the PKCS#11 URI
    /// of a key from 'kanjo key new'. By default an encrypted key file is generated.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// File with the key's passphrase, which the server reads at every start. If it does not exist,
    /// a generated key gets a random one. By default, the passphrase is asked for.
    #[arg(long, value_name = "FILE")]
    new_passphrase_file: Option<PathBuf>,
    /// Serve TLS, with a certificate for this DNS name or IP address from the ledger's authority.
    /// Can be repeated.
    #[arg(long = "host", value_name = "HOST", conflicts_with = "genesis")]
    hosts: Vec<String>,
    /// Deliver all events to this URL, as the webhook 'default'.
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Issue this much to the new treasury, if the operator is the token's issuer. Can be repeated.
    #[arg(long, value_name = "TOKEN=AMOUNT", value_parser = parse_limit)]
    fund: Vec<(String, String)>,
    /// Write the operator's transaction to FILE, for 'kanjo tx sign', instead of submitting it.
    #[arg(long, value_name = "FILE")]
    draft: Option<PathBuf>,
}

/// Runs `kanjo wallets-manager init`.
pub(super) fn init(ctx: &Context, args: &InitArgs) -> CliResult {
    check_name(&args.name)?;
    pki::check_hosts(&args.hosts)?;
    let directory = Directory::new(&args.data.data);
    check_authority(&directory, args)?;
    // The directory of a cluster has its genesis only in those of the members.
    let dirs = args.ledger.as_deref().map(server_dirs).transpose()?.unwrap_or_default();
    let files = Vec::from_iter(dirs.iter().map(|dir| dir.join("genesis.json")));
    let file = files.iter().find(|file| file.exists()).or(files.first()).cloned();
    let genesis = read_genesis(&file.or(args.genesis.clone()).unwrap_or_default())?;
    let chain = genesis.chain_id();
    let local_node = args.ledger.as_deref().filter(|it| AuthDir::of(it).local_api().exists());
    let mut session = ctx.session_of(ctx.admin_client(local_node)?, Some(chain))?;
    let is_new = !directory.exists();
    if is_new {
        create(ctx, &session, &directory, &genesis, args)?;
    } else if directory.genesis()?.chain_id() != chain {
        let message = format!("{} belongs to another ledger", directory.path().display());
        return Err(CliError::new("wrong_chain", message).hint("choose another --data"));
    }
    let settings = directory.settings()?;
    check_key(ctx, &directory, &settings, args)?;
    let (public, user) = (settings.first_key(), settings.user(chain));
    let access = Access::Single(public);
    let treasury = WalletId::derive(chain, user, 0);
    let key_file = directory.path().join("api.key");
    let own = Files::open(&[directory.path().to_owned()], &[])?;
    // The webhook comes first, so that a bad URL is refused before the ledger changes.
    let secret_file = args.webhook.as_ref();
    let secret_file = secret_file.map(|url| webhook::set_default(&directory, &session, url));
    let secret_file = secret_file.transpose()?;
    // A manager inside the directory of a running node uses that node's local key. The node repeats
    // this command at every start, when it may not be able to answer queries yet.
    let is_attached = local_node.is_some_and(|ledger| directory.path().starts_with(ledger));
    let is_registered =
        (is_attached && !own.is_empty()) || session.client.user(user).optional()?.is_some();
    let sent = (!is_registered).then(|| register(ctx, &mut session, args, access)).transpose()?;
    if let Some(SendOutcome::Drafted { draft, .. }) = &sent {
        return ctx.output(&json!({ "user": user, "sent": sent }), || {
            say!("Wrote the registration of {user} to {}.", draft.display());
            say!("Have an operator sign and submit it. Then repeat this command without --draft.");
        });
    }
    let is_found = is_new && is_registered;
    if is_found {
        name_manager(ctx, &mut session, &args.name, user)?;
    }
    ctx.home.add_manager(chain, treasury, directory.path())?;
    let what = match (is_found, own.is_empty()) {
        (true, _) => "Rebuilt the",
        (false, true) => "Set up a",
        (false, false) => "Found the",
    };
    if own.is_empty() {
        // A lost directory has shared a key of the plain name, and names are never reused.
        let successor = format!("{FIRST_CLIENT}@{}", kanjo_auth::now_ms() / 1_000);
        let is_rebuilt =
            is_registered && has_shared_settings(&session.client, user).unwrap_or(true);
        let name = if is_rebuilt { &successor } else { FIRST_CLIENT };
        add_api_key(own, name, &FIRST_SCOPES, &key_file)?;
    }
    if let Some(ledger) = &args.ledger {
        enroll(&directory, ledger, args, is_attached)?;
    }
    let data = directory.path().display();
    let json = json!({
        "data": directory.path(), "public": public, "user": user, "treasury": treasury,
        "key_file": key_file, "webhook_secret_file": secret_file, "sent": sent,
    });
    ctx.output(&json, || {
        say!("{what} Wallets Manager in {}.", bold(&data.to_string()));
        say!("  user      {user}, named {}", args.name);
        say!("  treasury  {treasury}");
        say!("  API key   {}, with all scopes", key_file.display());
        secret_file.iter().for_each(|file| say!("  webhook   signed with {}", file.display()));
        sent.iter().for_each(|sent| say!("  {}", dim(&sent.summary())));
        if !is_found {
            ctx.suggest(&format!("token issue TOKEN {} AMOUNT", args.name));
        }
        ctx.suggest(&format!("wallets-manager serve --data {data}"));
    })
}

fn has_shared_settings(client: &Client, user: UserId) -> Result<bool, ClientError> {
    Ok(!client.shared_settings(user, "", &[], None)?.entries.is_empty())
}

/// Refuses a `--key` that the directory does not have, which would be ignored.
fn check_key(
    ctx: &Context,
    directory: &Directory,
    settings: &Settings,
    args: &InitArgs,
) -> CliResult {
    let Some(given) = &args.key else { return Ok(()) };
    let key = ctx.public_key(given)?;
    if settings.all_keys().any(|it| it == key) {
        return Ok(());
    }
    let message = format!("{} has a manager with another key", directory.path().display());
    Err(CliError::new("wrong_key", message).hint("choose another --data, or omit --key"))
}

/// Refuses a local name that a user other than `user` has.
fn check_name_is_free(session: &Session, name: &str, user: Option<UserId>) -> CliResult {
    let Some(other) = session.book.users.get(name).filter(|other| Some(**other) != user) else {
        return Ok(());
    };
    let message = format!("'{name}' is the local name of another user, {other}");
    Err(CliError::new("name_taken", message).hint(
        "if that is a manager whose directory is lost, pass its present key to 'kanjo \
         wallets-manager init --key', or after a restore its key at the time of the backup; for a \
         further manager, pass --name NAME",
    ))
}

/// Creates the directory with its key.
fn create(
    ctx: &Context,
    session: &Session,
    directory: &Directory,
    genesis: &Genesis,
    args: &InitArgs,
) -> CliResult {
    let path = directory.path();
    let passphrase_file = args.new_passphrase_file.as_deref();
    let passphrase_file = passphrase_file.map(|it| relative_to(directory, it)).transpose()?;
    let mut entries = path.read_dir().into_iter().flatten().flatten();
    // An interrupted run may have left these. Its key is used, and never replaced.
    let own_files = ["auth", "genesis.json", "signing-key.json"].map(Path::new);
    let is_own = |name: &Path| {
        own_files.contains(&name)
            || Some(name) == passphrase_file.as_deref()
            || name.extension().is_some_and(|it| it == "tmp")
    };
    let left = KeyStore::new(path).load(KEY_NAME).ok();
    let has_foreign_auth = left.is_none() && args.key.is_none() && path.join("auth").exists();
    if has_foreign_auth || entries.any(|it| !is_own(Path::new(&it.file_name()))) {
        return Err(CliError::file(path, "it is not empty").hint("choose another --data"));
    }
    if args.key.is_none() && left.is_none() {
        check_name_is_free(session, &args.name, None)?;
    } else if let Some(file) = args.new_passphrase_file.as_ref().filter(|it| !it.exists()) {
        return Err(
            CliError::file(file, "it does not exist").hint("write the key's passphrase to it")
        );
    }
    private_dir(path)?;
    let uri = args.key.clone().filter(|key| key.starts_with(pkcs11::SCHEME));
    let (public_key, new_file) = match (&uri, &args.key, left) {
        (Some(uri), ..) => (ctx.public_key(uri)?, None),
        (None, None, Some(left)) => (left.public(), None),
        (None, given, _) => {
            let key = match given {
                Some(given) => ctx.key(given)?,
                None => generate_key(ctx, args.new_passphrase_file.as_deref())?,
            };
            require_encrypted(&key)?;
            (key.public(), Some(key))
        }
    };
    let mut settings = Settings::new(KeyEntry { public_key, pkcs11: uri, passphrase_file });
    if args.key.is_some() {
        settings = ancestry(session, public_key)?.with(settings);
        check_is_present(session, &settings)?;
    }
    check_name_is_free(session, &args.name, Some(settings.user(session.status.chain)))?;
    if let Some(key) = new_file {
        KeyStore::new(path).save(&key.renamed(&settings.key_name(public_key))?)?;
    }
    Ok(directory.create(genesis, &settings)?)
}

/// Refuses a key that a rotation has replaced, and says so if the key is no manager's.
fn check_is_present(session: &Session, settings: &Settings) -> CliResult {
    let (id, key) = (settings.user(session.status.chain), settings.newest_key());
    match session.client.user(id).optional()?.map(|it| it.current.record) {
        Some(Record::User(user)) if user.access != Access::Single(key) => {
            let message = format!("the manager {id} has been rotated, and no longer has this key");
            Err(CliError::new("retired_key", message)
                .hint("pass its present key, which its directory had as signing-key-….json"))
        }
        Some(_) => Ok(()),
        None if session.client.origin().ok().flatten().is_some_and(|it| !it.is_finished) => {
            let error = CliError::new("ledger_loading", "the ledger's import has not finished");
            Err(error.hint("repeat 'kanjo import DIR' first"))
        }
        None => {
            note("note: no manager on this ledger has this key, so this is for a new one");
            Ok(())
        }
    }
}

/// Reads what the rotations have left behind that led to `key`.
fn ancestry(session: &Session, key: PublicKey) -> CliResult<Ancestry> {
    let found = Ancestry::read(&session.client, session.status.chain, key);
    let found = found.map_err(|error| match error {
        RebuildError::Ledger(error) => error.into(),
        RebuildError::Ambiguous(..) | RebuildError::NoFirstKey(_) => {
            CliError::new("cannot_rebuild", error)
                .hint("restore the manager's directory from a copy, or ask an archive node")
        }
    })?;
    if found.abandoned() > 0 {
        note(&format!(
            "warning: this key cannot sign for {} of the manager's users, who stay abandoned",
            found.abandoned()
        ));
    }
    Ok(found)
}

fn generate_key(ctx: &Context, passphrase_file: Option<&Path>) -> CliResult<KeyFile> {
    let (passphrase, cost) = match passphrase_file {
        None => (ctx.new_passphrase(KEY_NAME)?, KdfCost::default()),
        Some(file) if file.exists() => {
            (Passphrase::new(read_private_text(file)?.to_string())?, KdfCost::default())
        }
        Some(file) => {
            (setup::create_passphrase(file).map_err(keyring_error)?, RANDOM_PASSPHRASE_COST)
        }
    };
    Ok(KeyFile::generate(KEY_NAME, KeyKind::Ed25519, Protection::Passphrase(&passphrase, cost))?)
}

/// Has an operator register the manager's user, and gives it its local name.
fn register(
    ctx: &Context,
    session: &mut Session,
    args: &InitArgs,
    access: Access,
) -> CliResult<SendOutcome> {
    let (chain, name) = (session.status.chain, &args.name);
    let user = UserId::derive(chain, &access, 0);
    let treasury = WalletId::derive(chain, user, 0);
    let mut operations = setup::registration(chain, access, name);
    for (token, amount) in &args.fund {
        let token = session.token(token)?;
        let amount = parse_amount(amount, token.decimals)?;
        operations.push(Operation::Issue { token: token.id, to: treasury, amount });
    }
    let sign = SignArgs { draft: args.draft.clone(), ..SignArgs::default() };
    let operator = pick_signer(ctx, session, &operators(session)?, None, &sign)?;
    // The names come first, because a repeat does not get here once the user exists.
    name_manager(ctx, session, name, user)?;
    send_cosigned(ctx, session, &[operator], operations, &sign)
}

/// Gives the manager's user and its treasury their local name.
fn name_manager(ctx: &Context, session: &mut Session, name: &str, user: UserId) -> CliResult {
    check_name_is_free(session, name, Some(user))?;
    let treasury = WalletId::derive(session.status.chain, user, 0);
    session.book = ctx.home.update_book(session.status.chain, |book| {
        book.add_account(name, user, Some(treasury));
        book.treasury.get_or_insert(treasury);
    })?;
    Ok(())
}

fn add_api_key(mut files: Files, name: &str, scopes: &[Scope], out: &Path) -> CliResult {
    let key = ApiKey::generate()?;
    files.add(&Credential::new(name, key.fingerprint(), Scopes::of(scopes)))?;
    key.write(out)?;
    files.write()
}

/// Checks that a certificate that is still needed can be issued, before anything is submitted.
fn check_authority(directory: &Directory, args: &InitArgs) -> CliResult {
    let is_needed = !args.hosts.is_empty() && !AuthDir::of(directory.path()).certificate().exists();
    match args.ledger.as_deref().filter(|it| is_needed && !AuthDir::of(it).ca_key().exists()) {
        Some(ledger) => {
            let ledger = ledger.display();
            Err(CliError::usage(format!("--host needs an authority, but {ledger} has none"))
                .hint(format!("create one: kanjo tls init --data {ledger}")))
        }
        None => Ok(()),
    }
}

/// Gives the manager a certificate if it has hosts, and a credential if the nodes require one.
fn enroll(directory: &Directory, ledger: &Path, args: &InitArgs, is_attached: bool) -> CliResult {
    let (own, root) = (AuthDir::of(directory.path()), AuthDir::of(ledger));
    if !args.hosts.is_empty() && !own.certificate().exists() {
        Authority::open(&root)?.issue(&own, &args.hosts, CERTIFICATE_DAYS)?;
    }
    if args.key.is_some() && root.certificate().exists() && !own.certificate().exists() {
        note(
            "warning: the ledger has TLS, but this manager has none; repeat this with --host NAME",
        );
    }
    let key_file = directory.path().join(NODE_KEY_FILE);
    if is_attached || key_file.exists() {
        return Ok(());
    }
    let nodes = Files::open(&server_dirs(ledger)?, &[])?;
    // The first credential would lock out all other clients of an open node.
    if nodes.is_empty() {
        return Ok(());
    }
    // Another process of this manager, or a directory that was lost, may have the plain name.
    let is_free = |name: &String| {
        !nodes.files.iter().flat_map(|(_, file)| file.all()).any(|it| it.name == *name)
    };
    let numbered = (2..=u16::MAX).map(|number| format!("{}@{number}", args.name));
    let name = once(args.name.clone()).chain(numbered).find(is_free).unwrap_or_default();
    add_api_key(nodes, &name, &[Scope::Submit, Scope::ReadAll], &key_file)
}
