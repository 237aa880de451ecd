//! Startup and shutdown of the HTTP server.

use crate::directory::lock_audit;
use crate::http;
use crate::keyring::Keyring;
use crate::service::Service;
use crate::shared::{Sharing, Synchronizer};
use crate::webhooks::{Roster, Supervisor};
use kanjo_auth::{AccessConfig, AuthError, Gate};
use kanjo_client::{Client, ClientError};
use kanjo_http::server::HttpService;
use kanjo_limits::{Limiter, Limits, raise_descriptor_limit};
use kanjo_proof::TrustPolicy;
use kanjo_types::UserId;
use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Maximum time for which a node that does not respond delays the start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Configuration of a Wallets Manager.
#[derive(Debug)]
pub struct Config {
    /// Its directory and keys.
    pub keyring: Keyring,
    /// A client of the ledger, with the scopes `submit` and `read-all`.
    pub client: Client,
    /// The requirements on the ledger's proofs.
    pub policy: TrustPolicy,
    /// Settings of access control that override the files in the directory.
    pub access: AccessConfig,
    /// The limits on connections and requests.
    pub limits: Limits,
}

/// An error that prevents a Wallets Manager from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A file of the directory is missing or unusable.
    #[error(transparent)]
    Files(#[from] AuthError),
    /// Two processes would break the hash chain of the audit log.
    #[error(
        "another Wallets Manager is using {0}; give each process its own copy of the directory"
    )]
    Locked(PathBuf),
    /// The node serves another ledger, or one of another build.
    #[error(transparent)]
    Node(ClientError),
    /// The operating system refused a thread, a socket or a lock.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A running Wallets Manager. Dropping it lets requests in flight finish, and stops it.
#[derive(Debug)]
pub struct Server {
    service: HttpService,
    /// After the relays have stopped, a last round shares their cursors.
    _webhooks: Supervisor,
    _settings: Synchronizer,
    user: UserId,
    _lock: File,
}

impl Server {
    /// Serves on `listener`, on threads of its own. The ledger need not be reachable yet.
    ///
    /// # Errors
    /// Returns [`StartError`] if the directory is unusable or in use, if the node serves another
    /// ledger, or if other machines can reach the listener and TLS or credentials are missing.
    pub fn start(config: Config, listener: TcpListener) -> Result<Self, StartError> {
        let Config { keyring, client, policy, access, limits } = config;
        let address = listener.local_addr()?;
        let directory = &keyring.directory;
        let path = directory.path();
        let lock =
            lock_audit(&directory.audit())?.ok_or_else(|| StartError::Locked(path.to_owned()))?;
        let gate = Gate::for_service(path, address, &access, http::ROUTES)?;
        let gate = Arc::new(gate.with_local_monitor(path, address)?);
        let limiter = Limiter::new(limits.within_descriptors(raise_descriptor_limit()));
        let roster = Arc::new(Roster::default());
        roster.update(directory, false);
        let shared = Arc::new(Service::open(keyring, &client, policy, gate.run())?);
        check_node(&shared.home.client)?;
        let user = shared.user;
        let sharing = Sharing::open(shared.clone(), gate.clone(), roster.clone())?;
        let settings = Synchronizer::start(sharing.clone())?;
        let webhooks = Supervisor::start(roster.clone(), shared.clone())?;
        let router = http::router(shared, sharing, roster, gate.clone(), limiter.clone());
        let service = HttpService::start("kanjo-wallets", listener, router, gate, limiter)?;
        Ok(Self { service, _webhooks: webhooks, _settings: settings, user, _lock: lock })
    }

    /// Returns the URL of the API.
    #[must_use]
    pub fn url(&self) -> String {
        self.service.url()
    }

    /// Returns the manager's own user, which is the author of all its transactions.
    #[must_use]
    pub fn user(&self) -> UserId {
        self.user
    }
}

/// Fails if the node answers in time, and is the wrong one. If it answers only later, every request
/// to it fails instead.
fn check_node(client: &Client) -> Result<(), StartError> {
    let (sender, receiver) = mpsc::channel();
    let client = client.clone();
    // The client's own timeouts and retries would take much longer.
    std::thread::spawn(move || sender.send(client.status().err()));
    match receiver.recv_timeout(PROBE_TIMEOUT) {
        Ok(Some(error @ (ClientError::WrongChain { .. } | ClientError::Genesis(_)))) => {
            Err(StartError::Node(error))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}
