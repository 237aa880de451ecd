//! The state at earlier blocks, traces, and the blocks that confirm a transaction.

use super::*;
use crate::archive::prune;
use crate::common::{GENESIS_BALANCE, VSM, load_until, submit_all, succeeded, wait_until};
use kanjo_replica::pipeline::sequencer::CONFIRMATIONS;
use kanjo_store::disk::RealDisk;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const CASH: Address = Address::of_token(VSM);
const FUNDS: u64 = GENESIS_BALANCE as u64;

fn restart(bank: Bank, rpc: &mut Rpc, meanwhile: impl FnOnce(&TestLedger)) -> Bank {
    bank.node.stop().unwrap();
    meanwhile(&bank.ledger);
    let bank = Bank::of(bank.ledger);
    rpc.server = bank.node.address();
    bank
}

#[test]
fn every_block_has_its_own_state_by_number_and_hash_also_after_a_restart() {
    let mut bank = Bank::of(new_ledger());
    let (mut rpc, sample) = (bank.staff(), bank.deploy_sample(1));
    let (payer, payee) = (bank.address(1), bank.address(2));
    // Each row gets several strides of versions, and several versions in each block.
    let mut paid_at = vec![(rpc.height(), 0)];
    for round in 1..=30 {
        let both = || vec![bank.ledger.transfer(1, 2, 1), bank.call(1, sample, transfer(payee, 1))];
        let batch = Vec::from_iter((0..7).map(|_| bank.ledger.sign(1, both())));
        assert!(submit_all(&bank.admin, &batch).iter().all(succeeded));
        paid_at.push((rpc.height(), 7 * round));
    }
    let slot = alloy_primitives::keccak256((to_alloy(payee), U256::ZERO).abi_encode());
    for step in [2, 9] {
        for &(height, paid) in paid_at.iter().step_by(step) {
            let tag = json!(U64::from(height));
            let hash = json!({ "blockHash": rpc.get("eth_getBlockByNumber", json!([tag, false]))["hash"] });
            assert_eq!(rpc.balance(CASH, payee, tag.clone()), FUNDS + paid, "block {height}");
            assert_eq!(rpc.balance(sample, payer, hash.clone()), 1_000_000 - paid);
            assert_eq!(number(&rpc.get("eth_getStorageAt", json!([sample, slot, hash]))), paid);
            assert_eq!(number(&rpc.get("eth_getTransactionCount", json!([payer, tag]))), 1 + paid);
            let mut pay_all = call_of(CASH, transfer(payee, (FUNDS - 100).into()));
            pay_all["from"] = json!(payer);
            assert_eq!(rpc.ask("eth_estimateGas", json!([pay_all, tag])).is_ok(), paid <= 100);
        }
        bank = restart(bank, &mut rpc, |_| {});
    }
    assert_eq!(rpc.get("eth_getCode", json!([sample, "earliest"])), "0x");
    assert_ne!(rpc.get("eth_getCode", json!([sample, "0x1"])), "0x");
    assert_eq!(rpc.balance(CASH, payee, json!("0x0")), FUNDS);
    rpc.assert_refused("eth_getBalance", json!([payer, "0xffffff"]), "header not found");
    let forged = json!({ "blockHash": format!("0x{:064x}", 1) });
    rpc.assert_refused("eth_getBalance", json!([payer, forged]), "header for hash not found");

    let _bank = restart(bank, &mut rpc, prune);
    rpc.assert_refused(
        "eth_call",
        json!([call_of(CASH, balance_of(payee)), "0x2"]),
        "missing trie node",
    );
    assert_eq!(rpc.balance(sample, payee, json!("latest")), 210);
}

#[test]
fn a_call_sees_the_end_of_one_block_while_payments_run() {
    let bank = Bank::of(new_ledger());
    let (is_done, owners) = (AtomicBool::new(false), [0, 1, 2, 3].map(|user| bank.address(user)));
    let read = |owner| Call3 {
        target: to_alloy(CASH),
        allowFailure: false,
        callData: balance_of(owner).into(),
    };
    let call =
        call_of(Address::MULTICALL, aggregate3Call { calls: owners.map(read).into() }.abi_encode());
    let sums = std::thread::scope(|scope| {
        scope.spawn(|| load_until(&bank.ledger, &bank.node, 2, usize::MAX, &is_done));
        let client = bank.client(None);
        let sum = |_| {
            let output: Bytes = serde_json::from_value(
                client.ethereum("eth_call", &json!([call])).ok()?["result"].take(),
            )
            .ok()?;
            let results = Vec::<(bool, Bytes)>::abi_decode(&output).ok()?;
            Some(results.iter().map(|(_, it)| U256::from_be_slice(it).to::<u64>()).sum::<u64>())
        };
        let sums = Vec::from_iter((0..16).map(sum));
        is_done.store(true, Ordering::Relaxed);
        sums
    });
    assert_eq!(sums, [Some(4 * FUNDS); 16]);
    assert!(bank.node.height() > 1);
}

#[test]
fn a_trace_has_the_state_after_the_earlier_payments_of_its_block_and_transaction() {
    let bank = Bank::of(new_ledger());
    let (rpc, ledger, payee) = (bank.staff(), &bank.ledger, bank.address(2));
    let read = || bank.call(1, Address::MULTICALL, attempt(CASH, balance_of(payee)));
    let block = [
        ledger.pay(1, 2, 5),
        ledger.sign(1, vec![read()]),
        ledger.sign(1, vec![read(), ledger.transfer(1, 2, 10), read()]),
        ledger.sign(1, vec![bank.call(1, CASH, transfer(payee, GENESIS_BALANCE))]),
        ledger.sign(1, vec![bank.call(1, CASH, transfer(payee, 100))]),
    ];
    submit_all(&bank.admin, &block);
    bank.run(3, vec![ledger.transfer(3, 2, 1_000)]);
    let hashes = block.each_ref().map(|it| hash_of(it.body.id()));
    let options = json!({ "tracer": "callTracer", "tracerConfig": { "withLog": true } });
    let [plain, single, double, failed, paid] =
        hashes.each_ref().map(|hash| rpc.get("debug_traceTransaction", json!([hash, options])));
    let balance = |frame: &Value| number(&frame["calls"][0]["output"]) - FUNDS;
    assert_eq!([&single, &double["calls"][0], &double["calls"][1]].map(balance), [5, 5, 15]);
    assert_eq!(
        (&single["to"], &single["calls"][0]["to"]),
        (&json!(Address::MULTICALL), &json!(CASH))
    );
    assert_eq!((&plain["calls"], &failed["error"]), (&Value::Null, &json!("execution reverted")));
    let receipt = rpc.get("eth_getTransactionReceipt", json!([hashes[4]]));
    assert_eq!(
        (&paid["gasUsed"], &paid["logs"][0]["data"]),
        (&receipt["gasUsed"], &receipt["logs"][0]["data"])
    );

    for options in [json!(null), json!({ "tracer": "prestateTracer" })] {
        rpc.assert_refused("debug_traceTransaction", json!([hashes[1], options]), "only tracer");
    }
    rpc.assert_refused(
        "debug_traceTransaction",
        json!([format!("0x{:064x}", 1), options]),
        "not found",
    );
    let id =
        bank.run(1, vec![Operation::CreateWallet { owner: ledger.users[1], number: 1 }, read()]);
    rpc.assert_refused(
        "debug_traceTransaction",
        json!([hash_of(id), options]),
        "operation 0 cannot",
    );
    // CALL(GAS, ADDRESS, 0, 0, 0, 0, 0), as deep as the gas allows.
    let endless = bank.deploy(3, 0, hex::decode("60088060095f395ff35f5f5f5f5f305af1").unwrap());
    let id = bank.run(3, vec![bank.call(3, endless, Vec::new())]);
    rpc.assert_refused("debug_traceTransaction", json!([hash_of(id), options]), "128 calls deep");
}

#[test]
fn an_idle_ledger_confirms_an_ethereum_transaction_with_a_bounded_number_of_real_blocks() {
    let bank = Bank::of(new_ledger());
    let (mut rpc, key) = (bank.staff(), ethereum_key(1));
    let assert_rests_at = |rpc: &Rpc, height| {
        wait_until("the height is reached", || rpc.height() >= height);
        std::thread::sleep(Duration::from_millis(400));
        assert_eq!(rpc.height(), height);
    };
    bank.run(1, vec![bank.call(1, YEN, transfer(key.address(), 10))]);
    assert_rests_at(&rpc, 1);
    assert_eq!(
        rpc.send(raw_call(&key, 0, YEN, transfer(bank.address(2), 1)))["blockNumber"],
        "0x2"
    );
    let bank = restart(bank, &mut rpc, |_| {});
    assert_rests_at(&rpc, 2 + CONFIRMATIONS);
    let last = rpc.get("eth_getBlockByNumber", json!(["latest", false]));
    bank.run(1, vec![bank.ledger.transfer(1, 2, 1)]);
    assert_eq!(
        rpc.get("eth_getBlockByNumber", json!(["latest", false]))["parentHash"],
        last["hash"]
    );
    bank.node.stop().unwrap();
    bank.ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn an_estimate_covers_what_a_call_does_only_in_a_later_second() {
    let bank = Bank::of(new_ledger());
    let rpc = bank.staff();
    let block = rpc.get("eth_getBlockByNumber", json!(["latest", false]));
    // Creation code that fills three storage slots, unless it runs at that block's time.
    let time = number(&block["timestamp"]);
    let code = format!("0x4267{time:016x}14601d576001600155600160025560016003555b00");
    let gas = rpc.get("eth_estimateGas", json!([{ "data": code }, block["number"]]));
    assert!(number(&gas) > 53_000 + 3 * 22_100, "{gas}");
}

#[test]
fn parameters_that_cannot_be_obeyed_are_refused() {
    let bank = Bank::of(new_ledger());
    let rpc = bank.staff();
    rpc.get("eth_feeHistory", json!(["0x1", "latest", [0, 50, 100]]));
    for percentiles in [json!([50, 10]), json!([-1]), json!([101])] {
        rpc.assert_refused("eth_feeHistory", json!(["0x1", "latest", percentiles]), "must ascend");
    }
    let reversed = json!([{ "fromBlock": "0x2", "toBlock": "0x1" }]);
    rpc.assert_refused("eth_newFilter", reversed, "fromBlock is after toBlock");
    let call = call_of(YEN, balance_of(bank.address(1)));
    for method in ["eth_call", "eth_estimateGas"] {
        rpc.get(method, json!([call, "latest", null, null]));
        rpc.assert_refused(method, json!([call, "latest", {}]), "overrides");
        rpc.assert_refused(method, json!([call, "latest", null, {}]), "overrides");
    }
}
