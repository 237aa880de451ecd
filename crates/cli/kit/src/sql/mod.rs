//! Runs the SQL server, `kanjo-sql`, as a supervised child process.
//!
//! ```text
//!  kanjo node ── supervisor ── listening socket, keys ──▶ kanjo-sql worker ◀── SQL clients
//!       ▲                                                        │
//!       └────────────── HTTP: feed, submissions, proofs ─────────┘
//! ```
//! # Invariants
//! - This process never parses or executes SQL, so no statement can crash or exhaust it.
//! - The address is bound, checked and its keys are unlocked once, before the node starts.

mod args;
pub mod control;
mod supervisor;

pub use args::{ClusterServeArgs, DevServeArgs, KeyArg, KeyArgError, PORT_DEFAULT, ServeArgs};

use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::external::Binary;
use crate::home::{Home, OPERATOR};
use crate::secrets::{Secrets, SqlLogin, SqlLoginFile};
use control::{LimitArgs, WorkerConfig, WorkerRole};
use kanjo_auth::{ApiKey, AuthDir, LocalApi, PlannerAddress};
use kanjo_client::{Client, ClientAuth, ClientError, Limits};
use kanjo_custody::KeySource;
use kanjo_types::{ChainId, UserId};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use supervisor::{Launcher, Supervisor};

/// Returns the directory of the login roles and the audit log, given the data directory.
#[must_use]
pub fn access_path(data: &Path) -> PathBuf {
    data.join("access")
}

/// Returns a client without a credential that trusts the same servers as `auth`.
///
/// # Errors
/// Fails if the URL or a certificate is unusable.
pub fn anonymous_client(url: &str, auth: &ClientAuth) -> CliResult<Client> {
    let anonymous =
        ClientAuth { ca: auth.ca.clone(), pinned: auth.pinned.clone(), ..ClientAuth::default() };
    Ok(Client::with_auth(url, Limits { attempts: 2, ..Limits::default() }, &anonymous)?)
}

/// Returns whether the node's access control admits `client`, or `None` if it does not say.
#[must_use]
pub fn is_served(client: &Client) -> Option<bool> {
    match client.status() {
        Ok(_) => Some(true),
        // A node that is starting, or that throttles the client, has not checked its credential.
        Err(ClientError::Refused { status, body }) if status != 429 && body.code != "not_ready" => {
            Some(!matches!(&*body.code, "unauthenticated" | "credentials_unavailable"))
        }
        Err(_) => None,
    }
}

/// The SQL server of this process: disabled, bound and waiting for its node, or running. Dropping
/// it stops the server and releases the address.
#[derive(Default)]
pub struct Sql {
    /// It is dropped before the listener, so that it cannot delete the file of the next server.
    login_file: Option<SqlLoginFile>,
    /// The credentials of the home directory with which the server was started.
    secrets: Option<Secrets>,
    listener: Option<TcpListener>,
    /// Whether SQL is disabled only because `kanjo-sql` has not been built.
    is_not_built: bool,
    /// Whether nobody asked for SQL, so that missing passwords must not stop the node.
    is_default: bool,
    accepts_writes: bool,
    /// The roles that have a ledger user.
    keys: Vec<WorkerRole>,
    /// Home directory whose users become roles, for a development ledger.
    home: Option<Home>,
    /// The data directory, which holds the login roles and the audit log.
    data: PathBuf,
    requires_passwords: bool,
    tls: Option<(PathBuf, PathBuf)>,
    limits: LimitArgs,
    planner: PlannerAddress,
    supervisor: Option<Supervisor>,
}

impl Sql {
    /// Unlocks a key, given by name, path or PKCS#11 URI, as the custodial key of `role`.
    fn add_key(&mut self, ctx: &Context, role: &str, user: Option<UserId>, key: &str) -> CliResult {
        self.keys.push(WorkerRole { name: role.to_owned(), user, key: Some(ctx.key_source(key)?) });
        Ok(())
    }

    fn address(&self) -> Option<SocketAddr> {
        self.listener.as_ref()?.local_addr().ok()
    }

    /// Returns whether SQL is enabled.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        self.listener.is_some()
    }

    /// Returns the URL for clients, if SQL is enabled.
    #[must_use]
    pub fn url(&self) -> Option<String> {
        self.address().map(|address| format!("postgresql://{address}/kanjo"))
    }

    /// Returns whether SQL is disabled only because `kanjo-sql` is missing.
    #[must_use]
    pub fn is_not_built(&self) -> bool {
        self.is_not_built
    }

    /// Returns the node's handle for relaying planning requests, if SQL is enabled.
    #[must_use]
    pub fn planner(&self) -> Option<PlannerAddress> {
        self.is_wanted().then(|| self.planner.clone())
    }

    /// Returns whether SQL is disabled or bound to a loopback address.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.address().is_none_or(|address| address.ip().is_loopback())
    }

    /// Lets the server accept writes without `--sql-writes`, because its node is the only one.
    #[must_use]
    pub fn of_single_node(self) -> Self {
        Self { accepts_writes: true, ..self }
    }

    /// Creates roles from the users and unencrypted keys in a home directory. For development only:
    /// anyone who can reach the loopback address may act as any of them.
    pub fn act_for(&mut self, home: &Home) {
        self.home = Some(home.clone());
    }

    fn roles(&self, chain: ChainId) -> CliResult<Vec<WorkerRole>> {
        let mut roles = Vec::new();
        if let Some(home) = &self.home {
            let book = home.book(chain)?;
            for file in home.keys().list()? {
                let Some(user) = book.users.get(file.name()).copied() else { continue };
                let name = file.name().to_owned();
                let key = (!file.is_encrypted()).then_some(KeySource::File(file));
                roles.push(WorkerRole { name, user: Some(user), key });
            }
        }
        roles.extend(self.keys.iter().cloned());
        Ok(roles)
    }

    /// Creates a login for this run, if the home directory has the API key of the ledger's operator
    /// and can be written.
    fn create_login(&mut self, address: SocketAddr, chain: ChainId) -> Option<SqlLogin> {
        let secrets = self.secrets.as_ref().filter(|it| it.api_key_file(chain).exists())?;
        let with_keys = self.keys.iter().map(|role| role.name.clone());
        let roles = [OPERATOR.to_owned()].into_iter().chain(with_keys).collect();
        let login = SqlLogin { roles, password: ApiKey::generate().ok()? };
        self.login_file = Some(secrets.save_sql_login(address, &login).ok()?);
        Some(login)
    }

    /// Starts the SQL server for a node of this process, if SQL is enabled. The server keeps
    /// running while the node rolls back.
    ///
    /// # Errors
    /// See [`Sql::follow`].
    pub fn open(&mut self, chain: ChainId) -> CliResult {
        if !self.is_wanted() {
            return Ok(());
        }
        let dir = AuthDir::of(&self.data);
        let local = LocalApi::read(&dir)?;
        self.follow(&local.url, local.auth(&dir.sql_key())?, chain)
    }

    /// Starts the SQL server for the node at `url`, if SQL is enabled. Clients that connect before
    /// it has loaded the rows wait. A node that refuses anonymous clients needs SQL passwords, or
    /// SQL would show them what it hides. Without login roles, only the operator's home directory
    /// gets one. Failing that, a default server refuses every login and serves only HTTP queries.
    ///
    /// # Errors
    /// Fails if `kanjo-sql` is missing, or if it cannot use the TLS files, the login roles or the
    /// audit log.
    pub fn follow(&mut self, url: &str, auth: ClientAuth, chain: ChainId) -> CliResult {
        let Some(address) = self.address() else { return Ok(()) };
        self.secrets.iter().for_each(|secrets| secrets.remove_sql_login(address));
        let lacks_passwords =
            !self.requires_passwords && is_served(&anonymous_client(url, &auth)?) == Some(false);
        let login = if lacks_passwords { self.create_login(address, chain) } else { None };
        if lacks_passwords && login.is_none() && !self.is_default {
            let message = "the node's API requires credentials, so SQL requires passwords";
            return Err(CliError::new("access", message)
                .hint(format!("set one: kanjo access add ROLE --data {}", self.data.display())));
        }
        let Some(listener) = &self.listener else { return Ok(()) };
        self.supervisor = Some(Supervisor::start(Launcher {
            binary: Binary::Sql.path()?,
            listener: listener.try_clone().map_err(|error| CliError::new("sql", error))?,
            config: WorkerConfig {
                node: url.to_owned(),
                auth,
                chain,
                access: access_path(&self.data),
                rows: self.data.join("sql-rows"),
                requires_passwords: self.requires_passwords,
                login,
                accepts_writes: self.accepts_writes,
                tls: self.tls.clone(),
                roles: self.roles(chain)?,
                limits: self.limits.clone(),
                halt: None,
            },
            planner: self.planner.clone(),
        })?);
        Ok(())
    }
}
