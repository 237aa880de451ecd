//! The SQL options of `kanjo node`, `kanjo dev` and `kanjo cluster dev`: checks them, binds the
//! address and decrypts the custodial keys.

use super::control::{LimitArgs, WorkerRole};
use super::{Sql, access_path};
use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::external::Binary;
use crate::home::Home;
use crate::parse::parse_listen;
use clap::Args;
use kanjo_types::{ChainId, UserId};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

/// Default SQL port of `kanjo dev` and `kanjo sql`.
pub const PORT_DEFAULT: u16 = 5433;

/// SQL options of `kanjo node`.
#[derive(Debug, Default, Args)]
pub struct ServeArgs {
    /// Serve SQL over the PostgreSQL wire protocol at this address; port 0 picks a free port. An
    /// address that other machines can reach needs TLS and passwords.
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    sql: Option<SocketAddr>,
    /// TLS certificate chain for SQL (PEM), server certificate first. Connections from other
    /// machines must then use TLS. Needs --sql.
    #[arg(long, value_name = "FILE", requires = "sql", requires = "sql_tls_key")]
    sql_tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "sql_tls_cert")]
    sql_tls_key: Option<PathBuf>,
    /// A SQL role that can write: connections as NAME act as the key's user, and the SQL server
    /// holds the key unlocked. KEY is a name, a path or a PKCS#11 URI. USER is needed if the user's
    /// keys have changed since registration. Can be repeated. Needs --sql.
    #[arg(long, value_name = "NAME=KEY[@USER]", requires = "sql", value_parser = role)]
    sql_role: Vec<RoleArg>,
    /// Accept writes. Without this, only the SQL server of a single node does. Servers share no
    /// locks and no daily limits, so give it to one server of a ledger. Needs --sql.
    #[arg(long, requires = "sql")]
    sql_writes: bool,
    #[command(flatten)]
    limits: LimitArgs,
}

/// A parsed `--sql-role` argument.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RoleArg {
    name: String,
    key: String,
    user: Option<UserId>,
}

/// A parsed `KEY[@USER]` argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyArg {
    /// The key's name or path.
    pub key: String,
    /// The user that the key signs for, if given.
    pub user: Option<UserId>,
}

/// An argument that names a key, or a role and its key, is invalid.
#[derive(Debug, thiserror::Error)]
pub enum KeyArgError {
    /// The text after `@` is not a user id.
    #[error("invalid user after '@': {0}")]
    User(#[from] kanjo_types::id::ParseIdError),
    /// The role or the key is missing.
    #[error("expected NAME=KEY or NAME=KEY@USER")]
    Form,
}

impl FromStr for KeyArg {
    type Err = KeyArgError;

    fn from_str(text: &str) -> Result<Self, KeyArgError> {
        Ok(match text.rsplit_once("@kju1") {
            Some((key, user)) => {
                Self { key: key.to_owned(), user: Some(format!("kju1{user}").parse()?) }
            }
            None => Self { key: text.to_owned(), user: None },
        })
    }
}

fn role(text: &str) -> Result<RoleArg, KeyArgError> {
    let (name, rest) = text.split_once('=').ok_or(KeyArgError::Form)?;
    let KeyArg { key, user } = rest.parse()?;
    if name.is_empty() || key.is_empty() {
        return Err(KeyArgError::Form);
    }
    Ok(RoleArg { name: name.to_owned(), key, user })
}

/// The part of the roles file that names custodial keys. The SQL process validates the rest; its
/// library is not linked here, because it would bring the PostgreSQL protocol into the node.
#[derive(Default, Deserialize)]
struct RoleFile {
    roles: BTreeMap<String, RoleKey>,
}

#[derive(Deserialize)]
struct RoleKey {
    key: Option<String>,
    user: Option<UserId>,
}

/// Loads the login roles, if any are defined.
fn load_roles(data: &Path) -> CliResult<Option<RoleFile>> {
    let path = access_path(data).join("roles.json");
    let roles = match std::fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    roles.map(Some).map_err(|error| CliError::new("access", format!("{}: {error}", path.display())))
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
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ClusterServeArgs {
    /// Serve SQL from every executor node, each on a free port, with the operator as a role.
    /// All of them accept writes.
    #[arg(long)]
    sql: bool,
}

impl ServeArgs {
    /// Binds the SQL address, if one was given, and decrypts the custodial keys.
    ///
    /// # Errors
    /// Fails if the address is in use, or not loopback and without TLS or passwords; if a key
    /// cannot be decrypted; or if `kanjo-sql` has not been built.
    pub fn listen(&self, ctx: &Context, data: &Path) -> CliResult<Sql> {
        if self.sql.is_none() {
            return match self.limits == LimitArgs::default() {
                true => Ok(Sql::default()),
                false => {
                    Err(CliError::usage("a limit of the SQL server has no effect without --sql"))
                }
            };
        }
        let roles = load_roles(data)?;
        let sql = self.bind(roles.as_ref())?;
        Binary::Sql.path()?;
        self.configure(sql, ctx, data, roles.as_ref())
    }

    fn configure(
        &self,
        mut sql: Sql,
        ctx: &Context,
        data: &Path,
        roles: Option<&RoleFile>,
    ) -> CliResult<Sql> {
        (sql.data, sql.accepts_writes) = (data.to_owned(), self.sql_writes);
        sql.requires_passwords = roles.is_some();
        sql.secrets = Some(ctx.home.secrets());
        sql.tls = self.sql_tls_cert.clone().zip(self.sql_tls_key.clone());
        sql.limits = self.limits.clone();
        for (name, role) in roles.iter().flat_map(|roles| &roles.roles) {
            if let Some(key) = &role.key {
                sql.add_key(ctx, name, role.user, key)?;
            } else if role.user.is_some() {
                sql.keys.push(WorkerRole { name: name.clone(), user: role.user, key: None });
            }
        }
        for role in &self.sql_role {
            if roles.is_some_and(|roles| !roles.roles.contains_key(&role.name)) {
                let (name, data) = (&role.name, data.display());
                let message = format!("role '{name}' has no password, but other roles do");
                return Err(CliError::new("access", message)
                    .hint(format!("set one: kanjo access add {name} --data {data}")));
            }
            sql.add_key(ctx, &role.name, role.user, &role.key)?;
        }
        Ok(sql)
    }

    fn bind(&self, roles: Option<&RoleFile>) -> CliResult<Sql> {
        let Some(address) = self.sql else { return Ok(Sql::default()) };
        if !address.ip().is_loopback() {
            self.check_remote(address, roles)?;
        }
        let listener = bind_when_free(address).map_err(|error| {
            CliError::new("start", format!("SQL can't listen at {address}: {error}"))
                .hint("choose another address: --sql 127.0.0.1:0")
        })?;
        Ok(Sql { listener: Some(listener), ..Sql::default() })
    }

    /// Checks that a non-loopback address has both TLS and passwords.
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
        Err(CliError::usage(reachable).hint(hint))
    }
}

/// Binds `address`, and waits a few seconds if it is in use. The SQL process of a killed node holds
/// the address until it has exited, which can be after the node's restart.
fn bind_when_free(address: SocketAddr) -> io::Result<TcpListener> {
    let deadline = Instant::now() + Duration::from_secs(5);
    loop {
        match TcpListener::bind(address) {
            Err(it) if it.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(50));
            }
            bound => return bound,
        }
    }
}

impl DevServeArgs {
    /// Binds the given address, or else the first free port from the default onwards. Without an
    /// address, SQL is left out if `kanjo-sql` has not been built.
    ///
    /// # Errors
    /// See [`ServeArgs::listen`].
    pub fn listen(&self, ctx: &Context, data: &Path) -> CliResult<Sql> {
        if self.no_sql || self.serve.sql.is_some() {
            return self.serve.listen(ctx, data);
        }
        if Binary::Sql.path().is_err() {
            return Ok(Sql { is_not_built: true, ..Sql::default() });
        }
        let sql = Sql { is_default: true, ..self.bind()? };
        self.serve.configure(sql, ctx, data, load_roles(data)?.as_ref())
    }

    fn bind(&self) -> CliResult<Sql> {
        if self.no_sql {
            return Ok(Sql::default());
        }
        let Some(listener) = crate::server::bind_near(PORT_DEFAULT) else {
            return Err(CliError::new("start", "there is no free port for SQL on 127.0.0.1")
                .hint("disable SQL with --no-sql"));
        };
        Ok(Sql { listener: Some(listener), ..Sql::default() })
    }
}

impl ClusterServeArgs {
    /// Returns the SQL options for each executor node: a free port and, as in `kanjo dev`, a role
    /// for each user in `home` with an unencrypted key.
    ///
    /// # Errors
    /// Fails if `kanjo-sql` has not been built, or the home directory is unreadable.
    pub fn options(self, home: &Home, chain: ChainId) -> CliResult<Vec<String>> {
        if !self.sql {
            return Ok(Vec::new());
        }
        Binary::Sql.path()?;
        let mut options = ["--sql", "127.0.0.1:0", "--sql-writes"].map(str::to_owned).to_vec();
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

#[cfg(test)]
mod tests {
    use super::*;

    fn serve(address: &str) -> ServeArgs {
        ServeArgs { sql: Some(address.parse().expect("an address")), ..ServeArgs::default() }
    }

    #[test]
    fn remote_access_needs_tls_and_passwords() {
        let roles = RoleFile::default();
        for (tls, passwords) in [(true, true), (true, false), (false, true), (false, false)] {
            let mut args = serve("0.0.0.0:0");
            args.sql_tls_cert = tls.then(|| PathBuf::from("sql.crt"));
            assert_eq!(args.bind(passwords.then_some(&roles)).is_ok(), tls && passwords);
        }
    }

    #[test]
    fn loopback_needs_neither() {
        let sql = serve("127.0.0.1:0").bind(None).expect("taken");
        let url = sql.url().expect("an address");
        assert!(url.starts_with("postgresql://127.0.0.1:") && !url.contains(":0/"), "{url}");
        let fail = serve("0.0.0.0:0").bind(None).err().expect("refused");
        assert_eq!(fail.exit, crate::error::EXIT_USAGE);
        assert!(!ServeArgs::default().bind(None).expect("nothing to do").is_wanted());
    }

    #[test]
    fn an_address_in_use_is_reported_unless_it_is_freed_soon() {
        let sql = serve("127.0.0.1:0").bind(None).expect("taken");
        let url = sql.url().expect("an address");
        let address = url.trim_start_matches("postgresql://").trim_end_matches("/kanjo");
        let fail = serve(address).bind(None).err().expect("refused");
        assert!(fail.message.contains(address), "{}", fail.message);
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(200));
            drop(sql);
        });
        assert_eq!(serve(address).bind(None).expect("freed").url().as_ref(), Some(&url));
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
}
