//! The site directory of a provisioned cluster.
//!
//! ```text
//! SITE/genesis.json   written last, so it marks a complete site
//! SITE/auth/          the certificate authority, the operator's API key and the SQL password
//! SITE/home/          the home directory of the operator
//! SITE/NAME/          the directory of a member or service: gateway, sql, monitor
//! ```

use super::member::{GENESIS, prepare};
use super::secret_files::{SecretFiles, names};
use crate::cluster::enroll::{Server, enroll_servers};
use crate::cluster::init::LedgerArgs;
use crate::init::save_genesis_names;
use crate::member::validate_name;
use clap::Args;
use kanjo_auth::files::{private_dir, write_private};
use kanjo_auth::{AuthDir, Scope, Scopes};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::say;
use kanjo_cli_kit::sql::access_path;
use kanjo_types::membership::NodeCertificate;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The directories that no service gets.
const OPERATOR_ONLY: [&str; 2] = ["auth", "home"];
/// The services of a new site, besides its members.
pub const SERVICES: [&str; 3] = ["gateway", "sql", "monitor"];
/// The first login role of the SQL server, which can only read.
const SQL_ROLE: &str = "auditor";

/// The options of a new site.
#[derive(Debug, Args)]
pub struct SiteArgs {
    /// Directory of the site. --home must be SITE/home.
    pub site: PathBuf,
    /// A DNS name or IP address of the gateway, for its certificate. Can be repeated.
    #[arg(long, value_name = "HOST", default_value = "gateway")]
    gateway_host: Vec<String>,
    /// The same for the SQL server.
    #[arg(long, value_name = "HOST", default_value = "sql")]
    sql_host: Vec<String>,
    #[command(flatten)]
    ledger: LedgerArgs,
}

impl SiteArgs {
    /// Creates the site of a cluster with these founders. `members` are their directories, each of
    /// which gets the genesis in its subdirectory `inbox`.
    pub fn create(
        &self,
        ctx: &Context,
        founders: Vec<NodeCertificate>,
        members: Vec<Server>,
        inbox: &str,
    ) -> CliResult {
        let site = &self.site;
        // Otherwise a generated operator key would be lost with the container.
        if ctx.home.directory() != site.join("home") {
            return Err(CliError::usage(format!("pass --home {}", site.join("home").display())));
        }
        let genesis = self.ledger.plan(ctx, Vec::new())?.genesis(founders)?;
        crate::cluster::quorum::check_disaster_recovery(&genesis);
        save_genesis_names(ctx, &genesis)?;
        let inboxes: Vec<_> =
            members.iter().map(|it| site.join(&it.directory).join(inbox)).collect();
        let [gateway, sql, monitor] = SERVICES;
        let services = [
            (gateway, Scopes::service(), self.gateway_host.clone()),
            (sql, Scopes::of(&[Scope::Replicate, Scope::Submit]), self.sql_host.clone()),
            (monitor, Scopes::of(&[Scope::Monitor]), Vec::new()),
        ];
        let services = services.map(|(name, scopes, hosts)| Server {
            directory: name.into(),
            credential: name.into(),
            scopes,
            hosts,
        });
        enroll_servers(
            site,
            &Vec::from_iter(members.into_iter().chain(services)),
            &genesis,
            false,
        )?;
        let ca = AuthDir::of(&site.join(monitor)).ca();
        std::fs::copy(AuthDir::of(site).ca(), &ca).map_err(|error| CliError::file(&ca, error))?;

        let text = format!("{:#}\n", json!(genesis));
        let write = |dir: &PathBuf| {
            private_dir(dir).and_then(|()| write_private(&dir.join(GENESIS), text.as_bytes()))
        };
        write(&site.join(sql))?;
        add_sql_role(&site.join(sql), &AuthDir::of(site).path().join("sql.password"))?;
        Ok(inboxes.iter().chain([site]).try_for_each(write)?)
    }
}

/// Adds the first login role with a random password, unless an interrupted run has done so.
fn add_sql_role(data: &Path, password_file: &Path) -> CliResult {
    if access_path(data).join("roles.json").exists() {
        return Ok(());
    }
    let mut password = [0; 16];
    getrandom::fill(&mut password).map_err(|error| CliError::new("randomness", error))?;
    write_private(password_file, hex::encode(password).as_bytes())?;
    let binary = Binary::Sql.path()?;
    let mut add = Command::new(&binary);
    add.args(["access", "add", SQL_ROLE, "--read-all", "--data"]).arg(data);
    let output = add.arg("--password-file").arg(password_file).output();
    let output = output.map_err(|error| CliError::file(&binary, error))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(CliError::new("sql", String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// Returns the name and the files of each service in `site`.
pub fn services(site: &Path) -> CliResult<Vec<(String, SecretFiles)>> {
    if !AuthDir::of(site).ca().exists() || !site.join("members").join(GENESIS).exists() {
        return Err(CliError::file(site, "not the site of a Helm release")
            .hint("get it: kubectl get secret RELEASE-site -o json | kanjo provision unpack DIR"));
    }
    let mut names = names(site)?;
    names.retain(|name| !OPERATOR_ONLY.contains(&name.as_str()) && site.join(name).is_dir());
    names
        .into_iter()
        .map(|name| SecretFiles::read(&site.join(&name)).map(|it| (name, it)))
        .collect()
}

/// Options of `kanjo provision volumes`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo provision volumes /site --home /site/home --member a --member b --member c\n  \
    kanjo node --data /site/a --provisioned /site/a/provisioned")]
pub struct VolumesArgs {
    /// Name of a member, of its directory and of its host. Can be repeated.
    #[arg(long = "member", value_name = "NAME", required = true)]
    members: Vec<String>,
    #[command(flatten)]
    options: SiteArgs,
}

/// Runs `kanjo provision volumes`.
pub fn create_in_volumes(ctx: &Context, args: &VolumesArgs) -> CliResult {
    let site = &args.options.site;
    let is_new = !site.join(GENESIS).exists();
    if is_new {
        let (mut founders, mut members) = (Vec::new(), Vec::new());
        for name in &args.members {
            let data = site.join(validate_name(name)?);
            if OPERATOR_ONLY.iter().chain(&SERVICES).any(|taken| taken == name) {
                return Err(CliError::usage(format!("'{name}' is reserved; choose another name")));
            } else if data.join(GENESIS).exists() {
                let message = format!("{} has a ledger, but its site has none", data.display());
                return Err(CliError::new("already_exists", message).hint("restore the site"));
            }
            founders.push(prepare(&data, Path::new("sentinel"), name, name)?);
            members.push(Server::member(name, Some(name.clone())));
        }
        args.options.create(ctx, founders, members, "provisioned")?;
    }
    let chain = read_genesis(&site.join(GENESIS))?.chain_id();
    ctx.output(&json!({ "chain": chain, "created": is_new }), || match is_new {
        true => say!("Created ledger {chain}."),
        false => say!("Ledger {chain} exists already, so the options were not applied."),
    })
}
