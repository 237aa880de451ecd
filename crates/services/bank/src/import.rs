//! The import of payment files: Zengin transfers and `pain.001`.
//!
//! # Invariants
//! - A file becomes one request, or nothing. Every account in it matches exactly one mapping.
//! - A transfer is identified by its whole instruction, not by its file or its place in it.
//! - A file with a duplicate pays nothing, and its request says so. Only an idempotency key leads
//!   to an earlier request.

use crate::api::{ImportOptions, ImportReport, LineProblem, Original, RequestKind};
use crate::bank::{Bank, TAG_REQUEST};
use crate::book::Book;
use crate::config::{Company, Mapping};
use crate::problem::{self, Result, problem};
use crate::request::{Case, Item, Movement, Request, Transfer};
use jiff::civil::Date;
use kanjo_api::payee_name::PAYEE_NAME_CHARS_MAX;
use kanjo_bank_files::iso20022::pain;
use kanjo_bank_files::order::{self, Batch, Party};
use kanjo_bank_files::{Fault, Problem, excerpt, zengin};
use kanjo_types::hash::{digest, digest_of};
use kanjo_types::{Hash, codec};
use std::collections::{HashMap, HashSet};

/// Maximum size of a payment file, in bytes.
pub const FILE_BYTES_MAX: usize = 16 << 20;
/// Maximum number of transfers in a file.
const TRANSFERS_MAX: usize = 10_000;
/// Maximum encoded size of a transfer's references, which the book keeps, in bytes.
const REFERENCES_BYTES_MAX: usize = 4_096;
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
    #[error("the references and remittance information exceed {REFERENCES_BYTES_MAX} bytes")]
    References,
    #[error("it is a duplicate of {0}")]
    Duplicate(Original),
}

impl LineError {
    fn at(self, line: usize) -> LineProblem {
        LineProblem { line, message: self.to_string() }
    }
}

/// The batches of a file, with the id and definition of its message. A Zengin file has neither.
type Contents = (Vec<Batch>, Option<(String, String)>);

/// Reads a file of either format.
fn parse(bytes: &[u8], today: Date) -> std::result::Result<Contents, Vec<Problem>> {
    let (batches, message) = if zengin::transfer::is_zengin(bytes) {
        (zengin::transfer::read(bytes, today)?, None)
    } else if bytes.contains(&b'<') {
        pain::read(bytes).map(|it| (it.batches, Some((it.id, it.definition))))?
    } else {
        let expected = "a Zengin transfer file or a pain.001 message";
        let fault = Fault::MessageType { expected, found: "neither".into() };
        return Err(vec![Problem { line: 1, fault }]);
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
    // A foreign account number can have two hyphens too.
    let is_zengin = mapping.account.parse::<kanjo_bank_files::zengin::statement::Account>().is_ok();
    let is_same = match mapping.account.split('-').collect::<Vec<_>>()[..] {
        [bank, branch, number] if is_zengin => {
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

/// Returns whether an earlier file has the same message id, and refuses one with other transfers.
fn is_resent(book: &Book, request: &Request) -> Result<bool> {
    let Some((case, (id, _))) = book.with_message_of(request).zip(request.message.as_ref()) else {
        return Ok(false);
    };
    let identities = |request: &Request| {
        let mut all: Vec<Hash> = request.transfers().map(|it| it.identity).collect();
        all.sort_unstable();
        all
    };
    if identities(&case.request) == identities(request) {
        return Ok(true);
    }
    let (id, earlier) = (excerpt(id), &case.request.id);
    let detail = format!("'{id}' identifies request {earlier}, which differs; use a new one.");
    Err(problem(problem::CONFLICT, detail).field("body"))
}

/// Marks the transfers that repeat an earlier line, or one that an earlier file of the company has
/// paid or still can.
fn mark_duplicates(book: &Book, request: &mut Request) {
    let wanted: HashSet<Hash> = request.transfers().map(|it| it.identity).collect();
    let mut originals = HashMap::new();
    for (_, case) in book.of(&request.company) {
        let live = case.live_items().filter_map(Item::transfer);
        for Transfer { identity, line, .. } in live.filter(|it| wanted.contains(&it.identity)) {
            let original = || Original { request: Some(case.request.id.clone()), line: *line };
            originals.entry(*identity).or_insert_with(original);
        }
    }
    for item in &mut request.items {
        if let Movement::Transfer(it) = &mut item.movement {
            it.duplicate_of = originals.get(&it.identity).cloned();
            originals.entry(it.identity).or_insert(Original { request: None, line: it.line });
        }
    }
}

fn duplicate_problem(transfer: &Transfer) -> Option<LineProblem> {
    Some(LineError::Duplicate(transfer.duplicate_of.clone()?).at(transfer.line as usize))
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
        batch: &Batch,
        debtor: &Mapping,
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
        if codec::length(&transfer.references) > REFERENCES_BYTES_MAX {
            return Err(LineError::References);
        }
        let (date, details) = (batch.date.to_string(), (batch.details, transfer.details));
        let instruction = (&debtor.account, &payee.account, amount, &date, details);
        let name = |party: &Party| party.name.chars().take(PAYEE_NAME_CHARS_MAX).collect();
        let movement = Movement::Transfer(Box::new(Transfer {
            line: u32::try_from(transfer.line).unwrap_or(u32::MAX),
            batch: batch.id.clone(),
            identity: digest_of(TAG_REQUEST, &instruction),
            date,
            payee: payee.account.clone(),
            to: payee.wallet,
            debtor_name: name(&batch.debtor),
            creditor_name: name(creditor),
            references: transfer.references.clone(),
            duplicate_of: None,
        }));
        Ok(Item { movement, account: debtor.account.clone(), wallet: debtor.wallet, amount })
    }

    fn items(&self, batches: &[Batch], problems: &mut Vec<LineProblem>) -> Vec<Item> {
        let mut items = Vec::new();
        for batch in batches {
            let debtor = self.debtor(&batch.debtor).map_err(|it| problems.push(it.at(batch.line)));
            let Ok(debtor) = debtor else { continue };
            for transfer in &batch.transfers {
                match self.item(batch, debtor, transfer) {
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
        person: &str,
        name: &str,
        key: Option<String>,
        bytes: &[u8],
        options: ImportOptions,
    ) -> Result<ImportReport> {
        let (company, today) = (self.as_maker(person, name, RequestKind::File)?, self.today());
        let (parsed, mut problems) = (parse(bytes, today), Vec::new());
        if parsed.as_ref().is_err_and(|all| all.iter().any(|it| it.fault == Fault::DirectDebit)) {
            let detail = format!("Nothing was imported: {}.", Fault::DirectDebit);
            return Err(problem(problem::NO_MANDATE, detail).field("body"));
        }
        let (batches, message) = parsed.unwrap_or_else(|all| {
            let shown = |it: Problem| LineProblem { line: it.line, message: it.fault.to_string() };
            problems.extend(all.into_iter().take(TRANSFERS_MAX).map(shown));
            Contents::default()
        });
        let sent = (RequestKind::File, options.allow_duplicates, digest(TAG_REQUEST, &[bytes]));
        let mut request = Request {
            maker: Some(person.to_owned()),
            key,
            message,
            fingerprint: digest_of(TAG_REQUEST, &sent),
            items: Translator::new(self, company).items(&batches, &mut problems),
            ..self.draft(name, company, RequestKind::File)?
        };
        let accepted = |request| Ok(ImportReport { request: Some(request), problems: Vec::new() });
        let mut shared = self.shared.lock();
        // First, because the settings or the date may have changed since.
        if let Some(earlier) = self.replay(&shared, &request)? {
            return accepted(earlier);
        }
        let book = shared.journal.state()?;
        let is_resent = problems.is_empty() && is_resent(book, &request)?;
        if is_resent || !options.allow_duplicates {
            mark_duplicates(book, &mut request);
        }
        // A file that is sent again after its date is still reported as a duplicate.
        if !request.has_duplicates() || !problems.is_empty() {
            let last = today.saturating_add(jiff::Span::new().days(DAYS_AHEAD_MAX));
            let untimely = batches.iter().filter(|batch| !(today..=last).contains(&batch.date));
            problems.extend(untimely.map(|it| LineError::Date(it.date, today).at(it.line)));
        }
        if options.dry_run || !problems.is_empty() {
            problems.extend(request.transfers().filter_map(duplicate_problem));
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

    #[test]
    fn a_foreign_account_number_with_two_hyphens_is_no_bank_branch_and_number() {
        let mapping = Mapping::new("12-345678-90", Default::default());
        let (clearing_system, member_id) = (Some("USABA".into()), Some("021000021".into()));
        let bank = Some(Agent { bic: None, clearing_system, member_id });
        let party = |account: &str| Party {
            name: String::new(),
            bank: bank.clone(),
            branch: None,
            account_type: None,
            account: account.to_owned(),
        };
        assert_eq!(["12-345678-90", "90"].map(|it| agrees(&party(it), &mapping)), [true, false]);
    }
}
