//! Block production state: whether a member is leading, paused or following.

/// The block production mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// This member produces blocks.
    Leading,
    /// This member leads but is paused, for a Raft reconfiguration or a leadership transfer.
    Paused,
    /// Another member produces blocks.
    Following,
}

/// The two flags that determine the production mode.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProductionState {
    /// Whether this member leads and has executed everything committed before its term.
    pub leads: bool,
    /// Whether the manager has requested a pause and not ended it. The request may arrive before
    /// the member starts leading; it still applies, because blocks produced then would be lost in
    /// the leadership transfer.
    pub paused: bool,
}

impl ProductionState {
    /// Returns the current mode.
    #[must_use]
    pub fn mode(self) -> Mode {
        match (self.leads, self.paused) {
            (false, _) => Mode::Following,
            (true, true) => Mode::Paused,
            (true, false) => Mode::Leading,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_still_applies_after_becoming_leader() {
        let mut production = ProductionState { paused: true, ..ProductionState::default() };
        assert_eq!(production.mode(), Mode::Following);
        production.leads = true;
        assert_eq!(production.mode(), Mode::Paused);
        production.paused = false;
        assert_eq!(production.mode(), Mode::Leading);
    }
}
