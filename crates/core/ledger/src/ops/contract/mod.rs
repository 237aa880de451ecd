//! Smart contracts: the operations that run the EVM, and their receipts.
//!
//! # Invariants
//! - All calls of a transaction share one gas budget, which also counts towards its block's work.
//! - A failed call leaves its receipt and nothing else, except that a recorded Ethereum transaction
//!   always uses its nonce.

pub(crate) mod address;
pub(crate) mod host;
#[cfg(test)]
mod state_tests;

use crate::ops::contract::address::{open_address, stage_keyless_user};
use crate::ops::contract::host::with_host;
use crate::transaction::write_set::ContractTrace;
use crate::transaction::{OperationResult, Transaction};
use kanjo_evm::{Environment, EthereumTransaction, GasBudget, Message, Outcome};
use kanjo_types::contract::{
    ContractOperation, EvmAccountRecord, EvmCall, EvmReceiptRecord, OUTPUT_BYTES_MAX,
    RECEIPT_BYTES_MAX,
};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey};
use kanjo_types::{Address, ResultCode, codec};
use std::cell::RefCell;

/// The work of a unit of gas. A block takes no further transaction after about 4,000,000 gas.
const GAS_WORK: u64 = 4;

/// Returns an account, including this transaction's pending writes.
fn find_account<'t>(tx: &'t Transaction<'_>, address: Address) -> Option<&'t EvmAccountRecord> {
    tx.get(RowKey::evm_account(address))
}

fn is_contract(tx: &Transaction<'_>, address: Address) -> bool {
    address.token().is_some_and(|token| tx.token_record(token).is_some())
        || address.is_predeployed()
        || tx.has_code(address)
}

/// Returns whether the sender of a call may deploy contracts.
fn may_deploy(tx: &Transaction<'_>, sender: Address) -> bool {
    tx.committed().may_deploy(sender) || tx.signing_operator().is_some()
}

pub(crate) fn apply_contract(
    tx: &mut Transaction<'_>,
    operation: &ContractOperation,
) -> OperationResult {
    tx.settings().contracts.as_ref().ok_or(ResultCode::ContractsDisabled)?;
    let (wallet, to, input) = match operation {
        ContractOperation::Deploy { from, code } => (*from, None, code),
        ContractOperation::Call { from, to, input } => (*from, Some(*to), input),
        ContractOperation::Register { address } => {
            return open_address(tx, *address, is_contract(tx, *address)).map(drop);
        }
        ContractOperation::Ethereum { sender, raw } => {
            let transaction = EthereumTransaction::decode(raw).ok();
            let transaction = guaranteed(transaction, "admission has decoded it");
            let trace = trace_of(tx);
            (trace.hash, trace.sender) = (transaction.hash(), Some(*sender));
            stage_keyless_user(tx, *sender, 0);
            return traced_call(tx, transaction.message(*sender));
        }
    };
    if !tx.signed_by(&tx.owner_of(wallet).ok_or(ResultCode::UnknownSourceWallet)?) {
        return Err(ResultCode::NotWalletOwner);
    }
    // The EVM would report success for a mistyped address.
    if to.is_some_and(|to| !is_contract(tx, to)) {
        return Err(ResultCode::UnknownContract);
    }
    let (from, input) = (Address::of_wallet(wallet), input.clone().into());
    traced_call(tx, Message { from, to, input, ..Message::default() })
}

fn trace_of<'t>(tx: &'t mut Transaction<'_>) -> &'t mut ContractTrace {
    let budget =
        GasBudget::new(tx.settings().contracts.as_ref().map_or(0, |rules| rules.gas_limit));
    let hash = tx.id().0;
    let new = || Box::new(ContractTrace { hash, budget, ..Default::default() });
    tx.writes.trace.get_or_insert_with(new)
}

/// Runs a message and adds it to the trace.
fn traced_call(tx: &mut Transaction<'_>, message: Message) -> OperationResult {
    let Message { from, to, .. } = message;
    let nonce = find_account(tx, from).map_or(0, |account| account.nonce);
    let contract = message.contract(nonce);
    let Outcome { result, gas_used, output, logs } = if to.is_some() || may_deploy(tx, from) {
        run_message(tx, message)
    } else {
        Outcome::failure(ResultCode::NotPermitted, 0)
    };
    let created = (to.is_none() && result.is_ok()).then_some(contract);
    let output: &[u8] = if created.is_some() { &[] } else { &output };
    let call = EvmCall {
        operation: tx.operation(),
        from,
        nonce,
        to,
        created,
        gas_used,
        output: output.get(..OUTPUT_BYTES_MAX).unwrap_or(output).to_vec(),
        output_bytes: narrow(output.len(), "memory is limited"),
        logs,
    };
    trace_of(tx).calls.push(call);
    if result.is_ok() { Ok(()) } else { Err(result) }
}

pub(crate) fn run_message(tx: &mut Transaction<'_>, message: Message) -> Outcome {
    let Some(rules) = &tx.settings().contracts else {
        return Outcome::failure(ResultCode::ContractsDisabled, 0);
    };
    let environment = Environment::new(rules, tx.block().height, tx.time_ms());
    let contract = message.contract(find_account(tx, message.from).map_or(0, |it| it.nonce));
    let mut budget = trace_of(tx).budget;
    let mut tracer = tx.tracer.map(RefCell::borrow_mut);
    let outcome = tx.watch_call(|tx| {
        with_host(tx, message.from, contract, |host| {
            environment.run(host, message, &mut budget, tracer.as_deref_mut())
        })
    });
    let trace = trace_of(tx);
    trace.budget = budget;
    trace.bytes += codec::length(&outcome.logs) + outcome.output.len().min(OUTPUT_BYTES_MAX);
    let too_large = (trace.bytes > RECEIPT_BYTES_MAX).then_some(ResultCode::WorkLimit);
    let exceeded = too_large.or(tx.check_limits().err()).filter(|_| outcome.result.is_ok());
    exceeded.map(|code| Outcome::failure(code, outcome.gas_used)).unwrap_or(outcome)
}

/// Stages the receipt of a transaction that has made calls, and returns its final failure. If a
/// call failed, the write set is replaced by the rows that the failure leaves.
#[cold]
pub(crate) fn finish_calls(
    tx: &mut Transaction<'_>,
    trace: ContractTrace,
    failure: Option<(ResultCode, u32)>,
) -> Option<(ResultCode, u32)> {
    let ContractTrace { hash, sender, budget, calls, .. } = trace;
    tx.writes.gas_work = GAS_WORK * budget.weighted();
    let last = guaranteed(calls.last(), "a trace has a call");
    let last = EvmCall { created: None, logs: Vec::new(), output: last.output.clone(), ..*last };
    let links = Links::default();
    let receipt = |result, calls| {
        Record::EvmReceipt(Box::new(EvmReceiptRecord { hash, links, result, calls }))
    };
    let (result, operation) = failure.or_else(|| {
        tx.put(receipt(ResultCode::Ok, calls));
        tx.check_limits().err().map(|code| (code, last.operation))
    })?;
    if operation == last.operation {
        tx.restart_after_failure();
        if let Some(address) = sender {
            stage_keyless_user(tx, address, 0);
            let (nonce, code_hash, ether) = (last.nonce + 1, None, None);
            let account = EvmAccountRecord { address, links, nonce, code_hash, ether };
            tx.put(account);
        }
        tx.put(receipt(result, vec![last]));
    }
    Some((result, operation))
}
