//! `kanjo upgrade`: rolls a signed release out to a cluster's members.
//!
//! ```text
//!  verify ─▶ check health ─▶ stage ─▶ allow, lock ─▶ each member: restart, watch ─▶ unlock, retire
//!                                                      └─ on failure: restore, unlock, disallow
//! ```
//!
//! # Invariants
//! - Nothing of a release is unpacked or run before its signature has been verified.
//! - A healthy member is restarted only while all members are healthy.
//! - Only the run that holds the [lock] restarts members.
//! - Progress is read from the cluster and its hosts, so a second run continues an interrupted one.

mod health;
mod helm;
mod hosts;
mod lock;
mod platform;
mod release;
mod rollout;

use crate::cluster::govern::{proven_membership, send_changes};
use clap::Args;
use kanjo_api::cluster::RaftRole;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::governors::GovernArgs;
use kanjo_cli_kit::interrupt::{on_interrupt, remove_on_interrupt};
use kanjo_cli_kit::output::text::{bold, note, parse_duration};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::SendOutcome;
use kanjo_types::membership::{Measurement, Membership, MembershipChange};
use lock::Claim;
use platform::{Platform, Target};
use release::Release;
use rollout::Rollout;
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

/// Options of `kanjo upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    kanjo upgrade ./release --release-key kanjo.pub --dry-run\n  \
    kanjo upgrade ./release --release-key kanjo.pub --shell 'ssh root@{host}'\n  \
    kanjo upgrade ./release --release-key kanjo.pub --helm bank\n\n\
    Governors allow the new binary and lock the upgrade, members restart one at a time, and\n\
    governors disallow all other binaries. If a member does not rejoin, all return to their\n\
    previous release. Point --node at a gateway, or at several members. After an interruption,\n\
    run the command again with the same home to continue, or add --rollback.")]
pub struct UpgradeArgs {
    /// Directory with the release's archive, SHA256SUMS and SHA256SUMS.minisig.
    #[arg(value_name = "DIR")]
    release: PathBuf,
    /// The minisign public key that must have signed the release, from a source you trust.
    #[arg(long, value_name = "FILE")]
    release_key: PathBuf,
    /// The members' CPU architecture, if the release has archives for several.
    #[arg(long, value_name = "NAME")]
    arch: Option<String>,
    /// Check the release, the cluster and the access to its hosts, but change nothing.
    #[arg(long, conflicts_with_all = ["rollback", "draft"])]
    dry_run: bool,
    /// Undo an upgrade to this release that was interrupted, or made with --keep-old.
    #[arg(long, conflicts_with = "keep_old")]
    rollback: bool,
    /// Leave the old binary allowed. Run the command again without this option to retire it.
    #[arg(long)]
    keep_old: bool,
    /// Accept a release with a lower version than the cluster's.
    #[arg(long)]
    allow_downgrade: bool,
    /// Proceed although the cluster has no quorum while one of its members restarts.
    #[arg(long)]
    allow_downtime: bool,
    /// Time that a member gets to rejoin, and each command on a host to finish.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    rejoin_timeout: Duration,
    /// Time for which the cluster must stay healthy after each restart.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = parse_duration)]
    soak: Duration,
    /// Upgrade this Helm release, with 'helm' and 'kubectl' in their current context.
    #[arg(long, value_name = "RELEASE", conflicts_with = "HostArgs")]
    helm: Option<String>,
    /// Namespace of the Helm release [default: that of the context].
    #[arg(long, value_name = "NAME", requires = "helm")]
    namespace: Option<String>,
    #[command(flatten)]
    hosts: hosts::HostArgs,
    #[command(flatten)]
    govern: GovernArgs,
}

/// Runs `kanjo upgrade`.
pub fn upgrade(ctx: &Context, args: &UpgradeArgs) -> CliResult {
    if args.govern.sign.idempotency_key.is_some() {
        return Err(CliError::usage("an upgrade is safe to repeat without --idempotency-key"));
    }
    if args.soak < rollout::SOAK_MIN || args.rejoin_timeout < rollout::SOAK_MIN {
        return Err(CliError::usage("--soak and --rejoin-timeout must be at least 2s"));
    }
    let release = Release::open(&args.release, &args.release_key, args.arch.as_deref())?;
    note(&format!("verified kanjo {}, binary {}", release.version, release.binary_hash));
    remove_on_interrupt(release.dir.path().to_owned());
    if !args.dry_run {
        let advice = "run the command again to continue, or add --rollback";
        on_interrupt(|| note(advice));
    }
    let timeout = args.rejoin_timeout;
    let platform: &dyn Platform = match &args.helm {
        Some(name) => &helm::Helm::new(name, args.namespace.as_deref(), &release, timeout)?,
        None => &hosts::Hosts { args: &args.hosts, release: &release, timeout },
    };
    let client = ctx.client()?;
    let status = client.cluster()?;
    if status.role == RaftRole::Standalone {
        return Err(CliError::new("not_a_cluster", "this ledger has one standalone node")
            .hint("stop it, install the release, and start it again"));
    }
    // It also decides which hosts are contacted.
    let membership = proven_membership(ctx)?;
    let (targets, binary, soak) = (Target::all(&membership)?, release.binary_hash, args.soak);
    let claim = Claim::new(ctx, status.chain, binary, &membership)?;
    let rollout = Rollout { client, platform, claim, targets, binary, timeout, soak };
    let upgrade = Upgrade { ctx, args, release: &release, rollout };
    if args.rollback { upgrade.undo(&membership) } else { upgrade.run(&membership) }
}

struct Upgrade<'a> {
    ctx: &'a Context,
    args: &'a UpgradeArgs,
    release: &'a Release,
    rollout: Rollout<'a>,
}

impl Upgrade<'_> {
    fn run(&self, before: &Membership) -> CliResult {
        let (rollout, binary_hash) = (&self.rollout, self.release.binary_hash);
        self.check(before)?;
        let pending = rollout.check()?;
        if self.args.dry_run {
            let text = format!("All checks passed. Members to restart: {}", pending.len());
            return self.report("checked", &text, None);
        }
        pending.iter().try_for_each(|target| rollout.platform.stage(target))?;
        let measurement =
            Measurement { binary_hash, note: format!("kanjo {}", self.release.version) };
        // An empty list allows every binary; its first entry would exclude the running one.
        let allow =
            (!before.allows(&binary_hash)).then_some(MembershipChange::Allow { measurement });
        if !pending.is_empty() && !self.lock(allow, before)? {
            return Ok(());
        }
        if let Err(failure) = rollout.roll_forward() {
            return Err(self.abort(failure, before));
        }
        rollout.platform.finish()?;
        let mut unchanged = rollout.targets.iter().filter(|it| !pending.contains(it));
        unchanged.try_for_each(|target| rollout.platform.install_services(target))?;
        let others = before.measurements.iter().map(|it| it.binary_hash);
        let others = others.filter(|it| *it != binary_hash && !self.args.keep_old);
        let retire = others.map(|it| MembershipChange::Disallow { binary_hash: it });
        let sent = self.unlock(retire).map_err(|error| {
            error.hint("all members are upgraded; run the command again to finish")
        })?;
        self.report("upgraded", &format!("All members run kanjo {}", self.release.version), sent)?;
        if self.release.protocol > before.protocol {
            let version = self.release.protocol;
            note(&format!(
                "the release has protocol version {version}. Once no rollback is needed any more, \
                 its 'kanjo status' says how to activate that, and what it means for the data."
            ));
        }
        Ok(())
    }

    /// Takes the lock, in one transaction with `allow`. Returns `false` if that was only drafted.
    fn lock(&self, allow: Option<MembershipChange>, before: &Membership) -> CliResult<bool> {
        let claim = &self.rollout.claim;
        if let drafted @ Some(SendOutcome::Drafted { .. }) =
            self.govern(allow.into_iter().chain(claim.begin()?))?
        {
            let text = "Have governors sign the draft, submit it, and run this command again";
            return self.report("awaiting_governors", text, drafted).map(|()| false);
        }
        claim.began(before);
        Ok(true)
    }

    /// Refuses an upgrade that is unsafe whatever the members' health.
    fn check(&self, membership: &Membership) -> CliResult {
        let (running, new) = (self.rollout.client.status()?.version, &self.release.version);
        let is_current = semver::Version::parse(&running).is_ok_and(|running| running <= *new);
        if !is_current && !self.args.allow_downgrade {
            let what = format!("the cluster runs kanjo {running}, but the release is {new}");
            return Err(CliError::new("downgrade", what).hint("to proceed: --allow-downgrade"));
        }
        if self.release.protocol < membership.protocol {
            let (active, newest) = (membership.protocol, self.release.protocol);
            let what = format!(
                "the ledger has activated protocol version {active}, but kanjo {new} supports \
                 versions up to {newest}"
            );
            return Err(CliError::new("unsupported_protocol", what).hint("use a newer release"));
        }
        let targets = &self.rollout.targets;
        let is_needed = |it: &&Target| !membership.is_quorum(|voter| voter != it.number);
        let is_complete = membership.voters().count() == targets.len();
        if let Some(needed) = targets.iter().find(is_needed).filter(|_| is_complete)
            && !self.args.allow_downtime
        {
            let what = format!("the cluster has no quorum while {} restarts", needed.name);
            return Err(CliError::new("too_few_voters", what).hint("to proceed: --allow-downtime"));
        }
        // The cluster could not be watched, or rolled back, while that member is down.
        let url = self.ctx.node_url().trim_end_matches('/');
        if targets.len() > 1 && membership.members.iter().any(|it| it.certificate.api == url) {
            let apis: Vec<_> = membership.voters().map(|it| &*it.1.certificate.api).collect();
            return Err(CliError::usage("--node names a single member, which will restart")
                .hint(format!("name a gateway, or all members: --node {}", apis.join(","))));
        }
        Ok(())
    }

    /// Rolls back after `failure`, and returns the command's error.
    fn abort(&self, failure: rollout::Failure<'_>, before: &Membership) -> CliError {
        if failure.error.code == lock::LOCK_LOST {
            return *failure.error;
        }
        let cause = &failure.error.message;
        note(&format!("rolling back: {cause}"));
        match self.check_rollback(before).and_then(|()| self.roll_back(failure.restarted)) {
            Ok(sent) => {
                sent.inspect(|it| {
                    note(&format!("unlocking, and disallowing the new binary: {}", it.summary()))
                });
                CliError::new("rolled_back", format!("the upgrade was rolled back: {cause}"))
                    .hint("see the log of that member or service")
            }
            Err(CliError { message, .. }) => {
                CliError::new("rollback_failed", format!("{cause}; the rollback failed: {message}"))
                    .hint("repair that, then run the command again with --rollback")
            }
        }
    }

    fn undo(&self, membership: &Membership) -> CliResult {
        self.check_rollback(membership)?;
        if !self.lock(None, membership)? {
            return Ok(());
        }
        let sent = self.roll_back(None)?;
        self.report("rolled_back", "No member runs this release", sent)
    }

    /// Refuses a rollback to binaries that could not vote, or could not start.
    fn check_rollback(&self, before: &Membership) -> CliResult {
        if matches!(&*before.measurements, [only] if only.binary_hash == self.release.binary_hash) {
            return Err(CliError::new("retired", "the previous binary is no longer allowed")
                .hint("upgrade to the previous release, with --allow-downgrade"));
        }
        let (Rollout { platform, targets, .. }, active) = (&self.rollout, before.protocol);
        // Every release that has run a ledger supports the version at which that started.
        let is_initial = || {
            let genesis_version = self.rollout.client.status()?.genesis_version;
            CliResult::Ok(kanjo_types::genesis::starting_protocol(genesis_version)? == active)
        };
        if !self.args.rollback || is_initial()? {
            return Ok(());
        }
        for target in targets {
            // While an upgrade holds the lock, no version has been activated since it began.
            let previous = platform.previous_protocol(target)?;
            if previous.map_or(before.upgrade.is_none(), |previous| previous < active) {
                let what = format!(
                    "the previous release of {} is not known to support protocol version {active}",
                    target.name
                );
                return Err(CliError::new("unsupported_protocol", what)
                    .hint("upgrade to a release that does, with --allow-downgrade"));
            }
        }
        Ok(())
    }

    fn roll_back(&self, restarted: Option<&Target>) -> CliResult<Option<SendOutcome>> {
        let binary_hash = self.release.binary_hash;
        self.rollout.roll_back(restarted)?;
        let allowed = self.rollout.client.cluster()?.measurements;
        let is_listed = allowed.iter().any(|it| it.binary_hash == binary_hash);
        let disallow = is_listed.then_some(MembershipChange::Disallow { binary_hash });
        self.unlock(disallow.into_iter())
    }

    /// Releases the lock, in one transaction with `disallow`.
    fn unlock(
        &self,
        disallow: impl Iterator<Item = MembershipChange>,
    ) -> CliResult<Option<SendOutcome>> {
        let claim = &self.rollout.claim;
        let sent = self.govern(claim.end().into_iter().chain(disallow))?;
        claim.ended().map(|()| sent)
    }

    fn govern(
        &self,
        changes: impl Iterator<Item = MembershipChange>,
    ) -> CliResult<Option<SendOutcome>> {
        let changes: Vec<_> = changes.collect();
        let send = || send_changes(self.ctx, &changes, &self.args.govern);
        let sent = (!changes.is_empty()).then(send).transpose()?;
        // Unlike a payment, this command is safe to repeat after a later error.
        self.ctx.progress.end(None);
        Ok(sent)
    }

    fn report(&self, state: &str, text: &str, sent: Option<SendOutcome>) -> CliResult {
        let (version, hash) = (self.release.version.to_string(), self.release.binary_hash);
        let json = json!({ "state": state, "version": version, "binary_hash": hash, "sent": sent });
        self.ctx.output(&json, || {
            say!("{}.", bold(text));
            sent.inspect(|it| say!("  The governors' transaction: {}", it.summary()));
        })
    }
}
