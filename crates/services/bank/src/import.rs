//! The import of payment files: Zengin bulk transfers and `pain.001`.
//!
//! # Invariants
//! - A file becomes one request, or nothing. Every account in it matches exactly one mapping.
//! - A file is identified by its transfers, not by its bytes, name or order of lines.

use crate::api::{ImportOptions, ImportReport, LineProblem, RequestKind};
use crate::bank::{Bank, TAG_REQUEST};
use crate::book::Book;
use crate::config::{Company, Mapping};
use crate::problem::{self, Result, problem};
use crate::request::{Case, Item, Movement, Request, Transfer};
use jiff::civil::Date;
use kanjo_bank_files::iso20022::pain;
use kanjo_bank_files::order::{self, Batch, Party};
use kanjo_bank_files::{Fault, Problem, excerpt, zengin};
use kanjo_types::Hash;
use kanjo_types::hash::digest_of;
use kanjo_types::transaction::REFERENCE_BYTES_MAX;
use std::collections::hash_map::{Entry, HashMap};

/// Maximum size of a payment file, in bytes.
pub const FILE_BYTES_MAX: usize = 16 << 20;
/// Maximum number of transfers in a file.
const TRANSFERS_MAX: usize = 10_000;
/// How far ahead an execution date may be, in days.
const DAYS_AHEAD_MAX: i64 = 366;
/// Number of faults that the detail of a refusal lists.
const FAULTS_SHOWN: usize = 5;

/// The reason why a transfer or a batch cannot be paid.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("the debtor account {0} is not exactly one of the company's accounts")]
    Debtor(String),
    #[error("the account is at this bank, but the file names the bank {0}")]
    Bank(String),
    #[error("the account {0} has no wallet: the bank must add it to the company's payees")]
    Payee(String),
    #[error("the bank code, branch or type that the file states is not that of the account {0}")]
    Disagreement(String),
    #[error("the payee's wallet is the debtor's")]
    SameWallet,
    #[error("the currency is {0}, but the account is in {1}")]
    Currency(String, String),
    #[error("the amount {0} is too large, or has more than {1} decimal places")]
    Amount(kanjo_bank_files::Decimal, u8),
    #[error("the execution date {0} must be from today, {1}, to {DAYS_AHEAD_MAX} days ahead")]
    Date(Date, Date),
    #[error("{0} has the same transfer: remove it here, or allow duplicates")]
    Duplicate(String),
}

impl LineError {
    fn at(self, line: usize) -> LineProblem {
        LineProblem { line, message: self.to_string() }
    }
}

/// The batches of a file, with the id and definition of its message. A Zengin file has neither.
type Contents = (Vec<Batch>, Option<[String; 2]>);

/// Reads a file of either format.
fn parse(bytes: &[u8], today: Date) -> std::result::Result<Contents, Vec<Problem>> {
    let (batches, message) = match bytes.first() {
        Some(b'0'..=b'9') => (zengin::transfer::read(bytes, today)?, None),
        _ if !bytes.contains(&b'<') => {
            let expected = "a Zengin bulk transfer file in Shift_JIS or a pain.001 message";
            let fault = Fault::MessageType { expected, found: "neither".into() };
            return Err(vec![Problem { line: 1, fault }]);
        }
        _ => pain::read(bytes).map(|it| (it.batches, Some([it.id, it.definition])))?,
    };
    if let Some(excess) = batches.iter().flat_map(|batch| &batch.transfers).nth(TRANSFERS_MAX) {
        let fault = Fault::Limit(TRANSFERS_MAX, "payments");
        return Err(vec![Problem { line: excess.line, fault }]);
    }
    Ok((batches, message))
}

/// Returns the Zengin bank code of a party, or the member id of another clearing system with that
/// system's name, which then matches no bank code.
fn bank_code(party: &Party) -> Option<String> {
    let bank = party.bank.as_ref()?;
    match bank.clearing_system.as_deref() {
        None | Some("JPZGN") => bank.member_id.clone(),
        Some(system) => bank.member_id.as_ref().map(|id| format!("{system}:{id}")),
    }
}

/// Returns a party's account as a mapping spells it, as far as the file states it.
fn account_of(party: &Party) -> String {
    match (bank_code(party), &party.branch) {
        (Some(bank), Some(branch)) if party.account.bytes().all(|it| it.is_ascii_digit()) => {
            format!("{bank}-{branch}-{}", party.account)
        }
        _ => party.account.clone(),
    }
}

/// Returns whether a party has the number of `mapping`, and contradicts it in nothing.
fn agrees(party: &Party, mapping: &Mapping) -> bool {
    let fits = |stated: Option<&str>, own: &str| stated.is_none_or(|stated| stated == own);
    let is_same = match mapping.account.split('-').collect::<Vec<_>>()[..] {
        [bank, branch, number] => {
            [number, &mapping.account].contains(&party.account.as_str())
                && fits(bank_code(party).as_deref(), bank)
                && fits(party.branch.as_deref(), branch)
        }
        _ => party.account == mapping.account,
    };
    is_same
        && mapping.account_type.as_ref().is_none_or(|it| fits(party.account_type.as_deref(), it))
}

fn describe(party: &Party) -> String {
    let kind = party.account_type.as_deref().map(|it| format!(" (type {})", excerpt(it)));
    format!("{}{}", excerpt(&account_of(party)), kind.unwrap_or_default())
}

/// Joins the ids of a transfer, as far as the ledger can hold them.
fn reference_of(transfer: &order::Transfer) -> String {
    let words = transfer.end_to_end_id.iter().chain([&transfer.remittance]);
    let words = words.flat_map(|text| text.split(|it: char| it.is_whitespace() || it.is_control()));
    let words: Vec<_> = words.filter(|word| !word.is_empty()).take(REFERENCE_BYTES_MAX).collect();
    let text = words.join(" ");
    text.split_at(text.floor_char_boundary(REFERENCE_BYTES_MAX)).0.to_owned()
}

/// Identifies what a transfer pays.
fn identity(item: &Item) -> Hash {
    let transfer = item.transfer().map(|it| (&it.date, &it.payee, &it.reference));
    digest_of(TAG_REQUEST, &(&item.account, item.amount, transfer))
}

/// Returns the transfers that repeat an earlier line, or one that an earlier file of the company
/// has paid or still can.
fn duplicates(book: &Book, request: &Request, today: &str) -> Vec<LineProblem> {
    let live = book.of(&request.company).flat_map(|(_, case)| {
        let current = case.live_items().filter(|item| item.date() >= today);
        current.map(|item| (identity(item), format!("request {}", case.request.id)))
    });
    let mut first: HashMap<_, _> = live.collect();
    let duplicate = |item: &Item| {
        let line = usize::try_from(item.transfer()?.line).ok()?;
        match first.entry(identity(item)) {
            Entry::Occupied(first) => Some(LineError::Duplicate(first.get().clone()).at(line)),
            Entry::Vacant(entry) => {
                entry.insert(format!("line {line}"));
                None
            }
        }
    };
    request.items.iter().filter_map(duplicate).collect()
}

/// Translates the lines of one company's file.
struct Translator<'a> {
    bank: &'a Bank,
    company: &'a Company,
    payees: HashMap<&'a str, &'a Mapping>,
}

impl<'a> Translator<'a> {
    fn new(bank: &'a Bank, company: &'a Company) -> Self {
        let accounts = bank.config.companies.values().flat_map(|it| &it.accounts);
        let payees = company.payees.iter().chain(accounts).map(|it| (it.account.as_str(), it));
        Self { bank, company, payees: payees.collect() }
    }

    /// Checks that the holder of an account at this bank is not said to be at another.
    fn check_bank(&self, party: &Party) -> std::result::Result<(), LineError> {
        let stated = party.bank.as_ref().and_then(|bank| bank.bic.as_deref());
        // The last three of eleven characters name a branch.
        if let Some((stated, own)) = stated.zip(self.bank.config.settings.bic.as_deref())
            && stated.get(..8) != own.get(..8)
        {
            return Err(LineError::Bank(excerpt(stated)));
        }
        Ok(())
    }

    fn debtor(&self, party: &Party) -> std::result::Result<&'a Mapping, LineError> {
        self.check_bank(party)?;
        let mut found = self.company.accounts.iter().filter(|mapping| agrees(party, mapping));
        found
            .next()
            .filter(|_| found.next().is_none())
            .ok_or_else(|| LineError::Debtor(describe(party)))
    }

    fn item(
        &self,
        (batch, debtor): (&Batch, &Mapping),
        transfer: &order::Transfer,
    ) -> std::result::Result<Item, LineError> {
        let (creditor, currency) = (&transfer.creditor, &self.bank.config.settings.currency);
        if transfer.currency != *currency {
            return Err(LineError::Currency(transfer.currency.clone(), currency.clone()));
        }
        let amount = self.bank.amount(transfer.amount);
        let amount = amount.ok_or(LineError::Amount(transfer.amount, self.bank.decimals))?;
        let payee = self.payees.get(account_of(creditor).as_str());
        let payee = payee.ok_or_else(|| LineError::Payee(describe(creditor)))?;
        if !agrees(creditor, payee) {
            return Err(LineError::Disagreement(payee.account.clone()));
        }
        if !self.company.payees.contains(payee) {
            self.check_bank(creditor)?;
        }
        if payee.wallet == debtor.wallet {
            return Err(LineError::SameWallet);
        }
        let movement = Movement::Transfer(Box::new(Transfer {
            line: u32::try_from(transfer.line).unwrap_or(u32::MAX),
            batch: batch.id.clone(),
            end_to_end_id: transfer.end_to_end_id.clone(),
            date: batch.date.to_string(),
            payee: payee.account.clone(),
            to: payee.wallet,
            reference: reference_of(transfer),
        }));
        Ok(Item { movement, account: debtor.account.clone(), wallet: debtor.wallet, amount })
    }

    fn items(&self, batches: &[Batch], problems: &mut Vec<LineProblem>) -> Vec<Item> {
        let mut items = Vec::new();
        for batch in batches {
            let debtor = self.debtor(&batch.debtor).map_err(|it| problems.push(it.at(batch.line)));
            let Ok(debtor) = debtor else { continue };
            for transfer in &batch.transfers {
                match self.item((batch, debtor), transfer) {
                    Ok(item) => items.push(item),
                    Err(error) => problems.push(error.at(transfer.line)),
                }
            }
        }
        items
    }
}

/// Reports the faults of a dry run, and refuses a real one.
fn refuse(mut problems: Vec<LineProblem>, options: ImportOptions) -> Result<ImportReport> {
    problems.sort_by_key(|problem| problem.line);
    if options.dry_run {
        return Ok(ImportReport { request: None, problems });
    }
    let shown =
        problems.iter().take(FAULTS_SHOWN).map(|it| format!("line {}: {}", it.line, it.message));
    let more = if problems.len() > FAULTS_SHOWN { "; a dry run lists the others" } else { "" };
    let detail = format!("Nothing was imported: {}{more}.", shown.collect::<Vec<_>>().join("; "));
    Err(problem(problem::INVALID_FILE, detail).field("body"))
}

impl Bank {
    pub(crate) fn import(
        &self,
        (person, name): (&str, &str),
        bytes: &[u8],
        options: ImportOptions,
    ) -> Result<ImportReport> {
        let (company, today) = (self.as_maker(person, name, RequestKind::File)?, self.today());
        let (batches, message) = match parse(bytes, today) {
            Ok(parsed) => parsed,
            Err(all) => {
                let shown =
                    |it: Problem| LineProblem { line: it.line, message: it.fault.to_string() };
                return refuse(all.into_iter().take(TRANSFERS_MAX).map(shown).collect(), options);
            }
        };
        let mut problems = Vec::new();
        let items = Translator::new(self, company).items(&batches, &mut problems);
        let mut identities: Vec<Hash> = items.iter().map(identity).collect();
        identities.sort_unstable();
        let (key, definition) = message.map(|[id, definition]| (id, definition)).unzip();
        let mut request = Request {
            maker: Some(person.to_owned()),
            key,
            definition,
            fingerprint: digest_of(TAG_REQUEST, &identities),
            items,
            ..self.draft(name, company, RequestKind::File)?
        };
        let accepted = |request| Ok(ImportReport { request: Some(request), problems: Vec::new() });
        let mut shared = self.shared.lock();
        // Before the dates are checked, so that a repeat on a later day is recognised.
        if problems.is_empty()
            && let Some(earlier) = self.replay(&shared, &request)?
        {
            return accepted(earlier);
        }
        let last = today.saturating_add(jiff::Span::new().days(DAYS_AHEAD_MAX));
        let untimely = batches.iter().filter(|batch| !(today..=last).contains(&batch.date));
        problems.extend(untimely.map(|it| LineError::Date(it.date, today).at(it.line)));
        let book = shared.journal.state()?;
        if !options.allow_duplicates {
            problems.extend(duplicates(book, &request, &today.to_string()));
        }
        if !problems.is_empty() {
            return refuse(problems, options);
        }
        self.assess(book, company, &mut request)?;
        if options.dry_run {
            let case = Case::new(Request { id: String::new(), ..request });
            return accepted(case.view(&self.format(), |_| None));
        }
        accepted(self.accept(&mut shared, request)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_bank_files::iso20022::Agent;

    #[test]
    fn an_account_matches_only_if_nothing_contradicts_its_mapping() {
        let mapping = Mapping::new("0001-002-1234567", Default::default());
        let mapping = Mapping { account_type: Some("1".to_owned()), ..mapping };
        for (system, bank, branch, kind, account, is_same, is_complete) in [
            ("JPZGN", "0001", "002", "1", "1234567", true, true),
            ("", "", "", "", "0001-002-1234567", true, true),
            ("", "", "", "", "1234567", true, false),
            ("", "0001", "003", "", "1234567", false, false),
            ("", "0009", "002", "", "0001-002-1234567", false, true),
            ("USABA", "0001", "002", "", "1234567", false, false),
            ("", "0001", "002", "2", "1234567", false, true),
        ] {
            let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            let bank =
                Some(Agent { bic: None, clearing_system: some(system), member_id: some(bank) });
            let (branch, account_type, account) = (some(branch), some(kind), account.to_owned());
            let party = Party { name: String::new(), bank, branch, account_type, account };
            let found = (agrees(&party, &mapping), account_of(&party) == mapping.account);
            assert_eq!(found, (is_same, is_complete), "{party:?}");
        }
    }
}
