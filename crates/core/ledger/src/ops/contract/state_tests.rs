//! Ethereum's `GeneralStateTests`, through the ledger's tables: `cargo xtask state-tests DIR`.
//!
//! The state before is committed as rows, the transaction runs on the ledger's host and is
//! committed, and the Patricia root is computed from the rows. The tests bring their own fork,
//! block and gas limits, so the ledger's admission rules and budgets do not apply.

use super::host::with_host;
use crate::execute::Ledger;
use crate::state::{BlockContext, partitions};
use crate::testing::TestLedger;
use crate::transaction::commit::TransactionParts;
use crate::transaction::write_set::WriteSet;
use crate::transaction::{Context, Transaction};
use alloy_consensus::{Transaction as _, TxEnvelope};
use alloy_eips::{Decodable2718 as _, Typed2718 as _};
use alloy_primitives::{B256, Bytes, Log, U256, keccak256};
use alloy_trie::root::{state_root_unhashed, storage_root_unhashed};
use alloy_trie::{KECCAK_EMPTY, TrieAccount};
use kanjo_evm::{Environment, EthereumTransaction, GasBudget, Host};
use kanjo_evm_abi::{to_alloy, word};
use kanjo_types::contract::{EvmAccountRecord, EvmCodeRecord, EvmStorageRecord};
use kanjo_types::record::AuxiliaryRecord as _;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Address, Hash, Record, Table, TransactionId};
use revm::context::{BlockEnv, CfgEnv, TxEnv};
use revm::primitives::hardfork::SpecId;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::str::FromStr;

fn parse<T: FromStr<Err: std::fmt::Debug>>(value: &Value) -> T {
    value.as_str().unwrap().parse().unwrap()
}

/// Runs `change` on the host, and commits its writes as a transaction of block 2.
fn commit<T>(ledger: &mut Ledger, change: impl FnOnce(&mut dyn Host) -> T) -> T {
    let (block, id) = (BlockContext { height: 2, time_ms: 0 }, TransactionId::default());
    let mut writes = WriteSet::default();
    let mut tx = Transaction::begin(ledger, &mut writes, Context::system(block, id));
    let result = with_host(&mut tx, Address::ZERO, Address::ZERO, change);
    let (raw, witness) = (&Default::default(), Hash::ZERO);
    let parts = TransactionParts { raw, id, witness, author_record: Hash::ZERO, operations: &[] };
    ledger.state_mut().conclude(&writes, block, 0, &parts, None);
    result
}

fn load(host: &mut dyn Host, accounts: &Value) {
    for (address, account) in accounts.as_object().unwrap() {
        let (address, links) = (address.parse().unwrap(), Links::default());
        let code = parse::<Bytes>(&account["code"]).to_vec();
        let code_hash = (!code.is_empty()).then(|| Hash(keccak256(&code).0));
        if let Some(code_hash) = code_hash {
            host.write(Record::EvmCode(EvmCodeRecord { code_hash, links, code }.into()));
        }
        let ether = Some(word(parse(&account["balance"]))).filter(|it| !it.is_zero());
        let nonce = parse::<U256>(&account["nonce"]).to();
        host.write(Record::EvmAccount(
            EvmAccountRecord { address, links, nonce, code_hash, ether }.into(),
        ));
        for (slot, value) in account["storage"].as_object().unwrap() {
            let (slot, value) = (word(slot.parse().unwrap()), word(parse(value)));
            host.write(Record::EvmStorage(EvmStorageRecord { address, slot, links, value }.into()));
        }
    }
}

fn state_root(ledger: &Ledger) -> B256 {
    let rows = |table| partitions().flat_map(move |it| ledger.auxiliary(table).rows(it));
    let accounts =
        rows(Table::EvmAccounts).filter_map(|row| EvmAccountRecord::from_record(&row.record));
    let existing = accounts.filter(|it| (it.nonce, it.code_hash, it.ether) != (0, None, None));
    state_root_unhashed(existing.map(|account| {
        let slots = rows(Table::EvmStorage).filter_map(|row| match &row.record {
            Record::EvmStorage(it) if it.address == account.address && !it.value.is_zero() => {
                Some((B256::new(it.slot.0), U256::from_be_bytes(it.value.0)))
            }
            _ => None,
        });
        let leaf = TrieAccount {
            nonce: account.nonce,
            balance: U256::from_be_bytes(account.ether.unwrap_or_default().0),
            storage_root: storage_root_unhashed(slots),
            code_hash: account
                .code_hash
                .map_or(KECCAK_EMPTY, |_| keccak256(ledger.code(account.address))),
        };
        (to_alloy(account.address), leaf)
    }))
}

fn environment(spec: SpecId, env: &Value) -> Environment {
    let number = |name: &str| env.get(name).map_or(U256::ZERO, parse);
    let mut config = CfgEnv::new_with_spec(spec);
    config.max_blobs_per_tx = Some(if spec == SpecId::PRAGUE { 9 } else { 6 });
    let mut block = BlockEnv {
        number: number("currentNumber"),
        beneficiary: parse(&env["currentCoinbase"]),
        timestamp: number("currentTimestamp"),
        gas_limit: number("currentGasLimit").saturating_to(),
        basefee: number("currentBaseFee").saturating_to(),
        prevrandao: Some(number("currentRandom").into()),
        ..BlockEnv::default()
    };
    let fraction = config.blob_base_fee_update_fraction();
    block.set_blob_excess_gas_and_price(number("currentExcessBlobGas").to(), fraction);
    Environment { config, block }
}

fn transaction(raw: &[u8]) -> Option<TxEnv> {
    let signed = EthereumTransaction(TxEnvelope::decode_2718_exact(raw).ok()?);
    let (caller, it) = (to_alloy(signed.sender().ok()?), signed.0);
    Some(TxEnv {
        tx_type: it.ty(),
        caller,
        gas_limit: it.gas_limit(),
        gas_price: it.max_fee_per_gas(),
        kind: it.kind(),
        value: it.value(),
        data: it.input().clone(),
        nonce: it.nonce(),
        chain_id: it.chain_id(),
        access_list: it.access_list().cloned().unwrap_or_default(),
        gas_priority_fee: it.max_priority_fee_per_gas(),
        blob_hashes: it.blob_versioned_hashes().unwrap_or_default().to_vec(),
        max_fee_per_blob_gas: it.max_fee_per_blob_gas().unwrap_or_default(),
        ..TxEnv::default()
    })
}

fn passes(test: &Value, spec: SpecId, expected: &Value) -> bool {
    let ledger = &mut Ledger::new(&TestLedger::genesis(&["bank"]));
    commit(ledger, |host| load(host, &test["pre"]));
    let outcome = transaction(&parse::<Bytes>(&expected["txbytes"])).map(|transaction| {
        let (environment, budget) =
            (environment(spec, &test["env"]), &mut GasBudget::new(u64::MAX));
        commit(ledger, |host| environment.transact(host, transaction, budget))
    });
    let logs = outcome.into_iter().flat_map(|outcome| outcome.logs).map(|log| {
        let topics = log.topics.iter().map(|topic| topic.0.into()).collect();
        Log::new_unchecked(to_alloy(log.address), topics, log.data.into())
    });
    let logs = keccak256(alloy_rlp::encode(logs.collect::<Vec<_>>()));
    [state_root(ledger), logs] == [parse::<B256>(&expected["hash"]), parse(&expected["logs"])]
}

/// Returns why a test can need what no ledger does, if it does.
fn exemption(test: &Value) -> Option<&'static str> {
    let is_bare = |it: &&Value| it["code"] == "0x" && parse::<U256>(&it["nonce"]).is_zero();
    let mut bare = test["pre"].as_object().unwrap().values().filter(is_bare);
    bare.any(|it| !it["storage"].as_object().unwrap().is_empty())
        .then_some("storage without a contract")
}

fn json_files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| json_files(&entry.unwrap().path())).collect(),
        Err(_) => Vec::from_iter(path.extension().filter(|it| *it == "json").map(|_| path.into())),
    }
}

#[test]
#[ignore = "needs Ethereum's fixtures: cargo xtask state-tests DIR"]
fn general_state_tests() {
    let files = json_files(Path::new(&std::env::var("KANJO_STATE_TESTS").unwrap()));
    let (mut passed, mut exempt, mut failed) = (0, 0, 0);
    for file in &files {
        let tests: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        for (name, test) in tests.as_object().unwrap() {
            for spec in [SpecId::CANCUN, SpecId::PRAGUE, SpecId::OSAKA] {
                for case in test["post"][spec.to_string()].as_array().into_iter().flatten() {
                    if passes(test, spec, case) {
                        passed += 1;
                        continue;
                    }
                    let reason = exemption(test);
                    println!("{}: {name} {}", reason.unwrap_or("FAILED"), case["indexes"]);
                    *if reason.is_some() { &mut exempt } else { &mut failed } += 1;
                }
            }
        }
    }
    println!(
        "{} files: {passed} cases passed, {exempt} differ by design, {failed} failed",
        files.len()
    );
    assert!(passed > 0 && failed == 0);
}
