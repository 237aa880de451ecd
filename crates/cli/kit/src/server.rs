//! What all servers share: the options for access control and limits, logging, and default ports.

use crate::context::Context;
use crate::error::{CliError, CliResult};
use clap::Args;
use kanjo_auth::{AccessConfig, AddressHeader, ProxyRange, TrustedProxies};
use kanjo_limits::Limits;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;

/// Options of a server's access control.
#[derive(Debug, Default, Args)]
pub struct AccessArgs {
    /// TLS certificate chain of the API (PEM), server certificate first [default: auth/tls.crt in
    /// the data directory, if it exists].
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Credentials file of the API [default: auth/credentials.json in the data directory].
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// Accept this name in the Host header, besides localhost and the certificate's names. Can be
    /// repeated.
    #[arg(long, value_name = "NAME")]
    allow_host: Vec<String>,
    /// Let web pages of this exact origin call the API (CORS), such as https://app.example. Can be
    /// repeated.
    #[arg(long, value_name = "ORIGIN")]
    #[allow(rustdoc::bare_urls, clippy::doc_markdown, reason = "this is help text")]
    allow_origin: Vec<String>,
    /// Let users of the phone wallet sign in with a passkey instead of an API key. They can submit
    /// and read their own rows. The genesis becomes public.
    #[arg(long)]
    passkeys: bool,
    /// Take the client's address from the reverse proxy or load balancer at this address or
    /// network, such as 10.0.0.0/24. Can be repeated.
    #[arg(long, value_name = "CIDR")]
    trusted_proxy: Vec<ProxyRange>,
    /// The header to which the trusted proxies append the client's address: x-forwarded-for or
    /// forwarded. The other one is ignored [default: x-forwarded-for].
    #[arg(long, value_name = "NAME", requires = "trusted_proxy")]
    trusted_proxy_header: Option<AddressHeader>,
}

impl AccessArgs {
    /// Returns the settings.
    pub fn config(&self) -> AccessConfig {
        AccessConfig {
            credentials: self.credentials.clone(),
            tls: self.tls_cert.clone().zip(self.tls_key.clone()),
            hosts: self.allow_host.clone(),
            origins: self.allow_origin.clone(),
            passkeys: self.passkeys,
            proxies: TrustedProxies {
                ranges: self.trusted_proxy.clone(),
                header: self.trusted_proxy_header.unwrap_or_default(),
            },
        }
    }
}

/// Limits of the HTTP API.
#[derive(Debug, Args)]
pub struct LimitArgs {
    #[arg(long = "limit", value_name = "NAME=VALUE", help = format!(
        "Change a limit of the HTTP API, such as client-rate=500. Can be repeated. The names are {}",
        Limits::names().join(", ")))]
    settings: Vec<String>,
}

impl LimitArgs {
    /// Returns the defaults for this process's memory with the given changes, or a usage error.
    pub fn limits(&self) -> CliResult<Limits> {
        let mut limits = Limits::within_memory(kanjo_limits::Memory::of_process());
        for setting in &self.settings {
            limits
                .set(setting)
                .map_err(|why| CliError::usage(format!("--limit {setting}: {why}")))?;
        }
        Ok(limits)
    }
}

/// Log filter used when `KANJO_LOG` is not set: warnings, and the events of a cluster. The AMQP
/// library would repeat, for every attempt to connect, what the node logs once.
const DEFAULT_LOG_FILTER: &str = "warn,kanjo_node_engine::cluster::monitor=info,\
    kanjo_node_engine::cluster::snapshot=info,kanjo_node_engine::cluster::history=info,\
    kanjo_node_data::persist::archive=info,kanjo_replica::history=info,lapin=off";

/// Sets up a server's logging to standard error, and warns if this is a debug build. Exits with a
/// usage error if the settings are invalid.
pub fn log_to_stderr() {
    log_as_child();
    kanjo_runtime::logging::warn_if_debug_build();
}

/// Like [`log_to_stderr`], for a process whose parent has logged the warning to the same stream.
pub fn log_as_child() {
    init_logging_or_exit(DEFAULT_LOG_FILTER, kanjo_runtime::logging::Format::Text);
}

/// Sets up logging with the given defaults. Like an invalid argument, an invalid setting ends the
/// process before the service starts.
pub(crate) fn init_logging_or_exit(filter: &str, format: kanjo_runtime::logging::Format) {
    if let Err(error) = kanjo_runtime::logging::init(filter, format) {
        eprintln!("error: {error}");
        std::process::exit(crate::error::EXIT_USAGE.into());
    }
}

/// Sets up logging to standard error, as text or as one JSON object per line.
pub fn init_logging(ctx: &Context) {
    if !ctx.json {
        return log_to_stderr();
    }
    init_logging_or_exit("info", kanjo_runtime::logging::Format::Json);
    kanjo_runtime::logging::warn_if_debug_build();
}

/// Number of ports to try, starting at a service's default, before falling back to any free port.
const PORTS_TRIED: usize = 16;

/// Binds the first free port on loopback from `port` onwards.
pub fn bind_near(port: u16) -> Option<TcpListener> {
    let mut ports = (port..).take(PORTS_TRIED).chain([0]);
    ports.find_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok())
}
