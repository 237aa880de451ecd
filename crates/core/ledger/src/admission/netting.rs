//! The verification of zero-knowledge proofs in payouts and settlements of a netting.
//!
//! It needs no state and runs with the signatures, so execution verifies no proof.

use crate::admission::PreparedTransaction;
use crate::ops::netting::{LedgerAccounts, find_netting, netting_account};
use crate::state::State;
use crate::transaction::Transaction;
use kanjo_netting::settlement::{Payout, Settlement};
use kanjo_types::netting::MEMBERS_MAX;
use kanjo_types::outcome::Refusal;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Operation, SignedTransaction, TransactionBody, codec};

/// Returns the indexes of the operations that carry proofs.
fn operations_with_proofs(transaction: &SignedTransaction) -> impl Iterator<Item = usize> {
    let proves = |operation: &Operation| {
        matches!(operation, Operation::PayOutOfNetting { .. } | Operation::SettleNetting { .. })
    };
    let operations = transaction.body.operations.iter().enumerate();
    operations.filter(move |(_, operation)| proves(operation)).map(|(position, _)| position)
}

/// Checks that a transaction has at most one settlement or payout. Further ones would depend on
/// what the first one changes, and every node would have to verify their proofs.
pub(crate) fn check_single_proof_operation(
    transaction: &SignedTransaction,
) -> Result<(), RefusalError> {
    operations_with_proofs(transaction).nth(1).map_or(Ok(()), |position| {
        let field = format!("body.operations[{position}].type");
        Err(RefusalError::new(Refusal::InvalidNetting, field))
    })
}

/// Lower bound on the encoded size of a settlement per member, in bytes.
const SETTLEMENT_BYTES_PER_MEMBER: usize = 800;

/// Returns an upper bound on the number of proofs in a transaction. Each takes about a millisecond
/// to verify.
pub(crate) fn proof_count(transaction: &SignedTransaction) -> usize {
    let of = |operation: &Operation| match operation {
        Operation::PayOutOfNetting { .. } => 1,
        Operation::SettleNetting { settlement, .. } => {
            1 + settlement.len() / SETTLEMENT_BYTES_PER_MEMBER
        }
        _ => 0,
    };
    transaction.body.operations.iter().map(of).sum()
}

/// Verifies the proofs of a transaction. This needs no ledger state.
///
/// # Errors
/// [`Refusal::InvalidNetting`] if a proof is malformed or invalid.
pub(crate) fn check_proofs(transaction: &SignedTransaction) -> Result<(), RefusalError> {
    for (position, operation) in transaction.body.operations.iter().enumerate() {
        let invalid = |field: &str, why: &dyn std::fmt::Display| {
            let field = format!("body.operations[{position}].{field}: {why}");
            Err(RefusalError::new(Refusal::InvalidNetting, field))
        };
        match operation {
            Operation::PayOutOfNetting { amount, proof, .. } => {
                let payout = codec::from_bytes::<Payout>(proof).ok();
                let amount = u64::try_from(amount.0).ok();
                let after = payout.zip(amount).and_then(|(payout, amount)| payout.check(amount));
                if after.is_none() {
                    return invalid(
                        "proof",
                        &"does not prove that the member's balance covers the amount",
                    );
                }
            }
            Operation::SettleNetting { settlement, .. } => {
                let settlement = match codec::from_bytes::<Settlement>(settlement) {
                    Ok(settlement) => settlement,
                    Err(error) => return invalid("settlement", &error),
                };
                if settlement.parties.len() > MEMBERS_MAX {
                    return invalid("settlement", &"has more members than a netting can have");
                }
                if let Err(error) = settlement.check() {
                    return invalid("settlement", &error);
                }
            }
            _ => {}
        }
    }
    Ok(())
}

impl State {
    /// Refuses proofs that cannot take effect in the current state, before they are verified. Nodes
    /// call this at admission, because verification is expensive and anyone can submit proofs.
    ///
    /// # Errors
    /// [`Refusal::InvalidNetting`] if the author is not the member named, the settlement is not for
    /// the current round, or the proof refers to an outdated balance.
    pub fn precheck_proofs(&self, prepared: &PreparedTransaction) -> Result<(), RefusalError> {
        let body = &prepared.transaction().body;
        let Some(position) = operations_with_proofs(prepared.transaction()).next() else {
            return Ok(());
        };
        if self.read(|tx| is_applicable(tx, body, position)) {
            return Ok(());
        }
        let field = format!(
            "body.operations[{position}]: not valid for this member or for the current state"
        );
        Err(RefusalError::new(Refusal::InvalidNetting, field))
    }
}

/// Returns whether the proof in the operation at `position` is the author's and fits the state.
fn is_applicable(tx: &Transaction<'_>, body: &TransactionBody, position: usize) -> bool {
    let account_of_author = |id, member| {
        let account = netting_account(tx, id, member).ok()?;
        (account.member.user == body.author).then_some((find_netting(tx, id).ok()?, account))
    };
    match body.operations.get(position) {
        Some(Operation::PayOutOfNetting { netting, member, proof, .. }) => {
            let payout = codec::from_bytes::<Payout>(proof).ok();
            let own = payout.zip(account_of_author(*netting, *member));
            own.is_some_and(|(payout, (netting, account))| {
                payout.roster == netting.roster && payout.before == account.balance
            })
        }
        Some(Operation::SettleNetting { netting, member, settlement }) => {
            let settlement = codec::from_bytes::<Settlement>(settlement).ok();
            let own = settlement.zip(account_of_author(*netting, *member));
            own.is_some_and(|(settlement, (record, _))| {
                let rows = LedgerAccounts { tx, netting: *netting };
                (settlement.roster, settlement.round) == (record.roster, record.round)
                    && settlement.is_current(&rows).is_ok()
            })
        }
        _ => true,
    }
}
