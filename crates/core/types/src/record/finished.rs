//! Finished rows: those that the ledger may retire from its state.

use super::auxiliary::{ActionStatus, BundleStatus, PendingStatus, ScheduleStatus};
use super::{Record, Table};
use crate::money::AdminAction;
use crate::row::RowOrigin;

impl Table {
    /// Returns whether rows of this table can be retired.
    #[must_use]
    pub fn retires_rows(self) -> bool {
        self == Self::Rows || self.retires_items()
    }

    /// Returns whether this table holds items that can be retired. An item's id derives from the
    /// transaction that created it, so no later row can have its key.
    #[must_use]
    pub fn retires_items(self) -> bool {
        matches!(
            self,
            Self::PendingPayments
                | Self::Bundles
                | Self::Schedules
                | Self::Actions
                | Self::Claims
                | Self::EvmReceipts
        )
    }
}

impl Record {
    /// Returns whether this is the last version that an item can have, or a deleted row of a user
    /// table, and no rule or proof needs it in the state.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        match self {
            Self::Pending(pending) => pending.status != PendingStatus::Open,
            Self::Bundle(bundle) => bundle.status != BundleStatus::Open,
            Self::Schedule(schedule) => {
                !matches!(schedule.status, ScheduleStatus::Active | ScheduleStatus::Waiting)
            }
            Self::Action(action) => match action.status {
                // The proof of a reversal shows its action in the state.
                ActionStatus::Done => !matches!(action.action, AdminAction::Reverse { .. }),
                ActionStatus::Rejected => true,
                ActionStatus::Proposed | ActionStatus::Waiting(_) => false,
            },
            Self::Claim(claim) => claim.paid >= claim.amount,
            Self::EvmReceipt(_) => true,
            // An aborted lease undoes a staged deletion.
            Self::Row(row) => {
                row.values.is_none() && !matches!(row.origin, RowOrigin::Staged { .. })
            }
            _ => false,
        }
    }
}
