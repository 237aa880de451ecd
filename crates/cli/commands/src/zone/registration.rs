//! The commands that set zones up: registering, reviving and reporting one, allowing a token in it,
//! and mirroring that token.

use super::{find_zone, mirror_record, peer_session, refuse_mirror, with_hint};
use crate::inspect::proof::read_proof;
use crate::money::token::issuers;
use clap::Args;
use kanjo_api::zones::ZoneTokenRole;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::governors::{GovernArgs, current_membership};
use kanjo_cli_kit::output::text::{note, parse_duration};
use kanjo_cli_kit::parse::millis;
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::submit::{SignArgs, pick_signer, pick_signers, print_sent, send_cosigned};
use kanjo_cli_kit::trust::TrustArgs;
use kanjo_client::zones::{MIRROR_WALLETS_DEFAULT, ZonePair};
use kanjo_proof::SignedHeader;
use kanjo_proof::evidence::{Misbehaviour, Succession};
use kanjo_types::zone::client::{ClientRecord, ClientTrust, is_zone_name};
use kanjo_types::{ClientId, Genesis, Membership, Operation, codec};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Options that state what a light client trusts.
#[derive(Debug, Args)]
pub struct AnchorArgs {
    /// The other ledger's genesis file, from a source that you trust.
    genesis: PathBuf,
    /// A node of the other ledger, by address or name. Its current members, proven from the
    /// genesis, are then trusted instead of the founders, whose keys may have been retired.
    #[arg(long, value_name = "URL")]
    peer: Option<String>,
    /// The client expires after this long without a newer header. Default: 14d, or on revival as
    /// before.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    trusting_period: Option<Duration>,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten)]
    govern: GovernArgs,
}

impl AnchorArgs {
    /// Returns the peer's proven current membership, and the height of its newest block.
    fn current(&self, ctx: &Context, genesis: &Genesis) -> CliResult<(Membership, u64)> {
        let peer = peer_session(ctx, genesis.chain_id(), self.peer.as_deref())?;
        current_membership(&peer, genesis, &self.trust.policy(), self.trust.trusted_header())
    }

    /// Applies the options to the defaults in `trust`.
    fn apply(&self, mut trust: ClientTrust) -> Box<ClientTrust> {
        let (policy, required) = (self.trust.policy(), &mut trust.required);
        required.signers = policy.min_signers.unwrap_or(required.signers);
        required.executors =
            policy.min_executors.unwrap_or(required.executors.min(required.signers));
        trust.trusting_period_ms = self.trusting_period.map_or(trust.trusting_period_ms, millis);
        Box::new(trust)
    }
}

/// Options of `kanjo zone register`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo --node https://bank.example:8480 zone register retail retail-genesis.json\n  \
    kanjo --node https://retail.example:8480 zone register financial bank-genesis.json\n\n\
    The governors sign, or an operator if the ledger has none. To collect several signatures, add\n\
    --as for each governor and --draft FILE. A registration is permanent.")]
pub struct RegisterArgs {
    /// This ledger's name for the zone: 1 to 32 of a-z, 0-9 and '-', starting with a letter.
    name: String,
    /// Maximum number of packets in flight to the zone. Default: 65536.
    #[arg(long, value_name = "N")]
    slots: Option<u32>,
    #[command(flatten)]
    anchor: AnchorArgs,
}

/// Runs `kanjo zone register`.
pub fn register(ctx: &Context, args: &RegisterArgs) -> CliResult {
    let RegisterArgs { name, slots, anchor } = args;
    if !is_zone_name(name) {
        let rule = "use 1 to 32 of a-z, 0-9 and '-', and start with a letter";
        return Err(CliError::usage(format!("invalid zone name '{name}': {rule}")));
    }
    let (session, genesis) = (ctx.session()?, read_genesis(&anchor.genesis)?);
    let peer = genesis.chain_id();
    if peer == session.status.chain {
        let error = CliError::usage("this is the genesis of the ledger at --node itself");
        return Err(error.hint("pass the other ledger's genesis file"));
    }
    let is_online = anchor.peer.is_some() || anchor.trust.trusted_header().is_some();
    let membership = if is_online {
        anchor.current(ctx, &genesis)?.0
    } else {
        Membership::from_genesis(&genesis)
    };
    let trust = anchor.apply(ClientTrust::new(&membership, membership.height));
    let id = ClientId::derive(session.status.chain, peer);
    let json = json!({ "zone": name, "client": id, "peer": peer, "trust": trust });
    let operation = Operation::RegisterZone { name: name.clone(), peer, trust, slots: *slots };
    let sent = anchor.govern.send_as_governors(ctx, &session, operation)?;
    let done = format!("Registered '{}' as the zone {name}.", genesis.name);
    let next = "That ledger must register this one too, and a relayer must run: kanjo relay --help";
    print_sent(ctx, json, &sent, &done, next)
}

/// Returns a registered zone with its genesis.
fn zone_with_genesis(
    session: &Session,
    zone: &str,
    path: &Path,
) -> CliResult<(ClientRecord, Genesis)> {
    let (client, genesis) = (find_zone(session, zone)?, read_genesis(path)?);
    if genesis.chain_id() != client.peer {
        let message = format!("{} is not the genesis of the zone {zone}", path.display());
        return Err(CliError::new("wrong_chain", message));
    }
    Ok((client, genesis))
}

/// Options of `kanjo zone revive`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo zone revive retail retail-genesis.json --peer https://retail.example:8480\n\n\
    The client then trusts the zone's current members and history, as the node at --peer proves\n\
    them. After a fork, first decide which branch stands, and name it with --trusted-header.\n\
    Packets in flight are still finished.")]
pub struct ReviveArgs {
    /// The zone.
    zone: String,
    #[command(flatten)]
    anchor: AnchorArgs,
}

/// Runs `kanjo zone revive`.
pub fn revive(ctx: &Context, ReviveArgs { zone, anchor }: &ReviveArgs) -> CliResult {
    let session = ctx.session()?;
    let (client, genesis) = zone_with_genesis(&session, zone, &anchor.genesis)?;
    let (membership, newest) = anchor.current(ctx, &genesis)?;
    // The newest header must stay usable, and the conflict must not.
    let conflict = client.frozen_height.filter(|_| membership.hash() == client.trust.membership);
    let height = newest.saturating_sub(1).max(membership.height).max(conflict.unwrap_or(0));
    let trust = ClientTrust {
        epoch: membership.epoch,
        membership: membership.hash(),
        height,
        ..client.trust
    };
    let trust = anchor.apply(trust);
    let json = json!({ "zone": client.name, "client": client.id, "trust": trust });
    let operation = Operation::ReviveZone { client: client.id, trust };
    let sent = anchor.govern.send_as_governors(ctx, &session, operation)?;
    let done = format!("Revived the zone {zone}; it is trusted up to block {height}.");
    print_sent(ctx, json, &sent, &done, "")
}

/// Options of `kanjo zone report`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo --node https://a.example:8480 proof block 812 --out a.proof\n  \
    kanjo --node https://b.example:8480 proof block 812 --out b.proof\n  \
    kanjo zone report retail retail-genesis.json a.proof b.proof --as alice\n\n\
    Anyone may report. No packet then passes until the governors revive the zone, but holders can\n\
    still recall their money.")]
pub struct ReportArgs {
    /// The zone.
    zone: String,
    /// The zone's genesis file.
    genesis: PathBuf,
    /// A proof file of any kind with one of the two headers.
    first: PathBuf,
    /// A proof file with the other.
    second: PathBuf,
    /// The user who signs. Default: the first named user with a local key.
    #[arg(long = "as", value_name = "USER")]
    signer: Option<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo zone report`.
pub fn report(ctx: &Context, args: &ReportArgs) -> CliResult {
    let session = ctx.session()?;
    let (client, genesis) = zone_with_genesis(&session, &args.zone, &args.genesis)?;
    let first = read_proof(&args.first, genesis.chain_id())?;
    let second = read_proof(&args.second, genesis.chain_id())?;
    let conflict = |a: &SignedHeader| {
        let differs =
            |b: &&SignedHeader| a.header.height == b.header.height && a.header != b.header;
        Some((a.clone(), second.proof.headers().into_iter().find(differs)?.clone()))
    };
    let (a, b) = first.proof.headers().into_iter().find_map(conflict).ok_or_else(|| {
        CliError::new("no_conflict", "the proofs have no two different headers of one height")
    })?;
    let height = a.header.height;
    let founders = Membership::from_genesis(&genesis);
    let succession =
        Succession::between(&founders, &first.memberships, client.trust.epoch, a.certificate.epoch);
    let succession = succession.ok_or_else(|| {
        CliError::new(
            "retired_epoch",
            "the headers are signed by members that the zone has replaced",
        )
    })?;
    let evidence = Misbehaviour { succession, first: a, second: b };
    evidence.check().map_err(|error| CliError::new("invalid_evidence", error))?;
    let users: Vec<_> = session.book.users.values().copied().collect();
    let signer = pick_signer(ctx, &session, &users, args.signer.as_ref(), &args.sign)?;
    let operation =
        Operation::ReportMisbehaviour { client: client.id, evidence: codec::to_bytes(&evidence) };
    let sent = send_cosigned(ctx, &session, &[signer], vec![operation], &args.sign)?;
    let done =
        format!("Froze the zone {}: it certified two blocks at height {height}.", client.name);
    let json = json!({ "zone": client.name, "client": client.id, "frozen_height": height });
    print_sent(ctx, json, &sent, &done, "Keep both proof files as evidence.")
}

/// Options of `kanjo zone allow` and `kanjo zone disallow`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone allow retail --token JPY\n  \
    kanjo zone disallow retail --token JPY")]
pub struct PermitArgs {
    /// The business zone.
    zone: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// A holder of the issuer role who signs; repeat if several must. Default: those with local
    /// keys.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo zone allow` or `kanjo zone disallow`.
pub fn permit(ctx: &Context, args: &PermitArgs, allowed: bool) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    refuse_mirror(&session, &token)?;
    let client = find_zone(&session, &args.zone)?;
    let zones = ZonePair { financial: session.status.chain, business: client.peer };
    let signers = pick_signers(ctx, &session, issuers(&token), &args.signers, &args.sign)?;
    let sent =
        send_cosigned(ctx, &session, &signers, vec![zones.allow(token.id, allowed)], &args.sign)?;
    let (symbol, zone) = (&token.symbol, &client.name);
    let json = json!({ "zone": zone, "client": client.id, "token": token.id, "allowed": allowed });
    if !allowed {
        let done = format!("{symbol} is no longer allowed in {zone}.");
        return print_sent(ctx, json, &sent, &done, "Holders can only recall their money.");
    }
    let next = "The zone's governors must mirror it, if they have not: kanjo zone mirror --help";
    print_sent(ctx, json, &sent, &format!("{symbol} is allowed in {zone}."), next)
}

/// Options of `kanjo zone mirror`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo --node retail zone mirror financial --token JPY\n\n\
    The token's number and decimals are proven by the financial zone. The governors sign. Run it\n\
    again to change --wallets-max.")]
pub struct MirrorArgs {
    /// The financial zone, by this ledger's name for it.
    zone: String,
    /// The token's symbol or number in the financial zone.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// The mirror's symbol in this ledger. Default: the same, or as before.
    #[arg(long, value_name = "SYMBOL")]
    symbol: Option<String>,
    /// Maximum number of mirror wallets, which bounds the memory that the financial zone can claim.
    /// Default: 1000000, or as before.
    #[arg(long, value_name = "N")]
    wallets_max: Option<u32>,
    /// A node of the financial zone, by address or name. Default: its named connection.
    #[arg(long, value_name = "URL")]
    peer: Option<String>,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Runs `kanjo zone mirror`.
pub fn mirror(ctx: &Context, args: &MirrorArgs) -> CliResult {
    let session = ctx.session()?;
    let client = find_zone(&session, &args.zone)?;
    let zones = ZonePair { financial: client.peer, business: session.status.chain };
    let financial = peer_session(ctx, client.peer, args.peer.as_deref())?;
    let origin = financial.token(&args.token)?;
    refuse_mirror(&financial, &origin)?;
    let origin = financial.proven.token(origin.id)?;
    let mut tokens = session.client.zone(client.id)?.tokens.into_iter();
    let existing = tokens.find(|it| it.role == ZoneTokenRole::Mirror && it.origin == origin.id);
    let existing = existing.map(|it| session.token(&it.symbol)).transpose()?;
    let record = existing.as_ref().map(|it| mirror_record(&session, it)).transpose()?.flatten();
    if record.as_ref().is_some_and(|it| (it.client, it.origin) != (client.id, origin.id)) {
        return Err(untrusted("the mirror that it lists is that of another token"));
    }
    let existing = existing.filter(|_| record.is_some());
    let symbol =
        args.symbol.as_ref().or(existing.as_ref().map(|it| &it.symbol)).unwrap_or(&origin.symbol);
    let wallets_max =
        args.wallets_max.or(record.map(|it| it.wallets_max)).unwrap_or(MIRROR_WALLETS_DEFAULT);
    let operation =
        zones.mirror_token(origin.id, symbol, &origin.name, origin.decimals, wallets_max);
    let sent = args.govern.send_as_governors(ctx, &session, operation);
    let sent = sent.map_err(|it| with_hint(it, "symbol_taken", "choose another with --symbol"))?;
    if financial.client.zone(zones.business_client()).is_err_and(|error| error.is_not_found()) {
        note("warning: the financial zone has not registered this ledger yet");
    }
    let json = json!({
        "zone": client.name, "client": client.id, "origin": origin.id, "symbol": symbol,
        "wallets_max": wallets_max,
    });
    let done = format!("{symbol} mirrors {} of the zone {}.", origin.symbol, client.name);
    print_sent(ctx, json, &sent, &done, "")
}
