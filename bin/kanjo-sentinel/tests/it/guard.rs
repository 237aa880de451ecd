//! Randomised fault injection for the guard: arbitrary requests, crashes at any write, disk errors
//! and restored old copies must never produce conflicting signatures.

use crate::common;
use crate::common::{certificate, chain, hash};
use ed25519_zebra::{SigningKey, VerificationKeyBytes};
use kanjo_integrity::attestor::software::{UNSYNCED_MAX, UnsyncedCounter};
use kanjo_integrity::double_sign_guard::GuardError;
use kanjo_integrity::{
    LocalParts, LocalSigner, ProposalRequest, Refusal, Signer, SignerError, VoteRequest,
};
use kanjo_store::disk::Disk;
use kanjo_store::faults::{Fault, FaultyDisk, SeededRng};
use kanjo_store::slots::SlotFile;
use kanjo_types::Hash;
use kanjo_types::block::{integrity_answer, vote_digest};
use kanjo_types::signature::verify;
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::Path;
use std::sync::Arc;

const GUARD: &str = "sentinel/guard";
const COUNTER: &str = "attestor/counter";
const UNSYNCED_COUNTER: &str = "attestor/counter.unsynced";
const SEED: [u8; 32] = [7; 32];

fn vote_key() -> [u8; 32] {
    VerificationKeyBytes::from(&SigningKey::from(SEED)).into()
}

fn open(
    disk: &FaultyDisk,
    counter_sync_heights: u64,
) -> Result<LocalSigner, Box<dyn std::error::Error>> {
    open_with(disk, counter_sync_heights, false)
}

/// Opens a signer. With `unsynced`, every batch also increments the counter without a sync.
fn open_with(
    disk: &FaultyDisk,
    counter_sync_heights: u64,
    unsynced: bool,
) -> Result<LocalSigner, Box<dyn std::error::Error>> {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let slot = |path: &str| SlotFile::open(shared.clone(), Path::new(path));
    let (guard, record) = slot(GUARD)?;
    let (counter, count) = slot(COUNTER)?;
    let unsynced = unsynced.then(|| UnsyncedCounter::open(disk, Path::new(UNSYNCED_COUNTER)));
    let parts = LocalParts {
        unsynced: unsynced.transpose()?,
        vote_seed: SEED,
        attestor_seed: [8; 32],
        guard: (Box::new(guard), record),
        counter: (Box::new(counter), count),
        counter_sync_heights: NonZeroU64::new(counter_sync_heights).unwrap(),
    };
    let certificate = certificate(vote_key(), [3; 32]);
    Ok(LocalSigner::open(parts, chain(), &certificate, hash(1))?)
}

/// Records every signature that the sentinel released, and detects conflicts.
#[derive(Default)]
struct SignatureLog {
    votes: BTreeMap<u64, (u64, Hash)>,
    proposals: BTreeMap<(u64, u64), Hash>,
    contradiction: Option<String>,
    signed: u64,
    old_copies_refused: u64,
    /// Number of starts refused because the attestor's counter was too far behind.
    attestor_rollbacks: u64,
    refused: u64,
}

impl SignatureLog {
    fn record_vote(&mut self, request: &VoteRequest) {
        let VoteRequest { epoch, height, header, .. } = *request;
        let first = *self.votes.entry(height).or_insert((epoch, header));
        if first != (epoch, header) {
            self.contradiction = Some(format!("two votes at height {height}"));
        }
        self.signed += 1;
    }

    fn record_proposal(&mut self, request: &ProposalRequest) {
        let ProposalRequest { term, height, content } = *request;
        if *self.proposals.entry((term, height)).or_insert(content) != content {
            self.contradiction = Some(format!("two proposals at term {term}, height {height}"));
        }
        self.signed += 1;
    }
}

/// The parameters of a run.
#[derive(Clone, Copy)]
struct Scenario {
    counter_sync_heights: u64,
    /// Whether every batch increments the counter without a sync.
    unsynced: bool,
    /// Whether an attacker copies the guard's file and restores the copies.
    restores_copies: bool,
    /// Whether power failures occur. Process kills occur in every scenario.
    power_cuts: bool,
}

/// One run: a sentinel, a node that sends arbitrary requests, a crashing machine, and an attacker
/// who restores old copies of the guard's file but cannot touch the attestor's.
struct Run {
    rng: SeededRng,
    disk: FaultyDisk,
    signer: Option<LocalSigner>,
    scenario: Scenario,
    copies: Vec<Vec<u8>>,
    log: SignatureLog,
}

impl Run {
    fn new(seed: u64, scenario: Scenario) -> Self {
        let disk = FaultyDisk::new(seed);
        let signer =
            Some(open_with(&disk, scenario.counter_sync_heights, scenario.unsynced).unwrap());
        let (rng, copies, log) = (SeededRng::new(seed), Vec::new(), SignatureLog::default());
        Self { rng, disk, signer, scenario, copies, log }
    }

    fn crash(&mut self) {
        let seed = self.rng.next_u64();
        self.disk =
            if self.scenario.power_cuts { self.disk.crash(seed) } else { self.disk.kill_process() };
    }

    fn votes(&mut self) {
        let highest = self.log.votes.keys().last().copied().unwrap_or(0);
        let start = highest.saturating_sub(self.rng.below(6)) + self.rng.below(4);
        let count = 1 + self.rng.below(4);
        let salt = self.rng.below(2);
        let requests: Vec<VoteRequest> = (start..start + count)
            .map(|height| VoteRequest {
                epoch: height / 50,
                height,
                header: hash(height * 10 + salt),
                challenge: hash(height),
            })
            .collect();
        let Some(signer) = &mut self.signer else { return };
        match signer.votes(0, &requests) {
            Ok(votes) => {
                for (vote, request) in votes.iter().zip(&requests) {
                    let VoteRequest { epoch, height, header, challenge } = request;
                    let certificate = certificate(vote_key(), [3; 32]).hash(chain());
                    let answer = integrity_answer(&hash(1), &certificate, challenge, header);
                    assert_eq!(vote.answer, answer);
                    let digest = vote_digest(*epoch, *height, header, &answer);
                    let key = kanjo_types::PublicKey::Ed25519(vote_key());
                    assert!(verify(&key, &digest, &vote.signature));
                    self.log.record_vote(request);
                }
            }
            Err(error) => self.failed(&error),
        }
    }

    fn proposals(&mut self) {
        let (term, height) = self.log.proposals.keys().last().copied().unwrap_or((1, 0));
        let term = (term + self.rng.below(3)).saturating_sub(1);
        let start = height.saturating_sub(self.rng.below(4)) + self.rng.below(3);
        let salt = self.rng.below(2);
        let requests: Vec<ProposalRequest> = (start..=start + self.rng.below(3))
            .map(|height| ProposalRequest { term, height, content: hash(height * 10 + salt) })
            .collect();
        let Some(signer) = &mut self.signer else { return };
        match signer.proposals(&requests) {
            Ok(signatures) => {
                assert_eq!(signatures.len(), requests.len());
                requests.iter().for_each(|request| self.log.record_proposal(request));
            }
            Err(error) => self.failed(&error),
        }
    }

    fn failed(&mut self, error: &SignerError) {
        match error {
            SignerError::Refused(Refusal::Stopped(_)) | SignerError::Guard(_) => {}
            SignerError::Refused(_) => self.log.refused += 1,
            other => panic!("{other}"),
        }
    }

    /// Restarts after a power failure, kill or clean stop, sometimes with an old copy restored.
    fn restart(&mut self) {
        let kind = self.rng.below(3);
        match (kind, self.signer.take()) {
            (0, Some(signer)) => drop(signer.close()),
            (_, signer) => drop(signer),
        }
        if kind == 1 {
            self.disk = self.disk.kill_process();
        } else {
            self.crash();
        }
        let true_content = self.disk.get(Path::new(GUARD)).unwrap();
        let old = self.rng.below(self.copies.len() as u64 * 2 + 1) as usize;
        if let Some(old) = self.copies.get(old) {
            self.disk.put(Path::new(GUARD), old).unwrap();
        }
        for _ in 0..4 {
            if self.rng.below(4) == 0 && self.scenario.power_cuts {
                self.disk.crash_after(1 + self.rng.below(12));
            }
            let Scenario { counter_sync_heights, unsynced, .. } = self.scenario;
            match open_with(&self.disk, counter_sync_heights, unsynced) {
                Ok(signer) => {
                    self.signer = Some(signer);
                    return;
                }
                Err(why) if why.to_string().contains("old copy") => {
                    self.log.old_copies_refused += 1;
                    self.disk = self.disk.kill_process();
                    self.disk.put(Path::new(GUARD), &true_content).unwrap();
                }
                Err(why) => {
                    self.log.attestor_rollbacks +=
                        u64::from(why.to_string().contains("rolled back"));
                    self.crash();
                }
            }
        }
        // Every attempt failed. A later step starts the sentinel again.
        self.crash();
    }

    fn step(&mut self) {
        match self.rng.below(20) {
            0..8 => self.votes(),
            8..13 => self.proposals(),
            // No copy can be taken while the disk has no power.
            13 if !self.scenario.restores_copies => self.votes(),
            13 => self.copies.extend(self.disk.get(Path::new(GUARD))),
            14 if !self.scenario.power_cuts => self.votes(),
            14 => self.disk.crash_after(1 + self.rng.below(6)),
            15 => self.disk.inject(Fault::FailSync, self.rng.below(4)),
            16 => self.disk.inject(Fault::FailWrite, self.rng.below(4)),
            _ => self.restart(),
        }
    }
}

fn run(seed: u64, counter_sync_heights: u64, restores_copies: bool) -> SignatureLog {
    run_scenario(
        seed,
        Scenario { counter_sync_heights, unsynced: false, restores_copies, power_cuts: true },
    )
}

fn run_scenario(seed: u64, scenario: Scenario) -> SignatureLog {
    let mut run = Run::new(seed, scenario);
    for _ in 0..120 {
        run.step();
    }
    run.log
}

#[test]
fn no_order_of_requests_crashes_and_old_copies_yields_two_signatures() {
    let (mut signed, mut refused, mut old_copies) = (0, 0, 0);
    for seed in 0..400 {
        let log = run(seed, 1, true);
        assert_eq!(log.contradiction, None, "seed {seed}");
        signed += log.signed;
        refused += log.refused;
        old_copies += log.old_copies_refused;
    }
    // Guard against vacuous runs.
    assert!(
        signed > 10_000 && refused > 1_000 && old_copies > 500,
        "{signed} {refused} {old_copies}"
    );
}

#[test]
fn crashes_alone_never_cause_a_double_sign() {
    for seed in 0..300 {
        let log = run(seed, 1 + seed % 9, false);
        assert_eq!(log.contradiction, None, "seed {seed}");
        assert_eq!(log.old_copies_refused, 0, "seed {seed}: a crash was mistaken for a rollback");
    }
}

/// Demonstrates the rollback window described in `docs/concepts/integrity.md`, and that these runs
/// can find a double signature.
#[test]
fn with_infrequent_increments_an_old_copy_can_cause_a_double_sign() {
    assert!((0..400).any(|seed| run(seed, 1_000, true).contradiction.is_some()));
}

/// Unsynced increments suffice against an attacker who kills the sentinel and restores a copy.
#[test]
fn unsynced_increments_detect_old_copies_without_power_failures() {
    let (mut signed, mut old_copies) = (0, 0);
    for seed in 0..400 {
        let scenario = Scenario {
            counter_sync_heights: 1_000,
            unsynced: true,
            restores_copies: true,
            power_cuts: false,
        };
        let log = run_scenario(seed, scenario);
        assert_eq!(log.contradiction, None, "seed {seed}");
        assert_eq!(log.attestor_rollbacks, 0, "seed {seed}");
        signed += log.signed;
        old_copies += log.old_copies_refused;
    }
    assert!(signed > 10_000 && old_copies > 500, "{signed} {old_copies}");
}

/// Increments lost in a power failure must not be mistaken for a rollback of guard or attestor.
#[test]
fn losing_unsynced_increments_is_not_mistaken_for_a_rollback() {
    let mut signed = 0;
    for seed in 0..400 {
        let counter_sync_heights = 1 + seed % 90;
        let scenario = Scenario {
            counter_sync_heights,
            unsynced: true,
            restores_copies: false,
            power_cuts: true,
        };
        let log = run_scenario(seed, scenario);
        assert_eq!(log.contradiction, None, "seed {seed}");
        assert_eq!((log.old_copies_refused, log.attestor_rollbacks), (0, 0), "seed {seed}");
        signed += log.signed;
    }
    assert!(signed > 10_000, "{signed}");
}

/// The remaining window from `docs/concepts/integrity.md`: a power failure, followed by restoring a
/// copy taken since the last synced increment.
#[test]
fn after_a_power_cut_a_copy_younger_than_the_last_sync_goes_unnoticed() {
    let scenario = Scenario {
        counter_sync_heights: 1_000,
        unsynced: true,
        restores_copies: true,
        power_cuts: true,
    };
    assert!((0..400).any(|seed| run_scenario(seed, scenario).contradiction.is_some()));
}

#[test]
fn unsynced_increments_are_bounded_and_need_no_fsync() {
    let disk = FaultyDisk::new(1);
    let mut signer = open_with(&disk, 1_000_000, true).unwrap();
    let mut syncs = 0;
    for height in 1..=2 * UNSYNCED_MAX + 2 {
        let before = disk.changes();
        signer.votes(0, &[vote(height, height)]).unwrap();
        match disk.changes() - before {
            // The guard's write and sync, plus the counter's write.
            3 => {}
            4 => syncs += 1,
            other => panic!("{other} changes"),
        }
    }
    assert_eq!(syncs, 2);
    drop(signer);
    // Lose all unsynced increments, which leaves the record ahead of the counter.
    let disk = disk.crash(7);
    let _ = disk.remove(Path::new(UNSYNCED_COUNTER));
    let mut signer = open_with(&disk, 1_000_000, true).unwrap();
    signer.votes(0, &[vote(2 * UNSYNCED_MAX + 3, 1)]).unwrap();
}

fn vote(height: u64, salt: u64) -> VoteRequest {
    common::vote(height, salt)
}

#[test]
fn each_copy_of_an_earlier_record_is_refused_after_a_clean_stop() {
    let disk = FaultyDisk::new(1);
    let mut copies = Vec::new();
    for height in 1..5 {
        // With 1,000 heights per increment, only the clean stop closes the window.
        let mut signer = open(&disk, 1_000).unwrap();
        copies.push(disk.get(Path::new(GUARD)).unwrap());
        signer.votes(0, &[vote(height, height)]).unwrap();
        copies.push(disk.get(Path::new(GUARD)).unwrap());
        signer.close().unwrap();
    }
    for copy in copies {
        let disk = disk.snapshot();
        disk.put(Path::new(GUARD), &copy).unwrap();
        let refused = open(&disk, 1_000).map(drop).expect_err("must refuse").to_string();
        assert!(refused.contains("restored from an old copy"), "{refused}");
    }
    open(&disk, 1_000).unwrap();
}

/// A known limitation: a rollback that includes the software attestor's file is not detected.
#[test]
fn the_software_attestor_restored_with_its_guard_is_not_noticed() {
    let disk = FaultyDisk::new(1);
    let mut signer = open(&disk, 1).unwrap();
    let old = disk.snapshot();
    signer.votes(0, &[vote(1, 1)]).unwrap();
    drop(signer);
    let mut signer = open(&old, 1).unwrap();
    signer.votes(0, &[vote(1, 2)]).unwrap();
}

#[test]
fn a_rolled_back_attestor_and_a_missing_guard_are_refused() {
    let disk = FaultyDisk::new(1);
    drop(open(&disk, 1).unwrap());
    let early = disk.get(Path::new(COUNTER)).unwrap();
    let mut signer = open(&disk, 1).unwrap();
    signer.votes(0, &[vote(1, 1)]).unwrap();
    drop(signer);
    let other = disk.snapshot();
    other.put(Path::new(COUNTER), &early).unwrap();
    let refused = open(&other, 1).map(drop).expect_err("must refuse").to_string();
    assert!(refused.contains("rolled back or replaced"), "{refused}");
    let other = disk.snapshot();
    other.remove(Path::new(GUARD)).unwrap();
    let refused = open(&other, 1).map(drop).expect_err("must refuse").to_string();
    assert_eq!(refused, GuardError::Missing.to_string());
}

#[test]
fn a_batch_is_one_write_and_all_or_nothing() {
    let disk = FaultyDisk::new(1);
    let mut signer = open(&disk, 1).unwrap();
    let before = disk.changes();
    let batch: Vec<VoteRequest> = (1..=64).map(|height| vote(height, height)).collect();
    signer.votes(0, &batch).unwrap();
    // One write and one sync each for the guard and the counter.
    assert_eq!(disk.changes() - before, 4);
    let before = disk.changes();
    assert_eq!(signer.votes(0, &batch).unwrap().len(), 64);
    assert_eq!(disk.changes(), before, "a repeated request writes nothing");

    let mixed = [vote(65, 65), vote(64, 1)];
    let refused = signer.votes(0, &mixed).unwrap_err();
    let SignerError::Refused(Refusal::ConflictingVote { height: 64, .. }) = refused else {
        panic!("{refused}");
    };
    assert_eq!(signer.status().unwrap().highest_vote, Some(64), "nothing was recorded");
    let long: Vec<VoteRequest> = (65..=129).map(|height| vote(height, height)).collect();
    let refused = signer.votes(0, &long).unwrap_err();
    assert!(matches!(refused, SignerError::Refused(Refusal::BatchTooLarge { max: 64, found: 65 })));
}

#[test]
fn after_a_failed_write_nothing_is_signed_until_it_is_opened_again() {
    let disk = FaultyDisk::new(1);
    let mut signer = open(&disk, 1).unwrap();
    disk.inject(Fault::FailSync, 0);
    assert!(matches!(signer.votes(0, &[vote(1, 1)]), Err(SignerError::Guard(_))));
    let refused = signer.votes(0, &[vote(2, 2)]).unwrap_err();
    assert!(matches!(refused, SignerError::Refused(Refusal::Stopped(_))), "{refused}");
    assert!(signer.status().unwrap().stopped.is_some());
    drop(signer);
    let disk = disk.kill_process();
    open(&disk, 1).unwrap().votes(0, &[vote(2, 2)]).unwrap();
}
