//! Smart contracts: the operations that run the EVM, and their receipts.
//!
//! # Invariants
//! - All calls of a transaction share one gas budget, which also counts towards its block's work.
//! - A failed call leaves its receipt and nothing else, except that a recorded Ethereum transaction
//!   always uses its nonce.

mod address;
pub(crate) mod ethereum;
mod host;
#[cfg(test)]
mod state_tests;

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::ledger::{BlockContext, Ledger};
use kanjo_evm::{Environment, EthereumTransaction, GasBudget, Message, Outcome, facade};
use kanjo_types::contract::{
    ContractOperation, EvmAccountRecord, EvmCall, EvmReceiptRecord, OUTPUT_BYTES_MAX,
    RECEIPT_BYTES_MAX,
};
use kanjo_types::invariant::{guaranteed, narrow};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, Hash, ResultCode, TransactionId, codec};

/// The work of a unit of gas. A block takes no further transaction after about 4,000,000 gas.
const GAS_WORK: u64 = 4;

/// The contract calls and gas usage of the current transaction.
#[derive(Default)]
pub(crate) struct ContractTrace {
    /// The key of the receipt.
    hash: Hash,
    /// The sender, if this is an Ethereum transaction.
    sender: Option<Address>,
    budget: GasBudget,
    calls: Vec<EvmCall>,
    /// The encoded size of their logs and outputs.
    bytes: usize,
}

fn as_account(record: &Record) -> Option<&EvmAccountRecord> {
    if let Record::EvmAccount(account) = record { Some(account) } else { None }
}

impl Ledger {
    fn recorded(&self, table: Table, key: RowKey) -> Option<&Record> {
        self.auxiliary(table).get(&key).map(|row| &row.record)
    }

    fn recorded_account(&self, address: Address) -> Option<&EvmAccountRecord> {
        self.recorded(Table::EvmAccounts, RowKey::evm_account(address)).and_then(as_account)
    }

    /// Returns an account, including this transaction's pending writes.
    fn account(&self, address: Address) -> Option<&EvmAccountRecord> {
        self.auxiliary_record(Table::EvmAccounts, RowKey::evm_account(address)).and_then(as_account)
    }

    fn is_contract(&self, address: Address) -> bool {
        address.token().is_some_and(|token| self.token_record(token).is_some())
            || self.account(address).is_some_and(|account| account.code_hash.is_some())
    }

    /// Returns the next nonce of an address.
    #[must_use]
    pub fn nonce(&self, address: Address) -> u64 {
        self.recorded_account(address).map_or(0, |account| account.nonce)
    }

    /// Returns the code of a contract or facade; nothing for any other address.
    #[must_use]
    pub fn code(&self, address: Address) -> Vec<u8> {
        if address.token().is_some_and(|token| self.tokens.find(&token).is_some()) {
            return facade::code();
        }
        let hash = self.recorded_account(address).and_then(|account| account.code_hash);
        match hash.and_then(|hash| self.recorded(Table::EvmCode, RowKey(hash))) {
            Some(Record::EvmCode(record)) => record.code.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns the value of a contract's storage slot.
    #[must_use]
    pub fn storage(&self, address: Address, slot: Hash) -> Hash {
        match self.recorded(Table::EvmStorage, RowKey::evm_storage(address, slot)) {
            Some(Record::EvmStorage(it)) if (it.address, it.slot) == (address, slot) => it.value,
            _ => Hash::ZERO,
        }
    }

    /// Runs a message as if its caller had signed it, and discards the effects. Also returns the
    /// gas that it spent before refunds.
    pub fn simulate(&mut self, block: BlockContext, message: Message) -> (Outcome, u64) {
        self.write_set.clear();
        let owner = self.owner_of(message.from.wallet(self.chain()));
        let author = owner.unwrap_or_else(|| message.from.user(self.chain()));
        self.write_set.author = author;
        let id = TransactionId::default();
        let ctx = ExecutionContext { block, id, number: 0, author, parties: &[], headers: &[] };
        let outcome = self.run_message(&ctx, message);
        let spent = self.write_set.trace.as_ref().map_or(0, |trace| trace.budget.spent());
        self.write_set.clear();
        (outcome, spent)
    }

    /// Returns whether an address may deploy contracts on its own.
    #[must_use]
    pub fn may_deploy(&self, from: Address) -> bool {
        let wallet = self.wallets.get(&from.wallet(self.chain()));
        wallet.is_some_and(|wallet| self.is_operator(&wallet.owner))
            || self
                .contracts
                .as_ref()
                .is_some_and(|rules| rules.open_deployment || rules.deployers.contains(&from))
    }

    pub(crate) fn apply_contract(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &ContractOperation,
    ) -> OperationResult {
        self.contracts.as_ref().ok_or(ResultCode::ContractsDisabled)?;
        let (wallet, to, input) = match operation {
            ContractOperation::Deploy { from, code } => (*from, None, code),
            ContractOperation::Call { from, to, input } => (*from, Some(*to), input),
            ContractOperation::Register { address } => {
                return self.open_address(ctx, *address, self.is_contract(*address)).map(drop);
            }
            ContractOperation::Ethereum { sender, raw } => {
                let transaction = EthereumTransaction::decode(raw).ok();
                let transaction = guaranteed(transaction, "admission has decoded it");
                let trace = self.trace(ctx);
                (trace.hash, trace.sender) = (transaction.hash(), Some(*sender));
                self.stage_keyless_user(*sender, 0);
                return self.call(ctx, transaction.message(*sender));
            }
        };
        if !ctx.signed_by(&self.owner_of(wallet).ok_or(ResultCode::UnknownSourceWallet)?) {
            return Err(ResultCode::NotWalletOwner);
        }
        // The EVM would report success for a mistyped address.
        if to.is_some_and(|to| !self.is_contract(to)) {
            return Err(ResultCode::UnknownContract);
        }
        let (from, input) = (Address::of_wallet(wallet), input.clone().into());
        self.call(ctx, Message { from, to, input, ..Message::default() })
    }

    fn trace(&mut self, ctx: &ExecutionContext<'_>) -> &mut ContractTrace {
        let budget = GasBudget::new(self.contracts.as_ref().map_or(0, |rules| rules.gas_limit));
        let new = || Box::new(ContractTrace { hash: ctx.id.0, budget, ..Default::default() });
        self.write_set.trace.get_or_insert_with(new)
    }

    /// Runs a message and adds it to the trace.
    fn call(&mut self, ctx: &ExecutionContext<'_>, message: Message) -> OperationResult {
        let Message { from, to, .. } = message;
        let nonce = self.account(from).map_or(0, |account| account.nonce);
        let contract = message.contract(nonce);
        let Outcome { result, gas_used, output, logs } =
            if to.is_some() || self.may_deploy(from) || self.signing_operator(ctx).is_some() {
                self.run_message(ctx, message)
            } else {
                Outcome::failure(ResultCode::NotPermitted, 0)
            };
        let created = (to.is_none() && result.is_ok()).then_some(contract);
        let output: &[u8] = if created.is_some() { &[] } else { &output };
        let call = EvmCall {
            operation: ctx.number,
            from,
            nonce,
            to,
            created,
            gas_used,
            output: output.get(..OUTPUT_BYTES_MAX).unwrap_or(output).to_vec(),
            output_bytes: narrow(output.len(), "memory is limited"),
            logs,
        };
        self.trace(ctx).calls.push(call);
        if result.is_ok() { Ok(()) } else { Err(result) }
    }

    fn run_message(&mut self, ctx: &ExecutionContext<'_>, message: Message) -> Outcome {
        let Some(rules) = &self.contracts else {
            return Outcome::failure(ResultCode::ContractsDisabled, 0);
        };
        let environment = Environment::new(rules, ctx.block.height, ctx.time_ms());
        let contract = message.contract(self.account(message.from).map_or(0, |it| it.nonce));
        let mut budget = self.trace(ctx).budget;
        let outcome =
            self.with_host(ctx, contract, |host| environment.run(host, message, &mut budget));
        let trace = self.trace(ctx);
        trace.budget = budget;
        trace.bytes += codec::length(&outcome.logs) + outcome.output.len().min(OUTPUT_BYTES_MAX);
        let too_large = (trace.bytes > RECEIPT_BYTES_MAX).then_some(ResultCode::WorkLimit);
        let exceeded = too_large.or(self.check_limits().err()).filter(|_| outcome.result.is_ok());
        exceeded.map(|code| Outcome::failure(code, outcome.gas_used)).unwrap_or(outcome)
    }

    /// Stages the receipt of a transaction that has made calls, and returns its final failure. If a
    /// call failed, the write set is replaced by the rows that the failure leaves.
    #[cold]
    pub(crate) fn finish_calls(
        &mut self,
        trace: ContractTrace,
        failure: Option<(ResultCode, u32)>,
    ) -> Option<(ResultCode, u32)> {
        let ContractTrace { hash, sender, budget, calls, .. } = trace;
        self.block_work += GAS_WORK * budget.weighted();
        let last = guaranteed(calls.last(), "a trace has a call");
        let last =
            EvmCall { created: None, logs: Vec::new(), output: last.output.clone(), ..*last };
        let links = Links::default();
        let receipt = |result, calls| {
            Record::EvmReceipt(Box::new(EvmReceiptRecord { hash, links, result, calls }))
        };
        let (result, operation) = failure.or_else(|| {
            self.stage_auxiliary(receipt(ResultCode::Ok, calls));
            self.check_limits().err().map(|code| (code, last.operation))
        })?;
        if operation == last.operation {
            let work = std::mem::take(&mut self.write_set.work);
            self.write_set.clear();
            (self.write_set.work, self.write_set.survives_failure) = (work, true);
            if let Some(address) = sender {
                self.stage_keyless_user(address, 0);
                let (nonce, code_hash, ether) = (last.nonce + 1, None, None);
                let account = EvmAccountRecord { address, links, nonce, code_hash, ether };
                self.stage_auxiliary(Record::EvmAccount(Box::new(account)));
            }
            self.stage_auxiliary(receipt(result, vec![last]));
        }
        Some((result, operation))
    }
}
