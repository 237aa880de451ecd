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

    /// Checks that something may be dated `date`. If that is before today, notes in the books that
    /// what was computed from them so far is out of date.
    pub(crate) fn use_date(&mut self, token: TokenId, date: Date) -> OperationResult {
        let (today, books) = (self.today(token)?, self.books(token)?);
        if date >= today {
            return if date == today { Ok(()) } else { Err(ResultCode::FutureDate) };
        }
        if !self.is_date_approved {
            self.check_role(token, Role::Accountant)?;
        }
        if books.closed_through >= Some(date) {
            return Err(ResultCode::PeriodClosed);
        }
        let backdated_height = self.block().height;
        if books.backdated_height < backdated_height {
            self.put(BooksRecord { backdated_height, ..books.clone() });
        }
        Ok(())
    }

    /// Checks the current value date for a posting. Money that is dated into days whose interest
    /// was paid would otherwise earn it again in another wallet.
    #[cold]
    pub(super) fn check_value_date(&mut self, posting: &Posting, date: Date) -> OperationResult {
        self.use_date(posting.token, date)?;
        let first_day = Some(posting.bears_interest_from(date));
        self.first_backdated_day = first_day.into_iter().chain(self.first_backdated_day).min();
        let has_accrued = |(wallet, token)| {
            let accrual = self.get::<AccrualRecord>(RowKey::wallet_state(wallet, token));
            accrual.is_some_and(|it| it.paid_through.max(it.charged_through) >= first_day)
        };
        if posting.states().any(has_accrued) { Err(ResultCode::InterestAccrued) } else { Ok(()) }
    }
}
