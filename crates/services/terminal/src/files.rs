//! Import and export of obligations: applies the arrangement to the payments of a bank file, and
//! writes obligations as CSV or `pacs.009`. The formats are in [`kanjo_bank_files`].

use crate::agents;
use crate::config::{Arrangement, SetupError};
use crate::control::{Instruction, ListedObligation};
use crate::interbank::REFERENCE_PREFIX;
use crate::state_machine::identity;
use jiff::civil::Date;
use kanjo_bank_files::interbank::{self, Payment, Route};
use kanjo_bank_files::iso20022::{Currency, MessageHeader, pacs009};
use kanjo_bank_files::{Decimal, Fault, Problem, WriteError, excerpt};
use kanjo_client::api::spreadsheet::{escape, to_csv};
use kanjo_netting::obligation::ObligationError;
use kanjo_netting::{Obligation, Party};
use kanjo_table::Options;
use kanjo_types::Amount;
use std::collections::BTreeMap;

/// The reason one obligation, in a file or a command, is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The file or the payment cannot be read.
    #[error(transparent)]
    Format(#[from] Fault),
    /// The amount or the reference is invalid.
    #[error(transparent)]
    Obligation(#[from] ObligationError),
    /// The reference is empty.
    #[error("it has no reference, which is needed to detect duplicates")]
    NoReference,
    /// The reference is of the kind that the terminal writes itself.
    #[error(
        "a reference that starts with '{REFERENCE_PREFIX}' is reserved for customers' payments"
    )]
    ReservedReference,
    /// The payment on this earlier line has the same identity.
    #[error("it has the same reference as the payment on line {0}")]
    Duplicate(usize),
    /// The amount has more decimal places than the currency, which has this many.
    #[error("the amount {0} has more than the currency's {1} decimal places")]
    TooPrecise(Decimal, u8),
    /// The amount does not fit in 64 bits.
    #[error("{0} exceeds the maximum amount of an obligation")]
    TooLarge(Decimal),
    /// The first currency is not the second, which is the arrangement's.
    #[error("it is in {0}; this arrangement nets {1}")]
    Currency(String, String),
    /// The settlement date is invalid.
    #[error("its date is not of the form 2026-03-01")]
    Date,
    /// The payer is the named bank.
    #[error("it is another bank's payment: it is owed by {0}, not by this bank")]
    OtherPayer(String),
    /// Payer and payee are both this bank.
    #[error("it is a payment within this bank, which can't owe itself")]
    Internal,
    /// Nothing identifies the bank in this role.
    #[error("it names no {0}")]
    NoAgent(&'static str),
    /// The agent in this role is not in the arrangement.
    #[error("its {0} is {1}, which is not among the BICs and member ids of the arrangement")]
    UnknownAgent(&'static str, String),
    /// The agent's codes belong to different banks.
    #[error("{0} does not identify exactly one bank of the arrangement")]
    AmbiguousAgent(String),
    /// The transaction and a header name different banks for this role.
    #[error("its {0} is {1}, but a header of the message names {2}")]
    TwoAgents(&'static str, String, String),
    /// The bank's name is not among those listed.
    #[error("there is no bank '{}'; the banks are {}", .0, .1.join(", "))]
    UnknownBank(String, Vec<String>),
}

/// Refuses a reference that would pass for the settlement of customers' payments.
pub(crate) fn check_unreserved(reference: &str) -> Result<(), EntryError> {
    if reference.starts_with(REFERENCE_PREFIX) {
        Err(EntryError::ReservedReference)
    } else {
        Ok(())
    }
}

/// Finds a bank by its name, BIC or member id.
pub(crate) fn named_bank(name: &str, all: &Arrangement) -> Result<Party, EntryError> {
    all.find(name).or_else(|| agents::find_bic(name, all)).ok_or_else(|| {
        let names = all.banks.iter().map(|card| card.name.clone()).collect();
        EntryError::UnknownBank(excerpt(name), names)
    })
}

/// What a file would book. If it has any problem, none of it may be booked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Import {
    /// The valid instructions, each with its line. The payee is given by name.
    pub instructions: Vec<(usize, Instruction)>,
    /// The problems.
    pub problems: Vec<Problem<EntryError>>,
}

/// Reads the payments that bank `me` owes from a `pacs.008`, `pacs.009` or CSV file.
///
/// # Errors
/// [`SetupError::TimeZone`]. The problems of the file are in the result.
pub fn read(
    bytes: &[u8],
    options: &Options,
    all: &Arrangement,
    me: Party,
) -> Result<Import, SetupError> {
    let (mut import, mut lines) = (Import::default(), BTreeMap::new());
    for entry in interbank::read(bytes, &all.unit()?, options) {
        let line = entry.as_ref().map_or_else(|problem| problem.line, |payment| payment.line);
        let instruction = entry.map_err(|problem| problem.fault.into()).and_then(|payment| {
            let owed = obligation(&payment, all, me)?;
            if let Some(earlier) = lines.insert(identity(&owed), line) {
                return Err(EntryError::Duplicate(earlier));
            }
            let (to, date) = (all.name_of(owed.payee), payment.date.map(|date| date.to_string()));
            Ok(Instruction { to, amount: owed.amount, reference: owed.reference, date })
        });
        match instruction {
            Ok(instruction) => import.instructions.push((line, instruction)),
            Err(fault) => import.problems.push(Problem { line, fault }),
        }
    }
    Ok(import)
}

fn obligation(payment: &Payment, all: &Arrangement, me: Party) -> Result<Obligation, EntryError> {
    let (payer, payee) = match &payment.route {
        Route::Agents(agents) => agents::resolve(agents, all)?,
        Route::Names { from: Some(from), to } => (named_bank(from, all)?, named_bank(to, all)?),
        Route::Names { from: None, to } => (me, named_bank(to, all)?),
    };
    if payer != me {
        return Err(EntryError::OtherPayer(all.name_of(payer)));
    }
    if payee == me {
        return Err(EntryError::Internal);
    }
    if !payment.currency.eq_ignore_ascii_case(&all.currency) {
        return Err(EntryError::Currency(excerpt(&payment.currency), all.currency.clone()));
    }
    let units = payment.amount.units(all.decimals);
    let units = units.ok_or(EntryError::TooPrecise(payment.amount, all.decimals))?;
    let amount = u64::try_from(units).map_err(|_| EntryError::TooLarge(payment.amount))?;
    let owed = Obligation { payer, payee, amount, reference: payment.reference.trim().to_owned() };
    owed.check()?;
    check_unreserved(&owed.reference)?;
    Ok(owed)
}

/// Writes obligations as CSV for a spreadsheet. Text is escaped, since other banks choose their
/// names and references.
#[must_use]
pub fn write_csv(listed: &[ListedObligation], all: &Arrangement) -> String {
    let header = [
        "from",
        "to",
        "amount",
        "reference",
        "signed",
        "settled",
        "round",
        "held_until",
        "currency",
    ];
    let row = |one: &ListedObligation| {
        [
            escape(&one.from),
            escape(&one.to),
            Amount(one.amount.into()).to_decimal(all.decimals),
            escape(&one.reference),
            one.signed.to_string(),
            one.settled_in.is_some().to_string(),
            one.settled_in.map(|round| round.to_string()).unwrap_or_default(),
            one.held_until.clone().unwrap_or_default(),
            escape(&all.currency),
        ]
    };
    to_csv(header, listed.iter().map(row))
}

/// Writes the obligations that both banks have signed as a `pacs.009` message that settles on
/// `date`.
///
/// # Errors
/// [`WriteError`] if there are none, or the message would not be valid by its schema.
pub fn write_pacs009(
    listed: &[ListedObligation],
    all: &Arrangement,
    header: MessageHeader<'_>,
    date: Date,
) -> Result<String, WriteError> {
    fn bank<'a>(name: &'a str, all: &'a Arrangement) -> pacs009::Bank<'a> {
        let card = all.banks.iter().find(|card| card.name == name);
        let member_id = card.and_then(|card| card.member_ids.first()).map(String::as_str);
        pacs009::Bank { name, bic: card.and_then(|card| card.bic.as_deref()), member_id }
    }
    let signed = listed.iter().filter(|one| one.signed).map(|one| pacs009::Transfer {
        payer: bank(&one.from, all),
        payee: bank(&one.to, all),
        amount: one.amount.into(),
        reference: &one.reference,
    });
    let currency = Currency::new(&all.currency, all.decimals)?;
    pacs009::write(header, currency, date, &signed.collect::<Vec<_>>())
}
