//! Startup and shutdown of a bank link.

use crate::bank::{Bank, Shared, TAG_REQUEST};
use crate::book::{Book, Event, Opening};
use crate::core_bank::CoreClient;
use crate::directory::{Configuration, Directory, DirectoryError};
use crate::fence::{Fence, JournalBehind};
use crate::http;
use crate::journal::{DurableState, JournalError};
use crate::ledger::{Ledger, ProvenSupply, Signer};
use kanjo_auth::audit::writer::Durability;
use kanjo_auth::{AccessConfig, ApiKey, AuthError, ClientAuth, Gate};
use kanjo_client::{Client, ClientError, ProveError, Prover};
use kanjo_custody::{Custodian, SigningKey};
use kanjo_http::server::HttpService;
use kanjo_limits::{Limiter, Limits, raise_descriptor_limit};
use kanjo_proof::TrustPolicy;
use kanjo_types::hash::digest_of;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Number of companies whose steps run at the same time.
const WORKERS: usize = 8;
/// The most decimal places that a file or a setting can state.
const DECIMALS_MAX: u8 = 18;

/// Returns the limits for a client of the ledger or the core banking system. They are short,
/// because a saga repeats its own steps.
#[must_use]
pub fn client_limits() -> kanjo_client::Limits {
    let timeout = Duration::from_secs(10);
    kanjo_client::Limits { read: timeout, submit: timeout, attempts: 3, ..Default::default() }
}

/// Configuration of a bank link.
#[derive(Debug)]
pub struct Config {
    /// Its directory.
    pub directory: Directory,
    /// The settings in that directory.
    pub configuration: Configuration,
    /// The [keys that they name](Configuration::keys).
    pub keys: BTreeMap<String, Arc<SigningKey>>,
    /// A client of the ledger, with [`client_limits`]. It needs the scopes `submit` and `read-own`,
    /// for the issuer and for each company.
    pub client: Client,
    /// The requirements on the ledger's proofs.
    pub policy: TrustPolicy,
    /// Settings of access control that override the files in the directory.
    pub access: AccessConfig,
    /// The limits on connections and requests.
    pub limits: Limits,
}

/// An error that prevents a bank link or a reference core bank from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A file of credentials, certificates or logs is unusable.
    #[error(transparent)]
    Files(#[from] AuthError),
    /// A setting is invalid.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The journal is in use or unusable.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal is out of date.
    #[error(transparent)]
    Behind(#[from] JournalBehind),
    /// The first start needs the ledger, to learn the token.
    #[error("the first start must prove the token: {0}")]
    Token(#[from] ProveError),
    /// The token has this many decimal places.
    #[error("a deposit token can have at most {DECIMALS_MAX} decimal places, not {0}")]
    Decimals(u8),
    /// The settings of the core banking system are unusable.
    #[error("core: {0}")]
    Core(#[from] ClientError),
    /// The settings name this key, but it was not opened.
    #[error("the key {0} is missing")]
    MissingKey(String),
    /// The operating system refused a thread or a socket.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// A running bank link. Dropping it lets the requests and steps in flight finish, and stops it.
pub struct Server {
    bank: Arc<Bank>,
    threads: Vec<JoinHandle<()>>,
    service: HttpService,
}

/// Returns the token that the journal is about, after proving it if the journal is new.
fn opening(
    journal: &mut DurableState<Book>,
    client: &Client,
    prover: &Prover,
    symbol: &str,
) -> Result<Opening, StartError> {
    if let Some(opening) = journal.state()?.opening {
        return Ok(opening);
    }
    let token = prover.token(symbol)?.id;
    let proven = ProvenSupply::fetch(client, prover, token)?;
    let ProvenSupply { decimals, supply, height, .. } = proven;
    let opening = Opening { token, decimals, supply, position: proven.net_position(), height };
    if opening.decimals > DECIMALS_MAX {
        return Err(StartError::Decimals(opening.decimals));
    }
    journal.record(Event::Opened(opening))?;
    Ok(opening)
}

impl Bank {
    fn open(config: Config) -> Result<Self, StartError> {
        let Config { directory, configuration, keys, client, policy, .. } = config;
        let (Configuration { genesis, settings, companies }, path) =
            (&configuration, directory.path());
        let token = (genesis.chain_id(), &settings.token, &settings.currency);
        let owner = digest_of(TAG_REQUEST, &(token, settings.journal_generation));
        // Its lock also protects the audit logs.
        let mut journal = DurableState::open(&path.join("journal"), owner, Book::default())?;
        // A restore can bring back money that was paid out, so an operator must reconcile first.
        let client = client.keeping_timeline();
        let prover = Prover::new(client.clone(), genesis.clone(), policy);
        let Opening { token, decimals, .. } =
            opening(&mut journal, &client, &prover, &settings.token)?;
        let signer = |name: String, user, key: &String| match keys.get(key) {
            Some(key) => Ok(Signer { name, user, key: key.clone() }),
            None => Err(StartError::MissingKey(key.clone())),
        };
        let mut signers = BTreeMap::new();
        for (name, company) in companies {
            let invalid = |error| DirectoryError::Setting(directory.company_path(name), error);
            company.check_precision(decimals).map_err(invalid)?;
            if let Some(key) = &company.key {
                signers.insert(name.clone(), signer(format!("company:{name}"), company.user, key)?);
            }
        }
        let api_key = Some(ApiKey::read(&path.join(&settings.core.api_key_file))?);
        let ca = settings.core.ca.as_ref().map(|ca| path.join(ca));
        let core =
            CoreClient::new(&settings.core.url, &ClientAuth { api_key, ca, ..Default::default() })?;
        kanjo_auth::files::private_dir(&directory.audit())?;
        let custodian =
            Custodian::open(&directory.audit(), Durability::Disk, 0).map_err(AuthError::from)?;
        // Half of the window leaves room for a clock that is ahead of the ledger's.
        let validity = Duration::from_secs(settings.validity_seconds.into());
        let validity = validity.min(Duration::from_millis(genesis.rules.replay_window_ms / 2));
        let issuer = signer("issuer".to_owned(), settings.issuer, &settings.key)?;
        Ok(Self {
            time_zone: settings
                .zone()
                .map_err(|it| DirectoryError::Setting(path.to_owned(), it))?,
            decimals,
            ledger: Ledger { client, prover, custodian, issuer, validity, token },
            core,
            signers,
            shared: Shared::new(journal).into(),
            changed: Default::default(),
            steps: Default::default(),
            position: Default::default(),
            owner,
            fence: Fence::Unchecked.into(),
            directory,
            config: configuration,
        })
    }
}

impl Server {
    /// Recovers from the journal, resumes the open requests, and serves on `listener`. Only the
    /// first start needs the ledger.
    ///
    /// # Errors
    /// Returns [`StartError`] if the directory is unusable or in use, or if other machines can
    /// reach the listener and TLS or credentials are missing.
    pub fn start(config: Config, listener: TcpListener) -> Result<Self, StartError> {
        let limiter = Limiter::new(config.limits.within_descriptors(raise_descriptor_limit()));
        let access = config.access.clone();
        let bank = Arc::new(Bank::open(config)?);
        let gate = Gate::for_service(
            bank.directory.path(),
            listener.local_addr()?,
            &access,
            http::ROUTES,
        )?;
        let gate = Arc::new(gate);
        let router = http::router(bank.clone(), gate.clone(), limiter.clone());
        let service = HttpService::start("kanjo-bank", listener, router, gate, limiter)?;
        let mut server = Self { bank, threads: Vec::new(), service };
        let others: [fn(&Bank); 2] = [Bank::reconcile_daily, Bank::apply_zone_rules];
        for task in others.into_iter().chain([Bank::work as fn(&Bank); WORKERS]) {
            let (bank, thread) = (server.bank.clone(), std::thread::Builder::new());
            server.threads.push(thread.name("kanjo-bank".to_owned()).spawn(move || task(&bank))?);
        }
        Ok(server)
    }

    /// Returns the URL of the API.
    #[must_use]
    pub fn url(&self) -> String {
        self.service.url()
    }

    /// Checks that the journal can still be used.
    ///
    /// # Errors
    /// Returns the error of a failed write, after which only a restart helps, or
    /// [`StartError::Behind`] once the core banking system has shown that.
    pub fn check(&self) -> Result<(), StartError> {
        if self.bank.fence.try_lock().is_some_and(|it| *it == Fence::Behind) {
            return Err(JournalBehind.into());
        }
        Ok(self.bank.shared.lock().journal.state().map(drop)?)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.bank.shared.lock().is_stopping = true;
        self.bank.changed.notify_all();
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}
