//! The roster: the participants of a netting arrangement and their public keys.

use crate::obligation::Party;
use kanjo_types::hash::{Hash, Tag, digest};
pub use kanjo_types::netting::NettingMember as Member;

/// Maximum number of participants: the range of [`Party`].
pub const PARTIES_MAX: usize = 1 << 16;
const TAG_ROSTER: Tag = Tag(b"kanjo/roster/1\0\0");

/// All participants of a netting arrangement for one token of one ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    id: Hash,
    members: Vec<Member>,
}

impl Roster {
    /// Creates a roster. `context` is a digest of the other agreed parameters; signatures are valid
    /// only in that context.
    #[must_use]
    pub fn new(context: &Hash, members: Vec<Member>) -> Self {
        let id = digest(TAG_ROSTER, &[&context.0, &kanjo_types::codec::to_bytes(&members)]);
        Self { id, members }
    }

    /// Returns the digest of the context and all members.
    #[must_use]
    pub fn id(&self) -> &Hash {
        &self.id
    }

    /// Returns a participant's keys.
    #[must_use]
    pub fn member(&self, party: Party) -> Option<&Member> {
        self.members.get(usize::from(party.0))
    }

    /// Returns the maximum unsettled amount that one party may owe another, in smallest units. The
    /// bound keeps every balance within the 64 bits of a range proof, so that no party can make
    /// another's balance unprovable by owing it a huge amount.
    #[must_use]
    pub fn unsettled_max(&self) -> u64 {
        (1 << 63) / self.members.len().max(1) as u64
    }

    /// Returns all participants.
    pub fn parties(&self) -> impl Iterator<Item = Party> + use<> {
        let count = self.members.len().min(PARTIES_MAX);
        (0..count).filter_map(|index| u16::try_from(index).ok().map(Party))
    }
}
