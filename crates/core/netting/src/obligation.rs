//! Payment obligations between banks, and the net positions that result from them.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::hash::{Hash, Tag, digest};
use std::collections::BTreeMap;
use std::fmt;

/// Maximum length of an obligation's reference in bytes: the longest single-line text field of an
/// ISO 20022 message.
pub const REFERENCE_MAX: usize = 140;
const TAG_OBLIGATION: Tag = Tag(b"kanjo/obligat/1\0");

/// A participant, identified by its index in the roster.
#[derive(
    Debug,
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    BorshSerialize,
    BorshDeserialize,
)]
pub struct Party(pub u16);

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "participant {}", u32::from(self.0) + 1)
    }
}

/// One payment instruction: `payer` owes `payee` an amount.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Obligation {
    /// The debtor.
    pub payer: Party,
    /// The creditor.
    pub payee: Party,
    /// The amount, in smallest units of the netted token.
    pub amount: u64,
    /// The payment reference, at most [`REFERENCE_MAX`] bytes.
    pub reference: String,
}

/// The reason an obligation is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ObligationError {
    /// Payer and payee are the same.
    #[error("{0} can't owe itself: choose another payee")]
    OwesItself(Party),
    /// The amount is zero.
    #[error("the amount of an obligation must be at least 1")]
    ZeroAmount,
    /// The reference is too long.
    #[error("a reference of {0} bytes is too long: at most {REFERENCE_MAX} are allowed")]
    LongReference(usize),
    /// The reference contains a control character, which would corrupt exported files.
    #[error("a reference must not contain control characters, such as line breaks")]
    ControlCharacter,
}

impl Obligation {
    /// Creates an obligation without a reference.
    #[must_use]
    pub fn new(payer: Party, payee: Party, amount: u64) -> Self {
        Self { payer, payee, amount, reference: String::new() }
    }

    /// Performs the stateless validation of an obligation.
    ///
    /// # Errors
    /// [`ObligationError`] with the violated rule.
    pub fn check(&self) -> Result<(), ObligationError> {
        if self.payer == self.payee {
            return Err(ObligationError::OwesItself(self.payer));
        }
        if self.amount == 0 {
            return Err(ObligationError::ZeroAmount);
        }
        if self.reference.len() > REFERENCE_MAX {
            return Err(ObligationError::LongReference(self.reference.len()));
        }
        if self.reference.chars().any(char::is_control) {
            return Err(ObligationError::ControlCharacter);
        }
        Ok(())
    }

    /// Returns the obligation's leaf hash in the Merkle tree of its chain.
    #[must_use]
    pub fn hash(&self) -> Hash {
        digest(TAG_OBLIGATION, &[&kanjo_types::codec::to_bytes(self)])
    }
}

/// Returns the net position (receivables minus payables) of every party in `obligations`. The
/// positions sum to zero.
#[must_use]
pub fn positions<'a>(
    obligations: impl IntoIterator<Item = &'a Obligation>,
) -> BTreeMap<Party, i128> {
    let mut positions = BTreeMap::new();
    for obligation in obligations {
        let amount = i128::from(obligation.amount);
        *positions.entry(obligation.payer).or_insert(0) -= amount;
        *positions.entry(obligation.payee).or_insert(0) += amount;
    }
    positions
}

/// The liquidity saved by netting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Saving {
    /// Sum of all obligations: the amount that would move without netting.
    pub gross: u128,
    /// Sum of all net debit positions: the amount that moves with netting.
    pub net: u128,
}

impl Saving {
    /// Computes the saving from netting `obligations`.
    #[must_use]
    pub fn of<'a>(obligations: impl IntoIterator<Item = &'a Obligation> + Clone) -> Self {
        let gross = obligations.clone().into_iter().map(|one| u128::from(one.amount)).sum();
        let paid = positions(obligations).into_values().filter(|position| *position < 0);
        Self { gross, net: paid.map(i128::unsigned_abs).sum() }
    }

    /// Returns the netting efficiency, 1 − net / gross, in thousandths, or `None` if there are no
    /// obligations.
    #[must_use]
    pub fn efficiency(&self) -> Option<u64> {
        let saved = self.gross.checked_sub(self.net)?.checked_mul(1_000)?;
        u64::try_from(saved.checked_div(self.gross)?).ok()
    }
}

/// Returns eight payments between four terminals that yield the positions in the patent's example:
/// +40, −80, +60, −20. The payers, payees and first amount also come from the patent, which does
/// not state the other amounts.
#[must_use]
pub fn example() -> Vec<Obligation> {
    let payments = [
        (0, 1, 50),
        (1, 2, 90),
        (2, 3, 40),
        (3, 0, 60),
        (1, 0, 50),
        (0, 2, 20),
        (2, 1, 30),
        (1, 2, 20),
    ];
    payments
        .map(|(payer, payee, amount)| Obligation::new(Party(payer), Party(payee), amount))
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_has_the_positions_of_the_patent() {
        let all = example();
        assert!(all.len() == 8 && all.iter().all(|one| one.check().is_ok()));
        let positions: Vec<i128> = positions(&all).into_values().collect();
        assert_eq!(positions, [40, -80, 60, -20]);
        let saving = Saving::of(&all);
        assert_eq!((saving.gross, saving.net, saving.efficiency()), (360, 100, Some(722)));
        assert_eq!(Saving::of(&[]).efficiency(), None);
    }

    #[test]
    fn invalid_obligations_are_rejected() {
        let (a, b) = (Party(0), Party(1));
        assert_eq!(Obligation::new(a, a, 1).check(), Err(ObligationError::OwesItself(a)));
        assert_eq!(Obligation::new(a, b, 0).check(), Err(ObligationError::ZeroAmount));
        let long = Obligation { reference: "x".repeat(141), ..Obligation::new(a, b, 1) };
        assert_eq!(long.check(), Err(ObligationError::LongReference(141)));
    }
}
