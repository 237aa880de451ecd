//! Classification of the effect of a single-bit flip.

/// The outcome of a bit flip, in the order of the report's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The node refused to start.
    RefusedAtStart,
    /// The node started, but `kanjo verify` detected the change.
    FoundByVerify,
    /// The node started, but returned errors for queries that depend on the changed data.
    RefusedWhenRead,
    /// The node rebuilt the damaged file from the log, and its responses are unchanged.
    Healed,
    /// The bit is still flipped and nothing else changed, so it carries no information.
    NoEffect,
    /// The node returned a different response without detecting the change.
    Missed,
}

impl Outcome {
    /// All outcomes, in order.
    pub const ALL: [Self; 6] = [
        Self::RefusedAtStart,
        Self::FoundByVerify,
        Self::RefusedWhenRead,
        Self::Healed,
        Self::NoEffect,
        Self::Missed,
    ];

    /// Returns the key used in JSON output.
    pub fn key(self) -> &'static str {
        match self {
            Self::RefusedAtStart => "refused_at_start",
            Self::FoundByVerify => "found_by_verify",
            Self::RefusedWhenRead => "refused_when_read",
            Self::Healed => "healed",
            Self::NoEffect => "no_effect",
            Self::Missed => "missed",
        }
    }

    /// Returns the human-readable title.
    pub fn title(self) -> &'static str {
        match self {
            Self::RefusedAtStart => "refused at start",
            Self::FoundByVerify => "found by verify",
            Self::RefusedWhenRead => "refused when read",
            Self::Healed => "healed",
            Self::NoEffect => "no effect",
            Self::Missed => "missed",
        }
    }
}

/// The observations made after a bit flip.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observation {
    /// The reason the node did not start.
    pub start_error: Option<String>,
    /// The finding of `kanjo verify`.
    pub verify_finding: Option<String>,
    /// A response that differs from the one before the change.
    pub wrong_response: Option<String>,
    /// An error that the running node returned.
    pub read_error: Option<String>,
    /// The first warning in the node's log.
    pub warning: Option<String>,
    /// Whether the flipped byte has been overwritten or removed.
    pub was_rebuilt: bool,
}

impl Observation {
    /// Classifies the observations. A wrong response counts as a miss even if `kanjo verify`
    /// detected the change.
    pub fn outcome(&self) -> Outcome {
        if self.start_error.is_some() {
            Outcome::RefusedAtStart
        } else if self.wrong_response.is_some() {
            Outcome::Missed
        } else if self.verify_finding.is_some() {
            Outcome::FoundByVerify
        } else if self.read_error.is_some() {
            Outcome::RefusedWhenRead
        } else if self.was_rebuilt {
            Outcome::Healed
        } else {
            Outcome::NoEffect
        }
    }

    /// Returns the message that explains the outcome.
    pub fn message(&self) -> Option<&str> {
        match self.outcome() {
            Outcome::RefusedAtStart => self.start_error.as_deref(),
            Outcome::FoundByVerify => self.verify_finding.as_deref(),
            Outcome::RefusedWhenRead => self.read_error.as_deref(),
            Outcome::Missed => self.wrong_response.as_deref(),
            Outcome::Healed => self.warning.as_deref(),
            Outcome::NoEffect => None,
        }
    }
}

/// Counters for `N` categories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Counts<const N: usize>([u64; N]);

/// Count of each outcome, indexed by [`Outcome`].
pub type Tally = Counts<{ Outcome::ALL.len() }>;

impl<const N: usize> Default for Counts<N> {
    fn default() -> Self {
        Self([0; N])
    }
}

impl<const N: usize> Counts<N> {
    /// Increments the counter at `index`.
    pub fn add(&mut self, index: usize) {
        if let Some(count) = self.0.get_mut(index) {
            *count += 1;
        }
    }

    /// Adds the counts of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(count, more)| *count += more);
    }

    /// Returns the count at `index`.
    pub fn count_at(&self, index: usize) -> u64 {
        self.0.get(index).copied().unwrap_or_default()
    }

    /// Returns the sum of all counts.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some() -> Option<String> {
        Some("why".to_owned())
    }

    #[test]
    fn the_first_to_notice_counts_and_a_false_answer_is_a_miss() {
        let observed = Observation::default();
        assert_eq!((observed.outcome(), observed.message()), (Outcome::NoEffect, None));
        let observed = Observation { was_rebuilt: true, warning: some(), ..observed };
        assert_eq!((observed.outcome(), observed.message()), (Outcome::Healed, Some("why")));
        let observed = Observation { read_error: some(), ..observed };
        assert_eq!(observed.outcome(), Outcome::RefusedWhenRead);
        let observed = Observation { verify_finding: some(), ..observed };
        assert_eq!((observed.outcome(), observed.message()), (Outcome::FoundByVerify, Some("why")));
        let observed = Observation { wrong_response: some(), ..observed };
        assert_eq!(observed.outcome(), Outcome::Missed);
        let observed = Observation { start_error: some(), ..observed };
        assert_eq!(observed.outcome(), Outcome::RefusedAtStart);
    }

    #[test]
    fn outcomes_are_counted_separately() {
        let mut tally = Tally::default();
        Outcome::ALL.into_iter().for_each(|outcome| tally.add(outcome as usize));
        tally.add(Outcome::Healed as usize);
        let mut both = tally;
        both.merge(&tally);
        let of = |outcome| both.count_at(outcome as usize);
        assert_eq!((of(Outcome::Healed), of(Outcome::Missed), both.total()), (4, 2, 14));
    }
}
