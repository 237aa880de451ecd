//! Checks that a wallet loses money only through what its owner signed or what the rules permit.

use super::Run;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::WalletStateRecord;
use kanjo_types::record::auxiliary::ScheduleRecord;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Operation, Record, SignedTransaction, TokenId, UserId, WalletId, codec};
use std::collections::BTreeMap;

/// Returns a wallet's net worth, saturating at 2¹²⁷ − 1.
fn worth(state: &WalletStateRecord) -> i128 {
    let number = |amount: u128| i128::try_from(amount).unwrap_or(i128::MAX);
    let extra = state.extra();
    let held = number(state.balance.0.saturating_add(extra.reserved.0));
    held.saturating_sub(number(extra.overdraft.0))
}

/// Returns `true` for actions, bundles, claims and contracts, which debit wallets of non-signers.
/// Their rules are checked elsewhere.
fn takes_from_others(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::AgreeBundle { .. }
            | Operation::ProposeBundle { .. }
            | Operation::Action { .. }
            | Operation::ApproveAction { .. }
            | Operation::FinishAction { .. }
            | Operation::SettleClaim { .. }
            | Operation::Contract { .. }
    )
}

/// Returns the wallets that an entry may debit under an earlier authorization: the payers of
/// pending payments that it posts and of a schedule that it runs, and the banks that it settles.
fn agreed_earlier(entry: &Entry) -> Vec<WalletId> {
    let postings = entry.postings().unwrap();
    let is_captured = |hold| {
        let capture = (PostingKind::Capture, Some(Item::Pending(hold)));
        postings.iter().any(|it| (it.kind, it.item) == capture)
    };
    let payer = |record: &Record| match record {
        Record::Pending(one) if is_captured(one.id) => Some(one.from),
        Record::Interbank(one) => {
            let settles = (PostingKind::Settlement, Some(one.terms.wallet));
            postings.iter().find(|it| (it.kind, it.from.wallet()) == settles).and(settles.1)
        }
        Record::Schedule(one) => {
            let ScheduleRecord { from, last_attempt, .. } = **one;
            last_attempt.filter(|run| run.result.is_ok()).map(|_| from)
        }
        _ => None,
    };
    entry.rows.iter().filter_map(|row| payer(&row.record)).collect()
}

impl Run {
    /// Checks all entries and returns the number that the check applied to.
    pub fn check_losses(&self) -> usize {
        let mut known: BTreeMap<(WalletId, TokenId), i128> = BTreeMap::new();
        let mut checked = 0;
        let mut look = |row: &kanjo_types::stored::Row| match &row.record {
            Record::WalletState(state) => {
                let new = worth(state);
                let old = known.insert((state.wallet, state.token), new).unwrap_or(0);
                (new < old).then_some(state.wallet)
            }
            _ => None,
        };
        for block in &self.chain.blocks {
            block.genesis_rows.iter().for_each(|row| assert_eq!(look(row), None));
            for entry in &block.entries {
                let losers: Vec<WalletId> = entry.rows.iter().filter_map(&mut look).collect();
                let signed: SignedTransaction = codec::from_bytes(&entry.raw).unwrap();
                let body = &signed.body;
                if body.operations.iter().any(takes_from_others) {
                    continue;
                }
                checked += 1;
                let signers: Vec<UserId> =
                    body.parties().iter().copied().chain([body.author]).collect();
                let agreed = agreed_earlier(entry);
                for loser in losers {
                    let own = signers.contains(&self.owner(loser)) && body.author != LEDGER;
                    assert!(own || agreed.contains(&loser), "{loser} lost money through {body:?}");
                }
            }
        }
        checked
    }
}
