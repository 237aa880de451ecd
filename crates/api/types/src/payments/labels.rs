//! Label inheritance: a posting has the label of its operation, completed by that of the hold,
//! bundle, schedule, payment request or payment from which it stems.
//!
//! # Invariants
//! - A client sees an inherited label only if it may read it in the transaction that gave it.
//! - Only schedules need an index: a row points to its previous version, and the evidence of a
//!   refund or reversal has the location of the original.

use super::history::{History, row_versions};
use crate::history::VersionLink;
use crate::journal::PaymentLabel;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::ReversalEvidence;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Entry, Location};
use kanjo_types::transaction::{NewItem, Refund};
use kanjo_types::{
    BundleId, Operation, PaymentRequestId, PendingId, Record, ScheduleId, Table, TransactionBody,
    TransactionId, codec,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The label of a posting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PostingLabel {
    /// The label, if there is one that the client may read.
    pub label: Option<Arc<PaymentLabel>>,
    /// Whether a label that it may inherit is in a block that could not be read.
    pub is_unavailable: bool,
}

/// Labels by the number of their posting.
pub type PostingLabels = BTreeMap<u32, PostingLabel>;

const UNAVAILABLE: PostingLabel = PostingLabel { label: None, is_unavailable: true };

impl PaymentLabel {
    /// Completes it with an `inherited` label. The labels of two authors are never mixed.
    #[must_use]
    pub fn over(self, mut inherited: Self) -> Self {
        if self.namespace != inherited.namespace {
            return self;
        }
        inherited.external_id = self.external_id.or(inherited.external_id);
        inherited.category = self.category.or(inherited.category);
        inherited.metadata.extend(self.metadata);
        inherited
    }
}

impl PostingLabel {
    /// Completes `own` with this inherited label.
    pub(super) fn under(self, own: Option<Arc<PaymentLabel>>) -> Self {
        let label = match (own, self.label) {
            (Some(own), Some(inherited)) => {
                Some(Arc::new(Arc::unwrap_or_clone(own).over(Arc::unwrap_or_clone(inherited))))
            }
            (own, inherited) => own.or(inherited),
        };
        Self { label, is_unavailable: self.is_unavailable }
    }
}

/// Returns the label of the operation with this index, if the client may read it.
fn own_label(
    history: &impl History,
    body: &TransactionBody,
    index: u32,
) -> Option<Arc<PaymentLabel>> {
    body.operations.iter().skip(index as usize).find_map(|operation| {
        let (target, label) = operation.as_label()?;
        (target == LabelTarget::Operation(index) && history.may_read_label(body, operation))
            .then(|| Arc::new(PaymentLabel::new(body.author, label)))
    })
}

/// Returns the labels of those of a transaction's `postings` whose numbers are `wanted`.
///
/// # Errors
/// Fails if `history` does.
pub fn posting_labels<H: History>(
    history: &mut H,
    entry: &Entry,
    body: &TransactionBody,
    postings: &[Posting],
    wanted: &[u32],
) -> Result<PostingLabels, H::Error> {
    if let Some(operation) = body.operations.first()
        && let Some(carried) = operation.as_carried()
    {
        let reads_all = history.may_read_label(body, operation);
        let label = |&number: &u32| {
            let it = carried.label_of(number);
            let it = it.filter(|it| reads_all || history.reads_for(it.namespace))?;
            let label = Some(Arc::new(PaymentLabel::new(it.namespace, it.label())));
            Some((number, PostingLabel { label, is_unavailable: false }))
        };
        return Ok(wanted.iter().filter_map(label).collect());
    }
    let mut labels = PostingLabels::new();
    // Without this set, each operation that has no label would search the rest of the batch.
    let labelled: Option<BTreeSet<u32>> = (wanted.len() > 1).then(|| {
        let targets = body.operations.iter().filter_map(|it| match it.as_label()?.0 {
            LabelTarget::Operation(index) => Some(index),
            LabelTarget::User(_) | LabelTarget::Wallet(_) => None,
        });
        targets.collect()
    });
    let mut previous: Option<(&Posting, PostingLabel)> = None;
    for &number in wanted {
        let is_fee = postings.get(number as usize).is_some_and(|it| it.kind == PostingKind::Fee);
        let cause = postings.get((number as usize).saturating_sub(is_fee.into()));
        let Some(posting) = cause else { continue };
        let is_alike = |other: &Posting| {
            (other.operation, other.item) == (posting.operation, posting.item)
                && posting.kind != PostingKind::Reversal
        };
        let label = match previous.take().filter(|(other, _)| is_alike(other)) {
            Some((_, label)) => label,
            None => {
                let index = Some(posting.operation)
                    .filter(|index| labelled.as_ref().is_none_or(|it| it.contains(index)));
                let own = index.and_then(|index| own_label(history, body, index));
                let inherited = inherited(history, entry, body, posting)?;
                // Whoever pays a request is a stranger, and must not hide the payee's order number.
                let yields = |own: &Arc<PaymentLabel>| {
                    matches!(posting.item, Some(Item::Request(_)))
                        && inherited.label.as_ref().is_some_and(|it| it.namespace != own.namespace)
                        && !history.reads_for(own.namespace)
                };
                let own = own.filter(|own| !yields(own));
                inherited.under(own)
            }
        };
        if label != PostingLabel::default() {
            labels.insert(number, label.clone());
        }
        previous = Some((posting, label));
    }
    Ok(labels)
}

fn inherited<H: History>(
    history: &mut H,
    entry: &Entry,
    body: &TransactionBody,
    posting: &Posting,
) -> Result<PostingLabel, H::Error> {
    match (posting.item, body.operations.get(posting.operation as usize)) {
        (Some(item), _) if row_of_item(item).is_some() => item_label(history, entry, body, item),
        (Some(Item::Payment(payment)), Some(Operation::Refund(Refund { evidence, .. }))) => {
            let evidence = codec::from_bytes::<PaymentEvidence>(evidence);
            let Ok(journal) = evidence.map(|it| it.version.journal) else { return Ok(UNAVAILABLE) };
            let at = Location { height: journal.height, position: journal.position };
            Ok(earlier_labels(history, at, &[payment.posting])?.pop().unwrap_or_default())
        }
        (
            _,
            Some(Operation::Action { evidence, .. } | Operation::ApproveAction { evidence, .. }),
        ) if posting.kind == PostingKind::Reversal => {
            of_reversed(history, entry, posting, evidence)
        }
        _ => Ok(PostingLabel::default()),
    }
}

/// Returns the item that an operation of the transaction `id` creates, if its payments inherit that
/// operation's label.
#[must_use]
pub fn labelled_item(id: TransactionId, index: u32, operation: &Operation) -> Option<Item> {
    match operation.creates()? {
        NewItem::Pending => Some(Item::Pending(PendingId::derive(id, index, 0))),
        NewItem::PaymentRequest => Some(Item::Request(PaymentRequestId::derive(id, index, 0))),
        NewItem::Bundle => Some(Item::Bundle(BundleId::derive(id, index, 0))),
        NewItem::Schedule => Some(Item::Schedule(ScheduleId::derive(id, index, 0))),
        _ => None,
    }
}

/// Returns the row of an item that [`labelled_item`] returns.
#[must_use]
pub fn row_of_item(item: Item) -> Option<(Table, RowKey)> {
    match item {
        Item::Pending(id) => Some((Table::PendingPayments, RowKey::item(id.0))),
        Item::Request(id) => Some((Table::PaymentRequests, RowKey::item(id.0))),
        Item::Bundle(id) => Some((Table::Bundles, RowKey::item(id.0))),
        Item::Schedule(id) => Some((Table::Schedules, RowKey::item(id.0))),
        _ => None,
    }
}

/// Returns the label of the operation that created an item, whose row `entry` wrote.
///
/// # Errors
/// Fails if `history` does.
pub fn item_label<H: History>(
    history: &mut H,
    entry: &Entry,
    body: &TransactionBody,
    item: Item,
) -> Result<PostingLabel, H::Error> {
    let Some(row) = row_of_item(item) else { return Ok(PostingLabel::default()) };
    let written = entry.rows.iter().find(|it| it.record.table_and_key() == Some(row));
    let first = match written.and_then(VersionLink::before) {
        None => None,
        Some(mut start) => {
            if let Item::Schedule(id) = item {
                let oldest = history.oldest_version(id, start.at)?;
                start = VersionLink::new(start.table, start.key, oldest);
            }
            match row_versions(history, start)?.into_iter().next() {
                Some(first) if first.record.version() <= 1 => Some(first.transaction),
                _ => return Ok(UNAVAILABLE),
            }
        }
    };
    let (entry, body) = first.as_deref().map_or((entry, body), |it| (&it.entry, &it.body));
    // Only operations with a label are tried, because each costs a digest.
    let mut labelled = body.operations.iter().filter_map(|it| match it.as_label()?.0 {
        LabelTarget::Operation(index) => Some((index, body.operations.get(index as usize)?)),
        LabelTarget::User(_) | LabelTarget::Wallet(_) => None,
    });
    let creator =
        labelled.find(|(index, it)| labelled_item(entry.record.id, *index, it) == Some(item));
    let label = creator.and_then(|(index, _)| own_label(history, body, index));
    Ok(PostingLabel { label, is_unavailable: false })
}

/// Returns the label of each of these postings of an earlier transaction.
///
/// # Errors
/// Fails if `history` does.
pub fn earlier_labels<H: History>(
    history: &mut H,
    at: Location,
    numbers: &[u32],
) -> Result<Vec<PostingLabel>, H::Error> {
    let Some(it) = history.transaction(at)? else { return Ok(vec![UNAVAILABLE]) };
    let mut labels = posting_labels(history, &it.entry, &it.body, &it.postings, numbers)?;
    Ok(numbers.iter().map(|number| labels.remove(number).unwrap_or_default()).collect())
}

/// Returns the label that all postings have in common which `reversal` takes back or pays again:
/// those between its two wallets or, if it passes through clearing, those of its one wallet.
fn of_reversed<H: History>(
    history: &mut H,
    entry: &Entry,
    reversal: &Posting,
    originals: &[ReversalEvidence],
) -> Result<PostingLabel, H::Error> {
    let is_undone = |it: &Posting| {
        let (from, to) = (it.from.party(), it.to.party());
        let is_mirror = match (reversal.from.party(), reversal.to.party()) {
            (None, credited) => from == credited,
            (debited, None) => to == debited,
            // A home wallet can pay for its zone wallet, and a reinstatement repeats the payment.
            (debited, credited) => to == debited || (from, to) == (debited, credited),
        };
        // Between banks, the evidence may show only the payee's leg. It stands for both.
        let other_token = reversal.from.other_token().or(reversal.to.other_token());
        let is_other_leg = it.is_interbank() && Some(it.token) == other_token;
        (it.token == reversal.token || is_other_leg) && it.is_reversible() && is_mirror
    };
    let mut labels: Vec<PostingLabel> = Vec::new();
    for ReversalEvidence { record, states, .. } in originals {
        let undone = states.iter().flat_map(|it| &it.postings).filter(|it| is_undone(&it.posting));
        let mut numbers: BTreeSet<u32> = undone.map(|it| it.number).collect();
        if numbers.len() > 1 {
            let counted = entry.rows.iter().filter_map(|row| match &row.record {
                Record::Refund(it) if it.payment.transaction == record.id => {
                    Some(it.payment.posting)
                }
                _ => None,
            });
            numbers = counted.filter(|number| numbers.contains(number)).collect();
        }
        if !numbers.is_empty() {
            let at = Location { height: record.height, position: record.position };
            labels.extend(earlier_labels(history, at, &Vec::from_iter(numbers))?);
            labels.dedup();
        }
    }
    Ok(match labels.as_slice() {
        [common] => common.clone(),
        all => PostingLabel { label: None, is_unavailable: all.iter().any(|it| it.is_unavailable) },
    })
}
