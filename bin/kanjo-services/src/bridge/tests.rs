//! Faults between a real ledger and a real anvil.

use super::bridge_error;
use super::testbed::{FUNDS, Testbed};
use alloy_primitives::U256;
use kanjo_bridge::{
    Adapter, AttestationRequest, Attester, BridgeError, ChainState, Relayer, Result, Selection,
    check_coverage,
};
use kanjo_evm::bridge::{Batch, FungibleTokenPacketData, Packet};
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

fn with_testbed(test: impl FnOnce(&Testbed)) {
    let dir = tempfile::tempdir().unwrap();
    test(&Testbed::start(None, dir.path()).unwrap());
}

/// A part whose process dies after a number of steps: the last one happens, but is never reported.
struct Mortal<T: ?Sized>(Arc<T>, Arc<AtomicI64>);

impl<T: ?Sized> Mortal<T> {
    fn step<U>(&self, step: impl FnOnce(&T) -> Result<U>) -> Result<U> {
        match self.1.fetch_sub(1, Ordering::SeqCst) {
            1.. => step(&self.0),
            0 => step(&self.0).and(Err(BridgeError::Busy)),
            _ => Err(BridgeError::Busy),
        }
    }
}

impl Adapter for Mortal<dyn Adapter> {
    fn state(&self) -> Result<ChainState> {
        self.step(|it| it.state())
    }

    fn prove(&self, selection: &Selection) -> Result<Batch> {
        self.step(|it| it.prove(selection))
    }

    fn submit(&self, batch: Vec<u8>, signatures: Vec<u8>) -> Result<()> {
        // A second relayer submits the same.
        self.step(|it| {
            it.submit(batch.clone(), signatures.clone()).and(it.submit(batch, signatures))
        })
    }
}

impl Attester for Mortal<dyn Attester> {
    fn attest(&self, request: &AttestationRequest) -> Result<[u8; 65]> {
        self.step(|it| it.attest(request))
    }
}

#[test]
fn relayers_and_signers_can_die_at_every_step() {
    with_testbed(|bed| {
        let guest = bed.guest("USDX", false).unwrap();
        for round in 1..100 {
            bed.send(bed.yen, 10).unwrap();
            bed.deposit(guest, bed.ledger.wallet, 1).unwrap();
            let steps = Arc::new(AtomicI64::new(i64::try_from(round).unwrap() - 1));
            let Relayer { domain, ledger, foreign, signers } =
                bed.relayer(&bed.ledger, &bed.signers[..2]);
            let [ledger, foreign] =
                [ledger, foreign].map(|it| Arc::new(Mortal(it, steps.clone())) as _);
            let signers = signers.into_iter().map(|it| Arc::new(Mortal(it, steps.clone())) as _);
            let mortal = Relayer { domain, ledger, foreign, signers: signers.collect() };
            let survived = bed.settle_with(&mortal).is_ok();
            assert!(check_coverage(&bed.ledger.adapter, &bed.foreign).unwrap().ok, "round {round}");
            assert_eq!(bed.settle(bed.yen).unwrap(), (FUNDS - 10 * round, 10 * round));
            assert_eq!(bed.balances(guest).unwrap(), (round, FUNDS - round));
            if survived {
                return assert!(round > 18, "three batches have six steps each");
            }
        }
        panic!("no relayer survived");
    });
}

#[test]
fn only_final_blocks_count_and_a_reorganised_delivery_is_repeated() {
    with_testbed(|bed| {
        let relayer = bed.relayer(&bed.ledger, &bed.signers);
        (0..20).for_each(|_| assert!(bed.send(bed.yen, 5).is_ok()));
        bed.finalize().unwrap();
        let deliver = || {
            assert_eq!(relayer.relay(Outbound, false).map_err(bridge_error)?, 16);
            assert_eq!(bed.balances(bed.yen)?.1, 80);
            let height = bed.foreign.state().map_err(bridge_error)?.height;
            let early = Selection { acknowledgements: 1..2, ..Selection::head(height) };
            for selection in [early, Selection::head(height + 1)] {
                let refused = relayer.signers[0]
                    .attest(&AttestationRequest { direction: Inbound, selection });
                assert!(matches!(refused, Err(BridgeError::NotFinal)), "{refused:?}");
            }
            relayer.relay(Inbound, false).map_err(bridge_error)
        };
        assert_eq!(bed.reorganise(deliver).unwrap(), 0);
        assert_eq!(bed.balances(bed.yen).unwrap(), (FUNDS - 100, 0));
        assert_eq!(bed.settle(bed.yen).unwrap(), (FUNDS - 100, 100));
    });
}

#[test]
fn one_signer_cannot_forge_and_the_check_exposes_two_who_do() {
    with_testbed(|bed| {
        let guest = bed.guest("USDX", false).unwrap();
        let mut keys = bed.signers.clone();
        keys.sort_by_key(|key| key.address());
        let sides: [(_, &dyn Adapter, _, _, _); 2] = [
            (
                Outbound,
                &*bed.foreign,
                "JPY".to_owned(),
                bed.holder.address().to_string(),
                "reverted",
            ),
            (
                Inbound,
                &*bed.ledger.adapter,
                guest.contract.to_string(),
                bed.ledger.wallet.to_string(),
                "bad_attestation",
            ),
        ];
        for (direction, side, denom, receiver, code) in sides {
            let data = FungibleTokenPacketData {
                denom,
                receiver,
                amount: U256::from(9),
                ..Default::default()
            };
            let packets = vec![Packet::new(direction, 1, u64::MAX, &data)];
            let batch = Batch { packets, ..Batch::default() }.encode();
            let digest = bed.domain.digest(direction, &batch);
            let signed =
                |count| keys[..count].iter().flat_map(|key| key.sign(digest).as_bytes()).collect();
            assert_eq!(side.submit(batch.clone(), signed(1)).unwrap_err().code(), code);
            side.submit(batch, signed(2)).unwrap();
        }
        bed.finalize().unwrap();
        let coverage = check_coverage(&bed.ledger.adapter, &bed.foreign).unwrap();
        assert_eq!((coverage.ok, coverage.problems.len()), (false, 4), "{coverage:?}");
    });
}
