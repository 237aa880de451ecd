//! `kanjo cluster enroll`: gives a member or gateway its key, the cluster's credentials and, if
//! the cluster uses TLS, a certificate. Also the same for the members of a new cluster.

use crate::api_key::node_dirs;
use crate::first_key;
use clap::Args;
use kanjo_auth::files::write_private;
use kanjo_auth::pki::{self, Authority, CERTIFICATE_DAYS};
use kanjo_auth::{ApiKey, AuthDir, Credential, Credentials, Scopes};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials::{Files, chain_of, server_dirs};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::chain_file;
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::say;
use kanjo_types::{ChainId, Genesis};
use serde_json::json;
use std::path::{Path, PathBuf};

/// Options of `kanjo cluster enroll`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster enroll ./bank gateway --host ledger.example\n  \
    kanjo gateway --data ./bank/gateway --listen 0.0.0.0:8470 --nodes https://10.0.0.1:8480\n\n\
    Creates DIR/NAME, which is then the --data of 'kanjo gateway' or of 'kanjo node join'. If\n\
    the members have moved out of DIR, copy DIR/auth/credentials.json to any one of them.")]
pub struct EnrollArgs {
    /// Directory that 'kanjo cluster init' created, or that of a single node.
    dir: PathBuf,
    /// Name of the new gateway or member, of its credential and of its directory.
    name: String,
    /// A DNS name or IP address by which clients reach it, for its certificate. Can be repeated.
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
}

/// Runs `kanjo cluster enroll`.
pub fn run(ctx: &Context, args: &EnrollArgs) -> CliResult {
    let (data, files) = enroll(&args.dir, &args.name, &args.hosts)?;
    let has_tls = AuthDir::of(&data).certificate().exists();
    let is_registered =
        node_dirs(&server_dirs(&args.dir)?).any(|it| kanjo_node::persist::is_running(it));
    ctx.output(&json!({ "name": args.name, "data": data, "tls": has_tls }), || {
        say!("Enrolled {} in {}.", bold(&args.name), data.display());
        files.print_paths();
        if !is_registered {
            let file = AuthDir::of(&args.dir).credentials();
            let file = file.display();
            say!(
                "{}",
                dim(&format!("If the nodes run elsewhere, copy {file} to any one of them."))
            );
        }
        say!("{}", dim("Move the directory to its machine, and pass it with --data."));
    })
}

/// Creates the directory `name` in `dir`, and registers its key with all servers there.
pub fn enroll(dir: &Path, name: &str, hosts: &[String]) -> CliResult<(PathBuf, Files)> {
    pki::check_hosts(hosts)?;
    let mut files = Files::open(&server_dirs(dir)?, &[])?;
    let key = ApiKey::generate()?;
    // This also validates the name, before it becomes a path.
    let credential = Credential::new(name, key.fingerprint(), Scopes::service());
    files.add(&Credential { members: [name.to_owned()].into(), ..credential })?;
    let (root, data) = (AuthDir::of(dir), dir.join(name));
    if data.exists() {
        let message = format!("{} exists already", data.display());
        return Err(CliError::new("already_exists", message).hint("choose another name"));
    }
    let has_authority = root.ca().exists();
    if !has_authority && !hosts.is_empty() {
        let message =
            format!("--host needs a certificate authority, but {} has none", dir.display());
        return Err(CliError::usage(message).hint("create one with 'kanjo tls init --data DIR'"));
    }
    let authority = has_authority.then(|| Authority::open(&root)).transpose()?;
    let own = AuthDir::create(&data)?;
    authority.map_or(Ok(()), |authority| authority.issue(&own, hosts, CERTIFICATE_DAYS))?;
    key.write(&own.service_key())?;
    if root.development().exists() {
        first_key::mark_development(&data)?;
    }
    files.write()?;
    Credentials::read(&root.credentials())?.write(&own.credentials())?;
    Ok((data, files))
}

/// Fails unless `dir` has the credentials of the ledger `chain`.
pub(super) fn check_chain(dir: &Path, chain: ChainId) -> CliResult {
    let found = chain_of(dir)?.ok_or_else(|| CliError::file(&chain_file(dir), "not found"))?;
    if found != chain.to_string() {
        let what = format!("{} belongs to another ledger than the node", dir.display());
        return Err(CliError::new("wrong_chain", what).hint("check --node and --new"));
    }
    Ok(())
}

/// Returns the host of a member's API if that uses TLS.
pub(super) fn tls_host(api: &str) -> Option<String> {
    let (host, _port) = api.strip_prefix("https://")?.rsplit_once(':')?;
    Some(host.trim_matches(['[', ']']).to_owned())
}

/// A process of a new cluster that calls the nodes.
pub struct Server {
    /// Name of its directory.
    pub directory: String,
    /// Name of its credential.
    pub credential: String,
    /// Rights of its credential.
    pub scopes: Scopes,
    /// Names in its TLS certificate. Without any, it gets none.
    pub hosts: Vec<String>,
}

impl Server {
    /// Returns a member with a credential of its own.
    pub fn member(name: &str, tls_host: Option<String>) -> Self {
        Self {
            directory: name.to_owned(),
            credential: format!("member-{name}"),
            scopes: Scopes::service(),
            hosts: Vec::from_iter(tls_host),
        }
    }
}

/// Gives each server of the new cluster in `dir` a key and the credentials of all. A cluster with
/// TLS also gets an authority and the servers' certificates. Its operator gets a key, unless it
/// `is_development` and has no TLS.
pub fn enroll_servers(
    dir: &Path,
    servers: &[Server],
    genesis: &Genesis,
    is_development: bool,
) -> CliResult {
    let (root, mut credentials) = (AuthDir::create(dir)?, Credentials::default());
    let has_tls = servers.iter().any(|server| !server.hosts.is_empty());
    let authority = has_tls.then(|| Authority::open(&root)).transpose()?;
    write_private(&chain_file(dir), genesis.chain_id().to_string().as_bytes())?;
    let mut dirs = vec![root];
    for Server { directory, credential, scopes, hosts } in servers {
        let (own, key) = (AuthDir::create(&dir.join(directory))?, ApiKey::generate()?);
        // A founder that never starts cannot mark its key as its own.
        let members = genesis.voters.iter().map(|it| it.name.clone()).filter(|it| it == directory);
        let credential = Credential::new(credential, key.fingerprint(), *scopes);
        credentials.add(Credential { members: members.collect(), ..credential })?;
        key.write(&own.service_key())?;
        if let Some(authority) = authority.as_ref().filter(|_| !hosts.is_empty()) {
            authority.issue(&own, hosts, CERTIFICATE_DAYS)?;
        }
        dirs.push(own);
    }
    if has_tls || !is_development {
        credentials.add(first_key::create(dir, genesis)?)?;
    } else {
        first_key::mark_development(dir)?;
        servers.iter().try_for_each(|it| first_key::mark_development(&dir.join(&it.directory)))?;
    }
    Ok(dirs.iter().try_for_each(|dir| credentials.write(&dir.credentials()))?)
}
