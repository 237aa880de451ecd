//! A check that a dry run predicts what the transaction then does.

use super::Chain;
use kanjo_ledger::admission::required_header_heights;
use kanjo_ledger::{BlockContext, DryRunOutcome, PlannedMovement};
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Amount, Record, ResultCode, TransactionBody};

impl Chain {
    pub fn dry_run(
        &self,
        block: BlockContext,
        body: &TransactionBody,
        is_restricted: bool,
    ) -> Result<DryRunOutcome, RefusalError> {
        let headers = self.headers(required_header_heights(&body.operations));
        self.ledger.dry_run(block, body, &headers, is_restricted)
    }
}

/// Returns the kinds and amounts of the postings that a movement makes.
fn postings_of(PlannedMovement { posting, fee }: &PlannedMovement) -> Vec<(PostingKind, Amount)> {
    match posting.kind {
        PostingKind::Hold => vec![(posting.kind, Amount(posting.amount.0 + fee.0))],
        kind if *fee == Amount::ZERO => vec![(kind, posting.amount)],
        kind => vec![(kind, posting.amount), (PostingKind::Fee, *fee)],
    }
}

/// Asserts that an unrestricted dry run has found the result, the amounts and the fees of `entry`.
pub fn check(prediction: &DryRunOutcome, entry: &Entry) {
    assert!(!prediction.has_skipped_rules);
    // A client that may read everything is told the reason.
    if entry.result == ResultCode::ExcessDeclined {
        return assert!(prediction.failure.is_some());
    }
    assert_eq!(prediction.failure, entry.failed_operation.map(|at| (entry.result, at)));
    if entry.result.is_ok() {
        let predicted: Vec<_> = prediction.movements.iter().flat_map(postings_of).collect();
        let summary = |it: &Posting| (it.kind, it.amount);
        assert_eq!(predicted, entry.postings().unwrap().iter().map(summary).collect::<Vec<_>>());
        let written = entry.rows.iter().filter_map(|row| match &row.record {
            Record::WalletState(it) => Some((it.wallet, it.token, it.balance, it.previous)),
            _ => None,
        });
        let predicted: Vec<_> = prediction
            .states
            .iter()
            .map(|it| (it.wallet, it.token, it.balance, it.previous))
            .collect();
        written.for_each(|state| assert!(predicted.contains(&state), "{state:?}: {predicted:?}"));
    }
}
