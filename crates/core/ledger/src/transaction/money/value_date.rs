//! Value dates: the checks that keep the past from changing once something relies on it.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::books::{AccrualRecord, BooksRecord};
use kanjo_types::journal::Posting;
use kanjo_types::money::Role;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::{Date, TokenId};

impl Transaction<'_> {
    pub(crate) fn books(&self, token: TokenId) -> Result<&BooksRecord, ResultCode> {
        self.get(RowKey::token(token)).ok_or(ResultCode::NoBooks)
    }

    /// Returns the present date in the time zone of a token's books.
    pub(crate) fn today(&self, token: TokenId) -> Result<Date, ResultCode> {
        Ok(Date::at(self.time_ms(), &self.books(token)?.zone()))
    }

    /// Runs the movements of an action with a value date. The action must have the accountant among
    /// its [further roles](kanjo_types::money::AdminAction::further_roles) if there is a date.
    pub(crate) fn dated<T>(&mut self, date: Option<Date>, rule: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.value_date, date);
        self.is_date_approved = true;
        let result = rule(self);
        self.is_date_approved = false;
        self.value_date = outer;
        result
    }

    /// Checks that a date is neither in the future nor in a closed period.
    pub(crate) fn check_date(&self, token: TokenId, date: Date) -> OperationResult {
        if date > self.today(token)? {
            return Err(ResultCode::FutureDate);
        }
        let is_closed = self.books(token)?.closed_through >= Some(date);
        if is_closed { Err(ResultCode::PeriodClosed) } else { Ok(()) }
    }

    /// Checks that something may be dated `date`, and returns whether that is before today. If so,
    /// notes in the books that the trial balances computed so far are out of date.
    pub(crate) fn use_date(&mut self, token: TokenId, date: Date) -> Result<bool, ResultCode> {
        let is_past = date < self.today(token)?;
        if is_past && !self.is_date_approved {
            self.check_role(token, Role::Accountant)?;
        }
        self.check_date(token, date)?;
        let books = self.books(token)?;
        let backdated_height = self.block().height;
        if is_past && books.backdated_height < backdated_height {
            self.put(BooksRecord { backdated_height, ..books.clone() });
        }
        Ok(is_past)
    }

    /// Checks the current value date for a posting, and notes that the interest computed so far for
    /// its wallets is out of date.
    #[cold]
    pub(super) fn check_value_date(&mut self, posting: &Posting, date: Date) -> OperationResult {
        let is_past = self.use_date(posting.token, date)?;
        let first_day = Some(posting.bears_interest_from(date));
        for (wallet, token) in posting.states() {
            let accrual = self.accrual(wallet, token);
            // Money that is dated into days whose interest was paid would earn it again in another
            // wallet. An action is exempt, or a mistake on those days could not be corrected.
            let has_accrued = accrual.paid_through.max(accrual.charged_through) >= first_day;
            if has_accrued && !self.is_date_approved {
                return Err(ResultCode::InterestAccrued);
            }
            if is_past {
                let backdated_height = self.block().height;
                self.put_accrual(AccrualRecord { backdated_height, ..accrual });
            }
        }
        Ok(())
    }
}
