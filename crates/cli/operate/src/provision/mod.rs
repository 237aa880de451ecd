//! `kanjo provision`: sets up a cluster in containers, which have neither a shell nor an operator.
//!
//! ```text
//!  each member                                   once
//!  provision member ── certificate ───────────▶  provision kubernetes, or provision volumes
//!  node --provisioned ◀── genesis, TLS, API key ─┘
//! ```
//! The second step creates a *site*: the directory of `kanjo cluster init`, with one directory for
//! each service. In Kubernetes each of those is [a Secret](secret_files).
//!
//! # Invariants
//! - Every step can be repeated, and none replaces a key or a genesis that is in use.

mod kubernetes;
mod member;
mod restore;
mod secret_files;
mod site;

pub(crate) use member::activate;

use clap::Subcommand;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::print_json;
use kanjo_cli_kit::say;
use secret_files::SecretFiles;
use serde_json::json;
use std::path::PathBuf;

/// Provisioning commands.
#[derive(Debug, Subcommand)]
pub enum ProvisionCommand {
    /// Generate a member's keys, unless it has some, and print its certificate.
    Member(member::MemberArgs),
    /// Create a cluster's genesis and Secrets from the certificates that its pods report.
    Kubernetes(kubernetes::KubernetesArgs),
    /// Create a cluster in directories that are all mounted here, unless it exists.
    Volumes(site::VolumesArgs),
    /// Link the files of a mounted Secret into a service's directory.
    #[command(after_help = "Example:\n  kanjo provision link /secrets /data/service")]
    Link {
        /// Mount point of the Secret.
        secret: PathBuf,
        /// Directory of the service; created if it does not exist.
        data: PathBuf,
    },
    /// Write the files of a Secret, given as JSON on standard input, to a new directory.
    #[command(after_help = "Example:\n  \
        kubectl get secret bank-site -o json | kanjo provision unpack ./site")]
    Unpack {
        /// The directory to create.
        dir: PathBuf,
    },
    /// Print a Secret for each service's directory in a site. 'auth' and 'home' are left out.
    #[command(after_help = "Example:\n  \
        kanjo provision pack ./site --release bank | kubectl apply --server-side --force-conflicts -f -")]
    Pack {
        /// The directory that 'kanjo provision unpack' created.
        site: PathBuf,
        /// Name of the Helm release.
        #[arg(long, value_name = "NAME")]
        release: String,
    },
    /// Fail unless the cluster at --node allows this binary.
    #[command(
        after_help = "Example:\n  kanjo provision check-binary --node https://a.example:8480"
    )]
    CheckBinary,
}

/// Runs `kanjo provision`.
pub fn provision(ctx: &Context, command: &ProvisionCommand) -> CliResult {
    match command {
        ProvisionCommand::Member(args) => member::run(args),
        ProvisionCommand::Kubernetes(args) => kubernetes::run(ctx, args),
        ProvisionCommand::Volumes(args) => site::create_in_volumes(ctx, args),
        ProvisionCommand::CheckBinary => member::check_binary(ctx),
        ProvisionCommand::Link { secret, data } => {
            let files = secret_files::link(secret, data, &[])?;
            ctx.output(&json!({ "files": files }), || say!("Linked {files} files."))
        }
        ProvisionCommand::Unpack { dir } => {
            SecretFiles::from_secret(std::io::stdin())?.write(dir)?;
            ctx.output(&json!({ "dir": dir }), || say!("Created {}.", dir.display()))
        }
        ProvisionCommand::Pack { site, release } => {
            let services = site::services(site)?;
            let secrets = services.iter().map(|(name, it)| it.to_secret(release, name));
            let items: Vec<_> = secrets.collect();
            print_json(&json!({ "apiVersion": "v1", "kind": "List", "items": items }));
            Ok(())
        }
    }
}
