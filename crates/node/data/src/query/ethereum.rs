//! Blocks, transactions, receipts and logs in the shapes of Ethereum's JSON-RPC.
//!
//! Every transaction of a block appears, under its Ethereum hash if it has one and otherwise under
//! its id.
//!
//! # Invariants
//! - A token's `Transfer` logs explain every change of a balance after the genesis. The facade
//!   emits those of payments in contracts, and all others are derived here from the postings.
//! - A customer sees its own calls, the logs of facades that name one of its addresses, and the
//!   logs of all other contracts. Of another's transaction with such a log, it sees the hash and
//!   the place. Sums and bloom filters cover only what it sees.
//! - An officer of a token also sees all logs of that token's facade.

use crate::persist::blocks::HistoryError;
use crate::query::reader::Reader;
use crate::query::rows::{LedgerRows, RoleCache, WithRoleCache};
use alloy_primitives::{B256, Bloom, BloomInput, Bytes, U64};
use kanjo_auth::policy::{Reach, Viewer};
use kanjo_evm::{EthereumTransaction, facade};
use kanjo_types::contract::{ContractOperation, EvmCall, EvmLog};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, Item};
use kanjo_types::stored::{Block, Entry, decode_signed};
use kanjo_types::{Address, Hash, UserId, WalletId};
use serde_json::{Value, json};
use std::sync::Arc;

/// The Keccak-256 of an empty RLP list.
const NO_UNCLES: &str = "0x1dcc4de8dec75d7aab85b567b6ccd41ad312451b948a7413f0a142fd40d49347";
/// The root of Ethereum's trie of no transactions or receipts.
const EMPTY_TRIE: B256 =
    alloy_primitives::b256!("0x56e81f171bcc55a6ff8345e692c0f86e5b48e01b996cadc001622fb5e363b421");

/// Returns a block's hash for Ethereum tools: that of its header, with the height in place of the
/// last eight bytes. A look-up by hash thus needs no index.
pub fn block_hash(header: Hash, height: u64) -> B256 {
    B256::from_slice(&[header.0.split_at(24).0, &height.to_be_bytes()].concat())
}

/// Returns the Ethereum hashes of these blocks. Fails if the first has been pruned.
pub fn block_hashes(
    reader: &Reader,
    heights: std::ops::RangeInclusive<u64>,
) -> Result<Vec<B256>, HistoryError> {
    // Pruned heights would be omitted from the list; this makes them an error.
    reader.store.log.read(*heights.start())?;
    let headers = reader.store.log.header_hashes(*heights.start()..heights.end() + 1)?;
    Ok(headers
        .into_iter()
        .zip(heights)
        .map(|(header, height)| block_hash(Hash(header), height))
        .collect())
}

/// Returns the height in a [`block_hash`].
pub fn height_in(hash: B256) -> u64 {
    u64::from_be_bytes(*guaranteed(hash.0.last_chunk(), "a hash has 32 bytes"))
}

fn calls(entry: &Entry) -> &[EvmCall] {
    entry.evm_receipt().map_or(&[], |receipt| &receipt.calls)
}

fn gas_used(calls: &[EvmCall]) -> u64 {
    calls.iter().map(|call| call.gas_used).sum()
}

fn transaction_hash(entry: &Entry) -> B256 {
    entry.evm_receipt().map_or(entry.record.id.0, |receipt| receipt.hash).0.into()
}

fn bloom<'a>(logs: impl Iterator<Item = &'a EvmLog>) -> Bloom {
    let mut bloom = Bloom::ZERO;
    for log in logs {
        bloom.accrue(BloomInput::Raw(&log.address.0));
        log.topics.iter().for_each(|topic| bloom.accrue(BloomInput::Raw(&topic.0)));
    }
    bloom
}

fn merged(mut object: Value, more: Value) -> Value {
    if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
        object.extend(more);
    }
    object
}

/// Returns the logs of a transaction in order of its operations, each with the sender of its call.
fn logs_of(
    entry: &Entry,
    address_of: impl Fn(WalletId) -> Address,
) -> Vec<(EvmLog, Option<Address>)> {
    let holder = |account| match account {
        Account::Balance(wallet) => address_of(wallet),
        Account::Issuance | Account::Interbank { .. } => Address::ZERO,
        Account::Reserved(_) | Account::Netting(_) | Account::Clearing | Account::Remote { .. } => {
            Address::LEDGER
        }
    };
    let postings = guaranteed(entry.postings().ok(), "a block that was read has valid entries");
    // A facade logs the movements in its own token, so not the issuance by the payee's bank.
    let unlogged = postings.iter().filter(|it| {
        !matches!(it.item, Some(Item::Contract(_))) || matches!(it.from, Account::Interbank { .. })
    });
    let derived = unlogged.map(|it| {
        (
            it.operation,
            (facade::transfer_log(it.token, holder(it.from), holder(it.to), it.amount), None),
        )
    });
    let mut logs: Vec<_> = derived.collect();
    for call in calls(entry) {
        logs.extend(call.logs.iter().map(|log| (call.operation, (log.clone(), Some(call.from)))));
    }
    logs.sort_by_key(|(operation, _)| *operation);
    logs.into_iter().map(|(_, log)| log).collect()
}

/// A log with its number in the block.
pub(crate) type NumberedLog = (usize, EvmLog);

/// Returns whether a log is a facade's, and names no address that `is_own` accepts.
fn is_foreign(log: &EvmLog, is_own: impl Fn(Address) -> bool) -> bool {
    let address = |topic: &Hash| Some(Address(topic.0.strip_prefix(&[0; 12])?.try_into().ok()?));
    log.address.token().is_some() && !log.topics.iter().filter_map(address).any(is_own)
}

/// What a client sees of a transaction.
struct Effects {
    logs: Vec<NumberedLog>,
    /// Whether it sees the calls too.
    is_whole: bool,
    /// The gas used in the block up to the transaction's end.
    gas_so_far: u64,
}

/// A final block with its logs, as one client sees it.
pub struct EthereumBlock {
    block: Arc<Block>,
    /// The hash by which Ethereum's clients know the block.
    pub hash: B256,
    /// For each transaction; `None` if the client may not know of it.
    effects: Vec<Option<Effects>>,
    gas_used: u64,
    /// The number of transactions and logs, including those that the client does not see.
    pub items: usize,
}

impl EthereumBlock {
    /// Reads a block for a client, which is a `customer` with these users or reads everything.
    pub fn read(
        reader: &Reader,
        height: u64,
        customer: Option<&[UserId]>,
    ) -> Result<Self, HistoryError> {
        Ok(Self::new(reader, Arc::new(reader.store.log.read(height)?), customer))
    }

    /// Works like [`Self::read`], on a block that is already decoded.
    pub fn new(reader: &Reader, block: Arc<Block>, customer: Option<&[UserId]>) -> Self {
        let address_of = |wallet| {
            guaranteed(reader.ledger.read().address_of(wallet), "a final wallet is in the state")
        };
        let is_own =
            |address| customer.is_none_or(|it| it.contains(&reader.ledger.read().user_of(address)));
        let viewer = Viewer { reach: Reach::Own, users: customer.unwrap_or_default(), zones: &[] };
        let roles = RoleCache::default();
        let is_officer = |token| {
            viewer.may_read_token(&WithRoleCache(LedgerRows(&reader.ledger.read()), &roles), token)
        };
        let (mut count, mut gas, mut effects) = (0, 0, Vec::new());
        for entry in &block.entries {
            let (all, calls) = (logs_of(entry, address_of), calls(entry));
            let numbers = count..;
            count += all.len();
            let is_seen = |(_, (log, sender)): &(usize, (EvmLog, Option<Address>))| {
                sender.is_some_and(is_own)
                    || !is_foreign(log, is_own)
                    || log.address.token().is_some_and(is_officer)
            };
            let logs: Vec<_> =
                numbers.zip(all).filter(is_seen).map(|(at, (log, _))| (at, log)).collect();
            let is_whole =
                customer.is_none() || (!calls.is_empty() && calls.iter().all(|it| is_own(it.from)));
            gas += if is_whole { gas_used(calls) } else { 0 };
            effects.push((is_whole || !logs.is_empty()).then_some(Effects {
                logs,
                is_whole,
                gas_so_far: gas,
            }));
        }
        let hash = block_hash(block.header.hash(), block.header.height);
        let items = effects.len() + count;
        Self { block, hash, effects, gas_used: gas, items }
    }

    /// Returns the height, which is also Ethereum's block number.
    pub fn height(&self) -> u64 {
        self.block.header.height
    }

    /// Returns the number of transactions, including those that the client does not see.
    pub fn transaction_count(&self) -> usize {
        self.effects.len()
    }

    /// Returns the number of transactions that the client sees.
    pub fn visible_count(&self) -> usize {
        self.entries().count()
    }

    /// Returns the transactions that the client may know of.
    fn entries(&self) -> impl Iterator<Item = (&Entry, &Effects)> {
        self.block
            .entries
            .iter()
            .zip(&self.effects)
            .filter_map(|(entry, it)| Some((entry, it.as_ref()?)))
    }

    /// Returns the transaction at `position`, with the calls that the client sees of it.
    pub fn entry(&self, position: usize) -> Option<(&Entry, &[EvmCall])> {
        let (entry, effects) =
            (self.block.entries.get(position)?, self.effects.get(position)?.as_ref()?);
        Some((entry, if effects.is_whole { calls(entry) } else { &[] }))
    }

    /// Returns all logs with their transactions.
    pub fn logs(&self) -> impl Iterator<Item = (&Entry, &NumberedLog)> {
        self.entries().flat_map(|(entry, it)| it.logs.iter().map(move |log| (entry, log)))
    }

    /// Returns the block, with its transactions in full or as hashes.
    pub fn json(&self, gas_limit: u64, is_full: bool) -> Value {
        let transactions: Vec<Value> = match is_full {
            true => (0..self.transaction_count()).filter_map(|at| self.transaction(at)).collect(),
            false => self.entries().map(|(entry, _)| json!(transaction_hash(entry))).collect(),
        };
        let whole = self.entries().filter(|(_, it)| it.is_whole);
        let size = U64::from(whole.map(|(entry, _)| entry.raw.len()).sum::<usize>());
        merged(
            self.header(gas_limit),
            json!({ "size": size, "transactions": transactions, "uncles": [] }),
        )
    }

    /// Returns the header as JSON-RPC shows it.
    pub fn header(&self, gas_limit: u64) -> Value {
        let header = &self.block.header;
        // go-ethereum refuses a block unless it has no transactions exactly if its root says so.
        let root = |root: Hash| match self.entries().next() {
            Some(_) => B256::new(root.0),
            None => EMPTY_TRIE,
        };
        json!({
            "number": U64::from(header.height),
            "hash": self.hash,
            "parentHash": self.parent_hash(),
            "timestamp": self.timestamp(),
            "stateRoot": B256::new(header.state_root.0),
            "transactionsRoot": root(header.transactions_root),
            "receiptsRoot": root(header.receipts_root),
            "logsBloom": bloom(self.logs().map(|(_, (_, log))| log)),
            "gasLimit": U64::from(gas_limit),
            "gasUsed": U64::from(self.gas_used),
            "baseFeePerGas": "0x0", "difficulty": "0x0", "extraData": "0x", "miner": Address::ZERO,
            "mixHash": B256::ZERO, "nonce": "0x0000000000000000", "sha3Uncles": NO_UNCLES,
        })
    }

    /// Returns the Ethereum hash of the previous block, or zeros if there is none.
    pub fn parent_hash(&self) -> B256 {
        let parent = self.block.header.parents.first();
        parent.map_or(B256::ZERO, |parent| block_hash(*parent, self.height() - 1))
    }

    fn timestamp(&self) -> U64 {
        U64::from(self.block.header.time_ms / 1_000)
    }

    fn location(&self, entry: &Entry) -> Value {
        let (number, index) = (U64::from(self.height()), U64::from(entry.record.position));
        json!({ "blockHash": self.hash, "blockNumber": number, "transactionIndex": index })
    }

    /// Returns an event of a transaction as JSON-RPC shows it.
    pub fn log(&self, entry: &Entry, (number, log): &NumberedLog) -> Value {
        let own = json!({
            "address": log.address,
            "topics": log.topics.iter().map(|topic| B256::new(topic.0)).collect::<Vec<_>>(),
            "data": Bytes::copy_from_slice(&log.data),
            "logIndex": U64::from(*number),
            "transactionHash": transaction_hash(entry),
            "blockTimestamp": self.timestamp(),
            "removed": false,
        });
        merged(own, self.location(entry))
    }

    /// Returns a transaction. One that is not Ethereum's shows its first call, without a signature;
    /// if the client sees none, it goes from and to the precompile's address.
    pub fn transaction(&self, position: usize) -> Option<Value> {
        let (entry, calls) = self.entry(position)?;
        let (body, call) = (decode_signed(&entry.raw).ok()?.0.body, calls.first());
        let operation = call.and_then(|call| body.operations.get(call.operation as usize));
        let (input, signed) = match operation.and_then(|operation| operation.as_contract()) {
            Some(ContractOperation::Ethereum { raw, .. }) => {
                (&[][..], json!(EthereumTransaction::decode(raw).ok()?.0))
            }
            Some(ContractOperation::Call { input, .. }) => (&input[..], Value::Null),
            Some(ContractOperation::Deploy { code, .. }) => (&code[..], Value::Null),
            _ => (&[][..], Value::Null),
        };
        let unsigned = json!({
            "hash": transaction_hash(entry),
            "from": call.map_or(Address::LEDGER, |call| call.from),
            "to": call.map_or(Some(Address::LEDGER), |call| call.to),
            "nonce": U64::from(call.map_or(0, |call| call.nonce)),
            "gas": U64::from(gas_used(calls)),
            "blockTimestamp": self.timestamp(),
            "kanjoTransaction": entry.record.id,
            "kanjoResult": entry.result,
            "input": Bytes::copy_from_slice(input),
            "type": "0x0", "value": "0x0", "gasPrice": "0x0", "r": "0x0", "s": "0x0", "v": "0x0",
        });
        Some(merged(merged(unsigned, signed), self.location(entry)))
    }

    /// Returns the receipt of the transaction at `position`, if this client sees one.
    pub fn receipt(&self, position: usize) -> Option<Value> {
        let ((entry, calls), transaction) = (self.entry(position)?, self.transaction(position)?);
        let Effects { logs, gas_so_far, .. } = self.effects.get(position)?.as_ref()?;
        let own = json!({
            "transactionHash": transaction_hash(entry),
            "type": transaction.get("type"),
            "from": transaction.get("from"),
            "to": transaction.get("to"),
            "contractAddress": calls.first().and_then(|call| call.created),
            "status": U64::from(entry.result.is_ok()),
            "gasUsed": U64::from(gas_used(calls)),
            "cumulativeGasUsed": U64::from(*gas_so_far),
            "effectiveGasPrice": "0x0",
            "logs": logs.iter().map(|log| self.log(entry, log)).collect::<Vec<_>>(),
            "logsBloom": bloom(logs.iter().map(|(_, log)| log)),
        });
        Some(merged(own, self.location(entry)))
    }
}
