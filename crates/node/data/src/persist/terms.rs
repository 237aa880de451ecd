//! The [terms](Term) under which the inverted index lists a transaction, and the search for them.
//!
//! # Invariants
//! - A transaction has the wallets and references of all that it did or attempted, so a search
//!   finds every row that SQL derives from it. Anyone can name any wallet in a transaction that
//!   fails, so terms serve only readers of the whole ledger.
//! - A search names the blocks that the index lacks, and never reports them as without a match.

use crate::persist::index_keys::first_indexed;
use crate::persist::store::BlockStore;
use kanjo_api::feed::{SearchPage, Term};
use kanjo_api::payments::{KindFacts, MovementKind, all_attempts, row_of_item};
use kanjo_api::zones::Order;
use kanjo_store::index::{IndexEntry, IndexError};
use kanjo_types::journal::{Item, Posting, PostingKind};
use kanjo_types::label::{LabelSubject, LabelTarget};
use kanjo_types::stored::{Entry, Row, author_of};
use kanjo_types::{Operation, Record, WalletId};

/// Number of occurrences that a page examines, which its terms share.
const EXAMINED_MAX: usize = 16_384;
/// The least share of a term.
const TERM_EXAMINED_MIN: usize = 256;

/// The terms of one transaction.
#[derive(Default)]
pub(super) struct TermList(Vec<u64>);

impl TermList {
    fn add(&mut self, term: Term<'_>) {
        self.0.push(term.digest());
    }

    fn add_payment(&mut self, from: Option<WalletId>, to: Option<WalletId>, reference: &str) {
        let reference = (!reference.is_empty()).then_some(Term::Reference(reference));
        let terms = [from.map(Term::Payer), to.map(Term::Payee), reference];
        self.0.extend(terms.into_iter().flatten().map(Term::digest));
    }

    fn add_posting(&mut self, posting: &Posting) {
        self.add_payment(posting.from.party(), posting.to.party(), &posting.reference);
        self.0.extend(posting.arrival().map(|it| Term::Original(it.origin.transaction).digest()));
        match (posting.counts_against(), posting.item) {
            (Some(payment), _) => self.add(Term::Original(payment.transaction)),
            (_, Some(item)) if row_of_item(item).is_some() => self.add(Term::Item(item)),
            _ => {}
        }
    }

    /// Adds the kinds of a posting that was made.
    fn add_kinds(&mut self, facts: KindFacts<'_>) {
        for kind in MovementKind::candidates(facts).filter(|it| !it.is_common()) {
            let wallets = [facts.payer, facts.payee, None];
            self.0.extend(wallets.map(|wallet| Term::Kind(kind, wallet).digest()));
        }
    }

    /// Adds the terms of the rows that a transaction, or the genesis, wrote.
    pub(super) fn add_row(&mut self, row: &Row, is_genesis: bool) {
        if let Some(state) = row.state() {
            return self.add_payment(None, is_genesis.then_some(state.wallet), "");
        }
        match &row.record {
            Record::ExternalId(it) if matches!(it.subject, LabelSubject::Payment { .. }) => {
                self.add(Term::ExternalId(&it.external_id));
            }
            // A scheduled payment that fails has no posting.
            Record::Schedule(it) if it.last_attempt.is_some_and(|it| !it.result.is_ok()) => {
                self.add_payment(Some(it.from), Some(it.to), &it.reference);
                self.add(Term::Item(Item::Schedule(it.id)));
            }
            record => {
                if let Some(order) = Order::of(record) {
                    self.add_payment(None, None, &order.reference);
                    self.add(Term::Order(order.id));
                }
            }
        }
    }

    /// Adds the terms of an operation, of a transaction that has moved money or has failed.
    pub(super) fn add_operation(&mut self, operation: &Operation, has_failed: bool) {
        if let Operation::Transfer { from, to, reference, .. } = operation {
            let (rule, payer, payee) = (PostingKind::Payment, Some(*from), Some(*to));
            self.add_payment(payer, payee, reference);
            if !has_failed {
                self.add_kinds(KindFacts { rule, payer, payee, reference, has_item: false });
            }
        } else if let Some(posting) = Posting::implied_by(0, operation) {
            self.add_posting(&posting);
            if !has_failed {
                self.add_kinds(KindFacts::of(&posting));
            }
        } else if has_failed {
            all_attempts(std::slice::from_ref(operation))
                .iter()
                .for_each(|it| self.add_posting(it));
            if let Some((LabelTarget::Operation(_), label)) = operation.as_label() {
                self.0.extend(label.external_id.map(|id| Term::ExternalId(id).digest()));
            } else if let Operation::Refund(refund) = operation {
                self.add(Term::Original(refund.payment.transaction));
            }
        } else if let Some(carried) = operation.as_carried() {
            self.add(Term::Author(carried.author));
            for posting in &carried.postings {
                self.add_posting(posting);
                self.add_kinds(KindFacts::of(posting));
            }
            let ids = carried.labels.iter().filter_map(|it| it.external_id.as_deref());
            self.0.extend(ids.map(|id| Term::ExternalId(id).digest()));
        } else if let Operation::Action { evidence, .. }
        | Operation::ApproveAction { evidence, .. } = operation
        {
            evidence.iter().for_each(|it| self.add(Term::Original(it.record.id)));
        }
    }

    /// Adds the terms that do not come from operations.
    pub(super) fn add_entry(&mut self, entry: &Entry) {
        self.0.extend(author_of(&entry.raw).map(|author| Term::Author(author).digest()));
        for posting in &entry.stored_postings {
            self.add_posting(posting);
            self.add_kinds(KindFacts::of(posting));
        }
        entry.rows.iter().for_each(|row| self.add_row(row, false));
    }

    /// Moves the distinct terms to `index_items`, for the transaction at `position`.
    pub(super) fn drain_into(&mut self, position: u32, index_items: &mut Vec<IndexEntry>) {
        self.0.sort_unstable();
        self.0.dedup();
        index_items.extend(self.0.drain(..).map(|term| IndexEntry::Term { term, position }));
    }
}

/// Returns the first page of a search within the heights `from` to `to`, which are not empty.
pub fn search(
    store: &BlockStore,
    terms: &[u64],
    from: u64,
    to: u64,
    is_descending: bool,
) -> Result<SearchPage, IndexError> {
    let (chain, next) = (store.log.chain(), store.index.next_height().unwrap_or(0));
    // Up to the first block that is held, the index may be about to record a gap.
    let next = if next > store.snapshots.first_held() { next } else { 0 };
    let (start, mut first) = (if is_descending { to } else { from }, first_indexed(&store.index)?);
    while (first..next).contains(&start) {
        let examined_max = (EXAMINED_MAX / terms.len().max(1)).max(TERM_EXAMINED_MIN);
        let heights = (from.max(first), to.min(next - 1));
        let found = store.index.search(terms, heights, is_descending, examined_max)?;
        // Pruning records its gap before it drops an entry.
        first = first_indexed(&store.index)?;
        if first <= found.heights.0 {
            return Ok(SearchPage {
                chain,
                heights: found.heights,
                locations: Some(found.locations),
            });
        }
    }
    let heights = match is_descending {
        true if start >= next => (from.max(next), to),
        false if start < first => (from, to.min(first - 1)),
        _ => (from, to),
    };
    Ok(SearchPage { chain, heights, locations: None })
}
