//! The booking of the net position: what payments between banks have added to the token's supply.
//!
//! Such a payment issues or redeems tokens without the bank link. The link books their sum between
//! the interbank account and the control account, so that the control account covers every token.
//!
//! # Invariants
//! - A booking is the proven net position less all earlier bookings. It is in the journal before it
//!   is sent, and the next one starts only when it has a result, so nothing is booked twice.
//! - No position is booked from a block before that of an earlier one, or of a redemption. Once a
//!   redemption's position is booked, the control account therefore holds its money.

use crate::bank::Bank;
use crate::book::{Event, PositionBooking};
use crate::saga::Input;
use crate::worker::{StepError, input_of};
use kanjo_types::Amount;

impl PositionBooking {
    /// Returns the idempotency key.
    pub(crate) fn key(&self) -> String {
        format!("kanjo-{:016x}-position", self.id)
    }
}

impl Bank {
    /// Books the change of the net position since the last booking. A rejection is a result, which
    /// the reconciliation reports. The caller must hold [`Bank::steps`] for reading.
    pub(crate) fn book_position(&self) -> Result<(), StepError> {
        let _alone = self.position.lock();
        self.complete_position()?;
        let (booked, height) = {
            let shared = self.shared.lock();
            let book = shared.journal.state()?;
            (book.position, book.height)
        };
        let proven = self.ledger.supply(height)?;
        let change = proven.net_position().saturating_sub(booked);
        if change == 0 {
            return Ok(());
        }
        let booking = PositionBooking { id: getrandom::u64()?, change, height: proven.height };
        self.shared.lock().journal.record(Event::PositionChanged(booking))?;
        self.complete_position()
    }

    /// Sends the booking that has no result yet, if there is one, and journals its result.
    fn complete_position(&self) -> Result<(), StepError> {
        let pending = self.shared.lock().journal.state()?.position_booking;
        let Some(pending) = pending else { return Ok(()) };
        self.mark()?;
        let (key, account) = (pending.key(), &self.config.settings.core.interbank_account);
        let request = self.booking_request(account, Amount(pending.change.unsigned_abs()));
        let answer = match pending.change > 0 {
            true => self.core.debit(&key, &request)?,
            false => self.core.credit(&key, &request)?,
        };
        let rejection = match input_of(&key, answer)? {
            Input::Refused(code) => Some(code),
            _ => None,
        };
        if let Some(code) = &rejection {
            tracing::error!(account, code, "the core banking system rejects the net position");
        }
        self.shared.lock().journal.record(Event::PositionBooked { rejection })?;
        Ok(())
    }
}
