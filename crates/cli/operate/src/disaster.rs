//! `kanjo cluster disaster`: continues a cluster from one survivor, with the governors' signatures.
//! The procedure itself is in [`kanjo_node::disaster`].

use crate::audit::bar;
use crate::backup::{backup_error, read_key, repository_error};
use crate::cluster::govern::read_certificate;
use crate::error::member_error;
use crate::member::with_sentinel;
use clap::{Args, Subcommand};
use indicatif::ProgressBar;
use kanjo_backup::Tip;
use kanjo_cli_kit::context::{Context, shell_quote};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{DOCUMENT_BYTES_MAX, read_genesis, read_text};
use kanjo_cli_kit::home::save_atomically;
use kanjo_cli_kit::output::text::{bold, dim, grouped, note, utc};
use kanjo_cli_kit::say;
use kanjo_integrity::client::Signer;
use kanjo_node::audit::Progress;
use kanjo_node::backup;
use kanjo_node::disaster::{self, DisasterError, DisasterPlan, DisasterRequest};
use kanjo_types::governors::Governors;
use kanjo_types::membership::{CertificateError, MemberStatus};
use kanjo_types::quorum::Quorum;
use kanjo_types::{ChainId, Genesis, Membership};
use serde_json::json;
use std::path::{Path, PathBuf};

/// The steps of a disaster recovery.
#[derive(Debug, Subcommand)]
pub enum DisasterCommand {
    /// Audit the stopped survivor, and write the plan that the governors sign.
    #[command(after_help = "Example:\n  kanjo cluster disaster prepare plan.json --data ./bank/a \
        \\\n    --add d/certificate.json --add e/certificate.json --reason \"flood in Tokyo\"\n\n\
        The plan keeps the survivor's whole log, removes every other member, and makes the new\n\
        ones vote. Create them first, with 'kanjo node join'. The ledger is not modified.")]
    Prepare(PrepareArgs),
    /// Show what a plan does, and who has signed it. Needs no network.
    #[command(
        after_help = "Example:\n  kanjo cluster disaster show plan.json --genesis genesis.json"
    )]
    Show(PlanFile),
    /// Add a governor's signature to a plan. Needs no network.
    #[command(after_help = "Example:\n  kanjo cluster disaster sign plan.json --genesis \
        genesis.json --key ann --accept-data-loss\n\n\
        Review it with 'kanjo cluster disaster show' first, and sign only one plan.\n\n\
        RISK: payments that only the lost members held are lost although they were acknowledged.\n\
        A signature cannot be withdrawn, and every verifier believes what enough governors sign.")]
    Sign {
        /// The plan, and the genesis to check it against.
        #[command(flatten)]
        file: PlanFile,
        /// The key that the genesis gives the governor, by name or path.
        #[arg(long, value_name = "KEY")]
        key: String,
        /// Confirm that the other members are gone for good, with any payments that only they held.
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Append a signed plan to the stopped survivor's ledger.
    #[command(
        after_help = "Example:\n  kanjo cluster disaster apply plan.json --data ./bank/a\n\n\
        Then start the survivor, and after it the new members. If it is interrupted, repeat it."
    )]
    Apply {
        /// The signed plan.
        plan: PathBuf,
        /// The surviving member.
        #[command(flatten)]
        survivor: Survivor,
        /// Apply a plan with fewer signatures than the quorum floor has signers. Verifiers then
        /// refuse all later proofs unless they opt in or trust a later header.
        #[arg(long)]
        accept_weak_proofs: bool,
    },
}

/// A plan, and the ledger that it must belong to.
#[derive(Debug, Args)]
pub struct PlanFile {
    /// The plan.
    plan: PathBuf,
    /// The ledger's genesis file, from a source that you trust.
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
}

/// The member from which the ledger continues.
#[derive(Debug, Args)]
pub struct Survivor {
    /// Directory of the survivor, which must be a stopped executor.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Use the sentinel that runs separately and listens on this socket, instead of starting one.
    #[arg(long, value_name = "FILE")]
    sentinel_socket: Option<PathBuf>,
}

/// Options of `kanjo cluster disaster prepare`.
#[derive(Debug, Args)]
pub struct PrepareArgs {
    /// File to write the plan to.
    plan: PathBuf,
    #[command(flatten)]
    survivor: Survivor,
    /// Certificate of a new member, written by 'kanjo node join'. Can be repeated.
    #[arg(long, value_name = "FILE")]
    add: Vec<PathBuf>,
    /// Lower the quorum floor to one signer, so that the survivor can continue alone. Its key can
    /// then forge proofs for ever, and verifiers refuse all later proofs unless they opt in.
    #[arg(long)]
    alone: bool,
    /// The binary that the members will run: its path, or its SHA-256. The plan allows it if the
    /// ledger does not, as after a restore with a newer release. Default: this program.
    #[arg(long, value_name = "FILE")]
    binary: Option<String>,
    /// Continue although the backup in the survivor's settings has later blocks or is unreadable.
    #[arg(long)]
    ignore_backup: bool,
    /// Reason for the recovery, recorded on the ledger.
    #[arg(long)]
    reason: String,
}

impl Survivor {
    fn genesis(&self) -> CliResult<Genesis> {
        read_genesis(&self.data.join("genesis.json"))
    }

    /// Runs `step` with the survivor's sentinel and a progress bar.
    fn run<T>(
        &self,
        ctx: &Context,
        step: impl FnOnce(&mut dyn Signer, &mut dyn FnMut(Progress)) -> Result<T, DisasterError>,
    ) -> CliResult<T> {
        disaster::check_stopped(&self.data).map_err(disaster_error)?;
        let (socket, chain) = (self.sentinel_socket.as_deref(), self.genesis()?.chain_id());
        with_sentinel(&self.data, socket, chain, |signer| {
            let bar = if ctx.json { ProgressBar::hidden() } else { bar() };
            let done = step(signer, &mut |progress| {
                bar.set_length(progress.blocks_total);
                bar.set_position(progress.blocks_done);
                bar.set_message(progress.phase);
            });
            bar.finish_and_clear();
            done.map_err(disaster_error)
        })
    }
}

fn read_plan(path: &Path) -> CliResult<DisasterPlan> {
    let text = read_text(path, DOCUMENT_BYTES_MAX)?;
    serde_json::from_str(&text).map_err(|error| CliError::file(path, error))
}

fn quoted(path: &Path) -> String {
    shell_quote(&path.to_string_lossy())
}

/// Runs `kanjo cluster disaster`.
pub fn run(ctx: &Context, command: &DisasterCommand) -> CliResult {
    match command {
        DisasterCommand::Prepare(args) => prepare(ctx, args),
        DisasterCommand::Show(file) => {
            show(ctx, &read_plan(&file.plan)?, &read_genesis(&file.genesis)?, "")
        }
        DisasterCommand::Sign { file, key, accept_data_loss } => {
            if !accept_data_loss {
                return Err(CliError::usage("a recovery can lose acknowledged payments").hint(
                    "review it with 'kanjo cluster disaster show', then add --accept-data-loss",
                ));
            }
            let (mut plan, genesis) = (read_plan(&file.plan)?, read_genesis(&file.genesis)?);
            plan.sign(&genesis, &ctx.unlock(&ctx.key(key)?)?).map_err(disaster_error)?;
            save_atomically(&file.plan, &plan)?;
            let next = match plan.check_signatures(&genesis) {
                Ok(()) => "Next, on the survivor: kanjo cluster disaster apply FILE --data DIR",
                Err(_) => "Next, pass the file to another governor.",
            };
            show(ctx, &plan, &genesis, next)
        }
        DisasterCommand::Apply { plan, survivor, accept_weak_proofs } => {
            let (plan, data) = (read_plan(plan)?, &survivor.data);
            if !accept_weak_proofs {
                check_floor(&plan, &survivor.genesis()?)?;
            }
            survivor.run(ctx, |signer, progress| disaster::apply(data, signer, &plan, progress))?;
            let next = format!(
                "Applied. Start the survivor with 'kanjo node --data {}', and then the new members.\n\
                Publish the header.",
                quoted(data)
            );
            show(ctx, &plan, &survivor.genesis()?, &next)
        }
    }
}

fn prepare(ctx: &Context, args: &PrepareArgs) -> CliResult {
    if args.plan.exists() {
        let what = format!("{} exists already, and may hold signatures", args.plan.display());
        return Err(CliError::new("already_exists", what).hint("choose another file"));
    }
    let admit = args.add.iter().map(|path| read_certificate(path)).collect::<CliResult<_>>()?;
    let (floor, reason) = (args.alone.then_some(Quorum::ONE), args.reason.clone());
    let binary = Some(match &args.binary {
        Some(binary) => crate::cluster::govern::program(binary)?,
        None => crate::measurement::own_measurement()?.binary_hash,
    });
    let (request, data) = (DisasterRequest { admit, floor, reason, binary }, &args.survivor.data);
    let survivor = &args.survivor;
    let plan = survivor.run(ctx, |signer, bar| disaster::prepare(data, signer, request, bar))?;
    if !args.ignore_backup {
        check_backup(data, &plan, &survivor.genesis()?)?;
    }
    save_atomically(&args.plan, &plan)?;
    let next = format!(
        "Next, each governor runs: kanjo cluster disaster sign {} --genesis FILE --key KEY \
        --accept-data-loss",
        quoted(&args.plan)
    );
    show(ctx, &plan, &survivor.genesis()?, &next)
}

/// Fails if the survivor's backup has blocks that `plan` would lose.
fn check_backup(data: &Path, plan: &DisasterPlan, genesis: &Genesis) -> CliResult {
    let tip = configured_tip(data, genesis.chain_id()).map_err(|error| {
        error.hint("the backup may have later payments; if it is gone, pass --ignore-backup")
    })?;
    let Some(tip) = tip else { return Ok(()) };
    let [first, _] = plan.check(genesis).map_err(disaster_error)?;
    let is_kept = plan.headers.iter().any(|signed| signed.header.hash() == tip.header_hash);
    if tip.height < first.header.height || is_kept {
        return Ok(());
    }
    let what = format!("the backup has block {}, which the survivor lacks", grouped(tip.height));
    Err(CliError::new("backup_ahead", what).hint(
        "restore this member from the backup, and prepare the plan from that directory; to lose \
        those blocks instead, pass --ignore-backup",
    ))
}

/// Fails if `plan` has enough signatures for the ledger, but not for verifiers. None can be added
/// once it is applied.
fn check_floor(plan: &DisasterPlan, genesis: &Genesis) -> CliResult {
    let floor = Membership::from_genesis(genesis).rules.floor.signers;
    if plan.check_signatures(genesis).is_err() || plan.signed_by(genesis).len() >= floor.into() {
        return Ok(());
    }
    let what = format!("unless {floor} governors sign, verifiers refuse all later proofs");
    Err(CliError::new("weak_link", what)
        .hint("have another governor sign; if none can, pass --accept-weak-proofs"))
}

/// Prints what the plan's headers commit to, and then `next`.
fn show(ctx: &Context, plan: &DisasterPlan, genesis: &Genesis, next: &str) -> CliResult {
    let [first, last] = plan.check(genesis).map_err(disaster_error)?.map(|signed| &signed.header);
    let Membership { epoch, members, rules, measurements, .. } = &plan.membership;
    let voters: Vec<_> = plan.membership.voters().map(|(_, it)| &it.certificate).collect();
    let removed = members.iter().filter(|it| it.status == MemberStatus::Removed);
    let removed: Vec<_> = removed.filter(|it| it.since_epoch == *epoch).collect();
    let reason = removed.first().map(|member| &member.reason);
    let removed: Vec<&str> = removed.iter().map(|it| it.certificate.name.as_str()).collect();
    let (needed, signed_by) = (Governors::of(genesis).threshold(), plan.signed_by(genesis));
    let certified = first.height.saturating_sub(1);
    let floor = Membership::from_genesis(genesis).rules.floor;
    if needed.max(signed_by.len()) < usize::from(floor.signers) {
        note(&format!(
            "warning: unless {} governors sign, verifiers refuse all later proofs until they trust \
            a later header or lower their minimum",
            floor.signers
        ));
    }
    if genesis.cluster.copies.is_some() {
        note(
            "warning: the history is sharded, so the survivor may lack some old blocks. Keep the \
            backup, and run 'kanjo restore blocks' after the recovery",
        );
    }
    if !rules.floor.meets(floor) {
        note(&format!("warning: with this floor, {} can forge proofs for ever", rules.floor));
    }
    let json = json!({
        "chain": last.chain, "certified_height": certified, "height": last.height,
        "header": last.hash(), "time_ms": last.time_ms, "epoch": epoch, "voters": voters,
        "removed": removed, "reason": reason, "floor": rules.floor, "signed_by": signed_by,
        "needed": needed, "binaries": measurements,
    });
    ctx.output(&json, || {
        say!("Disaster recovery of {} at block {}.", bold(&genesis.name), grouped(last.height));
        say!("  chain      {}", last.chain);
        say!("  header     {}", last.hash());
        say!(
            "  keeps      the survivor's log, which is certified up to block {}",
            grouped(certified)
        );
        say!("  loses      any block that it lacks; its newest is dated {}", utc(last.time_ms));
        say!("  removes    {} ({:?})", removed.join(", "), reason.map_or("", String::as_str));
        for voter in &voters {
            say!(
                "  voter      {}, vote key {}",
                voter.name.escape_debug(),
                hex::encode(voter.vote_key)
            );
        }
        say!("  floor      {}", rules.floor);
        measurements.iter().for_each(|it| say!("  allows     {} ({:?})", it.binary_hash, it.note));
        let names = if signed_by.is_empty() { "nobody".to_owned() } else { signed_by.join(", ") };
        say!("  signed by  {names}; {needed} must sign");
        next.lines().for_each(|line| say!("{}", dim(line)));
    })
}

/// Converts the error of a disaster recovery to the error of a command.
fn disaster_error(error: DisasterError) -> CliError {
    let message = error.to_string();
    let new = |code| CliError::new(code, &message);
    match error {
        DisasterError::Running => new("node_running").hint("stop it first"),
        DisasterError::NotExecutor => new("not_executor")
            .hint("use a surviving executor, or restore one from a backup and use that"),
        DisasterError::NoGovernors => new("no_governors"),
        DisasterError::Invalid(finding) if finding.record == kanjo_node::audit::PROTOCOL => {
            CliError::new("unsupported_protocol", finding.problem)
        }
        DisasterError::Invalid(_) => new("verification_failed")
            .hint("use another survivor, or restore an executor from a backup"),
        DisasterError::SentinelAhead { .. } => new("sentinel_ahead")
            .hint("find a newer copy, or restore the sentinel from the same backup as the data"),
        DisasterError::Floor(_) => new("quorum_floor")
            .hint("add new members with --add; see --alone if you have no machines for them"),
        DisasterError::Membership(_) => new("invalid_membership"),
        DisasterError::Malformed(_) => new("invalid_plan"),
        DisasterError::OtherLedger { .. } => new("wrong_chain"),
        DisasterError::OtherSurvivor(_) => new("other_survivor"),
        DisasterError::OtherHistory(_) => new("other_history").hint(
            "if the cluster has run since the plan was prepared and still lacks a quorum, \
            prepare a new one",
        ),
        DisasterError::AlreadyApplied(_) => new("already_applied").hint("start the node"),
        DisasterError::NotGovernor => new("wrong_key"),
        DisasterError::Signatures {
            source: CertificateError::NotEnoughGovernors { .. }, ..
        } => new("signatures_missing").hint("governors add theirs: kanjo cluster disaster sign"),
        DisasterError::Signatures { .. } => new("bad_signature"),
        DisasterError::Member(error) => member_error(error),
        DisasterError::Sentinel(_) => new("sentinel"),
        DisasterError::Storage(_) => new("file").hint("fix the cause, and repeat the command"),
    }
}

/// Returns the newest block of the backup that the settings of the node in `data` name, if any.
fn configured_tip(data: &Path, chain: ChainId) -> CliResult<Option<Tip>> {
    let [to, key] = crate::node::node_settings(data, ["backup-to", "backup-key"])?;
    let Some((to, key)) = to.zip(key) else { return Ok(None) };
    backup::newest_block(
        &to.parse().map_err(repository_error)?,
        &read_key(key.as_ref())?.backup_key(),
        chain,
    )
    .map_err(backup_error)
}
