//! Commands that change the cluster's membership. Governors sign each change.

use clap::Args;
use kanjo_cli_commands::inspect::status::protocol_text;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{SETTINGS_BYTES_MAX, read_text};
use kanjo_cli_kit::governors::{GovernArgs, governors, governors_or_operators};
use kanjo_cli_kit::output::text::{bold, dim, note};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, pick_signers, send_cosigned};
use kanjo_integrity::measure::hash_binary;
use kanjo_types::membership::{
    Measurement, Member, MemberStatus, Membership, MembershipChange, NodeCertificate,
};
use kanjo_types::{Hash, Operation, protocol};
use serde_json::json;
use std::path::{Path, PathBuf};

/// Options of `kanjo cluster add`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster add ./bank-4/certificate.json\n\n\
    The node joins as a standby and starts voting automatically once it has caught up.")]
pub struct AddArgs {
    /// The node's certificate, written by 'kanjo node join'.
    certificate: PathBuf,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Options of the commands that act on one member.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster readmit node-2 --reason \"memory replaced\"")]
pub struct MemberArgs {
    /// Name of the node.
    // Not named `node`, which would clash with the global option.
    #[arg(value_name = "NODE")]
    member: String,
    /// Reason for the change, recorded on the ledger.
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Options of `kanjo cluster remove`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster remove node-4 --reason \"machine sold\"")]
pub struct RemoveArgs {
    #[command(flatten)]
    target: MemberArgs,
}

/// Options of `kanjo cluster allow`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster allow ./new/kanjo --note \"kanjo 0.2\"\n\n\
    'kanjo upgrade' allows a release's binary, restarts each node with it, and disallows the\n\
    old one.")]
pub struct AllowArgs {
    /// Path of the binary, or its SHA-256 as 64 hexadecimal digits.
    binary: String,
    /// Free-form note, such as the version and who built it.
    #[arg(long, default_value = "")]
    note: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Options of `kanjo cluster disallow`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster disallow 9f3c…")]
pub struct DisallowArgs {
    /// Path of the binary, or its SHA-256 as 64 hexadecimal digits.
    binary: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Options of `kanjo cluster activate`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster activate 2\n\n\
    This cannot be undone. Afterwards, every node, SQL server and mirror that does not support\n\
    the version stops, so upgrade them all first, and take a backup.")]
pub struct ActivateArgs {
    /// The protocol version. 'kanjo cluster status' shows the one that all members support.
    // Not named `version`, which would clash with the option.
    #[arg(value_name = "VERSION")]
    protocol: u8,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Options of `kanjo cluster unlock`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster unlock\n\n\
    If that upgrade is still running, it stops before its next restart. The members keep the\n\
    binaries that they have, so run 'kanjo upgrade' again to continue, or add --rollback.")]
pub struct UnlockArgs {
    #[command(flatten)]
    govern: GovernArgs,
}

/// Reads a certificate that `kanjo node join` has written.
pub(crate) fn read_certificate(path: &Path) -> CliResult<NodeCertificate> {
    let text = read_text(path, SETTINGS_BYTES_MAX)?;
    serde_json::from_str(&text).map_err(|error| CliError::file(path, error))
}

/// Runs `kanjo cluster add`.
pub fn add(ctx: &Context, args: &AddArgs) -> CliResult {
    let certificate = read_certificate(&args.certificate)?;
    let name = certificate.name.clone();
    let change = MembershipChange::Admit { certificate: Box::new(certificate) };
    change_membership(ctx, change, &args.govern, &format!("{name} is admitted"))
}

/// Runs `kanjo cluster remove`.
pub fn remove(ctx: &Context, RemoveArgs { target }: &RemoveArgs) -> CliResult {
    let member = member_number(ctx, &target.member)?;
    let change = MembershipChange::Remove { member, reason: target.reason.clone() };
    super::quorum::warn_about_removal(&proven_membership(ctx)?, &change);
    change_membership(ctx, change, &target.govern, &format!("{} is removed", target.member))
}

/// Runs `kanjo cluster readmit`.
pub fn readmit(ctx: &Context, args: &MemberArgs) -> CliResult {
    let member = member_number(ctx, &args.member)?;
    let reason = args.reason.clone();
    let change = MembershipChange::Readmit { member, reason };
    change_membership(ctx, change, &args.govern, &format!("{} is readmitted", args.member))
}

/// Runs `kanjo cluster allow`.
pub fn allow(ctx: &Context, args: &AllowArgs) -> CliResult {
    let measurement = Measurement { binary_hash: program(&args.binary)?, note: args.note.clone() };
    let done = format!("{} is allowed", measurement.binary_hash);
    let change = MembershipChange::Allow { measurement };
    change_membership(ctx, change, &args.govern, &done)
}

/// Runs `kanjo cluster disallow`.
pub fn disallow(ctx: &Context, args: &DisallowArgs) -> CliResult {
    let binary_hash = program(&args.binary)?;
    let change = MembershipChange::Disallow { binary_hash };
    for node in ctx.client()?.cluster()?.nodes {
        if node.status == MemberStatus::Voting && node.binary_hash == Some(binary_hash) {
            note(&format!("warning: the binary of {} loses its vote", node.name));
        }
    }
    change_membership(ctx, change, &args.govern, &format!("{binary_hash} is no longer allowed"))
}

/// Runs `kanjo cluster activate`.
pub fn activate(ctx: &Context, args: &ActivateArgs) -> CliResult {
    let version = args.protocol;
    let membership = proven_membership(ctx)?;
    let refuse = |what: String| CliError::new("protocol_unavailable", what);
    if version <= membership.protocol {
        return Err(refuse(format!("protocol version {} is already active", membership.protocol)));
    }
    let lacks = |it: &&Member| it.status != MemberStatus::Removed && it.protocol < version;
    let names: Vec<_> =
        membership.members.iter().filter(lacks).map(|it| &*it.certificate.name).collect();
    if !names.is_empty() {
        let what = format!("protocol version {version} is not supported by {}", names.join(", "));
        return Err(refuse(what).hint(
            "restart a standalone node with the new programs; in a cluster, upgrade or remove \
            those members: kanjo upgrade --help",
        ));
    }
    // Without the version, this program could not even read the outcome.
    protocol::check(version).map_err(|_| {
        refuse(format!("this program does not support protocol version {version}"))
            .hint("run the command with the release that the members have")
    })?;
    let done = format!("Protocol version {version} is active");
    if version > protocol::RELEASED {
        note(&format!("warning: this activates {}", protocol_text(version)));
    }
    change_membership(ctx, MembershipChange::ActivateProtocol { version }, &args.govern, &done)
}

/// Runs `kanjo cluster unlock`.
pub fn unlock(ctx: &Context, args: &UnlockArgs) -> CliResult {
    let lock = proven_membership(ctx)?.upgrade;
    let lock = lock.ok_or_else(|| CliError::new("unknown_upgrade", "no upgrade holds the lock"))?;
    let done = format!("The upgrade by {:?} no longer holds the lock", lock.holder);
    change_membership(ctx, MembershipChange::EndUpgrade { lock }, &args.govern, &done)
}

/// Returns the newest membership. It decides what governors sign, so it must not be the node's to
/// choose.
pub(crate) fn proven_membership(ctx: &Context) -> CliResult<Membership> {
    let session = ctx.session()?;
    session.proven.membership(session.client.cluster()?.epoch)
}

pub(super) fn member_number(ctx: &Context, name: &str) -> CliResult<u16> {
    let membership = proven_membership(ctx)?;
    membership.number_of(name).ok_or_else(|| {
        let names: Vec<&str> =
            membership.members.iter().map(|one| one.certificate.name.as_str()).collect();
        let what = format!("there is no node '{name}'; the nodes are {}", names.join(", "));
        CliError::new("unknown_member", what).hint("list the nodes: kanjo cluster status")
    })
}

/// Returns the hash that `text` is, or that of the file that it names.
pub(crate) fn program(text: &str) -> CliResult<Hash> {
    if let Ok(hash) = text.parse() {
        return Ok(hash);
    }
    let path = Path::new(text);
    hash_binary(path).map_err(|error| CliError::file(path, error))
}

/// Signs and submits, or drafts, a change.
pub(super) fn change_membership(
    ctx: &Context,
    change: MembershipChange,
    args: &GovernArgs,
    done: &str,
) -> CliResult {
    let sent = send_changes(ctx, std::slice::from_ref(&change), args)?;
    ctx.output(&json!({ "change": change, "sent": sent }), || {
        match &sent {
            SendOutcome::Recorded { .. } => say!("{}.", bold(done)),
            SendOutcome::Drafted { .. } => say!("{}: {done}, once signed.", bold("Drafted")),
        }
        say!("  {}", dim(&sent.summary()));
        ctx.suggest("cluster status");
    })
}

/// Signs and submits, or drafts, one transaction with all of `changes`.
pub fn send_changes(
    ctx: &Context,
    changes: &[MembershipChange],
    args: &GovernArgs,
) -> CliResult<SendOutcome> {
    changes.iter().try_for_each(MembershipChange::check).map_err(|(refusal, field)| CliError {
        field: Some(field.to_owned()),
        ..CliError::new(refusal.code(), refusal.message())
    })?;
    let session = ctx.session()?;
    let candidates = match changes.iter().all(MembershipChange::is_upgrade) {
        true => governors_or_operators(&session)?,
        false => governors(&session)?,
    };
    let signers = pick_signers(ctx, &session, candidates, &args.signers, &args.sign)?;
    let operations = changes.iter().cloned().map(|change| Operation::ChangeMembership { change });
    send_cosigned(ctx, &session, &signers, operations.collect(), &args.sign)
}
