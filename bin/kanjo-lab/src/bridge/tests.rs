//! Faults between a real ledger and a real anvil.

use super::testbed::{FUNDS, HOUR_S, JPY, LIMITS, Testbed};
use alloy_primitives::U256;
use alloy_sol_types::SolCall as _;
use kanjo_bridge::{
    Adapter, AttestationRequest, Attester, BridgeError, ChainState, Relayer, Result, Selection,
    check_coverage, shared_history,
};
use kanjo_ethereum::contracts::IBridge;
use kanjo_evm_abi::bridge::{Batch, FungibleTokenPacketData, Packet};
use kanjo_evm_abi::to_alloy;
use kanjo_services::bridge_error;
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::bridge::{BridgeCounters, BridgeLimits, BridgeOperation, BridgeSigners};
use kanjo_types::{Amount, WalletId};
use serde_json::{Value, json};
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
            assert!(
                check_coverage(&bed.ledger.adapter, &bed.foreign, None).unwrap().ok,
                "round {round}"
            );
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
        let coverage = check_coverage(&bed.ledger.adapter, &bed.foreign, None).unwrap();
        for problem in ["cover the JPY", "cover the USDX", "ledger has acted", "contract has acted"]
        {
            assert!(coverage.problems.iter().any(|it| it.contains(problem)), "{coverage:?}");
        }
    });
}

fn anvil(bed: &Testbed, method: &str, params: Value) -> Value {
    bed.chain.request(method, params).unwrap()
}

/// Asserts that the check has exactly the problems that contain these texts.
#[track_caller]
fn assert_problems(bed: &Testbed, expected: &[&str]) {
    let problems = check_coverage(&bed.ledger.adapter, &bed.foreign, None).unwrap().problems;
    let matches = problems.iter().zip(expected).all(|(found, text)| found.contains(text));
    assert!(matches && problems.len() == expected.len(), "{problems:#?}");
}

/// Settles what `erased` does, removes its blocks, and continues with a longer branch.
fn fork(bed: &Testbed, erased: impl FnOnce(), branch: impl FnOnce()) {
    let settle = || {
        erased();
        bed.settle(bed.yen)
    };
    bed.reorganise(settle).unwrap();
    anvil(bed, "evm_increaseTime", json!([1]));
    branch();
    anvil(bed, "anvil_mine", json!([40]));
}

/// Has new relayers and signers halt the bridge, and resumes it as its governors would. Returns the
/// counters to which it was rewound.
fn recover(bed: &Testbed) -> (u64, u64) {
    let relay = |direction| {
        let error = bed.relayer(&bed.ledger, &bed.signers).relay(direction, false).unwrap_err();
        error.code().to_owned()
    };
    let compare = || shared_history(&bed.ledger.adapter, &bed.foreign);
    assert!(!check_coverage(&bed.ledger.adapter, &bed.foreign, None).unwrap().ok);
    assert_eq!([Outbound, Inbound].map(relay), ["foreign_fork"; 2]);
    assert_eq!([Inbound, Outbound].map(relay), ["bridge_halted"; 2]);
    assert!(matches!(compare(), Err(BridgeError::HaltNotFinal)));
    assert_eq!(bed.send(bed.yen, 1).unwrap_err().code, "bridge_halted");
    let deposit = IBridge::sendCall::new((to_alloy(bed.yen.contract), U256::ONE, "a".into(), 0));
    let refused = bed.holder.send(bed.domain.contract, &deposit).unwrap_err();
    assert!(refused.to_string().contains("Halted"), "{refused}");
    bed.finalize().unwrap();
    let (bridge, BridgeCounters { received, finished, .. }) =
        (bed.ledger.bridge, compare().unwrap().shared);
    bed.ledger.run(BridgeOperation::Rewind { bridge, received, finished }).unwrap();
    let history = compare().unwrap();
    assert_eq!(history.ledger, history.shared);
    bed.ledger.run(BridgeOperation::Resume { bridge, head: history.head }).unwrap();
    (received, finished)
}

#[test]
fn a_fork_that_erases_deposits_halts_the_bridge_and_its_loss_is_reported_until_covered() {
    with_testbed(|bed| {
        let (yen, wallet) = (bed.yen, bed.ledger.wallet);
        let timeout_s = kanjo_client::now_ms() / 1_000 + u64::from(HOUR_S);
        let deposit = |amount| {
            let amount = Amount(amount);
            bed.foreign
                .deposit(&bed.holder, yen.contract, true, wallet, amount, timeout_s)
                .unwrap();
        };
        bed.send(yen, 10_000).unwrap();
        bed.settle(yen).unwrap();
        deposit(1);
        bed.settle(yen).unwrap();
        // The new branch loses the 100, and repeats the 20 under another number.
        fork(
            bed,
            || [100, 20].into_iter().for_each(deposit),
            || [20, 5_000].into_iter().for_each(deposit),
        );
        assert_eq!(recover(bed), (1, 1));
        assert_eq!(bed.settle(yen).unwrap(), (FUNDS - 4_879, 4_979));
        assert_problems(bed, &["does not cover the JPY", "left 100 JPY without backing"]);
        let (bridge, amount) = (bed.ledger.bridge, Amount(100));
        bed.ledger
            .run(BridgeOperation::Cover { bridge, token: JPY, from: wallet, amount })
            .unwrap();
        assert_problems(bed, &[]);
        deposit(4_979);
        assert_eq!(bed.settle(yen).unwrap(), (FUNDS, 0));
    });
}

#[test]
fn after_a_fork_an_erased_delivery_is_repeated_or_refunded_and_an_erased_refusal_stands() {
    with_testbed(|bed| {
        let (guest, to) = (bed.guest("USDX", false).unwrap(), bed.holder.address());
        bed.deposit(guest, bed.ledger.wallet, 700).unwrap();
        bed.settle(guest).unwrap();
        let erased = || {
            bed.send_to(bed.yen, to, 1, 100 * HOUR_S).unwrap();
            bed.send(bed.yen, 20).unwrap();
            bed.send(guest, 300).unwrap();
            bed.settle(guest).unwrap();
            // Only the erased branch refuses this one.
            let pause = IBridge::listGuestCall::new((to_alloy(guest.contract), 0));
            bed.holder.send(bed.domain.contract, &pause).unwrap();
            bed.send_to(guest, to, 50, 100 * HOUR_S).unwrap();
        };
        fork(bed, erased, || drop(anvil(bed, "evm_increaseTime", json!([2 * HOUR_S]))));
        assert_eq!(recover(bed), (1, 0));
        assert_eq!(bed.settle(bed.yen).unwrap(), (FUNDS - 1, 1));
        assert_eq!(bed.balances(guest).unwrap(), (700, FUNDS - 700));
        assert_problems(bed, &[]);
    });
}

#[test]
fn the_check_fails_whatever_keeps_a_holder_from_a_guest_token() {
    with_testbed(|bed| {
        let guest = bed.guest("USDX", false).unwrap();
        bed.deposit(guest, bed.ledger.wallet, 700).unwrap();
        bed.settle(guest).unwrap();
        let honest = anvil(bed, "eth_getCode", json!([guest.contract, "latest"]));
        let set_code = |code: &str| {
            anvil(bed, "anvil_setCode", json!([guest.contract, code]));
            anvil(bed, "anvil_mine", json!([3]));
        };
        let (short, stuck) = (["does not cover", "reports less"], ["cannot pay USDX"]);
        for (code, problems) in [
            // It has destroyed itself, reverts, uses all gas, or returns one byte.
            ("0x", &short[..]),
            ("0x5f5ffd", &short),
            ("0xfe", &short),
            ("0x60015ff3", &short),
            // It has rebased to 699, or reports 2^128 - 1.
            ("0x6102bb5f5260205ff3", &short),
            ("0x5f1960801c5f5260205ff3", &stuck),
            // It reports 700, and reverts on a transfer.
            ("0x36602414600a575f5ffd5b6102bc5f5260205ff3", &stuck),
        ] {
            set_code(code);
            assert_problems(bed, problems);
        }
        // It refuses a transfer whose caller is not the transaction's sender, and otherwise runs
        // the honest code.
        let copy = "c0".repeat(20);
        anvil(bed, "anvil_setCode", json!([format!("0x{copy}"), honest]));
        let guard = "366044143233141516156010575f5ffd5b";
        set_code(&format!("0x{guard}365f5f375f5f365f73{copy}5af4503d5f5f3e3d5ff3"));
        assert_problems(bed, &stuck);
        set_code(honest.as_str().unwrap());
        assert_problems(bed, &[]);

        // The approval of a deposit that fails must not block the next.
        bed.deposit(guest, bed.ledger.wallet, u128::from(u64::MAX)).unwrap_err();
        bed.deposit(guest, WalletId([7; 16]), 30).unwrap();
        set_code("0x5f5ffd");
        bed.settle(bed.yen).unwrap();
        set_code(honest.as_str().unwrap());
        assert_problems(bed, &["refunds of 30 USDX are unclaimed in the contract"]);
        let (token, to) = (to_alloy(guest.contract), to_alloy(bed.holder.address()));
        bed.holder.send(bed.domain.contract, &IBridge::claimCall { token, to }).unwrap();

        bed.send(guest, 5).unwrap();
        bed.deposit(guest, bed.ledger.wallet, 5).unwrap();
        assert_problems(bed, &[]);
        anvil(bed, "evm_increaseTime", json!([2 * HOUR_S]));
        bed.finalize().unwrap();
        assert_problems(bed, &["outbound transfers are open", "inbound transfers are open"]);
        bed.settle(guest).unwrap();
        let (bridge, limits) = (bed.ledger.bridge, BridgeLimits { daily: Amount::ZERO, ..LIMITS });
        bed.ledger.run(BridgeOperation::Allow { bridge, token: guest.id, limits }).unwrap();
        assert_problems(bed, &["USDX is paused"]);
        let signers = BridgeSigners { addresses: vec![bed.holder.address()], threshold: 1 };
        bed.ledger.run(BridgeOperation::SetSigners { bridge, signers }).unwrap();
        assert_problems(bed, &["different signers", "USDX is paused"]);
    });
}
