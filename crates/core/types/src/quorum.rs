//! Quorum rules: the finality mode, and the floor below which no certificate may fall.
//!
//! A certificate needs a majority of its epoch's voters, so that any two have a signer in common,
//! and at least the floor. The floor is measured against all members, whether or not they vote at
//! the moment, so that a member that stops, crashes or is quarantined never weakens the ledger.
//!
//! | event | floor |
//! |---|---|
//! | a member leaves, is ejected, quarantined or readmitted | unchanged |
//! | a member starts voting | rises to the default for the enlarged cluster |
//! | governors remove a member | falls to the default for the rest, but not below its base |
//! | governors set it | becomes that value |
//!
//! A floor that is set below the default is fixed: only the last row applies to it.
//!
//! # Invariants
//! - Only a governors' transaction lowers the floor.
//! - Under [`FinalityMode::Byzantine`] the floor is never below the default.

use crate::membership::Member;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The fault model of certificates. The genesis fixes it for the life of the ledger.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum FinalityMode {
    /// A majority signs. This excludes a second history as long as no vote key signs twice.
    #[default]
    Majority,
    /// More than two thirds of all executors sign, and witnesses do not count. This excludes a
    /// second history and a wrong result even if f of 3f + 1 executors sign anything.
    Byzantine,
}

impl FinalityMode {
    /// Returns the name used in the genesis and on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Byzantine => "byzantine",
        }
    }

    /// Returns the default floor of a cluster of this size.
    #[must_use]
    pub fn default_floor(self, cluster: Quorum) -> Quorum {
        match self {
            Self::Majority => Quorum {
                signers: cluster.signers / 2 + 1,
                executors: if cluster.executors >= 3 { 2 } else { 1 },
            },
            Self::Byzantine => {
                let tolerated = cluster.executors.saturating_sub(1) / 3;
                let executors = (cluster.executors - tolerated).max(1);
                Quorum { signers: executors, executors }
            }
        }
    }
}

/// A number of members and of the executors among them: those that must sign, or that did.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Quorum {
    /// Number of members of either kind.
    pub signers: u16,
    /// Number of executors among them.
    pub executors: u16,
}

impl Quorum {
    /// A single executor: the lowest possible floor.
    pub const ONE: Self = Self { signers: 1, executors: 1 };

    /// Counts `members`.
    pub fn of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Self {
        members.into_iter().fold(Self { signers: 0, executors: 0 }, |count, member| Self {
            signers: count.signers.saturating_add(1),
            executors: count.executors.saturating_add(u16::from(member.executes())),
        })
    }

    /// Returns whether both numbers are at least those of `needed`.
    #[must_use]
    pub fn meets(self, needed: Self) -> bool {
        self.signers >= needed.signers && self.executors >= needed.executors
    }

    /// Returns whether this can be a floor: at least one executor, and no more executors than
    /// signers.
    #[must_use]
    pub fn is_valid_floor(self) -> bool {
        (1..=self.signers).contains(&self.executors)
    }

    /// Returns the higher of each number.
    #[must_use]
    pub fn at_least(self, other: Self) -> Self {
        Self {
            signers: self.signers.max(other.signers),
            executors: self.executors.max(other.executors),
        }
    }

    /// Returns the lower of each number.
    #[must_use]
    pub fn at_most(self, other: Self) -> Self {
        Self {
            signers: self.signers.min(other.signers),
            executors: self.executors.min(other.executors),
        }
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |count: u16| if count == 1 { "" } else { "s" };
        let Self { signers, executors } = *self;
        write!(f, "{signers} signer{} ({executors} executor{})", plural(signers), plural(executors))
    }
}

/// The quorum rules of one epoch. [`Membership::quorum`](crate::Membership::quorum) applies them.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct QuorumRules {
    /// The finality mode of the genesis.
    pub finality: FinalityMode,
    /// The minimum for every certificate of this epoch.
    pub floor: Quorum,
    /// The value at which the floor was last set, if it follows the size of the cluster; removals
    /// do not take it lower. `None` for a fixed floor.
    pub base: Option<Quorum>,
}

impl QuorumRules {
    /// Returns the rules for a floor that is set to `floor` in a cluster of this size.
    #[must_use]
    pub fn new(finality: FinalityMode, floor: Quorum, cluster: Quorum) -> Self {
        let base = floor.meets(finality.default_floor(cluster)).then_some(floor);
        Self { finality, floor, base }
    }

    /// Returns whether the finality mode permits this floor.
    #[must_use]
    pub fn is_permitted(&self) -> bool {
        self.floor.is_valid_floor()
            && (self.finality == FinalityMode::Majority || self.base.is_some())
    }

    /// Raises the floor for a cluster that has grown to this size, unless the floor is fixed.
    pub fn grow(&mut self, cluster: Quorum) {
        if self.base.is_some() {
            self.floor = self.floor.at_least(self.finality.default_floor(cluster));
        }
    }

    /// Lowers the floor for a cluster that governors have reduced to this size, unless the floor is
    /// fixed.
    pub fn shrink(&mut self, cluster: Quorum) {
        if let Some(base) = self.base {
            self.floor = self.floor.at_most(self.finality.default_floor(cluster)).at_least(base);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum((signers, executors): (u16, u16)) -> Quorum {
        Quorum { signers, executors }
    }

    #[test]
    fn the_default_floor_is_a_majority_with_two_executors_of_three() {
        let table = [
            ((1, 1), (1, 1)),
            ((2, 2), (2, 1)),
            ((3, 2), (2, 1)),
            ((3, 3), (2, 2)),
            ((4, 3), (3, 2)),
            ((5, 3), (3, 2)),
            ((7, 7), (4, 2)),
        ];
        for (cluster, floor) in table {
            assert_eq!(FinalityMode::Majority.default_floor(quorum(cluster)), quorum(floor));
        }
    }

    #[test]
    fn two_byzantine_quorums_share_more_than_f_executors() {
        for executors in 1..=1_024 {
            let floor = FinalityMode::Byzantine.default_floor(quorum((executors + 5, executors)));
            let (n, q) = (u32::from(executors), u32::from(floor.executors));
            assert!(3 * q > 2 * n && 3 * (q - 1) <= 2 * n, "the least above two thirds of {n}");
            assert!(2 * q - n > (n - 1) / 3);
            assert_eq!(floor.signers, floor.executors, "witnesses do not count");
        }
    }
}
