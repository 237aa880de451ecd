//! Tests the TPM client and the tpm2 attestor against swtpm in socket mode.

use crate::common::{certificate, chain, hash, vote};
use kanjo_integrity::attestor::tpm2::{COUNTER_INDEX, Tpm2Attestor};
use kanjo_integrity::attestor::{Attestation, Attestor, AttestorKind, qualifying, session_hash};
use kanjo_integrity::directory::{self, AttestorSettings, DirectoryError, OpenSentinel, Settings};
use kanjo_integrity::double_sign_guard::GuardError;
use kanjo_integrity::evidence::{self, EvidenceError, TrustAnchor};
use kanjo_integrity::rules::Refusal;
use kanjo_integrity::signing::NodeIdentity;
use kanjo_integrity::tpm::command;
use kanjo_integrity::tpm::{Address, Quote, QuoteError, Tpm, TpmError, Transport, verify_quote};
use kanjo_store::slots::SlotError;
use kanjo_testing::{Swtpm, copy_dir};
use std::fs;
use std::num::NonZeroU64;
use std::path::Path;
use std::time::{Duration, Instant};

/// PCR 7 and the debug PCR 16, which can be extended without affecting boot measurements.
const REGISTERS: u32 = 1 << 16 | 1 << 7;

fn quote(attestor: &mut Tpm2Attestor, key: &[u8; 32], nonce: &[u8]) -> Quote {
    match attestor.attest(&qualifying(&session_hash(key), nonce)).unwrap() {
        Attestation::Tpm2(quote) => quote,
        Attestation::Software { .. } => panic!("not a quote"),
    }
}

#[test]
fn a_quote_verifies_only_with_its_nonce_key_and_pcrs() {
    let state = tempfile::tempdir().unwrap();
    let swtpm = Swtpm::start(state.path()).unwrap();
    let mut attestor = Tpm2Attestor::open(&address(&swtpm), COUNTER_INDEX, REGISTERS).unwrap();
    assert_eq!(attestor.kind(), AttestorKind::Tpm2);
    let (key, pcrs) = (attestor.attestation_key(), attestor.pcrs().unwrap());
    assert_eq!(pcrs.keys().copied().collect::<Vec<_>>(), [7, 16]);
    let (session, other) = (session_hash(&[1; 32]), session_hash(&[2; 32]));
    let first = quote(&mut attestor, &[1; 32], b"nonce one");
    let check = |quote: &Quote, bound, pcrs: &_| verify_quote(quote, &bound, pcrs, &key);

    assert_eq!(check(&first, qualifying(&session, b"nonce one"), &pcrs), Ok(()));
    let wrong = Err(QuoteError::Qualifying);
    assert_eq!(check(&first, qualifying(&session, b"nonce two"), &pcrs), wrong, "replayed");
    assert_eq!(check(&first, qualifying(&other, b"nonce one"), &pcrs), wrong, "other session key");

    let mut altered = pcrs.clone();
    altered.insert(16, hash(9));
    let bound = qualifying(&session, b"nonce one");
    assert_eq!(check(&first, bound, &altered), Err(QuoteError::Values));
    altered.remove(&16);
    assert!(matches!(check(&first, bound, &altered), Err(QuoteError::Registers { .. })));
    for offset in 0..first.attest.len() {
        let mut changed = first.clone();
        changed.attest[offset] ^= 1;
        assert!(check(&changed, bound, &pcrs).is_err(), "byte {offset}");
    }
    let mut changed = first.clone();
    changed.s[31] ^= 1;
    assert_eq!(check(&changed, bound, &pcrs), Err(QuoteError::Signature));
}

#[test]
fn a_quote_shows_that_a_register_was_extended() {
    let state = tempfile::tempdir().unwrap();
    let swtpm = Swtpm::start(state.path()).unwrap();
    let before = {
        let mut attestor = Tpm2Attestor::open(&address(&swtpm), COUNTER_INDEX, REGISTERS).unwrap();
        attestor.pcrs().unwrap()
    };
    // swtpm serves one connection at a time.
    let mut tpm = Tpm::open(&address(&swtpm)).unwrap();
    tpm.extend(16, &hash(1)).unwrap();
    drop(tpm);
    let mut attestor = Tpm2Attestor::open(&address(&swtpm), COUNTER_INDEX, REGISTERS).unwrap();
    let after = attestor.pcrs().unwrap();
    assert_ne!(before[&16], after[&16]);
    assert_eq!(before[&7], after[&7]);
    let key = attestor.attestation_key();
    let quote = quote(&mut attestor, &[1; 32], b"nonce one");
    let bound = qualifying(&session_hash(&[1; 32]), b"nonce one");
    assert_eq!(verify_quote(&quote, &bound, &after, &key), Ok(()));
    assert_eq!(verify_quote(&quote, &bound, &before, &key), Err(QuoteError::Values));
}

#[test]
fn all_registers_are_read_although_a_tpm_gives_eight_at_a_time() {
    let state = tempfile::tempdir().unwrap();
    let swtpm = Swtpm::start(state.path()).unwrap();
    let mut tpm = Tpm::open(&address(&swtpm)).unwrap();
    let all = tpm.pcrs(0x00ff_ffff).unwrap();
    assert_eq!(all.len(), 24);
    let (handle, key) = tpm.attestation_key().unwrap();
    assert_eq!(tpm.read_public(handle).unwrap(), key);
    let bound = qualifying(&session_hash(&[1; 32]), b"nonce one");
    let quote = tpm.quote(handle, &bound, 0x00ff_ffff).unwrap();
    assert_eq!(verify_quote(&quote, &bound, &all, &key), Ok(()));
    tpm.flush(handle).unwrap();
    assert!(tpm.quote(handle, &bound, 1).is_err(), "unloaded");
}

#[test]
fn the_counter_and_key_survive_a_tpm_restart() {
    let state = tempfile::tempdir().unwrap();
    let mut last = 0;
    let mut key = None;
    for _ in 0..3 {
        // Each round starts a new TPM process on the same state and kills it at the end.
        let swtpm = Swtpm::start(state.path()).unwrap();
        let mut attestor = Tpm2Attestor::open(&address(&swtpm), COUNTER_INDEX, REGISTERS).unwrap();
        let count = attestor.count().unwrap();
        assert!(count >= last, "{count} after {last}");
        if last > 0 {
            assert_eq!(count, last, "nothing was lost");
        }
        for step in 1..=3 {
            assert_eq!(attestor.advance().unwrap(), count + step);
        }
        assert_eq!(attestor.count().unwrap(), count + 3);
        last = count + 3;
        assert_eq!(*key.get_or_insert(attestor.attestation_key()), attestor.attestation_key());
    }
}

#[test]
fn an_index_that_is_no_counter_is_refused() {
    let state = tempfile::tempdir().unwrap();
    let swtpm = Swtpm::start(state.path()).unwrap();
    let mut tpm = Tpm::open(&address(&swtpm)).unwrap();
    let missing = tpm.read_counter(COUNTER_INDEX);
    assert!(matches!(missing, Err(TpmError::Refused { command: "NV_Read", .. })), "{missing:?}");
    drop(tpm);
    // Define an ordinary 8-byte NV index in the counter's place.
    let counter = command::nv_define_counter(COUNTER_INDEX);
    let attributes = command::COUNTER_ATTRIBUTES.to_be_bytes();
    let offset = counter.windows(4).position(|bytes| bytes == attributes).unwrap();
    let mut ordinary = counter;
    ordinary[offset..offset + 4].copy_from_slice(&0x0206_0006u32.to_be_bytes());
    let mut transport = address(&swtpm).connect().unwrap();
    assert_eq!(transport.transact(&ordinary).unwrap()[6..10], [0; 4]);
    drop(transport);
    let mut tpm = Tpm::open(&address(&swtpm)).unwrap();
    let refused = tpm.open_counter(COUNTER_INDEX);
    assert!(matches!(refused, Err(TpmError::NotACounter { index: COUNTER_INDEX })), "{refused:?}");
}

fn address(swtpm: &Swtpm) -> Address {
    swtpm.address.parse().unwrap()
}

fn settings(swtpm: &Swtpm) -> Settings {
    Settings {
        attestor: AttestorSettings::Tpm2 {
            tpm: swtpm.address.clone(),
            counter_index: COUNTER_INDEX,
            registers: REGISTERS,
        },
        counter_sync_heights: NonZeroU64::MIN,
    }
}

/// Opens a directory, retrying while it is locked. Child processes of other tests inherit open
/// files, including locks, between fork and exec, so a lock can briefly outlive its owner.
fn open(dir: &Path, tpm: Option<&str>) -> Result<OpenSentinel, DirectoryError> {
    let give_up_at = Instant::now() + Duration::from_secs(10);
    loop {
        match directory::open(dir, tpm) {
            Err(DirectoryError::Slot(SlotError::Locked { .. })) if Instant::now() < give_up_at => {
                std::thread::sleep(Duration::from_millis(5));
            }
            other => return other,
        }
    }
}

#[test]
fn a_guard_restored_from_an_old_copy_is_refused_by_the_tpm() {
    let (state, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (dir, copy) = (home.path().join("sentinel"), home.path().join("copy"));
    let swtpm = Swtpm::start(state.path()).unwrap();
    let info = directory::init(&dir, &settings(&swtpm)).unwrap();
    let node = NodeIdentity { chain: chain(), certificate: hash(1), measurement: hash(2) };

    let mut opened = open(&dir, None).unwrap();
    opened.signing.bind_node(chain(), &certificate(info.vote_key, [3; 32])).unwrap();
    opened.signing.votes(&node, 0, &[vote(1, 1)]).unwrap();
    copy_dir(&dir, &copy);
    opened.signing.votes(&node, 0, &[vote(2, 2)]).unwrap();
    // Simulate a crash by dropping without a clean stop.
    drop(opened);

    fs::remove_dir_all(&dir).unwrap();
    copy_dir(&copy, &dir);
    let refused = open(&dir, None).map(drop).expect_err("must refuse");
    let DirectoryError::Guard(GuardError::RestoredFromOldCopy { record, attestor }) = refused
    else {
        panic!("{refused}");
    };
    assert_eq!(record + 1, attestor);
}

#[test]
fn a_busy_ledger_does_not_wear_the_counter_but_a_start_and_a_stop_advance_it() {
    let (state, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (dir, swtpm) = (home.path().join("sentinel"), Swtpm::start(state.path()).unwrap());
    let counter_sync_heights = NonZeroU64::new(2).unwrap();
    directory::init(&dir, &Settings { counter_sync_heights, ..settings(&swtpm) }).unwrap();
    let node = NodeIdentity { chain: chain(), certificate: hash(1), measurement: hash(2) };
    let count = || Tpm::open(&address(&swtpm)).unwrap().read_counter(COUNTER_INDEX).unwrap();
    let (before, mut opened) = (count(), open(&dir, None).unwrap());
    for height in 1..=20 {
        opened.signing.votes(&node, 0, &[vote(height, 1)]).unwrap();
    }
    opened.signing.close().unwrap();
    assert_eq!(count(), before + 2);
}

/// A TPM that answers `TPM_RC_NV_RATE` to its first increments.
struct Throttled(Box<dyn Transport>, std::ops::Range<u32>);

impl Transport for Throttled {
    fn transact(&mut self, command: &[u8]) -> Result<Vec<u8>, TpmError> {
        const NV_INCREMENT: [u8; 4] = [0, 0, 1, 0x34];
        match command[6..10] == NV_INCREMENT && self.1.next().is_some() {
            true => Ok(hex::decode("80010000000a00000920").unwrap()),
            false => self.0.transact(command),
        }
    }
}

#[test]
fn a_write_waits_while_the_tpm_protects_its_flash() {
    let state = tempfile::tempdir().unwrap();
    let swtpm = Swtpm::start(state.path()).unwrap();
    let mut attestor = Tpm2Attestor::open(&address(&swtpm), COUNTER_INDEX, REGISTERS).unwrap();
    let before = attestor.count().unwrap();
    drop(attestor);
    let throttled = Throttled(address(&swtpm).connect().unwrap(), 0..7);
    let mut tpm = Tpm::start(Box::new(throttled)).unwrap();
    assert_eq!(tpm.increment(COUNTER_INDEX).unwrap(), before + 1);
}

#[test]
fn a_sentinel_with_a_tpm_signs_restarts_and_gives_evidence() {
    let (state, home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dir = home.path().join("sentinel");
    let swtpm = Swtpm::start(state.path()).unwrap();
    let info = directory::init(&dir, &settings(&swtpm)).unwrap();
    let node = NodeIdentity { chain: chain(), certificate: hash(1), measurement: hash(2) };
    let first = {
        let mut opened = open(&dir, None).unwrap();
        opened.signing.votes(&node, 0, &[vote(1, 1)]).unwrap()
    };
    // Power-cycle the TPM after killing the sentinel.
    drop(swtpm);
    let swtpm = Swtpm::start(state.path()).unwrap();
    let mut opened = open(&dir, Some(&swtpm.address)).unwrap();
    assert_eq!(opened.signing.votes(&node, 0, &[vote(1, 1)]).unwrap(), first);
    let refused = opened.signing.votes(&node, 0, &[vote(1, 2)]).unwrap_err();
    assert!(matches!(refused, GuardError::Refused(Refusal::ConflictingVote { height: 1, .. })));

    let key = hex::decode(&info.attestation_key).unwrap().try_into().unwrap();
    let key = kanjo_integrity::tpm::AttestationKey::from_bytes(&key);
    let trust = TrustAnchor::Tpm2 { key, pcrs: info.pcrs.clone() };
    let answer = opened.signing.evidence(&node, b"a nonce!").unwrap();
    let claims = evidence::verify(&answer, &info.vote_key, b"a nonce!", &trust).unwrap();
    assert_eq!((claims.measurement, claims.highest_vote), (hash(2), Some(1)));
    let replayed = evidence::verify(&answer, &info.vote_key, b"another!", &trust);
    assert_eq!(replayed, Err(EvidenceError::Nonce));
    let mut pcrs = info.pcrs;
    pcrs.insert(16, hash(5));
    let other = TrustAnchor::Tpm2 { key, pcrs };
    let refused = evidence::verify(&answer, &info.vote_key, b"a nonce!", &other);
    assert_eq!(refused, Err(EvidenceError::Quote(QuoteError::Values)));
}
