//! Reversal proofs: inclusion proofs of an earlier transaction's effects, verified against the hash
//! of its block header.
//!
//! ```text
//! header hash (known to the ledger) → header → receipts root → path → receipt
//! receipt → transaction record (id, height, position)
//!   → rows root → every record version it produced → the previous wallet states, and the postings
//! ```
//! The ledger state holds no history, so a reversal's proposer supplies the proof. Nothing in
//! it is trusted unless it follows from the header hash.

use crate::receipts::{receipt_hashes, rows_root};
use kanjo_proof::merkle;
use kanjo_types::block::Header;
use kanjo_types::journal::{Balances, Posting, PostingIndex, StateJournal};
use kanjo_types::money::ReversalEvidence;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::ClaimRecord;
use kanjo_types::record::{Record, WalletStateRecord};
use kanjo_types::stored::{Entry, Location, Row};
use kanjo_types::zone::payload::ZonePayload;
use kanjo_types::{Amount, Hash, PaymentId, SignedAmount, TokenId, TransactionId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

/// Builds the reversal proof for the transaction at `position` from its block's header and entries.
///
/// `before` returns the previous version of a row, which is stored at [`Row::previous_at`] (height
/// 0 means the genesis rows). It is called only for rows that satisfy [`needs_before`].
///
/// Returns `None` if there is no such transaction, or if `before` returns nothing or the wrong
/// version.
#[must_use]
pub fn build(
    header: &Header,
    entries: &[Entry],
    position: u32,
    before: impl Fn(&Row) -> Option<Record>,
) -> Option<ReversalEvidence> {
    let index = usize::try_from(position).ok()?;
    let entry = entries.get(index)?;
    let receipts = receipt_hashes(entries);
    let mut earlier = Vec::new();
    for row in entry.rows.iter().filter(|row| needs_before(&row.record)) {
        let record = before(row).filter(|record| record.hash() == row.record.previous())?;
        earlier.push(record);
    }
    Some(ReversalEvidence {
        header: header.clone(),
        record: entry.record.clone(),
        receipt: entry.receipt(rows_root(&entry.rows)),
        path: merkle::inclusion(&receipts, index)?,
        rows: entry.rows.iter().map(|row| row.record.clone()).collect(),
        before: earlier,
        postings: entry.postings().ok()?.into_vec(),
    })
}

/// Returns `true` if a proof must also include the previous version of `record`. This applies to
/// wallet states, claims and refunds that have one, because the difference is the effect.
#[must_use]
pub fn needs_before(record: &Record) -> bool {
    matches!(record, Record::WalletState(_) | Record::Claim(_) | Record::Refund(_))
        && record.version() > 1
}

/// A transaction's effect on one wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Change {
    pub wallet: WalletId,
    /// The hash of the wallet state that the transaction produced.
    pub state: Hash,
    /// The change in the wallet's net worth.
    pub delta: SignedAmount,
}

/// The proven effects of a transaction in one token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProvenEffects {
    pub id: TransactionId,
    /// The hash of the transaction record.
    pub record: Hash,
    pub at: Location,
    pub time_ms: u64,
    pub result: ResultCode,
    /// The wallets whose state changed, in row order.
    pub changes: Vec<Change>,
    /// Its postings in this token, with their ids.
    pub postings: Vec<(PaymentId, Posting)>,
    /// Whether the transaction was itself a reversal in this token. Settling a claim does not count
    /// as one and is excluded from `changes`, so nobody can make a payment irreversible by settling
    /// a claim in the same transaction.
    pub is_reversal: bool,
    /// Whether it settled several orders in this token. A relayer batches those of strangers, and
    /// the rows do not tell their effects apart, so only a partial reversal can undo one.
    pub is_order_batch: bool,
    /// Whether it moved money over a bridge, whose other side cannot be undone.
    pub crosses_bridge: bool,
}

impl ProvenEffects {
    /// Returns whether only single payments of the transaction can be undone. A whole reversal
    /// looks at one token, and would leave the other parts of a payment between banks standing.
    pub(crate) fn needs_partial_reversal(&self) -> bool {
        self.is_order_batch || self.postings.iter().any(|(_, it)| it.is_interbank())
    }

    /// Returns the first posting, or the one with the number `only`, in which `payer` at another
    /// bank paid `payee`.
    pub(crate) fn leg_from_other_bank(
        &self,
        [payer, payee]: [WalletId; 2],
        only: Option<u32>,
    ) -> Option<&(PaymentId, Posting)> {
        self.postings.iter().find(|(id, it)| {
            it.is_interbank()
                && (it.from.party(), it.to.wallet()) == (Some(payer), Some(payee))
                && only.is_none_or(|only| only == id.posting)
        })
    }
}

/// Verifies the proof of transaction `id` against the header hashes of earlier blocks (in ascending
/// order of height) and returns its effects in `token`. Returns `None` if the proof is invalid.
pub(crate) fn check(
    evidence: &ReversalEvidence,
    id: TransactionId,
    token: TokenId,
    headers: &[(u64, Hash)],
) -> Option<ProvenEffects> {
    let ReversalEvidence { header, record, receipt, path, rows, .. } = evidence;
    let found = headers.binary_search_by_key(&header.height, |(height, _)| *height).ok()?;
    let (_, header_hash) = headers.get(found)?;
    let hash = record.hash();
    let hashes: Vec<Hash> = rows.iter().map(Record::hash).collect();
    let is_consistent = header.hash() == *header_hash
        && record.height == header.height
        && record.id == id
        && receipt.id == id
        && receipt.transaction == hash
        && u32::try_from(rows.len()).is_ok_and(|count| count == receipt.rows)
        && merkle::root(&hashes) == receipt.rows_root;
    let (index, size) = (u64::from(record.position), u64::from(header.transactions));
    let (leaf, root) = (receipt.hash(), header.receipts_root);
    if !is_consistent || merkle::verify_inclusion(leaf, index, size, path, root).is_err() {
        return None;
    }
    Some(ProvenEffects {
        id,
        record: hash,
        at: Location { height: record.height, position: record.position },
        time_ms: header.time_ms,
        result: receipt.result,
        changes: changes(evidence, token, &hashes)?,
        postings: postings(evidence, token)?,
        is_reversal: rows.iter().any(|row| is_reversal_record(row, token)),
        is_order_batch: rows.iter().filter(|row| is_settled_order(row, token)).nth(1).is_some(),
        crosses_bridge: rows
            .iter()
            .any(|row| matches!(row, Record::BridgeTransfer(_) | Record::BridgeToken(_))),
    })
}

/// Returns the postings in `token`, provided that the wallet states commit to exactly these.
fn postings(evidence: &ReversalEvidence, token: TokenId) -> Option<Vec<(PaymentId, Posting)>> {
    let (index, mut states) = (PostingIndex::new(&evidence.postings), BTreeSet::new());
    for row in evidence.rows.iter().filter_map(state).filter(|it| it.token == token) {
        if StateJournal::new(&evidence.record, &index, row.key()).hash() != row.journal {
            return None;
        }
        states.insert(row.key());
    }
    let id = |posting| PaymentId { transaction: evidence.record.id, posting };
    let in_token = (0..).zip(&evidence.postings).filter(|(_, it)| it.token == token);
    let proven = |(number, posting): (u32, &Posting)| {
        posting.states().all(|it| states.contains(&it)).then(|| (id(number), posting.clone()))
    };
    in_token.map(proven).collect()
}

fn is_reversal_record(record: &Record, token: TokenId) -> bool {
    matches!(record, Record::Reversal(reversal) if reversal.token == token)
}

fn is_settled_order(record: &Record, token: TokenId) -> bool {
    let Record::ZoneReceipt(receipt) = record else { return false };
    let payload = ZonePayload::decode(&receipt.packet.payload);
    receipt.acknowledgement.answer().is_ok()
        && matches!(payload, Some(ZonePayload::Order(order)) if order.token == token)
}

/// The net amount that each wallet received through claim settlements.
type ClaimSettlements = BTreeMap<WalletId, SignedAmount>;

/// Pairs the rows with their previous versions, rejecting missing or surplus ones. Returns the
/// changes in `token`, excluding claim settlements.
fn changes(evidence: &ReversalEvidence, token: TokenId, hashes: &[Hash]) -> Option<Vec<Change>> {
    let mut earlier = evidence.before.iter();
    let mut changes = Vec::new();
    let mut settled = ClaimSettlements::new();
    for (record, hash) in evidence.rows.iter().zip(hashes) {
        let before = if needs_before(record) { Some(earlier.next()?) } else { None };
        if before.is_some_and(|before| before.hash() != record.previous()) {
            return None;
        }
        match record {
            Record::Claim(after) if after.token == token => {
                add_settlement(&mut settled, before, after)?
            }
            Record::WalletState(after) if after.token == token => {
                let before = match before {
                    Some(before) => Some(state(before)?),
                    None => None,
                };
                let delta = worth_change(before, after)?;
                changes.push(Change { wallet: after.wallet, state: *hash, delta });
            }
            _ => {}
        }
    }
    for change in &mut changes {
        let settled = settled.get(&change.wallet).copied().unwrap_or_default();
        change.delta = change.delta.checked_add(settled.negated())?;
    }
    earlier.next().is_none().then_some(changes)
}

/// Returns the change in a wallet's net worth (balance + reserved − overdraft), or `None` if it is
/// out of range.
fn worth_change(
    before: Option<&WalletStateRecord>,
    after: &WalletStateRecord,
) -> Option<SignedAmount> {
    let worth = |it: Balances| it.balance.checked_add(it.reserved.into());
    worth(Balances::of(after))?.checked_sub(worth(before.map(Balances::of).unwrap_or_default())?)
}

/// Adds the amount that was paid towards a claim to `settled`. A claim that a reversal has just
/// created is still unpaid.
fn add_settlement(
    settled: &mut ClaimSettlements,
    before: Option<&Record>,
    after: &ClaimRecord,
) -> Option<()> {
    let before = match before {
        Some(Record::Claim(before)) => before.paid,
        Some(_) => return None,
        None => Amount::ZERO,
    };
    let paid = SignedAmount::between(before.0, after.paid.0);
    for (wallet, change) in [(after.creditor, paid), (after.debtor, paid.negated())] {
        let sum = settled.entry(wallet).or_default();
        *sum = sum.checked_add(change)?;
    }
    Some(())
}

fn state(record: &Record) -> Option<&WalletStateRecord> {
    match record {
        Record::WalletState(state) => Some(state),
        _ => None,
    }
}
