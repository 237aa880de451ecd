//! The kinds of fault, and the order in which they are injected.

use kanjo_store::faults::SeededRng;
use kanjo_types::invariant::narrow;
use serde::Serialize;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// SIGKILL of a follower.
    KillFollower,
    /// SIGKILL of the leader.
    KillLeader,
    /// Repeated SIGKILL of a node while it restarts.
    KillRepeatedly,
    /// SIGKILL of a node and its sentinel.
    KillBoth,
    /// SIGSTOP of the leader, then SIGCONT.
    PauseLeader,
    /// SIGSTOP of a follower, then SIGCONT.
    PauseFollower,
    /// SIGKILL of all nodes at once.
    KillAll,
    /// SIGKILL of all nodes and all sentinels at once.
    KillEverything,
    /// SIGTERM: the node leaves the quorum and stops.
    Leave,
    /// SIGKILL of one node and, once it is ejected, of another.
    KillTwo,
    /// SIGKILL of a sentinel.
    KillSentinel,
    /// SIGKILL of the leader's sentinel.
    KillLeadersSentinel,
    /// SIGSTOP of a sentinel, then SIGCONT.
    PauseSentinel,
    /// The leader's connections are closed, and new ones are refused.
    PartitionLeader,
    /// A follower's connections are closed, and new ones are refused.
    PartitionFollower,
    /// All traffic to and from the leader stalls, while connections stay open.
    StallLeader,
    /// The leader's outgoing traffic stalls.
    MuteLeader,
    /// The leader's incoming traffic stalls.
    DeafLeader,
    /// Partial partition: a follower and the leader cannot reach each other, but both reach the
    /// rest.
    PartitionPair,
    /// A partition in which no side has a majority.
    SplitBrain,
    /// All traffic to and from one node is delayed.
    Slow,
    /// Connections are reset repeatedly.
    Resets,
    /// Bits are repeatedly flipped in transit.
    Corrupt,
    /// A follower's disk is full.
    DiskFullFollower,
    /// The leader's disk is full.
    DiskFullLeader,
    /// A bit flips in the leader's blocks or certificates while it runs.
    FlipLeader,
    /// The same on a follower, which is then killed.
    FlipAndKill,
}

/// A group of faults, as selected with `--faults`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FaultGroup {
    /// Kill, pause and stop nodes.
    Kill,
    /// Partition, delay and corrupt network traffic.
    Partition,
    /// Fill disks, and flip bits on them.
    Disk,
    /// Kill and pause sentinels.
    Sentinel,
}

impl Fault {
    /// All faults, with their groups.
    pub const ALL: [(FaultGroup, Self); 27] = [
        (FaultGroup::Kill, Self::KillFollower),
        (FaultGroup::Kill, Self::KillLeader),
        (FaultGroup::Kill, Self::KillRepeatedly),
        (FaultGroup::Kill, Self::KillBoth),
        (FaultGroup::Kill, Self::PauseLeader),
        (FaultGroup::Kill, Self::PauseFollower),
        (FaultGroup::Kill, Self::KillAll),
        (FaultGroup::Kill, Self::KillEverything),
        (FaultGroup::Kill, Self::Leave),
        (FaultGroup::Kill, Self::KillTwo),
        (FaultGroup::Sentinel, Self::KillSentinel),
        (FaultGroup::Sentinel, Self::KillLeadersSentinel),
        (FaultGroup::Sentinel, Self::PauseSentinel),
        (FaultGroup::Partition, Self::PartitionLeader),
        (FaultGroup::Partition, Self::PartitionFollower),
        (FaultGroup::Partition, Self::StallLeader),
        (FaultGroup::Partition, Self::MuteLeader),
        (FaultGroup::Partition, Self::DeafLeader),
        (FaultGroup::Partition, Self::PartitionPair),
        (FaultGroup::Partition, Self::SplitBrain),
        (FaultGroup::Partition, Self::Slow),
        (FaultGroup::Partition, Self::Resets),
        (FaultGroup::Partition, Self::Corrupt),
        (FaultGroup::Disk, Self::DiskFullFollower),
        (FaultGroup::Disk, Self::DiskFullLeader),
        (FaultGroup::Disk, Self::FlipLeader),
        (FaultGroup::Disk, Self::FlipAndKill),
    ];

    /// Returns the name used in JSON and with `--only`.
    #[must_use]
    pub fn name(self) -> String {
        match serde_json::to_value(self) {
            Ok(serde_json::Value::String(name)) => name,
            _ => format!("{self:?}"),
        }
    }

    /// Returns whether the fault targets the leader.
    pub(crate) fn targets_leader(self) -> bool {
        matches!(
            self,
            Self::KillLeader
                | Self::PauseLeader
                | Self::KillLeadersSentinel
                | Self::PartitionLeader
                | Self::StallLeader
                | Self::MuteLeader
                | Self::DeafLeader
                | Self::DiskFullLeader
                | Self::FlipLeader
        )
    }

    /// Returns whether a majority stays available during the fault.
    pub(crate) fn leaves_majority(self) -> bool {
        !matches!(self, Self::KillAll | Self::KillEverything | Self::SplitBrain)
    }

    /// Returns whether a cluster of `nodes` is large enough for the fault.
    #[must_use]
    pub fn fits(self, nodes: usize) -> bool {
        self != Self::KillTwo || nodes >= 4
    }
}

/// The sequence of faults: repeated seeded shuffles of all kinds, so that each occurs equally
/// often, or one pass in a given order.
pub struct FaultSequence {
    kinds: Vec<Fault>,
    remaining: Vec<Fault>,
    is_shuffled: bool,
}

impl FaultSequence {
    /// Creates a sequence that is shuffled or in the given order.
    #[must_use]
    pub fn new(kinds: Vec<Fault>, is_shuffled: bool) -> Self {
        Self { kinds, remaining: Vec::new(), is_shuffled }
    }

    /// Returns the next fault, or `None` if there are no kinds or a fixed order is exhausted.
    pub fn next(&mut self, rng: &mut SeededRng) -> Option<Fault> {
        if self.remaining.is_empty() {
            self.remaining = self.kinds.iter().rev().copied().collect();
            if !self.is_shuffled {
                self.kinds.clear();
            }
        }
        if !self.is_shuffled {
            return self.remaining.pop();
        }
        let index: usize =
            narrow(rng.below(self.remaining.len() as u64), "the random number is below its bound");
        (index < self.remaining.len()).then(|| self.remaining.swap_remove(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shuffled_sequence_is_uniform_and_deterministic() {
        let kinds: Vec<Fault> = Fault::ALL.iter().map(|(_, fault)| *fault).collect();
        let deal = |seed| {
            let (mut deck, mut rng) =
                (FaultSequence::new(kinds.clone(), true), SeededRng::new(seed));
            (0..3 * kinds.len()).filter_map(|_| deck.next(&mut rng)).collect::<Vec<_>>()
        };
        let dealt = deal(7);
        assert_eq!(dealt, deal(7));
        assert_ne!(dealt, deal(8));
        for kind in &kinds {
            assert_eq!(dealt.iter().filter(|one| *one == kind).count(), 3, "{kind:?}");
        }
    }

    #[test]
    fn a_fixed_order_is_followed_once() {
        let order = vec![Fault::Leave, Fault::KillAll];
        let (mut deck, mut rng) = (FaultSequence::new(order.clone(), false), SeededRng::new(1));
        let dealt: Vec<Fault> = std::iter::from_fn(|| deck.next(&mut rng)).collect();
        assert_eq!(dealt, order);
    }
}
