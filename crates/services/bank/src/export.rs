//! The files that a company gets back: `pain.002` status reports, and statements.

use crate::api::{State, StatementFormat, StatementOptions};
use crate::bank::{Bank, mapping};
use crate::config::{Company, Mapping};
use crate::ledger::LedgerError;
use crate::problem::{self, Result, problem};
use crate::reconciliation::ledger_error;
use crate::request::Item;
use crate::saga::{Saga, Step};
use jiff::Timestamp;
use kanjo_api::journal::{Period, Statement, TokenUnit};
use kanjo_bank_files::iso20022::pain::{self, Status, TransferStatus};
use kanjo_bank_files::iso20022::{MessageHeader, camt};
use kanjo_bank_files::statement::{Holder, OffLedger, PaidTransfer};
use kanjo_bank_files::zengin::{self, statement::Account};
use kanjo_http::ApiError;

/// What a status report calls a Zengin file, which has no message definition.
const ZENGIN_DEFINITION: &str = "zengin";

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
        "not_approved" | "wallet_unavailable" | "not_wallet_owner" | "signer_suspended" => "AG01",
        "no_interbank_agreement" => "CNOR",
        "interbank_limit" => "AM23",
        "settlement_failed" | "interbank_unfunded" => "ED05",
        _ => "NARR",
    }
}

fn status_of<'a>(item: &'a Item, saga: &Saga) -> Option<TransferStatus<'a>> {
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

fn paid_transfer(item: &Item) -> Option<PaidTransfer> {
    let holder = |account: &str, name: &str| Holder {
        account: Some(account.to_owned()),
        names: vec![name.to_owned()],
    };
    item.transfer().map(|transfer| PaidTransfer {
        debtor: holder(&item.account, &transfer.debtor_name),
        creditor: holder(&transfer.payee, &transfer.creditor_name),
        references: transfer.references.clone(),
    })
}

impl Bank {
    /// Returns the holders of the wallets that a company's files can pay. The first mapping of a
    /// wallet at a bank gives its account, and a company's name in the settings is its last resort.
    fn holders(&self, company: &Company) -> OffLedger {
        let own = company.accounts.iter().chain(&company.payees).map(|it| (it, None));
        let all = self.config.companies.iter().flat_map(|(name, other)| {
            other.accounts.iter().map(move |mapping| (mapping, Some(name)))
        });
        let mut known = OffLedger::default();
        for (mapping, company) in own.chain(all) {
            let holder = known.holders.entry(mapping.wallet).or_default();
            holder.names.extend(mapping.name.iter().chain(company).cloned());
            holder.account.get_or_insert_with(|| mapping.account.clone());
        }
        for mapping in company.payees.iter().rev() {
            known.payees.insert(mapping.wallet, mapping.account.clone());
        }
        known
    }

    /// Adds the payee names and the company's own labels to a proven statement, and returns what
    /// else the link knows about its entries.
    fn annotate(
        &self,
        statement: &mut Statement,
        name: &str,
        company: &Company,
        mapping: &Mapping,
    ) -> Result<OffLedger> {
        self.ledger.client.annotate_statement(statement).map_err(ledger_error)?;
        for entry in statement.entries.iter_mut().chain(&mut statement.hold_entries) {
            // The link may read every label, but a company only those that it gave.
            entry.label.take_if(|label| label.namespace != company.user);
        }
        let attested = self.ledger.client.payee_name(mapping.wallet).map_err(ledger_error)?.name;
        let names = [attested, mapping.name.clone(), Some(name.to_owned())].into_iter().flatten();
        let owner = Holder { account: Some(mapping.account.clone()), names: names.collect() };
        let mut known = self.holders(company);
        for token in statement.entries.iter().filter_map(|entry| entry.counterparty_token) {
            known.banks.insert(token, self.ledger.symbol(token).map_err(ledger_error)?);
        }
        let shared = self.shared.lock();
        let book = shared.journal.state()?;
        let ids = statement.entries.iter().map(|entry| entry.transaction_id);
        let transfers = ids.filter_map(|id| Some((id, paid_transfer(book.paid_by(id)?)?)));
        Ok(OffLedger { owner, transfers: transfers.collect(), ..known })
    }

    pub(crate) fn status_report(&self, person: &str, id: &str) -> Result<String> {
        let shared = self.shared.lock();
        let (_, case) = self.case(&shared, person, id)?;
        let transfers: Vec<_> =
            case.items().filter_map(|(item, saga)| status_of(item, saga)).collect();
        if transfers.is_empty() {
            return Err(problem(problem::UNKNOWN_REPORT, "Only a file has a status report."));
        }
        let (message, definition) = match &case.request.message {
            Some((id, definition)) => (id.as_str(), definition.as_str()),
            None => (case.request.id.as_str(), ZENGIN_DEFINITION),
        };
        with_header(|header| pain::write_status(header, message, definition, &transfers))
            .map_err(unwritable)
    }

    /// Writes the proven statement of an account's wallet, under the account's number.
    pub(crate) fn statement(
        &self,
        person: &str,
        name: &str,
        account: &str,
        options: &StatementOptions,
    ) -> Result<Vec<u8>> {
        let company = self.company(person, name)?;
        let mapping = mapping(company, account)?;
        let wallet = mapping.wallet;
        let settings = &self.config.settings;
        let period = Period::parse(
            options.from.as_deref(),
            options.to.as_deref(),
            Some(&settings.time_zone),
        );
        let period = period.map_err(|it| ApiError::bad_request(it.to_string(), it.field()))?;
        let proven = self.ledger.statement(wallet, period.from_ms..period.to_ms, |_| true);
        let (proven, at) = proven.map_err(|error| match error {
            LedgerError::TooLong => unwritable(error),
            error => ledger_error(error),
        })?;
        let unit = TokenUnit {
            id: self.ledger.token,
            symbol: settings.currency.clone(),
            decimals: self.decimals,
            books_zone: self.ledger.books_zone().map_err(ledger_error)?,
        };
        // By booking date: a company imports each day once, and would miss a back-dated entry.
        let statement = Statement::of_lines(wallet, &unit, &period, proven.opening, proven.lines);
        let mut statement = statement.map_err(unwritable)?;
        let known = self.annotate(&mut statement, name, company, mapping)?;
        let camt = |report| {
            with_header(|header| camt::write(report, header, &statement, &known, at.time_ms))
        };
        let file = match options.format {
            StatementFormat::Camt052 => camt(camt::Report::Interim).map(String::into_bytes),
            StatementFormat::Camt053 => camt(camt::Report::Statement).map(String::into_bytes),
            StatementFormat::Camt054 => camt(camt::Report::Notification).map(String::into_bytes),
            StatementFormat::Zengin => account.parse().and_then(|mut account: Account| {
                account.kind = mapping.account_type.as_deref().and_then(|it| it.parse().ok());
                zengin::statement::write(&statement, account, &known, at.time_ms)
            }),
        };
        file.map_err(unwritable)
    }
}
