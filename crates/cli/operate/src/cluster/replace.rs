//! `kanjo cluster replace` and `kanjo node rotate-keys`: one transaction removes a member and
//! admits its successor.

use super::enroll;
use super::govern::{member_number, read_certificate, send_changes};
use crate::attestor::AttestorChoice;
use crate::error::member_error;
use crate::member::NewMember;
use clap::Args;
use kanjo_api::cluster::ClusterStatus;
use kanjo_auth::AuthDir;
use kanjo_cli_kit::context::{Context, shell_quote};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::governors::GovernArgs;
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::quorum::require_quorum;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::SendOutcome;
use kanjo_node::member::{self, Endpoints};
use kanjo_proof::LightClient;
use kanjo_types::membership::{Attestor, MemberStatus, MembershipChange, NodeCertificate};
use serde_json::json;
use std::path::{Path, PathBuf};

/// Options of `kanjo cluster replace`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo cluster replace c --new ./bank/d --reason \"disk failed\"\n  \
    kanjo cluster replace c ./d/certificate.json --reason \"disk failed\"\n\n\
    With --new, it creates the new member at the old one's addresses, and has the governors\n\
    exchange the two, which revokes the old API key. If it fails, you can repeat it. For other\n\
    addresses, or keys that never leave their machine, pass the certificate that 'kanjo node join'\n\
    writes. The new member catches up and then votes. Until then, the cluster has one voter less.")]
pub struct ReplaceArgs {
    /// Name of the member to remove.
    #[arg(value_name = "NODE")]
    member: String,
    /// The new node's certificate, written by 'kanjo node join'.
    #[arg(required_unless_present = "new")]
    certificate: Option<PathBuf>,
    /// Create the new member NAME, in the directory DIR that 'kanjo cluster init' created.
    #[arg(long, value_name = "DIR/NAME", conflicts_with = "certificate")]
    new: Option<PathBuf>,
    /// Reason for the change, recorded on the ledger.
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Options of `kanjo node rotate-keys`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo node rotate-keys --data ./bank/a --name a-2027\n  \
    kanjo node rotate-keys --data ./bank/a --name a-2027 --draft rotate.json\n\n\
    Generates a vote key, an attestor key and a transport key, and has the governors replace the\n\
    member by one with those keys. The node then exits; start it again. It keeps its ledger and\n\
    its addresses, deletes the old keys, and gets a new API key. Rotate one member at a time.")]
pub struct RotateKeysArgs {
    /// Directory of the member, which may be running.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The member's name from now on. A name is never used with two sets of keys.
    #[arg(long)]
    name: String,
    /// Reason for the change, recorded on the ledger.
    #[arg(long, default_value = "keys rotated")]
    reason: String,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Runs `kanjo cluster replace`.
pub fn replace(ctx: &Context, args: &ReplaceArgs) -> CliResult {
    let old = args.member.as_str();
    let status = ctx.client()?.cluster()?;
    if let Some(file) = &args.certificate {
        let certificate = read_certificate(file)?;
        let member = spare_member(ctx, &status, old, &certificate.name)?;
        check_copies(&status, member)?;
        let next = format!("Start {}.", certificate.name);
        return send(ctx, member, old, certificate, &args.reason, &args.govern, |_| next);
    }
    let data = args.new.as_ref().and_then(|it| std::path::absolute(it).ok()).unwrap_or_default();
    let dir = data.parent().filter(|dir| AuthDir::of(dir).credentials().exists());
    let Some((dir, name)) = dir.zip(data.file_name().and_then(|it| it.to_str())) else {
        return Err(CliError::usage(format!("{} is not in a cluster's directory", data.display()))
            .hint("pass --new DIR/NAME, with the DIR that 'kanjo cluster init' created"));
    };
    crate::member::validate_name(name)?;
    let member = spare_member(ctx, &status, old, name)?;
    check_copies(&status, member)?;
    let certificate = create_successor(ctx, &status, member, dir, name)?;
    send(ctx, member, old, certificate, &args.reason, &args.govern, |sent| {
        let next = format!(
            "Move {} to its machine, and start it with 'kanjo node --data'.",
            data.display()
        );
        if matches!(sent, SendOutcome::Recorded { .. })
            && store_admission(ctx, &data, name).unwrap_or(false)
        {
            return next;
        }
        let file = AuthDir::of(dir).credentials();
        format!("If the members run elsewhere, copy {} to any one of them.\n{next}", file.display())
    })
}

/// Gives the new member in `data` the proof of its admission, and returns whether the node had it.
/// The member can then connect, and tell the others of its API key, without having to use that key.
fn store_admission(ctx: &Context, data: &Path, name: &str) -> CliResult<bool> {
    let genesis = read_genesis(&data.join("genesis.json"))?;
    let mut light_client =
        LightClient::new(&genesis).map_err(|error| CliError::new("genesis", error))?;
    let proofs = member::fetch_proofs(&ctx.client()?, &mut light_client, Vec::new())
        .map_err(member_error)?;
    member::store_proofs(data, &proofs).map_err(member_error)?;
    let mut members = proofs.last().into_iter().flat_map(|proof| &proof.membership.members);
    Ok(members.any(|member| member.certificate.name == name))
}

/// Creates `dir/name` for a member with the kind and the addresses of `member`, unless an earlier
/// attempt has done so.
fn create_successor(
    ctx: &Context,
    status: &ClusterStatus,
    member: u16,
    dir: &Path,
    name: &str,
) -> CliResult<NodeCertificate> {
    let session = ctx.session()?;
    let data = dir.join(name);
    let genesis = session.client.genesis()?;
    enroll::check_chain(dir, genesis.chain_id())?;
    let membership = session.proven.membership(status.epoch)?;
    let old = membership.member(member).filter(|_| genesis.chain_id() == session.status.chain);
    let inconsistent = || CliError::new("wrong_chain", "the node's answers contradict each other");
    let old = &old.ok_or_else(inconsistent)?.certificate;
    let refuse = |what: &str| {
        CliError::usage(format!("{} {what}", old.name))
            .hint("run 'kanjo node join' on the new machine, and pass its certificate instead")
    };
    if matches!(old.attestor, Some(Attestor::Tpm2 { .. })) {
        return Err(refuse("uses a TPM, whose keys cannot be created here"));
    }
    let listen = member::api_listen_address(&old.api);
    let listen = listen.ok_or_else(|| refuse("has an API URL that names no listen address"))?;
    if data.join("genesis.json").exists() {
        let new = member::read(&data).map_err(member_error)?.certificate;
        let chain = read_genesis(&data.join("genesis.json"))?.chain_id();
        if (new.name.as_str(), &new.address, chain) == (name, &old.address, genesis.chain_id()) {
            return Ok(new);
        }
        let what = format!("{} already contains another node", data.display());
        return Err(CliError::new("already_exists", what).hint("choose another name"));
    }
    if !AuthDir::of(&data).service_key().exists() {
        enroll::enroll(dir, name, &Vec::from_iter(enroll::tls_host(&old.api)))?;
    }
    let others =
        status.nodes.iter().filter(|it| it.number != member && it.status == MemberStatus::Voting);
    let apis = others.filter_map(|it| Some(membership.member(it.number)?.certificate.api.as_str()));
    let address = old.address.clone();
    let api = old.api.clone();
    let endpoints = Endpoints { address, api, listen, peer_listen: None };
    let new = NewMember { name, kind: old.kind, endpoints, attestor: AttestorChoice::SOFTWARE };
    Ok(new.create(&data, &genesis, &session.client, &Vec::from_iter(apis).join(","))?.0)
}

/// Refuses to replace a running member that may hold the last copy of a block.
fn check_copies(status: &ClusterStatus, member: u16) -> CliResult {
    let is_up = status.nodes.iter().any(|it| it.number == member && it.connected != Some(false));
    if is_up && status.history.as_ref().is_some_and(|it| it.copies_min == 1) {
        return Err(CliError::new(
            "too_few_copies",
            "the member may hold the only copy of some blocks",
        )
        .hint(
            "wait until 'kanjo cluster status' shows two copies, or use 'kanjo cluster add' \
            and remove the old member once the new one has copied them",
        ));
    }
    Ok(())
}

/// Runs `kanjo node rotate-keys`.
pub fn rotate_keys(ctx: &Context, args: &RotateKeysArgs) -> CliResult {
    crate::member::validate_name(&args.name)?;
    let old = member::read(&args.data).map_err(member_error)?.certificate;
    let status = ctx.client()?.cluster()?;
    let member = spare_member(ctx, &status, &old.name, &args.name)?;
    let session = ctx.session()?;
    let membership = session.proven.membership(status.epoch)?;
    if membership.member(member).is_none_or(|member| member.certificate != old) {
        let what = format!("the member {} of this cluster has other keys", old.name);
        return Err(CliError::new("wrong_chain", what).hint("check --node and --data"));
    }
    let renamed = NodeCertificate { name: args.name.clone(), ..old.clone() };
    renamed.check().map_err(|(refusal, _)| CliError::new(refusal.code(), refusal.message()))?;
    let settings = AttestorChoice::SOFTWARE.settings();
    let certificate =
        member::stage_keys(&args.data, &args.name, &settings).map_err(member_error)?;
    let data = shell_quote(&args.data.to_string_lossy());
    let next =
        format!("The node exits when this is final. Start it again: kanjo node --data {data}");
    send(ctx, member, &old.name, certificate, &args.reason, &args.govern, |_| next)
}

/// Returns the number of the member `old`, provided that the cluster keeps a quorum of reachable
/// voters without it. Otherwise not even the `new` member's request for its vote could be final.
fn spare_member(ctx: &Context, status: &ClusterStatus, old: &str, new: &str) -> CliResult<u16> {
    let member = member_number(ctx, old)?;
    if status.nodes.iter().any(|node| node.name == new) {
        let what = format!("the cluster has or had a member named {new}");
        return Err(CliError::new("member_exists", what).hint("see 'kanjo cluster status'"));
    }
    let rest = status.nodes.iter().filter(|node| node.number != member);
    require_quorum(rest, status.quorum_rules.floor).map(|()| member).map_err(|error| {
        error.hint(
            "bring the other members back first, or add the new node with 'kanjo cluster add' and \
            remove the old one once it votes",
        )
    })
}

/// Sends the change. `finish` does what must follow it, and returns the operator's next steps.
fn send(
    ctx: &Context,
    member: u16,
    old: &str,
    certificate: NodeCertificate,
    reason: &str,
    govern: &GovernArgs,
    finish: impl FnOnce(&SendOutcome) -> String,
) -> CliResult {
    let new = certificate.name.clone();
    // In this order, the cluster never shrinks, so its floor stays.
    let changes = [
        MembershipChange::Admit { certificate: Box::new(certificate) },
        MembershipChange::Remove { member, reason: reason.to_owned() },
    ];
    let sent = send_changes(ctx, &changes, govern)?;
    let next = finish(&sent);
    ctx.output(&json!({ "removed": old, "admitted": new, "sent": sent, "next": next }), || {
        let done = format!("{new} replaces {old}");
        match &sent {
            SendOutcome::Recorded { .. } => say!("{}.", bold(&done)),
            SendOutcome::Drafted { .. } => say!("{}: {done}, once signed.", bold("Drafted")),
        }
        say!("  {}", dim(&sent.summary()));
        say!("{}", dim(&next));
    })
}
