//! Loads a member's state and starts its tasks, as the node's `node/member.rs` starts threads.

use super::certificate_writer::CertificateWriter;
use super::finality::{FinalityTask, Proposal};
use super::signer::Sentinel;
use super::storage::{self, DataDirectory, RetainedState};
use super::{Event, Inboxes, Member, block_verifier, sealer, sequencer};
use crate::byzantine::MemberBus;
use crate::context::{InjectedBug, NodeSettings, SimContext, Writer};
use crate::error::StartError;
use crate::fixtures;
use crate::time::{Rt, spawn};
use kanjo_consensus::entry::EntryHead;
use kanjo_consensus::log::LogParts;
use kanjo_consensus::raft::{RaftNode, RaftParts};
use kanjo_consensus::traits::ProposalError;
use kanjo_consensus::traits::{CommittedEntry, ProposalCheck, Sink};
use kanjo_limits::{ClientId, Limiter, Limits};
use kanjo_replica::control::ControlState;
use kanjo_replica::control::leadership::{SentinelSignatureCheck, watch_role};
use kanjo_replica::control::manager::Manager;
use kanjo_replica::control::signing::SentinelProposalSigner;
use kanjo_replica::control::watchdog::WatchdogTask;
use kanjo_replica::finality::{Finality, InitialState};
use kanjo_replica::pipeline::sealer::Sealer;
use kanjo_replica::pipeline::{IN_FLIGHT_BLOCKS_MAX, STAGE_QUEUE};
use kanjo_replica::storage::load::LoadedState;
use kanjo_store::faults::FaultyDisk;
use kanjo_transport::bus::BoxFuture;
use kanjo_types::Hash;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::MemberKind;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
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
    let DataDirectory { log, certificates, store, state } =
        storage::open(sim, me, disk, settings, retained)?;
    let LoadedState { storage, ledger, trees, history, membership, tip, last, .. } = state;
    let frontier = history.edge().clone();
    let history = Arc::new(RwLock::new(history));
    let mut sentinel = Sentinel::open(sim, me, disk, settings)?;
    let marks = sentinel.stored_status()?.into();
    let (finality_in, finality_out) = unbounded_channel();
    let (sequencer_in, sequencer_out) = unbounded_channel();
    let (verifier_in, verifier_out) = unbounded_channel();
    let (signer_in, signer_out) = unbounded_channel();
    let (manager_in, manager_out) = unbounded_channel();
    let (writer_in, writer_out) = unbounded_channel();
    let (batches_in, batches_out) = channel(STAGE_QUEUE);
    let (flushes_in, flushes_out) = unbounded_channel();
    let (proposals_in, proposals_out) = unbounded_channel();
    let is_certified = !last.certificate.votes.is_empty();
    let released = is_certified.then(|| last.clone());
    let next_height = released.as_ref().map_or(0, |signed| signed.header.height + 1);
    let member = Arc::new(Member {
        control: ControlState::new(me, membership.clone(), manager_in),
        timing: settings.timing,
        sim: sim.clone(),
        rng: sim.rng.fork(),
        byzantine: settings.byzantine,
        skew_ms: settings.skew_ms,
        disk: disk.clone(),
        store,
        storage,
        inboxes: Inboxes {
            finality: finality_in,
            sequencer: sequencer_in,
            verifier: verifier_in,
            signer: signer_in,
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
            transactions: tip.transactions,
        }),
        tip: Mutex::new(tip),
        pending_headers: Mutex::default(),
        caller: Limiter::new(Limits::default())
            .caller(ClientId::of_address([127, 0, 0, 1].into()), 0),
        next_release: AtomicU64::new(next_height),
        certificates: certificates.reader(),
        recent: Mutex::default(),
        raft: Mutex::default(),
        in_flight: Arc::new(tokio::sync::Semaphore::new(IN_FLIGHT_BLOCKS_MAX)),
        shedder: Default::default(),
        alive: AtomicBool::new(true),
        ended: Mutex::default(),
    });
    member.persisted_to.store(certificates.next_height(), Ordering::Release);
    member.log(format!("starts above height {:?}", next_height.checked_sub(1)));
    member.with_clock(|clock| clock.set_voters(membership.voters().count()));
    let rules = Finality::new(InitialState {
        me,
        is_witness,
        binary_hash: fixtures::BINARY_HASH,
        last,
        history: frontier,
        membership,
        governors: kanjo_types::governors::Governors::default(),
        void,
    });
    let finality = FinalityTask::new(member.clone(), proposals_in, flushes_in, rules);
    spawn(finality.run(finality_out));
    spawn(sequencer::run(member.clone(), sequencer_out, batches_in));
    spawn(sealer::run(member.clone(), batches_out));
    spawn(block_verifier::run(member.clone(), verifier_out));
    spawn(storage::write_flushes(member.clone(), flushes_out));
    spawn(storage::scrub(member.clone()));
    spawn(super::signer::run(member.clone(), sentinel, signer_out));
    spawn(
        CertificateWriter { member: member.clone(), log: certificates, entries: log.reader() }
            .run(writer_out),
    );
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
        signer: Arc::new(SentinelProposalSigner(Arc::downgrade(&member))),
        check: Arc::new(ProposalSignatureCheck { member: member.clone() }),
        sink: Arc::new(FinalitySink {
            member: member.clone(),
            permits: Arc::new(Semaphore::new(COMMITTED_MAX)),
        }),
    };
    let config = settings.timing.raft(is_witness);
    let raft = RaftNode::<Rt>::start(config.clone(), parts).await.map_err(|error| {
        member.kill();
        StartError::Raft(error.into())
    })?;
    delay_log_writes(&member, &raft);
    let vote_key = fixtures::certificate(me, settings.kind).vote_key;
    super::recovery::start(&member, &raft, vote_key, marks).map_err(|error| {
        member.kill();
        StartError::Log(error)
    })?;
    *member.raft.lock() = Some(raft.clone());
    spawn(propose(member.clone(), raft.clone(), proposals_out));
    spawn(watch_role(member.clone(), raft.clone()));
    let never_steps_down = has_bug(&member, InjectedBug::NoStepDown);
    let quorum_timeout =
        if never_steps_down { Duration::from_secs(3_600) } else { config.quorum_timeout() };
    spawn(WatchdogTask { host: member.clone(), raft: raft.clone(), quorum_timeout }.run());
    spawn(Manager::new(member.clone(), raft, settings.timing.timeouts()).run(manager_out));
    spawn(super::host::discover_membership(member.clone()));
    sim.net.join(member.clone());
    if let Some(crime) = settings.byzantine {
        spawn(crate::byzantine::run(member.clone(), crime));
    }
    Ok(member)
}

/// Gives the log's writer the latency and the hangs of the member's disk.
fn delay_log_writes(member: &Arc<Member>, raft: &RaftNode<Rt>) {
    let member = member.clone();
    raft.log().delay_writes(move || {
        let member = member.clone();
        Box::pin(async move { member.await_disk(Writer::Log).await })
    });
}

/// Passes committed entries to the finality task, with backpressure from execution.
struct FinalitySink {
    member: Arc<Member>,
    permits: Arc<Semaphore>,
}

impl Sink for FinalitySink {
    fn committed(&self, entry: CommittedEntry) -> BoxFuture<'static, ()> {
        let member = self.member.clone();
        let permits = self.permits.clone();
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

/// The production check, with a count of its refusals and the `trust-wall-clock` bug.
struct ProposalSignatureCheck {
    member: Arc<Member>,
}

impl ProposalCheck for ProposalSignatureCheck {
    fn accepts_time(&self, time_ms: u64, is_committed: bool) -> bool {
        has_bug(&self.member, InjectedBug::TrustWallClock)
            || SentinelSignatureCheck(Arc::downgrade(&self.member))
                .accepts_time(time_ms, is_committed)
    }

    fn check(&self, from: u16, entry: &EntryHead) -> Result<(), ProposalError> {
        let checked = SentinelSignatureCheck(Arc::downgrade(&self.member)).check(from, entry);
        if let Err(error @ ProposalError::BadSignature { .. }) = &checked {
            self.member.log(format!("rejects an entry: {error}"));
            self.member.sim.adversary.count_refused_entry();
        }
        checked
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

/// Returns whether the given bug is injected in this run.
pub(super) fn has_bug(member: &Member, bug: InjectedBug) -> bool {
    member.sim.injected_bug == Some(bug)
}
