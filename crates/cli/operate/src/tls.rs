//! `kanjo tls`: certificates for nodes, gateways and clients.

use crate::api_key::check_new;
use clap::{Args, Subcommand};
use kanjo_auth::AuthDir;
use kanjo_auth::pki::{self, Authority, CERTIFICATE_DAYS};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::credentials::MANAGER_DIRECTORY;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{bold, dim, utc};
use kanjo_cli_kit::say;
use serde_json::json;
use std::path::{Path, PathBuf};

/// Commands for certificates.
#[derive(Debug, Subcommand)]
pub enum TlsCommand {
    /// Issue or renew the certificate of a node or gateway, from a private certificate authority.
    #[command(after_help = "Example:\n  kanjo tls init --data ./bank --host ledger.example\n  \
        kanjo tls init --data ./cluster/a --ca ./cluster --host 10.0.0.1\n\n\
        The server uses TLS from its next start, and a renewed certificate at once. Clients need\n\
        the authority's certificate, auth/ca.crt, for --tls-ca.")]
    Init {
        /// Directory of the node or gateway.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// A DNS name or IP address by which clients reach the server. Can be repeated. Loopback
        /// is always included.
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Directory that holds the authority, such as a cluster's. Default: --data, where one is
        /// created if there is none.
        #[arg(long, value_name = "DIR")]
        ca: Option<PathBuf>,
        /// How long the certificate is valid.
        #[command(flatten)]
        validity: Validity,
    },
    /// Create a client certificate and its key for mutual TLS, as NAME.crt and NAME.key.
    #[command(after_help = "Example:\n  kanjo tls client auditor\n\n\
        Give NAME.crt to the operator, who registers it with 'kanjo api-key create --certificate'.\n\
        NAME.key stays with the client.")]
    Client {
        /// Name of the client, and path of the two files without their extensions.
        name: PathBuf,
        /// How long the certificate is valid.
        #[command(flatten)]
        validity: Validity,
    },
}

/// The validity of a new certificate.
#[derive(Debug, Args)]
pub struct Validity {
    /// Days until the certificate expires.
    #[arg(long, value_name = "N", default_value_t = CERTIFICATE_DAYS,
        value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
}

/// Runs `kanjo tls`.
pub fn tls(ctx: &Context, command: &TlsCommand) -> CliResult {
    match command {
        TlsCommand::Init { data, hosts, ca, validity } => {
            init(ctx, data, hosts, ca.as_deref(), validity.days)
        }
        TlsCommand::Client { name, validity } => client(ctx, name, validity.days),
    }
}

fn init(ctx: &Context, data: &Path, hosts: &[String], ca: Option<&Path>, days: u32) -> CliResult {
    pki::check_hosts(hosts)?;
    // A mistyped directory must not get an authority of its own.
    kanjo_cli_kit::credentials::server_dirs(ca.unwrap_or(data))?;
    let dir = AuthDir::create(data)?;
    let authority = Authority::open(&AuthDir::create(ca.unwrap_or(data))?)?;
    authority.issue(&dir, hosts, days)?;
    // The Wallets Manager that runs with the node is reached under the same names. One that has a
    // certificate from another authority keeps it.
    let manager = AuthDir::of(&data.join(MANAGER_DIRECTORY));
    let is_ours = std::fs::read(manager.ca()).ok() == std::fs::read(dir.ca()).ok();
    let manager = (is_ours && manager.certificate().exists()).then_some(manager);
    if let Some(manager) = &manager {
        authority.issue(manager, hosts, days)?;
    }
    let manager_certificate = manager.map(|it| it.certificate());
    let certificate = dir.certificate();
    let ca = dir.ca();
    let (_, expires_ms) = pki::inspect(&certificate)?;
    let json = json!({
        "certificate": certificate, "manager_certificate": manager_certificate, "ca": ca,
        "expires_ms": expires_ms,
    });
    ctx.output(&json, || {
        say!("Issued {}.", bold(&certificate.display().to_string()));
        if let Some(file) = &manager_certificate {
            say!("  also       {}, for the Wallets Manager", file.display());
        }
        say!("  hosts      {}", [hosts, &["loopback".to_owned()]].concat().join(", "));
        say!("  expires    {}", utc(expires_ms));
        say!("  authority  {}", ca.display());
        say!("{}", dim("Clients need the authority's file: --tls-ca FILE, or curl --cacert FILE."));
    })
}

fn client(ctx: &Context, name: &Path, days: u32) -> CliResult {
    let [certificate, key] = ["crt", "key"].map(|extension| name.with_added_extension(extension));
    check_new(&certificate).and_then(|()| check_new(&key))?;
    let subject = name.file_name().unwrap_or_default().to_string_lossy();
    pki::client_certificate(&subject, days, &certificate, &key)?;
    ctx.output(&json!({ "certificate": certificate, "key": key }), || {
        say!("Created {} and {}.", bold(&certificate.display().to_string()), key.display());
        let file = certificate.display();
        say!("{}", dim("Next, have the operator run:"));
        say!("  kanjo api-key create {subject} --certificate {file} --data DIR --scope SCOPES");
    })
}
