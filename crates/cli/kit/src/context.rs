//! State shared by all commands: global options, the node's address, the home directory and the
//! output format.

use crate::connect::{ConnectArgs, Connection, admin_client};
use crate::error::{CliError, CliResult};
use crate::files::{SETTINGS_BYTES_MAX, read_text};
use crate::home::{AddressBook, Home};
use crate::output::{print_json, report, text};
use crate::progress::Progress;
use crate::proven::{ProvenRecords, untrusted};
use clap::Args;
use kanjo_api::{Status, TokenView};
use kanjo_client::keys::{KeyFile, KeyStore, Passphrase};
use kanjo_client::{Client, ClientAuth, Cosigning, Limits};
use kanjo_custody::KeySource;
use kanjo_custody::pkcs11::{self, Pkcs11Uri};
use kanjo_types::signature::SecretKey;
use kanjo_types::{ChainId, PublicKey, TokenId, WalletId};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use zeroize::Zeroizing;

/// Default URL of a node's API.
pub const NODE_DEFAULT: &str = "http://127.0.0.1:8480";

/// The options and environment of one invocation.
pub struct Context {
    /// Whether to print JSON instead of text.
    pub json: bool,
    /// The directory of keys and local names.
    pub home: Home,
    /// Whether the home directory was set explicitly, by `--home` or `KANJO_HOME`.
    pub home_given: bool,
    /// The state of the command's transaction.
    pub progress: Progress,
    /// The address or the name of the node, as given.
    node: String,
    /// The connection that `node` names, if it is a name. An unknown name is an error only for
    /// commands that use the node.
    connection: CliResult<Option<Connection>>,
    /// Whether `--node` was given.
    node_given: bool,
    passphrase_file: Option<PathBuf>,
    connect: Arc<ConnectArgs>,
    /// The keys that have signed so far.
    unlocked: Mutex<Vec<SecretKey>>,
}

/// A client for a reachable node, with the address book of its ledger.
pub struct Session {
    /// Client for the node.
    pub client: Client,
    /// The node's status when the command started.
    pub status: Status,
    /// Local names of users and wallets.
    pub book: AddressBook,
    /// The directories of the Wallets Managers that were set up from here, by treasury.
    pub managers: BTreeMap<WalletId, PathBuf>,
    /// The source of everything that determines what is signed.
    pub proven: ProvenRecords,
}

impl Context {
    /// Builds the context from the global options and the environment.
    pub fn new(global: Global) -> CliResult<Self> {
        let from_env = std::env::var("KANJO_NODE").ok().filter(|url| !url.is_empty());
        let node_given = global.node.is_some();
        let node = global.node.or(from_env).unwrap_or_else(|| NODE_DEFAULT.to_owned());
        let home_env = std::env::var_os("KANJO_HOME").is_some_and(|home| !home.is_empty());
        let home_given = global.home.is_some() || home_env;
        let home = Home::choose(global.home)?;
        Ok(Self {
            json: global.json,
            home_given,
            connection: named_connection(&home, &node),
            home,
            progress: Progress::default(),
            node,
            node_given,
            passphrase_file: global.passphrase_file,
            connect: Arc::new(global.connect),
            unlocked: Mutex::default(),
        })
    }

    /// Returns a copy of this context that uses another home directory.
    pub fn with_home(&self, home: Home) -> Self {
        Self {
            json: self.json,
            connection: named_connection(&home, &self.node),
            home,
            home_given: true,
            progress: self.progress.clone(),
            node: self.node.clone(),
            node_given: self.node_given,
            passphrase_file: self.passphrase_file.clone(),
            connect: self.connect.clone(),
            unlocked: Mutex::default(),
        }
    }

    /// Returns the path by which this binary was invoked, so that suggested commands can be pasted
    /// unchanged.
    pub fn program(&self) -> String {
        let argv0 = std::env::args().next().unwrap_or_default();
        if argv0.contains('/') { shell_quote(&argv0) } else { "kanjo".to_owned() }
    }

    /// Returns the prefix for suggested commands: the binary, `--home DIR` if it was set, and a
    /// trailing space.
    pub fn program_with_home(&self) -> String {
        let program = self.program();
        if self.home_given {
            let home = shell_quote(&self.home.directory().display().to_string());
            return format!("{program} --home {home} ");
        }
        format!("{program} ")
    }

    /// Prints a suggestion for the next command.
    pub fn suggest(&self, command: &str) {
        let node = if self.node_given { format!("--node {} ", self.node) } else { String::new() };
        text::line(&text::dim(&format!("Next: {}{node}{command}", self.program_with_home())));
    }

    /// Returns the URL of the node, or several separated by commas.
    pub fn node_url(&self) -> &str {
        self.connection().map_or(&self.node, |connection| &connection.url)
    }

    fn connection(&self) -> Option<&Connection> {
        self.connection.as_ref().ok()?.as_ref()
    }

    /// Returns a client for the node.
    pub fn client(&self) -> CliResult<Client> {
        self.client_of(self.node_url())
    }

    /// Returns a client for the node, with the API key in `file` if that exists and no credential
    /// is given.
    pub fn client_with_default_key(&self, file: &Path) -> CliResult<Client> {
        let mut auth = self.auth()?;
        if auth.api_key.is_none() && auth.certificate.is_none() && file.exists() {
            auth.api_key = Some(kanjo_auth::ApiKey::read(file)?);
        }
        Ok(Client::with_auth(self.node_url(), Limits::default(), &auth)?)
    }

    /// Returns the credential and the trust that the options and the environment specify.
    pub fn auth(&self) -> CliResult<ClientAuth> {
        self.credential_files().resolve()
    }

    /// Returns the files that the options specify, or else the named connection.
    pub fn credential_files(&self) -> ConnectArgs {
        let stored = self.connection().map(|connection| connection.files.clone());
        let files = (*self.connect).clone().or(stored.unwrap_or_default());
        ConnectArgs { secrets: Some(self.home.secrets()), ..files }
    }

    /// Returns a client for another node of the same ledger, with the same credential, or for a
    /// named connection, with its own.
    pub fn client_of(&self, url: &str) -> CliResult<Client> {
        match named_connection(&self.home, url)? {
            Some(connection) => connection.client(),
            None => Ok(Client::with_auth(url, Limits::default(), &self.auth()?)?),
        }
    }

    /// Returns the URL and the credential of a service, given its address or its connection's name.
    /// The credential that is stored for the node is never sent there.
    pub fn service(&self, text: &str) -> CliResult<(String, ClientAuth)> {
        let named = named_connection(&self.home, text)?;
        let (url, stored) =
            named.map_or((text.to_owned(), Default::default()), |it| (it.url, it.files));
        let files = ConnectArgs { secrets: None, ..(*self.connect).clone().or(stored) };
        Ok((url, files.resolve()?))
    }

    /// Returns a client for an administrative request: to the node in `data` with its local admin
    /// key, or else to the node at `--node` with the credential that was given.
    pub fn admin_client(&self, data: Option<&Path>) -> CliResult<Client> {
        data.map_or_else(|| self.client(), admin_client)
    }

    /// Fetches the node's status and loads the address book of its ledger.
    pub fn session(&self) -> CliResult<Session> {
        self.session_of(self.client()?, self.connection().and_then(|it| it.chain))
    }

    /// Opens a session like [`Self::session`], but with the ledger that has the local name `zone`,
    /// if one is given.
    pub fn zone_session(&self, zone: Option<&str>) -> CliResult<Session> {
        let Some(zone) = zone.filter(|zone| *zone != self.node) else { return self.session() };
        let connection = named_connection(&self.home, zone)?;
        let connection =
            connection.ok_or_else(|| CliError::usage("pass an address with --node"))?;
        self.session_of(connection.client()?, connection.chain).map_err(|error| {
            let hint = format!(
                "--api-key-file and the TLS options are for --node alone: write --node {zone}, or \
                 keep them with the name: kanjo zone connect --help"
            );
            if matches!(&*error.code, "unauthenticated" | "tls") { error.hint(hint) } else { error }
        })
    }

    /// Returns whether `--node` is the name of the ledger `chain`.
    pub fn names_chain(&self, chain: ChainId) -> bool {
        self.connection().is_some_and(|connection| connection.chain == Some(chain))
    }

    /// Returns a client for another ledger: a named connection with its own credential, or an
    /// address with at most its own key from the home directory. This ledger's credential is never
    /// sent there.
    pub fn peer_client(&self, peer: &str) -> CliResult<Client> {
        match named_connection(&self.home, peer)? {
            Some(connection) => connection.client(),
            None => {
                let files =
                    ConnectArgs { secrets: Some(self.home.secrets()), ..Default::default() };
                Connection { chain: None, url: peer.to_owned(), files }.client()
            }
        }
    }

    /// Opens a session like [`Self::session`] with any client. Its node must serve `chain`, if that
    /// is given.
    pub fn session_of(&self, client: Client, chain: Option<ChainId>) -> CliResult<Session> {
        let status = client.status().map_err(CliError::from).map_err(|error| {
            let hint = "start that zone, or correct its address: kanjo zone connect --help";
            if chain.is_some() && error.code == "unreachable" { error.hint(hint) } else { error }
        })?;
        if let Some(chain) = chain.filter(|chain| *chain != status.chain) {
            let (url, found) = (client.url(), status.chain);
            let message = format!("{url} serves the ledger {found}, not {chain}");
            return Err(CliError::new("wrong_chain", message)
                .hint("correct the address: kanjo --node URL zone connect NAME"));
        }
        let book = self.home.book(status.chain)?;
        let proven = ProvenRecords::online(&self.home, &status, client.clone())?;
        let managers = self.home.managers(status.chain)?;
        Ok(Session { client, status, book, managers, proven })
    }

    /// Prints the command's result: `json` with `--json`, and otherwise whatever `human` prints.
    pub fn output(&self, json: &impl Serialize, human: impl FnOnce()) -> CliResult {
        if self.json {
            print_json(json)
        } else {
            human()
        }
        Ok(())
    }

    /// Returns the passphrase of a key, from the passphrase file, the environment or a prompt.
    pub fn passphrase_for(&self, name: &str) -> CliResult<Passphrase> {
        match self.given_passphrase()? {
            Some(passphrase) => Ok(passphrase),
            None => Ok(Passphrase::new(prompt(&format!("Passphrase for key '{name}': "))?)?),
        }
    }

    /// Returns the passphrase for a new key. A prompted passphrase must be typed twice.
    pub fn new_passphrase(&self, name: &str) -> CliResult<Passphrase> {
        if let Some(passphrase) = self.given_passphrase()? {
            return Ok(passphrase);
        }
        let first = Zeroizing::new(prompt(&format!("New passphrase for key '{name}': "))?);
        let second = Zeroizing::new(prompt("Repeat the passphrase: ")?);
        if *first != *second {
            return Err(CliError::new("passphrases_differ", "the two passphrases differ")
                .hint("run the command again"));
        }
        Ok(Passphrase::new((*first).clone())?)
    }

    /// Returns the file that `--passphrase-file` names.
    pub fn passphrase_file(&self) -> Option<&Path> {
        self.passphrase_file.as_deref()
    }

    fn given_passphrase(&self) -> CliResult<Option<Passphrase>> {
        if let Some(path) = &self.passphrase_file {
            let text = read_text(path, SETTINGS_BYTES_MAX)?;
            let text = Zeroizing::new(text);
            return Ok(Some(Passphrase::new(text.trim_end_matches(['\r', '\n']).to_owned())?));
        }
        passphrase_in_environment()
    }

    /// Returns the secret key, obtaining the passphrase first if the key file is encrypted.
    pub fn unlock(&self, key: &KeyFile) -> CliResult<SecretKey> {
        if !key.is_encrypted() {
            return Ok(key.unlock(None)?);
        }
        let unlocked = key.unlock(Some(&self.passphrase_for(key.name())?));
        // The file may be that of another key of the command, such as a Wallets Manager's.
        if unlocked.is_err()
            && self.passphrase_file.is_some()
            && let Some(other) = passphrase_in_environment()?
        {
            return Ok(key.unlock(Some(&other))?);
        }
        Ok(unlocked?)
    }

    /// Signs a transaction with a key, whose passphrase is asked for only the first time.
    pub fn sign(&self, key: &KeyFile, transaction: &mut Cosigning) -> CliResult {
        let mut unlocked = self.unlocked.lock().unwrap_or_else(PoisonError::into_inner);
        if unlocked.iter().all(|secret| secret.public() != key.public()) {
            unlocked.push(self.unlock(key)?);
        }
        let mut secrets = unlocked.iter().filter(|secret| secret.public() == key.public());
        Ok(secrets.try_for_each(|secret| transaction.sign(secret).map(drop))?)
    }

    /// Unlocks a key for a server that signs with it. `text` is a name, a path or a PKCS#11 URI.
    pub fn key_source(&self, text: &str) -> CliResult<KeySource> {
        if let Some((uri, pin)) = self.pkcs11(text)? {
            return Ok(KeySource::Pkcs11 { uri, pin });
        }
        let key = self.key(text)?;
        let passphrase = key.is_encrypted().then(|| self.passphrase_for(key.name())).transpose()?;
        Ok(KeySource::File(key.decrypt(passphrase.as_ref())?))
    }

    /// If `text` is a PKCS#11 URI, returns it with the token's PIN, which is obtained like a
    /// passphrase.
    pub fn pkcs11(&self, text: &str) -> CliResult<Option<(Pkcs11Uri, Passphrase)>> {
        if !text.starts_with(pkcs11::SCHEME) {
            return Ok(None);
        }
        let uri: Pkcs11Uri = text.parse().map_err(CliError::usage)?;
        let pin = match self.given_passphrase()? {
            Some(pin) => pin,
            None => Passphrase::new(prompt(&format!("PIN for token '{}': ", uri.token))?)?,
        };
        Ok(Some((uri, pin)))
    }

    /// Loads a key file by name or path.
    pub fn key(&self, text: &str) -> CliResult<KeyFile> {
        let as_path = Path::new(text);
        if text.contains('/') || (text.ends_with(".json") && as_path.is_file()) {
            return Ok(KeyStore::load_file(as_path)?);
        }
        Ok(self.home.keys().load(text)?)
    }

    /// Resolves a key name, a textual public key, a PKCS#11 URI, or the path of a public key or key
    /// file, to a public key.
    pub fn public_key(&self, text: &str) -> CliResult<PublicKey> {
        if text.starts_with(pkcs11::SCHEME) {
            return Ok(self.key_source(text)?.open()?.public());
        }
        if text.contains(':') {
            return text.parse().map_err(CliError::usage);
        }
        let path = Path::new(text);
        if path.is_file() {
            let content = read_text(path, SETTINGS_BYTES_MAX)?;
            if let Ok(public) = Zeroizing::new(content).trim().parse() {
                return Ok(public);
            }
            return Ok(KeyStore::load_file(path)?.public());
        }
        Ok(self.home.keys().load(text)?.public())
    }
}

/// Returns the connection that `text` names, or `None` if it is an address.
pub fn named_connection(home: &Home, text: &str) -> CliResult<Option<Connection>> {
    if text.contains([':', '/']) {
        return Ok(None);
    }
    let mut connections = home.connections()?;
    connections.remove(text).map(Some).ok_or_else(|| {
        let names: Vec<&str> = connections.keys().map(String::as_str).collect();
        let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let home = home.directory().display();
        let message = format!(
            "'{text}' is neither an address, such as {NODE_DEFAULT}, nor the name of a zone; \
             known in {home}: {known}"
        );
        CliError::usage(message).hint("check --home, or name a zone: kanjo zone connect --help")
    })
}

/// Quotes a path for a POSIX shell if necessary.
pub fn shell_quote(path: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "/._-+:@".contains(c);
    if path.chars().all(plain) {
        path.to_owned()
    } else {
        format!("'{}'", path.replace('\'', "'\\''"))
    }
}

fn passphrase_in_environment() -> CliResult<Option<Passphrase>> {
    let text = std::env::var("KANJO_PASSPHRASE").ok().filter(|it| !it.is_empty());
    Ok(text.map(Passphrase::new).transpose()?)
}

fn prompt(text: &str) -> CliResult<String> {
    prompt_secret(text, "pass --passphrase-file FILE or set KANJO_PASSPHRASE")
}

/// Prompts for a secret on the terminal. `hint` is added to the error if that is not possible.
pub fn prompt_secret(text: &str, hint: &str) -> CliResult<String> {
    let needed = |why: String| CliError::new("passphrase_needed", why).hint(hint);
    if !std::io::stdin().is_terminal() {
        return Err(needed(
            "a passphrase or password is needed, but there is no terminal to prompt on".to_owned(),
        ));
    }
    rpassword::prompt_password(text)
        .map_err(|error| needed(format!("cannot read from the terminal: {error}")))
}

impl Session {
    /// Looks up a token by symbol or number. Its number, symbol and decimals are proven; the other
    /// fields are as the node reports them.
    pub fn token(&self, text: &str) -> CliResult<TokenView> {
        let wanted = text.to_ascii_uppercase();
        let number = text.parse::<u32>().ok().map(TokenId);
        // Look it up directly, because anyone may have created thousands of other tokens.
        let found = match number.map(|number| self.client.token(number)) {
            Some(Err(error)) if !error.is_not_found() => return Err(error.into()),
            Some(Ok(token)) => Some(token).filter(|token| Some(token.id) == number),
            _ => self.client.token_by_symbol(&wanted)?,
        };
        if let Some(token) = found {
            let proven = self.proven.denomination(token.id)?;
            if (&proven.symbol, proven.decimals) != (&token.symbol, token.decimals) {
                return Err(untrusted(format!(
                    "the node reports token {} as {:?} with {} decimals, but it is {} with {}",
                    token.id, token.symbol, token.decimals, proven.symbol, proven.decimals
                )));
            }
            return Ok(token);
        }
        let tokens = self.client.tokens()?;
        let known: Vec<&str> = tokens.iter().take(12).map(|token| token.symbol.as_str()).collect();
        let text: String = text.chars().take(40).collect();
        Err(CliError::new(
            "unknown_token",
            format!("there is no token '{text}'; this ledger has: {}", known.join(", ")),
        )
        .hint("list all tokens with 'kanjo token list'"))
    }

    /// Returns a wallet's local name, or its id if it has none.
    pub fn wallet_label(&self, id: kanjo_types::WalletId) -> String {
        self.book.wallet_name(id).map_or_else(|| id.to_string(), str::to_owned)
    }

    /// Returns a user's local name, or its id if it has none.
    pub fn user_label(&self, id: kanjo_types::UserId) -> String {
        self.book.user_name(id).map_or_else(|| id.to_string(), str::to_owned)
    }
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

/// Runs `command` with the global options, reports its error, and returns the exit code.
///
/// The binaries behind external subcommands use this too, so they behave like `kanjo` itself.
pub fn run_command(global: Global, command: impl FnOnce(&Context) -> CliResult) -> ExitCode {
    let json = global.json;
    let result = Context::new(global).and_then(|ctx| {
        // Make hints pasteable by using this invocation's binary path and home directory.
        let prefix = ctx.program_with_home();
        command(&ctx).map_err(|error| ctx.progress.explain(error).with_command_prefix(&prefix))
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error, json);
            ExitCode::from(error.exit)
        }
    }
}

/// The address and credential of a command's second ledger. The global options and the environment
/// apply only to the first, so that neither ledger learns the other's API key.
#[derive(Debug, Args)]
#[command(next_help_heading = "The other ledger")]
pub struct PeerArgs {
    /// Node or gateway address of the other ledger, several separated by commas, or its name.
    #[arg(long, value_name = "URL", required = true)]
    peer: Option<String>,
    /// File containing the API key for it.
    #[arg(long, value_name = "FILE")]
    peer_api_key_file: Option<PathBuf>,
    /// Its certificate authority (PEM), instead of the system's.
    #[arg(long, value_name = "FILE")]
    peer_tls_ca: Option<PathBuf>,
    /// Client certificate for it (PEM).
    #[arg(long, value_name = "FILE", requires = "peer_tls_client_key")]
    peer_tls_client_cert: Option<PathBuf>,
    /// Private key of that certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "peer_tls_client_cert")]
    peer_tls_client_key: Option<PathBuf>,
}

impl PeerArgs {
    /// Combines the options with the named connection, if `--peer` is a name.
    pub fn connection(&self, home: &Home) -> CliResult<Connection> {
        let url = self.peer.clone().ok_or_else(|| CliError::usage("--peer is required"))?;
        let files = ConnectArgs {
            api_key_file: self.peer_api_key_file.clone(),
            tls_ca: self.peer_tls_ca.clone(),
            tls_client_cert: self.peer_tls_client_cert.clone(),
            tls_client_key: self.peer_tls_client_key.clone(),
            secrets: Some(home.secrets()),
        };
        Ok(match named_connection(home, &url)? {
            Some(named) => Connection { files: files.or(named.files), ..named },
            None => Connection { chain: None, url, files },
        })
    }
}
