//! The messages of the transaction queue, as described in `docs/operating/message-queue.md`.

use bytes::Bytes;
use kanjo_api::submit::{Submitted, answer};
use kanjo_api::{ErrorBody, SubmitOutcome};
use kanjo_broker::Delivery;
use kanjo_ledger::block::{receipt_hash, rows_root};
use kanjo_node_data::persist::blocks::HistoryError;
use kanjo_node_data::query::reader::Reader;
use kanjo_proof::file::ProofFile;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::merkle::{AppendTree, Subtrees as _};
use kanjo_proof::proof::{Proof, ProvenReceipt, ProvenTransaction, TransactionProof};
use kanjo_types::outcome::Refusal;
use kanjo_types::stored::{Block, decode_signed};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{SignedTransaction, TransactionBody, TransactionId};
use serde_json::json;

/// Maximum size of each text that describes a malformed message.
const QUOTE_BYTES_MAX: usize = 512;

/// Returns the transaction in a message. One that can get no receipt is not submitted.
pub(super) fn parse(delivery: &Delivery) -> Result<SignedTransaction, ErrorBody> {
    match &delivery.body {
        _ if !delivery.has_client() => Err(RefusalError::new(Refusal::Malformed, "topic").into()),
        Some(json) => kanjo_gateway::parse_transaction(json),
        None => Err(RefusalError::new(Refusal::TooLarge, "message: at most 256 KiB").into()),
    }
}

/// The answer to a message, still without its proof.
pub(super) struct Receipt {
    id: Option<TransactionId>,
    response: Result<Submitted, ErrorBody>,
    /// The height and position of a transaction that was recorded, as succeeded or as failed.
    recorded: Option<(u64, u32)>,
}

impl Receipt {
    pub(super) fn malformed(mut problem: ErrorBody) -> Self {
        // Both quote the message.
        for text in problem.field.iter_mut().chain([&mut problem.detail]) {
            text.truncate(text.floor_char_boundary(QUOTE_BYTES_MAX));
        }
        Self { id: None, response: Err(problem), recorded: None }
    }

    pub(super) fn of(body: &TransactionBody, outcome: Result<SubmitOutcome, ErrorBody>) -> Self {
        let recorded = match outcome {
            Ok(SubmitOutcome::Recorded { height, position, .. }) => Some((height, position)),
            _ => None,
        };
        Self { id: Some(body.id()), response: outcome.and_then(|it| answer(body, it)), recorded }
    }
}

/// A block with its Merkle trees, so that many proofs hash it only once.
struct HashedBlock {
    block: Block,
    transactions: AppendTree,
    receipts: AppendTree,
}

impl HashedBlock {
    fn new(block: Block) -> Self {
        let (mut transactions, mut receipts) = (AppendTree::new(), AppendTree::new());
        for entry in &block.entries {
            transactions.push(entry.hash);
            receipts.push(receipt_hash(entry));
        }
        Self { block, transactions, receipts }
    }

    fn prove(&self, position: u32) -> Option<Proof> {
        let Block { header, certificate, entries, .. } = &self.block;
        let entry = entries.get(position as usize)?;
        let path = |tree: &AppendTree| tree.inclusion(position.into(), tree.len());
        let (signed, record) = (decode_signed(&entry.raw).ok()?.0, entry.record.clone());
        let receipt = entry.receipt(rows_root(&entry.rows));
        Some(Proof::Transaction(TransactionProof {
            at: SignedHeader { header: header.clone(), certificate: certificate.clone() },
            transaction: ProvenTransaction { signed, record, path: path(&self.transactions)? },
            receipt: ProvenReceipt { receipt, position, path: path(&self.receipts)? },
        }))
    }
}

/// Adds proofs to receipts, which the broker could otherwise forge.
pub(super) struct Prover<'a> {
    reader: &'a Reader,
    last: Option<HashedBlock>,
}

impl<'a> Prover<'a> {
    pub(super) fn new(reader: &'a Reader) -> Self {
        Self { reader, last: None }
    }

    /// Returns the receipt as JSON.
    pub(super) async fn encode(&mut self, receipt: Receipt) -> Result<Bytes, HistoryError> {
        let proof = match receipt.recorded {
            None => None,
            Some((height, position)) => match self.prove(height, position).await {
                // A repeated transaction may be older than the blocks that this node keeps.
                Err(error) if error.is_not_held() => None,
                proof => Some(proof?),
            },
        };
        let (status, response) = match receipt.response {
            Ok(submitted) => (200, json!(submitted)),
            Err(problem) => (problem.status, json!(problem)),
        };
        let id = receipt.id;
        let json = json!({ "id": id, "status": status, "response": response, "proof": proof });
        Ok(json.to_string().into())
    }

    async fn prove(&mut self, height: u64, position: u32) -> Result<ProofFile, HistoryError> {
        let reader = self.reader;
        // The leader may have answered before the block is final here. The wait cannot fail,
        // because the store owns the sending end of the channel.
        let _ = reader.store.watch_tip().wait_for(|tip| tip.height >= height).await;
        let block = match self.last.take().filter(|it| it.block.header.height == height) {
            Some(block) => block,
            None => HashedBlock::new(reader.store.log.read(height)?),
        };
        let proof = self.last.insert(block).prove(position);
        let proof = proof.ok_or(HistoryError::NoSuchVersion { height })?;
        let memberships = reader.membership_proofs(proof.epoch())?;
        Ok(ProofFile::new(reader.chain(), proof).with_memberships(memberships))
    }
}
