//! Runs the SQL server alongside a node.
//!
//! # Invariants
//! - The process keeps the listening socket from the first bind onwards. While a member reopens its
//!   ledger, no other process can take the address and new connections wait.
//! - The SQL server stops before its node does.

use crate::commands::key_and_user;
use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::home::Home;
use crate::output::text::note;
use clap::Args;
use kanjo_access::handshake::{Authenticator, roles_path};
use kanjo_access::roles::RoleFile;
use kanjo_access::tls::Tls;
use kanjo_api::sql::{SqlPlan, SqlPlanRequest};
use kanjo_client::Client;
use kanjo_client::keys::{KeyFile, KeyStore};
use kanjo_node::{PlanFuture, PlanningError, RunningNode, SqlPlanner};
use kanjo_sql::{Limits, Plan, Planner, Role, Roles, Service, SqlServer};
use kanjo_types::signature::SecretKey;
use kanjo_types::{Access, ChainId, UserId};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Default SQL port of `kanjo dev` and `kanjo sql`.
pub const PORT_DEFAULT: u16 = 5433;
/// Number of ports to try, starting at [`PORT_DEFAULT`], before falling back to any free port.
const PORTS_TRIED: u16 = 16;

/// SQL options of `kanjo node`.
#[derive(Debug, Default, Args)]
pub struct ServeArgs {
    /// Serve SQL over the PostgreSQL wire protocol at this address; port 0 picks a free port.
    #[arg(long, value_name = "ADDR")]
    sql: Option<SocketAddr>,
    /// Allow a SQL address that other machines can reach even without TLS or without passwords. Not
    /// possible with custodial keys.
    #[arg(long, requires = "sql")]
    sql_allow_remote: bool,
    /// TLS certificate chain for SQL (PEM), server certificate first. Connections from other
    /// machines must then use TLS.
    #[arg(long, value_name = "FILE", requires = "sql", requires = "sql_tls_key")]
    sql_tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "sql_tls_cert")]
    sql_tls_key: Option<PathBuf>,
    /// A SQL role that can write: connections as NAME act as the key's user, and the node holds the
    /// key unlocked. KEY is a name or a path. USER is needed if the user's keys have changed since
    /// registration. Can be repeated.
    #[arg(long, value_name = "NAME=KEY[@USER]", requires = "sql", value_parser = role)]
    sql_role: Vec<RoleArg>,
}

/// A parsed `--sql-role` argument.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RoleArg {
    name: String,
    key: String,
    user: Option<UserId>,
}

fn role(text: &str) -> Result<RoleArg, String> {
    let form = "expected NAME=KEY or NAME=KEY@USER";
    let (name, rest) = text.split_once('=').ok_or(form)?;
    let (key, user) = key_and_user(rest).map_err(|error| format!("{error}; {form}"))?;
    if name.is_empty() || key.is_empty() {
        return Err(form.to_owned());
    }
    Ok(RoleArg { name: name.to_owned(), key, user })
}

/// Returns the directory of a node's login roles and audit log.
pub fn access_path(data: &Path) -> PathBuf {
    data.join("access")
}

/// Loads the login roles, if any are defined.
fn load_roles(data: &Path) -> CliResult<Option<RoleFile>> {
    RoleFile::load(&roles_path(&access_path(data))).map_err(|error| CliError::new("access", error))
}

/// A custodial key: an unlocked key that the node holds for a role.
struct CustodialKey {
    name: String,
    user: Option<UserId>,
    key: Arc<SecretKey>,
}

/// SQL options of `kanjo dev`.
#[derive(Debug, Default, Args)]
pub struct DevServeArgs {
    #[command(flatten)]
    serve: ServeArgs,
    /// Do not serve SQL. By default it is served at 127.0.0.1:5433, or the next free port.
    #[arg(long, conflicts_with = "sql")]
    no_sql: bool,
}

/// SQL options of `kanjo cluster dev`.
#[derive(Debug, Default, Args)]
pub struct ClusterServeArgs {
    /// Serve SQL from every executor node, each on a free port, with the operator as a role.
    #[arg(long)]
    sql: bool,
}

impl ServeArgs {
    /// Binds the SQL address, if one was given, and unlocks the custodial keys. Fails if the
    /// address is unsafe and was not explicitly allowed.
    pub fn listen(&self, ctx: &Context, data: &Path) -> CliResult<Sql> {
        if self.sql.is_none() {
            return Ok(Sql::default());
        }
        let roles = load_roles(data)?;
        let mut sql = self.bind(roles.as_ref())?;
        sql.directory = access_path(data);
        if let (Some(certificate), Some(key)) = (&self.sql_tls_cert, &self.sql_tls_key) {
            let tls = Tls::load(certificate, key).map_err(|error| CliError::new("tls", error))?;
            sql.tls = Some(tls);
        }
        sql.add_role_keys(ctx, roles.as_ref())?;
        for role in &self.sql_role {
            if roles.as_ref().is_some_and(|roles| !roles.roles.contains_key(&role.name)) {
                let (name, data) = (&role.name, data.display());
                let message = format!("role '{name}' has no password, but other roles do");
                return Err(CliError::new("access", message)
                    .hint(format!("set one: kanjo access add {name} --data {data}")));
            }
            let file = ctx.key(&role.key)?;
            sql.add_key(ctx, &role.name, role.user, &file)?;
        }
        Ok(sql)
    }

    fn bind(&self, roles: Option<&RoleFile>) -> CliResult<Sql> {
        let Some(address) = self.sql else { return Ok(Sql::default()) };
        if !address.ip().is_loopback() {
            self.check_remote(address, roles)?;
        }
        let listener = TcpListener::bind(address).map_err(|error| {
            CliError::new("start", format!("SQL can't listen at {address}: {error}"))
                .hint("choose another address: --sql 127.0.0.1:0")
        })?;
        Ok(Sql::at(listener))
    }

    /// Checks a non-loopback address. It is always accepted with both TLS and passwords; otherwise
    /// it needs `--sql-allow-remote` and no custodial keys.
    fn check_remote(&self, address: SocketAddr, roles: Option<&RoleFile>) -> CliResult {
        let missing = match (self.sql_tls_cert.is_some(), roles.is_some()) {
            (true, true) => return Ok(()),
            (true, false) => "no passwords",
            (false, true) => "no encryption",
            (false, false) => "no passwords and no encryption",
        };
        let reachable =
            format!("{address} is reachable from other machines, and SQL has {missing}");
        let hint =
            "pass --sql-tls-cert and --sql-tls-key, and set passwords with 'kanjo access add'";
        let signs = roles.iter().flat_map(|roles| roles.roles.values());
        if !self.sql_role.is_empty() || signs.into_iter().any(|role| role.key.is_some()) {
            return Err(CliError::usage(format!(
                "{reachable}: custodial keys are not allowed on such an address"
            ))
            .hint(hint));
        }
        if !self.sql_allow_remote {
            return Err(CliError::usage(format!(
                "{reachable}: others could read the whole ledger"
            ))
            .hint(format!("{hint}; or add --sql-allow-remote behind a firewall")));
        }
        note(&format!("warning: {reachable}"));
        Ok(())
    }
}

impl DevServeArgs {
    /// Binds the given address, or else the first free port from the default onwards.
    pub fn listen(&self, ctx: &Context, data: &Path) -> CliResult<Sql> {
        if self.no_sql || self.serve.sql.is_some() {
            return self.serve.listen(ctx, data);
        }
        let mut sql = self.bind()?;
        sql.directory = access_path(data);
        sql.add_role_keys(ctx, load_roles(data)?.as_ref())?;
        Ok(sql)
    }

    fn bind(&self) -> CliResult<Sql> {
        if self.no_sql {
            return Ok(Sql::default());
        }
        let usual = (PORT_DEFAULT..).take(PORTS_TRIED.into());
        let mut ports = usual.chain(std::iter::once(0));
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
        let Some(listener) = ports.find_map(bind) else {
            return Err(CliError::new("start", "there is no free port for SQL on 127.0.0.1")
                .hint("disable SQL with --no-sql"));
        };
        Ok(Sql::at(listener))
    }
}

impl ClusterServeArgs {
    /// Returns the SQL options for each executor node: a free port and, as in `kanjo dev`, a role
    /// for each user in `home` with an unencrypted key.
    pub fn options(&self, home: &Home, chain: ChainId) -> CliResult<Vec<String>> {
        if !self.sql {
            return Ok(Vec::new());
        }
        let mut options = vec!["--sql".to_owned(), "127.0.0.1:0".to_owned()];
        let (book, keys) = (home.book(chain)?, home.keys());
        for file in keys.list()?.iter().filter(|file| !file.is_encrypted()) {
            if let Some(user) = book.users.get(file.name()) {
                let (name, path) = (file.name(), keys.path(file.name())?);
                options.push("--sql-role".to_owned());
                options.push(format!("{name}={}@{user}", path.display()));
            }
        }
        Ok(options)
    }
}

/// The process's SQL server: disabled, bound and waiting for its node, or serving.
#[derive(Default)]
pub struct Sql {
    listener: Option<TcpListener>,
    server: Option<SqlServer>,
    keys: Vec<CustodialKey>,
    /// Home directory whose users become roles, for a development ledger.
    home: Option<Home>,
    /// Directory of the login roles and the audit log.
    directory: PathBuf,
    tls: Option<Tls>,
    /// The authenticator, which is kept while the ledger is reopened.
    authenticator: Option<Arc<Authenticator>>,
}

impl Sql {
    fn at(listener: TcpListener) -> Self {
        let mut sql = Self::default();
        sql.listener = Some(listener);
        sql
    }

    /// Unlocks a key and holds it as the custodial key of the role `name`.
    fn add_key(
        &mut self,
        ctx: &Context,
        name: &str,
        user: Option<UserId>,
        key: &KeyFile,
    ) -> CliResult {
        let key = Arc::new(ctx.unlock(key)?);
        self.keys.push(CustodialKey { name: name.to_owned(), user, key });
        Ok(())
    }

    /// Unlocks the custodial keys of all login roles.
    fn add_role_keys(&mut self, ctx: &Context, roles: Option<&RoleFile>) -> CliResult {
        for (name, role) in roles.iter().flat_map(|roles| &roles.roles) {
            if let Some(path) = &role.key {
                self.add_key(ctx, name, role.user, &KeyStore::load_file(path)?)?;
            }
        }
        Ok(())
    }

    /// Returns the authenticator. It is created on first use, because a new ledger has no directory
    /// until its node starts.
    fn authenticator(&mut self) -> CliResult<Arc<Authenticator>> {
        if let Some(authenticator) = &self.authenticator {
            return Ok(Arc::clone(authenticator));
        }
        let authenticator =
            Authenticator::open(&self.directory, self.tls.clone()).map_err(|error| {
                CliError::new("access", error).hint(format!(
                    "diagnose it with 'kanjo access check', or move {} aside so that SQL can start",
                    self.directory.display()
                ))
            })?;
        let genesis =
            self.directory.parent().map(kanjo_node::persist::data::load_genesis).transpose();
        let genesis = genesis.map_err(|error| CliError::new("data", error))?;
        let operators = genesis.iter().flat_map(|genesis| {
            genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name))
        });
        let authenticator = authenticator.with_operators(operators);
        Ok(Arc::clone(self.authenticator.insert(Arc::new(authenticator))))
    }

    /// Returns whether SQL is enabled.
    pub fn is_wanted(&self) -> bool {
        self.listener.is_some()
    }

    /// Returns the URL for clients, if SQL is enabled.
    pub fn url(&self) -> Option<String> {
        let address = self.listener.as_ref()?.local_addr().ok()?;
        Some(format!("postgresql://{address}/kanjo"))
    }

    /// Returns whether SQL is disabled or bound to a loopback address.
    pub fn is_local(&self) -> bool {
        let address = self.listener.as_ref().and_then(|listener| listener.local_addr().ok());
        address.is_none_or(|address| address.ip().is_loopback())
    }

    /// Creates roles from the users and unencrypted keys in a home directory. For development only:
    /// anyone who can reach the loopback address may act as any of them.
    pub fn action_for(&mut self, home: &Home) {
        self.home = Some(home.clone());
    }

    fn roles(&self, chain: ChainId) -> CliResult<Roles> {
        let mut roles = Roles::default();
        if let Some(home) = &self.home {
            let book = home.book(chain)?;
            for file in home.keys().list()? {
                let Some(user) = book.users.get(file.name()).copied() else { continue };
                let key =
                    if file.is_encrypted() { None } else { Some(Arc::new(file.unlock(None)?)) };
                roles.add(file.name(), Role { user, key });
            }
        }
        for custodial in &self.keys {
            let derived = || UserId::derive(chain, &Access::Single(custodial.key.public()), 0);
            let user = custodial.user.unwrap_or_else(derived);
            roles.add(&custodial.name, Role { user, key: Some(Arc::clone(&custodial.key)) });
        }
        Ok(roles)
    }

    /// Starts serving `node`'s data, if SQL is enabled.
    pub fn open(&mut self, node: &RunningNode) -> CliResult {
        let Some(listener) = &self.listener else { return Ok(()) };
        let view = node.mvcc_store().ok_or_else(|| {
            CliError::new("sql", "this node does not maintain the MVCC store that SQL needs")
                .hint("run it without --sql")
        })?;
        let listener = listener.try_clone().map_err(|error| CliError::new("sql", error))?;
        let roles = self.roles(node.chain())?;
        let mut address = node.address();
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        let client = Client::new(&format!("http://{address}"))?;
        let service = Service {
            store: view,
            log: node.log(),
            chain: node.chain(),
            client: Some(Arc::new(client)),
            roles,
            limits: Limits::default(),
        };
        let server = kanjo_sql::serve_with_auth(listener, service, self.authenticator()?);
        let server = server.map_err(|error| CliError::new("sql", error))?;
        node.set_planner(Arc::new(ApiPlanner(server.planner())));
        self.server = Some(server);
        Ok(())
    }

    /// Closes all sessions but keeps the address bound for the next [`Sql::open`].
    pub fn pause(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
        }
    }

    /// Closes all sessions and releases the address.
    pub fn end(self) {
        drop(self);
    }
}

/// Adapter that plans SQL for clients of the node's HTTP API.
struct ApiPlanner(Planner);

impl SqlPlanner for ApiPlanner {
    fn plan(&self, request: SqlPlanRequest) -> PlanFuture {
        let planner = self.0.clone();
        Box::pin(async move {
            let planned = planner.plan(request.user, request.sql).await;
            let Plan { body, records, results } = planned.map_err(|error| PlanningError {
                is_busy: matches!(&*error.code, "53300" | "57P03"),
                code: error.code.into_owned(),
                message: error.message,
            })?;
            let text = kanjo_sql::summarize(&body, &records).map_err(|error| PlanningError {
                code: "XX000".to_owned(),
                message: error.to_string(),
                is_busy: false,
            })?;
            Ok(SqlPlan { id: body.id(), body, records, text, results })
        })
    }
}

impl Drop for Sql {
    fn drop(&mut self) {
        self.pause();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serve(address: &str, sql_allow_remote: bool) -> ServeArgs {
        let sql = Some(address.parse().expect("an address"));
        ServeArgs { sql, sql_allow_remote, ..ServeArgs::default() }
    }

    #[test]
    fn remote_access_with_custodial_keys_needs_tls_and_passwords() {
        let roles = RoleFile::new().expect("a file");
        let with = |tls: bool, keys: bool, passwords: bool, allowed: bool| {
            let mut args = serve("0.0.0.0:0", allowed);
            args.sql_tls_cert = tls.then(|| PathBuf::from("sql.crt"));
            args.sql_role = keys.then(|| role("a=b").expect("a role")).into_iter().collect();
            args.bind(passwords.then_some(&roles)).is_ok()
        };
        assert!(with(true, true, true, false), "encrypted, and with passwords");
        for (tls, passwords) in [(true, false), (false, true), (false, false)] {
            assert!(!with(tls, true, passwords, true), "custodial keys are never allowed");
            assert!(!with(tls, false, passwords, false), "read access is refused by default");
            assert!(with(tls, false, passwords, true), "read access can be allowed explicitly");
        }
    }

    #[test]
    fn only_loopback_unless_allowed() {
        let sql = serve("127.0.0.1:0", false).bind(None).expect("taken");
        let url = sql.url().expect("an address");
        assert!(url.starts_with("postgresql://127.0.0.1:") && !url.contains(":0/"), "{url}");
        let fail = serve("0.0.0.0:0", false).bind(None).err().expect("refused");
        assert_eq!(fail.exit, crate::error::EXIT_USAGE);
        assert!(serve("0.0.0.0:0", true).bind(None).is_ok());
        assert!(!ServeArgs::default().bind(None).expect("nothing to do").is_wanted());
    }

    #[test]
    fn an_address_in_use_is_reported() {
        let sql = serve("127.0.0.1:0", false).bind(None).expect("taken");
        let url = sql.url().expect("an address");
        let address = url.trim_start_matches("postgresql://").trim_end_matches("/kanjo");
        let fail = serve(address, false).bind(None).err().expect("refused");
        assert!(fail.message.contains(address), "{}", fail.message);
    }

    #[test]
    fn a_development_ledger_finds_a_port() {
        let several: Vec<Sql> =
            (0..3).map(|_| DevServeArgs::default().bind().expect("a free port")).collect();
        let urls: std::collections::BTreeSet<_> = several.iter().map(Sql::url).collect();
        assert_eq!(urls.len(), 3, "{urls:?}");
        let none = DevServeArgs { no_sql: true, ..DevServeArgs::default() };
        assert!(!none.bind().expect("nothing to do").is_wanted());
    }

    #[test]
    fn roles_are_written_as_name_and_key() {
        let plain = role("alice=keys/alice.json").expect("a role");
        assert_eq!((plain.name.as_str(), plain.key.as_str()), ("alice", "keys/alice.json"));
        assert_eq!(plain.user, None);
        let user = UserId([7; 16]);
        let with_user = role(&format!("a=me@home@{user}")).expect("a role");
        assert_eq!((with_user.key.as_str(), with_user.user), ("me@home", Some(user)));
        for wrong in ["alice", "=key", "alice=", "alice=key@kju1nonsense"] {
            assert!(role(wrong).is_err(), "{wrong}");
        }
    }

    fn users(url: &str) -> String {
        use crate::sql::{Connection, Target};
        let target = Target::new(url, None, None, None).expect("an address");
        let connection = Connection::open(target).unwrap_or_else(|fail| panic!("{fail:?}"));
        let rows = connection.query_rows("SELECT count(*) FROM users");
        let Ok(rows) = rows else { panic!("no answer") };
        rows.concat().into_iter().flatten().collect()
    }

    #[test]
    fn a_reopened_ledger_is_served_at_the_same_address() {
        use crate::commands::GenesisPlan;
        use kanjo_types::Access;
        use kanjo_types::signature::{KeyKind, SecretKey};
        let dir = tempfile::tempdir().expect("temp dir");
        let key = SecretKey::from_seed(KeyKind::Ed25519, [7; 32]).expect("a key");
        let operators = vec![("operator".to_owned(), Access::Single(key.public()))];
        GenesisPlan::new("Test", operators).expect("a plan").create(dir.path()).expect("a ledger");
        let mut config = kanjo_node::Config::new(dir.path());
        (config.listen, config.mvcc) = (SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), true);

        let mut sql = serve("127.0.0.1:0", false).bind(None).expect("taken");
        sql.directory = access_path(dir.path());
        let url = sql.url().expect("an address");
        let node = kanjo_node::start(config.clone()).expect("it starts");
        sql.open(&node).expect("served");
        assert_eq!(users(&url), "1");
        sql.pause();
        node.stop().expect("it stops");
        // A client that connects now is served by the restarted node.
        let waiting = std::thread::spawn({
            let url = url.clone();
            move || users(&url)
        });
        let node = kanjo_node::start(config).expect("it starts again");
        sql.open(&node).expect("served again");
        assert_eq!(waiting.join().expect("an answer"), "1");
        assert_eq!(sql.url(), Some(url));
        sql.end();
        node.stop().expect("it stops");
    }
}
