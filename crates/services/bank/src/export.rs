//! The files that a company gets back: `pain.002` status reports, and statements.

use crate::api::{State, StatementFormat, StatementOptions};
use crate::bank::{Bank, mapping};
use crate::ledger::LedgerError;
use crate::problem::{self, Result, problem};
use crate::request::Item;
use crate::saga::{Saga, Step};
use jiff::Timestamp;
use kanjo_api::journal::{JournalEntry, Period, Statement, TokenUnit};
use kanjo_bank_files::iso20022::pain::{self, Status, TransferStatus};
use kanjo_bank_files::iso20022::{MessageHeader, camt};
use kanjo_bank_files::zengin::{self, statement::Account};
use kanjo_http::ApiError;

/// What a status report calls a Zengin file, which has no message definition.
const ZENGIN_DEFINITION: &str = "zengin.21";

fn unwritable(error: impl std::fmt::Display) -> ApiError {
    problem(problem::UNWRITABLE, format!("There is no file, because {error}."))
}

/// Writes a message with a new id.
fn with_header<T>(write: impl FnOnce(MessageHeader<'_>) -> T) -> T {
    let created = Timestamp::now();
    write(MessageHeader { id: &format!("KANJO-{}", created.as_microsecond()), created })
}

/// Returns the ISO 20022 status reason for a result code of the ledger.
fn iso_reason(code: &str) -> &'static str {
    match code {
        "insufficient_funds" | "below_floor" => "AM04",
        "payment_limit" | "day_limit" | "balance_limit" => "AM02",
        "token_frozen" | "source_frozen" | "target_frozen" | "claim_open" => "AC06",
        "wallet_closed" => "AC04",
        "unknown_source_wallet" | "unknown_target_wallet" => "AC01",
        "not_approved" | "not_wallet_owner" | "signer_suspended" => "AG01",
        _ => "NARR",
    }
}

fn status_of<'a>((item, saga): (&'a Item, &Saga)) -> Option<TransferStatus<'a>> {
    let transfer = item.transfer()?;
    let status = match (&saga.step, &saga.reason) {
        _ if let Some(original) = &transfer.duplicate_of => {
            Status::Rejected { code: "AM05", detail: format!("duplicate of {original}") }
        }
        (Step::Done(State::Completed), _) => Status::Settled,
        (Step::Done(_), Some(code)) => {
            Status::Rejected { code: iso_reason(code), detail: code.clone() }
        }
        (Step::Done(_), None) => Status::Rejected { code: "DS02", detail: "cancelled".to_owned() },
        _ => Status::Pending,
    };
    Some(TransferStatus { batch: &transfer.batch, references: &transfer.references, status })
}

fn paid_transfer(item: &Item) -> Option<camt::PaidTransfer> {
    item.transfer().map(|transfer| camt::PaidTransfer {
        debtor_account: item.account.clone(),
        creditor_account: transfer.payee.clone(),
        references: transfer.references.clone(),
    })
}

impl Bank {
    pub(crate) fn status_report(&self, person: &str, id: &str) -> Result<String> {
        let shared = self.shared.lock();
        let (_, case) = self.case(&shared, person, id)?;
        let transfers: Vec<_> = case.items().filter_map(status_of).collect();
        if transfers.is_empty() {
            return Err(problem(problem::UNKNOWN_REPORT, "Only a file has a status report."));
        }
        let original = match &case.request.message {
            Some((id, definition)) => (id.as_str(), definition.as_str()),
            None => (case.request.id.as_str(), ZENGIN_DEFINITION),
        };
        with_header(|header| pain::write_status(header, original, &transfers)).map_err(unwritable)
    }

    /// Writes the proven statement of an account's wallet, under the account's number.
    pub(crate) fn statement(
        &self,
        (person, name): (&str, &str),
        account: &str,
        options: &StatementOptions,
    ) -> Result<Vec<u8>> {
        let mapping = mapping(self.company(person, name)?, account)?;
        let (wallet, settings) = (mapping.wallet, &self.config.settings);
        let period = Period::parse(
            options.from.as_deref(),
            options.to.as_deref(),
            Some(&settings.time_zone),
        );
        let period = period.map_err(|it| ApiError::bad_request(it.to_string(), it.field()))?;
        let proven = self.ledger.statement(wallet, period.from_ms..period.to_ms, |_| true);
        let (proven, at) = proven.map_err(|error| match error {
            LedgerError::TooLong => unwritable(error),
            error => problem::unavailable(problem::LEDGER_UNAVAILABLE, error),
        })?;
        let unit = TokenUnit {
            id: self.ledger.token,
            symbol: settings.currency.clone(),
            decimals: self.decimals,
            books_zone: None,
        };
        let mut statement = Statement::new(wallet, &unit, &period, proven.opening);
        for line in proven.lines {
            statement.push(JournalEntry::new(line, &unit, &period.zone)).map_err(unwritable)?;
        }
        let transfers = {
            let shared = self.shared.lock();
            let book = shared.journal.state()?;
            let ids = statement.entries.iter().map(|entry| entry.transaction_id);
            ids.filter_map(|id| Some((id, paid_transfer(book.paid_by(id)?)?))).collect()
        };
        let known = camt::Account { number: account, transfers };
        let camt = |report| {
            with_header(|header| camt::write(report, header, &statement, Some(&known), at.time_ms))
        };
        let file = match options.format {
            StatementFormat::Camt052 => camt(camt::Report::Interim).map(String::into_bytes),
            StatementFormat::Camt053 => camt(camt::Report::Statement).map(String::into_bytes),
            StatementFormat::Camt054 => camt(camt::Report::Notification).map(String::into_bytes),
            StatementFormat::Zengin => account.parse().and_then(|mut account: Account| {
                account.kind = mapping.account_type.as_deref().and_then(|it| it.parse().ok());
                zengin::statement::write(&statement, account, at.time_ms)
            }),
        };
        file.map_err(unwritable)
    }
}
