//! Detection of a journal that was restored from an older copy.
//!
//! Such a journal lacks requests and steps that have moved money, so the link would repeat them.
//! Before money moves, the link therefore adds a numbered mark to the journal, and then uses up the
//! idempotency key of that number in the core banking system. If the key of the next mark is used
//! up already, another copy of the journal has gone further.
//!
//! # Invariants
//! - A booking or a transaction is sent only after a mark that follows its step in the journal has
//!   been published.
//! - Marks are published in order and without gaps, so one lookup finds out whether there are more.

use crate::bank::Bank;
use crate::book::Event;
use crate::worker::StepError;
use kanjo_types::Hash;

/// What this process knows about the marks in the core banking system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fence {
    Unchecked,
    /// This many are published. The journal may have one more.
    Published(u64),
    /// There are more than in the journal.
    Behind,
}

/// The journal lacks events that have moved money.
#[derive(Debug, thiserror::Error)]
#[error(
    "the journal is an old copy, or another link uses the same one, so requests could be executed \
    twice; put the current journal back, or follow 'A lost journal' in the bank link's reference"
)]
pub struct JournalBehind;

fn mark_key(owner: Hash, number: u64) -> String {
    format!("kanjo-{:.16}-mark-{number}", hex::encode(owner.0))
}

impl Bank {
    /// Compares the journal with the published marks, unless this process has done so.
    pub(crate) fn check_journal(&self) -> Result<(), StepError> {
        self.published_marks(&mut self.fence.lock()).map(drop)
    }

    fn published_marks(&self, fence: &mut Fence) -> Result<u64, StepError> {
        if *fence == Fence::Unchecked {
            let marks = self.shared.lock().journal.state()?.marks;
            *fence = match self.core.status(&mark_key(self.owner, marks))? {
                Some(_) => Fence::Behind,
                // The last run may have ended before it published its last mark.
                None => Fence::Published(marks.saturating_sub(1)),
            };
        }
        match *fence {
            Fence::Published(count) => Ok(count),
            Fence::Unchecked | Fence::Behind => Err(JournalBehind.into()),
        }
    }

    /// Makes every copy of the journal that lacks one of its present events unusable.
    pub(crate) fn mark(&self) -> Result<(), StepError> {
        let mut fence = self.fence.lock();
        let published = self.published_marks(&mut fence)?;
        let publish = |count: u64| self.core.cancel(&mark_key(self.owner, count - 1));
        let (marks, is_marked) = {
            let shared = self.shared.lock();
            let book = shared.journal.state()?;
            (book.marks, book.is_marked)
        };
        if published < marks {
            publish(marks)?;
            *fence = Fence::Published(marks);
        }
        if !is_marked {
            // A second copy may have been started while this one was running.
            if self.core.status(&mark_key(self.owner, marks))?.is_some() {
                *fence = Fence::Behind;
                return Err(JournalBehind.into());
            }
            self.shared.lock().journal.record(Event::Marked)?;
            publish(marks + 1)?;
            *fence = Fence::Published(marks + 1);
        }
        Ok(())
    }
}
