//! `kanjo cluster replace` and `kanjo node rotate-keys`: one transaction removes a member and
//! admits its successor.

use super::floor::count;
use super::govern::{GovernArgs, member_number, read_certificate, send_changes};
use crate::attestor::AttestorChoice;
use crate::context::{Context, shell_quote};
use crate::error::{CliError, CliResult};
use crate::output::text::{bold, dim};
use crate::say;
use crate::submit::SendOutcome;
use clap::Args;
use kanjo_node::member;
use kanjo_types::membership::{MemberStatus, MembershipChange, NodeCertificate};
use kanjo_types::quorum::Quorum;
use serde_json::json;
use std::path::PathBuf;

/// Options of `kanjo cluster replace`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo cluster replace node-2 ./node-4/certificate.json --reason \"disk failed\"\n\n\
    Create the new node first, with 'kanjo node join'; it may have the old one's addresses. It\n\
    catches up and then votes. Until then, the cluster has one voter less.")]
pub struct ReplaceArgs {
    /// Name of the member to remove.
    #[arg(value_name = "NODE")]
    member: String,
    /// The new node's certificate, written by 'kanjo node join'.
    certificate: PathBuf,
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
    its addresses, and deletes the old keys. Rotate one member at a time.")]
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
    let certificate = read_certificate(&args.certificate)?;
    let member = spare_member(ctx, &args.member, &certificate.name)?;
    let next = format!(
        "Start {}. Then revoke the old member's API key, unless others share it: kanjo api-key revoke",
        certificate.name
    );
    send(ctx, (member, &args.member), certificate, (&args.reason, &args.govern), &next)
}

/// Runs `kanjo node rotate-keys`.
pub fn rotate_keys(ctx: &Context, args: &RotateKeysArgs) -> CliResult {
    super::init::validate_name(&args.name)?;
    let old = member::read(&args.data)?.certificate;
    let member = spare_member(ctx, &old.name, &args.name)?;
    let session = ctx.session()?;
    let membership = session.proven.membership(session.client.cluster()?.epoch)?;
    if membership.member(member).is_none_or(|member| member.certificate != old) {
        let what = format!("the member {} of this cluster has other keys", old.name);
        return Err(CliError::new("wrong_chain", what).hint("check --node and --data"));
    }
    let renamed = NodeCertificate { name: args.name.clone(), ..old.clone() };
    renamed.check().map_err(|(refusal, _)| CliError::new(refusal.code(), refusal.message()))?;
    let settings = AttestorChoice::SOFTWARE.settings();
    let certificate = member::stage_keys(&args.data, &args.name, &settings)?;
    let data = shell_quote(&args.data.to_string_lossy());
    let next =
        format!("The node exits when this is final. Start it again: kanjo node --data {data}");
    send(ctx, (member, &old.name), certificate, (&args.reason, &args.govern), &next)
}

/// Returns the number of the member `old`, provided that the cluster keeps a quorum of reachable
/// voters without it. Otherwise not even the `new` member's request for its vote could be final.
fn spare_member(ctx: &Context, old: &str, new: &str) -> CliResult<u16> {
    let (member, status) = (member_number(ctx, old)?, ctx.client()?.cluster()?);
    if status.nodes.iter().any(|node| node.name == new) {
        let what = format!("the cluster has or had a member named {new}");
        return Err(CliError::new("member_exists", what).hint("see 'kanjo cluster status'"));
    }
    let rest = || {
        let voters = status.nodes.iter().filter(|node| node.status == MemberStatus::Voting);
        voters.filter(|node| node.number != member)
    };
    let up = rest().filter(|node| node.connected != Some(false) && node.recovering != Some(true));
    let (up, all) = (count(up.map(|node| node.kind)), count(rest().map(|node| node.kind)));
    let majority = Quorum { signers: all.signers / 2 + 1, executors: 1 };
    let needed = status.quorum_rules.floor.at_least(majority);
    if up.meets(needed) {
        return Ok(member);
    }
    let what = format!("without {old}, the available voters are {up}, but the quorum is {needed}");
    Err(CliError::new("too_few_voters", what).hint(
        "bring the other members back first, or add the new node with 'kanjo cluster add' and \
        remove the old one once it votes",
    ))
}

fn send(
    ctx: &Context,
    (member, old): (u16, &str),
    certificate: NodeCertificate,
    (reason, govern): (&str, &GovernArgs),
    next: &str,
) -> CliResult {
    let new = certificate.name.clone();
    // In this order, the cluster never shrinks, so its floor stays.
    let changes = [
        MembershipChange::Admit { certificate: Box::new(certificate) },
        MembershipChange::Remove { member, reason: reason.to_owned() },
    ];
    let sent = send_changes(ctx, &changes, govern)?;
    ctx.output(&json!({ "removed": old, "admitted": new, "sent": sent }), || {
        let done = format!("{new} replaces {old}");
        match &sent {
            SendOutcome::Recorded { .. } => say!("{}.", bold(&done)),
            SendOutcome::Drafted { .. } => say!("{}: {done}, once signed.", bold("Drafted")),
        }
        say!("  {}", dim(&sent.summary()));
        say!("{}", dim(next));
    })
}
