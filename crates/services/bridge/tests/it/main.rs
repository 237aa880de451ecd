//! The relayer and the signers, between two scripted chains. `kanjo-apps` runs them between a
//! ledger and an Ethereum node.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]

mod provider;

use kanjo_bridge::{
    Adapter, AttestationRequest, Attester, BridgeError, ChainState, Monitor, Relayer, Result,
    Selection, Signer,
};
use kanjo_evm_abi::bridge::{Acknowledgement, Batch, Domain, Head, Packet, is_attested};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_http::monitor::Monitored as _;
use kanjo_types::bridge::BridgeDirection::Outbound;
use kanjo_types::bridge::{BridgeCounters, BridgeSigners, ForeignBlock, SIGNATURE_BYTES};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Address, ChainId, Hash, ResultCode};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

const DOMAIN: Domain =
    Domain { ledger: ChainId(Hash::ZERO), chain_id: 1, contract: Address([1; 20]) };

fn key(seed: u8) -> EthereumKey {
    EthereumKey::new(&SecretKey::from_seed(KeyKind::Secp256k1, [seed; 32]).unwrap()).unwrap()
}

/// A chain that trusts two of the keys 1, 2 and 3, and records the batches that it accepts.
#[derive(Default)]
struct Chain {
    block_hash: [u8; 32],
    finalized: BridgeCounters,
    latest: BridgeCounters,
    epoch: u64,
    attested: Option<ForeignBlock>,
    batches: Mutex<Vec<Batch>>,
}

impl Adapter for Chain {
    fn state(&self) -> Result<ChainState> {
        let mut addresses = [1, 2, 3].map(|seed| key(seed).address()).to_vec();
        addresses.sort();
        let signers = BridgeSigners { addresses, threshold: 2 };
        Ok(ChainState {
            height: 9,
            finalized: self.finalized,
            latest: self.latest,
            signers,
            epoch: self.epoch,
            attested: self.attested,
        })
    }

    fn prove(&self, selection: &Selection) -> Result<Batch> {
        let Selection { height, packets, acknowledgements, epoch, .. } = selection.clone();
        Ok(Batch {
            head: Head { number: height, hash: self.block_hash.into(), ..Head::default() },
            packets: packets.map(|it| Packet::new(Outbound, it, 0, &Default::default())).collect(),
            acknowledgements: acknowledgements
                .map(|it| Acknowledgement::new(it, Hash::ZERO, ResultCode::Ok))
                .collect(),
            epoch,
            ancestor: Head::default(),
        })
    }

    fn submit(&self, batch: Vec<u8>, signatures: Vec<u8>) -> Result<()> {
        assert!(is_attested(&self.state()?.signers, DOMAIN.digest(Outbound, &batch), &signatures));
        self.batches.lock().push(Batch::decode(&batch).unwrap());
        Ok(())
    }
}

/// Returns a signer whose node shows it `ledger`.
fn signer_of(seed: u8, ledger: Chain) -> Arc<dyn Attester> {
    let (ledger, foreign) = (Arc::new(ledger), Arc::new(Chain::default()));
    Arc::new(Signer { key: key(seed), domain: DOMAIN, ledger, foreign })
}

fn signer(seed: u8) -> Arc<dyn Attester> {
    signer_of(seed, Chain::default())
}

/// Relays once, and returns the batch that `foreign` received.
fn relay(ledger: Chain, foreign: Chain, signers: &[Arc<dyn Attester>]) -> Result<Option<Batch>> {
    let (ledger, foreign, signers) = (Arc::new(ledger), Arc::new(foreign), signers.to_vec());
    Relayer { domain: DOMAIN, ledger, foreign: foreign.clone(), signers }.relay(Outbound, false)?;
    Ok(foreign.batches.lock().pop())
}

/// Returns a chain with these final counters, and more traffic that is not final yet.
fn source(sent: u64, received: u64) -> Chain {
    let counters =
        |more| BridgeCounters { sent: sent + more, received: received + more, finished: 0 };
    Chain { finalized: counters(0), latest: counters(5), ..Chain::default() }
}

fn destination(received: u64, finished: u64) -> Chain {
    Chain { latest: BridgeCounters { sent: finished, received, finished }, ..Chain::default() }
}

fn batch(packets: Range<u64>, acknowledgements: Range<u64>) -> Option<Batch> {
    Some(
        Chain::default()
            .prove(&Selection { packets, acknowledgements, ..Selection::head(9) })
            .unwrap(),
    )
}

#[test]
fn a_batch_holds_what_is_final_at_the_source_and_missing_at_the_destination() {
    let relayed = |from, to| relay(from, to, &[signer(3), signer(1)]).unwrap();
    assert_eq!(relayed(source(5, 3), destination(2, 1)), batch(3..6, 2..4));
    assert_eq!(relayed(source(40, 0), destination(2, 0)), batch(3..19, 1..1));
    assert_eq!(relayed(source(5, 3), destination(5, 3)), None);
}

#[test]
fn packets_wait_until_all_acknowledgements_fit() {
    let relayed = |to| relay(source(1, 17), to, &[signer(1), signer(2)]).unwrap();
    assert_eq!(relayed(destination(0, 0)), batch(1..1, 1..17));
    assert_eq!(relayed(destination(0, 1)), batch(1..2, 2..18));
}

#[test]
fn a_stranger_a_duplicate_and_a_signer_on_a_fork_do_not_count() {
    let on_fork = signer_of(2, Chain { block_hash: [1; 32], ..Chain::default() });
    let result =
        relay(source(1, 0), destination(0, 0), &[signer(1), signer(1), signer(4), on_fork]);
    assert!(
        matches!(result, Err(BridgeError::TooFewSigners { found: 1, needed: 2, .. })),
        "{result:?}"
    );
}

#[test]
fn a_signer_that_never_answers_does_not_block_the_others() {
    struct HungSigner;
    impl Attester for HungSigner {
        fn attest(&self, _: &AttestationRequest) -> Result<[u8; SIGNATURE_BYTES]> {
            loop {
                std::thread::park();
            }
        }
    }
    let relayed =
        relay(source(1, 0), destination(0, 0), &[Arc::new(HungSigner), signer(2), signer(3)]);
    assert_eq!(relayed.unwrap(), batch(1..2, 1..1));
}

#[test]
fn a_signer_refuses_a_selection_that_no_batch_can_hold() {
    for (start, end) in [(0, 1), (1, 18), (5, 4), (1, u64::MAX)] {
        for selection in [
            Selection { packets: start..end, ..Selection::head(9) },
            Selection { acknowledgements: start..end, ..Selection::head(9) },
        ] {
            let result = signer(1).attest(&AttestationRequest { direction: Outbound, selection });
            assert!(matches!(result, Err(BridgeError::InvalidSelection)), "{start}..{end}");
        }
    }
}

#[test]
fn a_signer_attests_no_transfer_during_a_halt_after_a_fork_or_for_another_epoch() {
    let attest = |ledger, selection| {
        let request = AttestationRequest { direction: Outbound, selection };
        signer_of(1, ledger).attest(&request).map(drop).map_err(|error| error.code().to_owned())
    };
    let head = |epoch| Selection { epoch, ..Selection::head(9) };
    let transfer = |epoch| Selection { packets: 1..2, ..head(epoch) };
    let halted = || Chain { epoch: 1, ..Chain::default() };
    let replaced = Head { hash: [1; 32].into(), ..Head::default() };
    let forked = || Chain { attested: Some((&replaced).into()), ..Chain::default() };
    assert_eq!(attest(halted(), transfer(1)), Err("bridge_halted".into()));
    assert_eq!(attest(halted(), head(2)), Err("not_final".into()));
    assert_eq!(attest(forked(), transfer(0)), Err("foreign_fork".into()));
    assert_eq!([attest(halted(), head(1)), attest(forked(), head(0))], [Ok(()), Ok(())]);
}

#[test]
fn a_relayer_is_not_ready_and_reports_a_halt_until_all_its_tasks_work_again() {
    let monitor = Monitor::default();
    let state = || {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &monitor.metrics()).unwrap();
        (monitor.not_ready().is_none(), text.contains("\nkanjo_bridge_halted 1\n"))
    };
    assert_eq!(state(), (false, false));
    for (task, result, expected) in [
        ("inbound", Err(BridgeError::Halted), (false, true)),
        ("anchor", Ok(0), (false, true)),
        ("inbound", Err(BridgeError::NotFinal), (false, true)),
        ("inbound", Ok(0), (true, false)),
    ] {
        monitor.record(task, result);
        assert_eq!(state(), expected);
    }
}
