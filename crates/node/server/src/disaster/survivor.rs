//! The survivor's side of a recovery: computes the plan from its logs, and appends the signed one.

use crate::disaster::plan::PLAN_VERSION;
use crate::disaster::{DisasterError, DisasterPlan, storage};
use crate::member::{self, MemberError};
use kanjo_consensus::entry::{Content, Entry};
use kanjo_consensus::log::{begin_term, reset_voters};
use kanjo_consensus::traits::CommittedEntry;
use kanjo_consensus::types::Voters;
use kanjo_integrity::client::Signer;
use kanjo_integrity::rules::ProposalRequest;
use kanjo_ledger::ops::governance::membership::NoticeError;
use kanjo_node_data::audit::{Auditor, Finding, Progress, compare};
use kanjo_node_data::clock::{Clock as _, SystemClock};
use kanjo_node_data::persist::blocks::MemberLogs;
use kanjo_node_data::persist::read_only::{ReadOnlyDisk, is_running};
use kanjo_node_data::persist::snapshot::SnapshotFiles;
use kanjo_node_data::persist::watermark::WatermarkFile;
use kanjo_node_data::persist::{data, timelines};
use kanjo_proof::SignedHeader;
use kanjo_replica::finality::assign_header;
use kanjo_replica::recovery::Watermark;
use kanjo_store::BlockRef;
use kanjo_store::disk::{Disk, RealDisk, create_dir_durably};
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::governors::Governors;
use kanjo_types::membership::{MemberKind, Membership, NodeCertificate, Notice};
use kanjo_types::quorum::Quorum;
use kanjo_types::stored::{Block, decode_block, encode_block};
use kanjo_types::{Certificate, Genesis, Hash, codec};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// Maximum number of empty heights that are added to pass the sentinel's highest vote. A crash can
/// lose the few entries that were voted for before they were durable.
const PADDING_MAX: u64 = 1_024;

/// The operator's parameters for a recovery.
#[derive(Debug, Clone)]
pub struct DisasterRequest {
    /// The members that replace the lost ones.
    pub admit: Vec<NodeCertificate>,
    /// The new quorum floor, if the present one is out of reach.
    pub floor: Option<Quorum>,
    /// The reason, which the ledger records.
    pub reason: String,
    /// The binary that the members will run. The plan allows it, unless the ledger does already.
    pub binary: Option<Hash>,
}

/// The locked logs of a stopped member.
struct Survivor<'a> {
    dir: &'a Path,
    genesis: Genesis,
    certificate: NodeCertificate,
    log: BlockLog,
    certificates: BlockLog,
}

/// The survivor's history from its last certificate to the recovery.
struct Continuation {
    headers: Vec<SignedHeader>,
    block: Block,
    notice: Notice,
    membership: Membership,
    number: u16,
}

/// Checks that no node runs in `dir`.
///
/// # Errors
/// Returns [`DisasterError::Running`].
pub fn check_stopped(dir: &Path) -> Result<(), DisasterError> {
    if is_running(dir) { Err(DisasterError::Running) } else { Ok(()) }
}

/// Computes the plan that continues the ledger from the stopped member in `dir`, whose sentinel is
/// `signer`. The ledger is not modified.
///
/// # Errors
/// Returns [`DisasterError`].
pub fn prepare(
    dir: &Path,
    signer: &mut dyn Signer,
    request: DisasterRequest,
    progress: &mut dyn FnMut(Progress),
) -> Result<DisasterPlan, DisasterError> {
    let survivor = Survivor::open(dir)?;
    let governors = Governors::of(&survivor.genesis);
    if governors.signers(|_| true).signed_by.len() < governors.threshold() {
        return Err(DisasterError::NoGovernors);
    }
    let next = survivor.log.next_height();
    let voted = signer.status()?.highest_vote.unwrap_or(0);
    if voted > next.saturating_add(PADDING_MAX) {
        return Err(DisasterError::SentinelAhead { voted, available: next.saturating_sub(1) });
    }
    let Continuation { headers, notice, membership, .. } =
        survivor.continue_to(voted.max(next + 1), request, progress)?;
    Ok(DisasterPlan { kanjo_recovery: PLAN_VERSION, notice, membership, headers })
}

/// Appends a signed plan to the logs of the stopped member in `dir`, whose sentinel is `signer`.
///
/// # Errors
/// Returns [`DisasterError`]. After a refusal nothing has changed, and after a storage error the
/// call can be repeated.
pub fn apply(
    dir: &Path,
    signer: &mut dyn Signer,
    plan: &DisasterPlan,
    progress: &mut dyn FnMut(Progress),
) -> Result<(), DisasterError> {
    let mut survivor = Survivor::open(dir)?;
    let [first, last] = plan.check(&survivor.genesis)?;
    plan.check_signatures(&survivor.genesis)?;
    let Notice::Recover { keep, admit, floor, reason, binary } = plan.notice.clone() else {
        return Err(DisasterError::Malformed("its notice is not a recovery"));
    };
    let named = keep.first().and_then(|number| plan.membership.member(*number));
    let named = &named.ok_or(DisasterError::Malformed("its survivor is not a member"))?.certificate;
    if *named != survivor.certificate {
        return Err(DisasterError::OtherSurvivor(named.name.clone()));
    }
    let next = survivor.certificates.next_height();
    let height = last.header.height;
    if next > height {
        let found = survivor.certificates.reader().header_hashes(height..height + 1);
        return Err(match found.is_ok_and(|found| found == [last.header.hash().0]) {
            true => DisasterError::AlreadyApplied(height),
            false => DisasterError::OtherHistory(height),
        });
    } else if next < first.header.height {
        return Err(DisasterError::OtherHistory(next));
    }
    let status = signer.status()?;
    if status.highest_vote > Some(height) {
        return Err(DisasterError::OtherHistory(height));
    }
    let computed =
        survivor.continue_to(height, DisasterRequest { admit, floor, reason, binary }, progress)?;
    let signed: Vec<_> = plan.headers.iter().filter(|it| it.header.height >= next).collect();
    let differs = |(ours, theirs): &(&SignedHeader, &&SignedHeader)| {
        (&ours.header, ours.certificate.epoch) != (&theirs.header, theirs.certificate.epoch)
    };
    if let Some((ours, _)) = computed.headers.iter().zip(&signed).find(differs) {
        return Err(DisasterError::OtherHistory(ours.header.height));
    }
    let block = Block { certificate: last.certificate.clone(), ..computed.block };
    let proposed_term = status.highest_proposal.map_or(0, |(term, _)| term);
    survivor.append_entries(signer, computed.number, proposed_term, &block)?;
    let certified = first.header.height.saturating_sub(1);
    timelines::begin(dir, certified, SystemClock.read().wall_ms).map_err(storage)?;
    survivor.accept_loss(height).map_err(storage)?;
    survivor.append_certificates(&signed)
}

/// Returns the Raft configuration in which `number` needs nobody else.
fn sole_voter(number: u16) -> Content {
    Content::Voters(Voters::new_with_defaults(vec![BTreeSet::from([u64::from(number)])], []))
}

impl<'a> Survivor<'a> {
    fn open(dir: &'a Path) -> Result<Self, DisasterError> {
        let certificate = member::read(dir)?.certificate;
        let genesis = data::load_genesis(dir).map_err(MemberError::from)?;
        if certificate.kind != MemberKind::Executor {
            return Err(DisasterError::NotExecutor);
        }
        check_stopped(dir)?;
        let chain = genesis.chain_id().0.0;
        let options = LogOptions::default();
        let open = |path: &Path| BlockLog::open(Arc::new(RealDisk), path, chain, options);
        let (log, _) = open(&data::log_path(dir)).map_err(storage)?;
        let (certificates, _) = open(&data::certificates_path(dir)).map_err(storage)?;
        Ok(Self { dir, genesis, certificate, log, certificates })
    }

    /// Returns the entry at `height`, or `None` beyond the end of the log.
    fn entry(&self, height: u64) -> Result<Option<Entry>, DisasterError> {
        let bytes = self.log.reader().read(height).map_err(storage)?;
        bytes.map(|bytes| Entry::decode(height, bytes.into())).transpose().map_err(storage)
    }

    /// Executes the log, fills it with empty heights, and records the recovery at `height`.
    fn continue_to(
        &self,
        height: u64,
        request: DisasterRequest,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Continuation, DisasterError> {
        let id = self.genesis.chain_id();
        let disk = Arc::new(ReadOnlyDisk) as Arc<dyn Disk>;
        let logs = MemberLogs::open(self.dir, &disk, id, self.log.reader()).map_err(storage)?;
        let files = SnapshotFiles::read_only(self.dir, disk, id);
        let audited = Auditor::at_last_certificate(&logs, &files, &self.genesis, progress);
        let (mut auditor, mut chain) = audited.map_err(DisasterError::Invalid)?;
        let own = auditor.membership().numbered().find(|it| it.1.certificate == self.certificate);
        let (number, _) = own.ok_or(DisasterError::NotExecutor)?;
        let governors = Governors::of(&self.genesis);
        let mut headers = Vec::new();
        let unsigned = |auditor: &Auditor| Certificate {
            epoch: auditor.membership().epoch,
            votes: Vec::new(),
        };
        for index in chain.height() + 1..height {
            let (proposer, content) = match self.entry(index)? {
                Some(entry) => (entry.proposer(), entry.into_content()),
                None => (number, Content::Blank),
            };
            // The term and the signature do not affect the header.
            let entry = CommittedEntry { index, term: 0, proposer, signature: [0; 64], content };
            let (assigned, _) = assign_header(&mut chain, &BTreeSet::new(), &governors, &entry);
            let header = assigned.header;
            let certificate = unsigned(&auditor);
            let checked = match (&entry.content, assigned.void) {
                (Content::Block(bytes), None) => {
                    let block = decode_block(bytes, id).map_err(storage)?;
                    compare("encoding", &(encode_block(&block) == *bytes), &true)
                        .and_then(|()| auditor.check_uncertified(&block))
                }
                _ => auditor.check_uncertified(&Block {
                    header: header.clone(),
                    certificate: Certificate::no_votes(),
                    entries: Vec::new(),
                    genesis_rows: Vec::new(),
                }),
            };
            checked.map_err(|it| DisasterError::Invalid(Finding { height: Some(index), ..it }))?;
            headers.push(SignedHeader { header, certificate });
        }
        let DisasterRequest { admit, floor, reason, binary } = request;
        let binary = binary.filter(|it| !auditor.membership().allows(it));
        let notice = Notice::Recover { keep: vec![number], admit, floor, reason, binary };
        let certificate = unsigned(&auditor);
        let (block, membership) = match auditor
            .record(chain.empty(number), notice.clone())
            .map_err(DisasterError::Invalid)?
        {
            Err(NoticeError::Floor(floor)) => return Err(DisasterError::Floor(floor)),
            recorded => recorded?,
        };
        headers.push(SignedHeader { header: block.header.clone(), certificate });
        Ok(Continuation { headers, block, notice, membership, number })
    }

    /// Extends the Raft log to the recovery's `block`, in a term after every one that member
    /// `number` has seen or proposed in. An interrupted attempt may have written some of it.
    fn append_entries(
        &mut self,
        signer: &mut dyn Signer,
        number: u16,
        proposed_term: u64,
        block: &Block,
    ) -> Result<(), DisasterError> {
        let height = block.header.height;
        let next = self.log.next_height();
        let is_block = |entry: &Entry| {
            let Content::Block(bytes) = entry.content() else { return false };
            decode_block(bytes, block.header.chain).is_ok_and(|it| it.header == block.header)
        };
        if self.entry(height - 1)?.is_some_and(|entry| *entry.content() != sole_voter(number)) {
            return Err(DisasterError::OtherHistory(height - 1));
        } else if self.entry(height)?.is_some_and(|entry| !is_block(&entry)) {
            return Err(DisasterError::OtherHistory(height));
        }
        let disk = Arc::new(RealDisk);
        let raft = data::raft_path(self.dir);
        create_dir_durably(&*disk, &raft).map_err(storage)?;
        let last_term = self.entry(next.saturating_sub(1))?.map_or(0, |entry| entry.term());
        let term = begin_term(disk.clone(), &raft, number, last_term.max(proposed_term));
        let term = term.map_err(storage)?;
        let mut entries = Vec::new();
        for index in next..=height {
            let content = match height - index {
                0 => Content::Block(encode_block(block).into()),
                1 => sole_voter(number),
                _ => Content::Blank,
            };
            let mut entry = Entry::proposed(term, index, content);
            let request = ProposalRequest { term, height: index, content: entry.digest() };
            for signature in signer.proposals(&[request])? {
                entry.sign(number, signature);
            }
            entries.push(entry);
        }
        let blocks = entries.iter().map(|entry| BlockRef {
            height: entry.index(),
            header_hash: entry.digest().0,
            bytes: entry.stored(),
        });
        if !entries.is_empty() {
            self.log.append(&blocks.collect::<Vec<_>>()).map_err(storage)?;
        }
        let voters = self.entry(height - 1)?.ok_or(DisasterError::OtherHistory(height - 1))?;
        reset_voters(disk, &raft, &voters).map_err(storage)
    }

    /// Marks the directory as intact, even if it is a copy: the governors have accepted the loss.
    fn accept_loss(&self, recovered_to: u64) -> std::io::Result<()> {
        let mut file = WatermarkFile::open(self.dir)?;
        let incarnations = file.stored.take().unwrap_or_default().incarnations;
        file.write(&Watermark { recovered_to, incarnations, ..Watermark::default() })
    }

    fn append_certificates(&mut self, signed: &[&SignedHeader]) -> Result<(), DisasterError> {
        let encoded: Vec<Vec<u8>> = signed.iter().map(|it| codec::to_bytes(*it)).collect();
        let blocks = signed.iter().zip(&encoded).map(|(signed, bytes)| BlockRef {
            height: signed.header.height,
            header_hash: signed.header.hash().0,
            bytes,
        });
        self.certificates.append(&blocks.collect::<Vec<_>>()).map(drop).map_err(storage)
    }
}
