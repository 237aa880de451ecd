//! Recovers a member's state and starts its tasks, as the node's `node/member.rs` starts threads.

use super::certificate_writer::CertificateWriter;
use super::finality::{FinalityTask, Proposal};
use super::manager::Manager;
use super::recovery::RecoveryTask;
use super::signer::{Sentinel, SigningTask};
use super::storage::{self, Storage};
use super::{Event, ExitReason, Inboxes, Member, block_verifier, sealer, sequencer};
use crate::byzantine::MemberBus;
use crate::context::{InjectedBug, NodeSettings, SimContext};
use crate::error::StartError;
use crate::fixtures;
use crate::time::{Rt, spawn};
use kanjo_consensus::entry::EntryHead;
use kanjo_consensus::log::{LogParts, WriteMode};
use kanjo_consensus::raft::{RaftConfig, RaftNode, RaftParts, Role};
use kanjo_consensus::traits::ProposalError;
use kanjo_consensus::traits::{CommittedEntry, ProposalCheck, Sink};
use kanjo_limits::{ClientId, Limiter, Limits};
use kanjo_replica::finality::{Finality, InitialState};
use kanjo_replica::pipeline::sealer::Sealer;
use kanjo_replica::pipeline::{IN_FLIGHT_BLOCKS_MAX, STAGE_QUEUE};
use kanjo_replica::storage::restore::{RecoveredState, RetainedState};
use kanjo_store::faults::FaultyDisk;
use kanjo_transport::bus::BoxFuture;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::MemberKind;
use kanjo_types::signature::verify;
use kanjo_types::{Hash, PublicKey};
use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, channel, unbounded_channel};

/// Maximum number of committed entries in flight to finality.
const COMMITTED_MAX: usize = 256;

/// Starts the member whose data is on `disk`. `void` lists the blocks, from before a rollback,
/// whose re-execution differed from the leader's result, and `retained` is the state to roll back.
///
/// # Errors
/// Fails if the disk cannot be read or its contents are inconsistent.
#[allow(clippy::too_many_lines)] // Splitting this would hide the start-up order.
pub async fn start(
    sim: &Arc<SimContext>,
    me: u16,
    disk: &FaultyDisk,
    settings: NodeSettings,
    void: BTreeSet<(u64, Hash)>,
    retained: Option<RetainedState>,
) -> Result<Arc<Member>, StartError> {
    let is_witness = settings.kind == MemberKind::Witness;
    let Storage { log, certificates, checkpoints, state, history: (history, frontier) } =
        storage::open(sim, me, disk, is_witness, retained)?;
    let (tip, history) = (state.tip(), Arc::new(RwLock::new(history)));
    let RecoveredState { ledger, trees, membership, last, bases, .. } = state;
    let mut sentinel = Sentinel::open(sim, me, disk, settings)?;
    let (finality_in, finality_out) = unbounded_channel();
    let (sequencer_in, sequencer_out) = unbounded_channel();
    let (verifier_in, verifier_out) = unbounded_channel();
    let (signer_in, signer_out) = unbounded_channel();
    let (manager_in, manager_out) = unbounded_channel();
    let (writer_in, writer_out) = unbounded_channel();
    let (batches_in, batches_out) = channel(STAGE_QUEUE);
    let (checkpoints_in, checkpoints_out) = unbounded_channel();
    let (proposals_in, proposals_out) = unbounded_channel();
    let is_certified = !last.certificate.votes.is_empty();
    let released = is_certified.then(|| last.clone());
    let next_height = released.as_ref().map_or(0, |signed| signed.header.height + 1);
    let member = Arc::new(Member {
        me,
        sim: sim.clone(),
        rng: sim.rng.fork(),
        byzantine: settings.byzantine,
        is_witness,
        skew_ms: settings.skew_ms,
        disk: disk.clone(),
        inboxes: Inboxes {
            finality: finality_in,
            sequencer: sequencer_in,
            verifier: verifier_in,
            signer: signer_in,
            manager: manager_in,
            certificate_writer: writer_in,
        },
        ledger: Arc::new(RwLock::new(ledger)),
        executed_height: Mutex::new(Some(tip.height)),
        sealer: Mutex::new(Sealer {
            me,
            history,
            trees,
            epoch: membership.epoch,
            last: last.clone(),
        }),
        tip: Mutex::new(tip),
        pending_headers: Mutex::default(),
        caller: Limiter::new(Limits::default())
            .caller(ClientId::of_address([127, 0, 0, 1].into()), 0),
        leading_term: AtomicU64::new(0),
        next_release: AtomicU64::new(next_height),
        persisted_to: AtomicU64::new(certificates.next_height()),
        oldest_proposal: Mutex::default(),
        is_sentinel_unavailable: AtomicBool::new(false),
        is_signing_blocked: AtomicBool::new(false),
        certificates: certificates.reader(),
        recent: Mutex::default(),
        membership: Mutex::new(membership.clone()),
        effective_membership: Mutex::default(),
        last_heard: Mutex::default(),
        votes: Mutex::default(),
        raft: Mutex::default(),
        recovery: Mutex::default(),
        sentinel_marks: Mutex::new(sentinel.marks()?),
        watchdog: Mutex::default(),
        in_flight: Arc::new(tokio::sync::Semaphore::new(IN_FLIGHT_BLOCKS_MAX)),
        alive: AtomicBool::new(true),
        ended: Mutex::default(),
    });
    member.log(format!("starts above height {:?}", next_height.checked_sub(1)));
    member.with_clock(|clock| clock.set_voters(membership.voters().count()));
    let rules = Finality::new(InitialState {
        me,
        is_witness,
        binary_hash: fixtures::BINARY_HASH,
        last,
        history: frontier,
        membership,
        void,
    });
    let finality = FinalityTask::new(member.clone(), proposals_in, checkpoints_in, rules);
    let bases = Arc::new(bases);
    spawn(finality.run(finality_out));
    spawn(sequencer::run(member.clone(), sequencer_out, batches_in, bases.clone()));
    spawn(sealer::run(member.clone(), batches_out));
    spawn(block_verifier::run(member.clone(), verifier_out));
    spawn(storage::write_checkpoints(member.clone(), checkpoints, bases, checkpoints_out));
    if !is_witness {
        spawn(storage::schedule_checkpoints(member.clone()));
    }
    spawn(SigningTask { member: member.clone(), sentinel }.run(signer_out));
    spawn(CertificateWriter { member: member.clone(), log: certificates }.run(writer_out));
    let genesis_voters: u16 = narrow(sim.genesis.voters.len(), "a simulated cluster is small");
    let parts = RaftParts {
        id: me,
        genesis_voters,
        applied: next_height.checked_sub(1),
        log: LogParts {
            log,
            dir: Path::new("/node/engine").to_owned(),
            disk: Arc::new(disk.clone()),
        },
        bus: Arc::new(MemberBus { member: member.clone() }),
        signer: Arc::new(super::signer::SentinelProposalSigner { member: member.clone() }),
        check: Arc::new(ProposalSignatureCheck { member: member.clone() }),
        sink: Arc::new(FinalitySink {
            member: member.clone(),
            permits: Arc::new(Semaphore::new(COMMITTED_MAX)),
        }),
    };
    let raft = RaftNode::<Rt>::start(raft_config(is_witness), parts).await.map_err(|error| {
        member.kill();
        StartError::Raft(error.into())
    })?;
    let vote_key = fixtures::certificate(me, settings.kind).vote_key;
    spawn(RecoveryTask::open(&member, &raft, vote_key).inspect_err(|_| member.kill())?.run());
    *member.raft.lock() = Some(raft.clone());
    spawn(propose(member.clone(), raft.clone(), proposals_out));
    spawn(watch_role(member.clone(), raft.clone()));
    let quorum_timeout = raft_config(is_witness).quorum_timeout();
    spawn(super::watchdog::run(member.clone(), raft.clone(), quorum_timeout));
    spawn(Manager::new(member.clone(), raft).run(manager_out));
    sim.net.join(member.clone());
    if let Some(crime) = settings.byzantine {
        spawn(crate::byzantine::run(member.clone(), crime));
    }
    Ok(member)
}

/// Returns the Raft timing configuration for simulations.
fn raft_config(is_witness: bool) -> RaftConfig {
    let config = RaftConfig {
        heartbeat_ms: 40,
        election_min_ms: 150,
        election_max_ms: 300,
        append_timeout_ms: 500,
        entries_per_append: 64,
        write_mode: WriteMode::Inline,
    };
    if is_witness { config.for_witness() } else { config }
}

/// Passes committed entries to the finality task, with backpressure from execution.
struct FinalitySink {
    member: Arc<Member>,
    permits: Arc<Semaphore>,
}

impl Sink for FinalitySink {
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()> {
        let (member, permits) = (self.member.clone(), self.permits.clone());
        Box::pin(async move {
            // The semaphore is never closed.
            if let Ok(permit) = permits.acquire_owned().await
                && member.is_alive()
            {
                let _ = member.inboxes.finality.send(Event::Committed(Box::new(entry), permit));
            }
        })
    }
}

struct ProposalSignatureCheck {
    member: Arc<Member>,
}

impl ProposalCheck for ProposalSignatureCheck {
    fn accepts_time(&self, time_ms: u64, is_committed: bool) -> bool {
        has_bug(&self.member, InjectedBug::TrustWallClock)
            || self.member.with_clock(|clock| clock.accepts(time_ms, is_committed))
    }

    fn check(&self, _from: u16, entry: &EntryHead) -> Result<(), ProposalError> {
        if entry.index == 0 {
            return Ok(());
        }
        let known = self.member.known_members();
        let proposer =
            known.member(entry.proposer).ok_or(ProposalError::UnknownProposer(entry.proposer))?;
        let key = PublicKey::Ed25519(proposer.certificate.vote_key);
        if verify(&key, &entry.proposal(self.member.sim.chain), &entry.signature) {
            return Ok(());
        }
        let (index, by) = (entry.index, entry.proposer);
        self.member.log(format!("rejects entry {index}: not signed by the sentinel of n{by}"));
        self.member.sim.adversary.count_refused_entry();
        Err(ProposalError::BadSignature { index, proposer: by })
    }
}

/// Proposes blocks to Raft in order, in this node's current leadership term.
async fn propose(
    member: Arc<Member>,
    raft: RaftNode<Rt>,
    mut proposals: UnboundedReceiver<Proposal>,
) {
    while let Some(proposal) = proposals.recv().await {
        if !member.is_alive() {
            return;
        }
        let Proposal { height, header, bytes } = proposal;
        let term = member.leading_term.load(Ordering::Acquire);
        let proposal = kanjo_consensus::entry::Proposal { header, bytes };
        if let Err(error) = raft.propose(term, height, proposal).await {
            member.log(format!("height {height} was not proposed: {error}"));
            let _ = member.inboxes.finality.send(Event::Role { term: None });
        }
    }
}

/// Tracks the term in which this node leads, and notifies the finality task of changes.
async fn watch_role(member: Arc<Member>, raft: RaftNode<Rt>) {
    let mut state = raft.subscribe();
    loop {
        let (leads, term, stopped) = {
            let state = state.borrow_and_update();
            (state.role == Role::Leader, state.term, state.stopped.clone())
        };
        if !member.is_alive() {
            return;
        }
        if let Some(reason) = stopped {
            return member.end(ExitReason::Crashed(format!("Raft stopped: {reason}")));
        }
        let leading = if leads { term } else { 0 };
        let before = member.leading_term.swap(leading, Ordering::AcqRel);
        if before != leading {
            member.log(if leads { format!("leads term {term}") } else { "follows".to_owned() });
            if before != 0 {
                let _ = member.inboxes.finality.send(Event::Role { term: None });
            }
            if leads {
                let _ = member.inboxes.finality.send(Event::Role { term: Some(term) });
            }
        }
        if state.changed().await.is_err() {
            return;
        }
    }
}

/// Returns whether the given bug is injected in this run.
pub(super) fn has_bug(member: &Member, bug: InjectedBug) -> bool {
    member.sim.injected_bug == Some(bug)
}
