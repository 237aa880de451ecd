//! The writer of `pacs.009.001.08`, the credit transfer between financial institutions.

use super::{Currency, ID_CHARS_MAX, MessageHeader, NOT_PROVIDED, REMITTANCE_CHARS_MAX};
use super::{is_bic, is_printable, write_id};
use crate::WriteError;
use crate::interbank::is_uetr;
use crate::order::TAG_DETAILS;
use crate::xml::Markup;
use jiff::civil::Date;
use kanjo_types::hash::digest_of;

/// Number of hexadecimal digits of the digest in a [`transaction_id`].
const DIGEST_DIGITS: usize = 16;

/// A bank, by the codes that it has. A valid BIC is preferred.
#[derive(Debug, Clone, Copy)]
pub struct Bank<'a> {
    /// The name, for errors.
    pub name: &'a str,
    /// The business identifier code.
    pub bic: Option<&'a str>,
    /// A clearing system member id, as `ID` or `SYSTEM:ID`.
    pub member_id: Option<&'a str>,
}

/// A payment between two banks.
#[derive(Debug, Clone, Copy)]
pub struct Transfer<'a> {
    /// The debtor, which is also the instructing agent.
    pub payer: Bank<'a>,
    /// The creditor, which is also the instructed agent.
    pub payee: Bank<'a>,
    /// The amount in smallest units.
    pub amount: u128,
    /// The reference. A version 4 UUID becomes the UETR, and other text the transaction id and
    /// the end-to-end id. If those truncate it, the remittance information has its first 140
    /// characters.
    pub reference: &'a str,
}

/// Returns the `TxId` of a reference. One that is too long ends with a digest of the whole, so that
/// two which start alike stay two payments.
pub(super) fn transaction_id(reference: &str) -> String {
    if (1..=ID_CHARS_MAX).contains(&reference.chars().count()) {
        return reference.to_owned();
    }
    let start = reference.chars().take(ID_CHARS_MAX - DIGEST_DIGITS - 1);
    let digest = digest_of(TAG_DETAILS, &reference).to_string();
    start.chain(['-']).chain(digest.chars().take(DIGEST_DIGITS)).collect()
}

/// Writes one message with all transfers, which settle on `date`.
///
/// # Errors
/// [`WriteError`] if there is no transfer, or the schema cannot hold an amount or a bank's code.
pub fn write(
    header: MessageHeader<'_>,
    currency: Currency<'_>,
    date: Date,
    transfers: &[Transfer<'_>],
) -> Result<String, WriteError> {
    if transfers.is_empty() {
        return Err(WriteError::Empty);
    }
    let count = Markup::value("NbOfTxs", transfers.len());
    let date = Markup::value("IntrBkSttlmDt", date);
    let group = [header.markup()?, count, date, Markup::value("SttlmInf/SttlmMtd", "CLRG")];
    let transfers = transfers.iter().map(|transfer| transfer.markup(currency));
    let parts = [Markup::nest("GrpHdr", group), transfers.collect::<Result<_, _>>()?];
    Ok(Markup::nest("FICdtTrf", parts).document("pacs.009.001.08"))
}

impl Transfer<'_> {
    fn markup(&self, currency: Currency<'_>) -> Result<Markup, WriteError> {
        let reference: String = self.reference.chars().filter(|it| is_printable(*it)).collect();
        let uetr = reference.to_ascii_lowercase();
        let marks = (uetr.as_bytes().get(14), uetr.as_bytes().get(19));
        let has_uetr =
            is_uetr(&uetr) && matches!(marks, (Some(b'4'), Some(b'8' | b'9' | b'a' | b'b')));
        let id = if has_uetr || reference.is_empty() { NOT_PROVIDED } else { &reference };
        let ids = [
            Markup::text("EndToEndId", id, ID_CHARS_MAX),
            match has_uetr {
                true => Markup::value("UETR", uetr),
                false => Markup::value("TxId", transaction_id(&reference)),
            },
        ];
        let remittance = if id.chars().count() > ID_CHARS_MAX { id } else { "" };
        let parts = [
            Markup::nest("PmtId", ids),
            currency.amount("IntrBkSttlmAmt", self.amount)?,
            self.payer.markup("InstgAgt")?,
            self.payee.markup("InstdAgt")?,
            self.payer.markup("Dbtr")?,
            self.payee.markup("Cdtr")?,
            Markup::text("RmtInf/Ustrd", remittance, REMITTANCE_CHARS_MAX),
        ];
        Ok(Markup::nest("CdtTrfTxInf", parts).line())
    }
}

impl Bank<'_> {
    fn markup(&self, role: &str) -> Result<Markup, WriteError> {
        let bic = self.bic.map(|bic| bic.trim().to_ascii_uppercase()).filter(|bic| is_bic(bic));
        let id = match (bic, self.member_id.map(|id| id.split_once(':').ok_or(id))) {
            (Some(bic), _) => Markup::value("BICFI", bic),
            (None, Some(Ok((system, id)))) => {
                let path = if system.len() <= 5 { "ClrSysId/Cd" } else { "ClrSysId/Prtry" };
                Markup::nest("ClrSysMmbId", [write_id(path, system)?, write_id("MmbId", id)?])
            }
            (None, Some(Err(id))) => write_id("ClrSysMmbId/MmbId", id)?,
            (None, None) => {
                let allowed = "banks with a BIC of 8 or 11 characters, or with a member id";
                return Err(WriteError::value("bank", self.name, allowed));
            }
        };
        Ok(Markup::nest(&format!("{role}/FinInstnId"), [id]))
    }
}
