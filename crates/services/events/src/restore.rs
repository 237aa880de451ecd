//! Restores of the ledger that a destination has not been told of, and where its events go on.

use crate::cursor::{Ahead, Cursor};
use kanjo_api::events::EventId;
use kanjo_api::timeline::Timelines;

/// One or more restores since a destination's last event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The end of the last block that the restored ledger shares with the one before.
    pub resume_after: EventId,
    /// All restores of the ledger.
    restores: Timelines,
}

impl Restored {
    /// Returns the id of the notice: the same place on the present timeline.
    #[must_use]
    pub fn id(&self) -> EventId {
        self.resume_after.in_timeline(self.restores.current())
    }
}

impl Cursor {
    /// Returns the timeline on which the destination takes the ledger to be.
    pub(crate) fn timeline(&self) -> u64 {
        self.restores.as_ref().map_or(self.newest_sent().timeline, Timelines::current)
    }

    /// Returns what the destination must be told if the ledger has had these `restores`.
    pub(crate) fn untold(&self, restores: Timelines) -> Option<Restored> {
        let height = match &self.restores {
            // A backup that is older than a restore does not list it, but the cursor does.
            Some(told) => told.0.symmetric_difference(&restores.0).map(|it| it.height).min(),
            None => restores.common_height(self.timeline()),
        };
        Some(Restored { resume_after: restores.end_of_block(height?), restores })
    }

    /// Returns the cursor of a destination that has been told.
    pub(crate) fn told_of(&self, Restored { resume_after, restores }: Restored) -> Self {
        let is_kept = |id: &EventId| id.height <= resume_after.height;
        let kept = |id: EventId| Some(id).filter(is_kept).unwrap_or(resume_after);
        let after = kept(self.after);
        let ahead = self.ahead.as_ref().map(|Ahead { up_to, except }| Ahead {
            up_to: kept(*up_to),
            except: except.iter().copied().filter(is_kept).collect(),
        });
        let ahead = ahead.filter(|it| it.up_to > after);
        Self { chain: self.chain, after, ahead, restores: Some(restores) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_api::timeline::Restore;

    fn restores(all: &[(u64, u64)]) -> Timelines {
        Timelines(all.iter().map(|&(timeline, height)| Restore { timeline, height }).collect())
    }

    fn id(text: &str) -> EventId {
        text.parse().unwrap()
    }

    #[test]
    fn a_cursor_returns_to_the_last_block_that_both_histories_have() {
        for (after, told, present, expected) in [
            ("9-0-0", None, &[(70, 5)][..], Some(["5@70", "5"])),
            ("3", None, &[(70, 5)], Some(["5@70", "3"])),
            ("9@70", None, &[(70, 5)], None),
            ("5", Some(&[(70, 5)][..]), &[(70, 5)], None),
            ("9@70", Some(&[(70, 5)]), &[(70, 5), (80, 7)], Some(["7@80", "7@70"])),
            // The same backup is restored a second time.
            ("9@70", Some(&[(70, 5)]), &[(80, 5)], Some(["5@80", "5"])),
        ] {
            let cursor = Cursor {
                chain: Default::default(),
                after: id(after),
                ahead: None,
                restores: told.map(restores),
            };
            let found = cursor.untold(restores(present)).map(|it| {
                let (notice, told) = (it.id(), cursor.told_of(it));
                assert_eq!(told.untold(restores(present)), None);
                [notice, told.after]
            });
            assert_eq!(found, expected.map(|ids| ids.map(id)), "{after} {present:?}");
        }
    }

    #[test]
    fn only_the_kept_events_stay_acknowledged() {
        let ahead = Ahead { up_to: id("8-0-0"), except: [id("4-0-0"), id("7-0-0")].into() };
        let cursor = Cursor {
            chain: Default::default(),
            after: id("3"),
            ahead: Some(ahead),
            restores: None,
        };
        let told = cursor.told_of(cursor.untold(restores(&[(70, 5)])).unwrap());
        assert_eq!(told.after, id("3"));
        assert_eq!(told.ahead, Some(Ahead { up_to: id("5"), except: [id("4-0-0")].into() }));
    }
}
