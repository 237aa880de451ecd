//! Descriptions of the operations on books and between banks.

use super::Labels;
use kanjo_types::books::ImportedEntry;
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::interest::InterestTerms;
use kanjo_types::journal::Side;
use kanjo_types::{Amount, TokenId, WalletId};

pub(super) fn interest_text(
    wallet: WalletId,
    side: Side,
    counterparty: WalletId,
    InterestTerms { period, rate_ppm, day_count, rounding }: InterestTerms,
    token: TokenId,
    amount: Amount,
    labels: &Labels<'_>,
) -> String {
    let (from, to) =
        if side == Side::Credit { (counterparty, wallet) } else { (wallet, counterparty) };
    format!(
        "pay {} from {} to {} as interest on the {} balances of {period}: {}% a year, {day_count}, \
         rounded {rounding}",
        labels.money(token, amount),
        labels.wallet(from),
        labels.wallet(to),
        side.name(),
        Amount(rate_ppm.into()).to_decimal(4)
    )
}

pub(super) fn import_text(
    wallet: WalletId,
    token: TokenId,
    entries: &[ImportedEntry],
    labels: &Labels<'_>,
) -> String {
    let sum = |side| {
        let amounts = entries.iter().filter(|it| it.side == side).map(|it| it.amount.0);
        labels.money(token, Amount(amounts.fold(0, u128::saturating_add)))
    };
    let (count, wallet) = (entries.len(), labels.wallet(wallet));
    format!(
        "import {count} entries into {wallet}: issue {}, redeem {}",
        sum(Side::Credit),
        sum(Side::Debit)
    )
}

pub(super) fn terms_text(
    token: TokenId,
    other: TokenId,
    terms: &InterbankTerms,
    labels: &Labels<'_>,
) -> String {
    let mode = match terms.mode {
        SettlementMode::Immediate => "with each payment".to_owned(),
        SettlementMode::Netting => "in netting rounds".to_owned(),
        SettlementMode::Confidential(netting) => format!("in the confidential netting {netting}"),
    };
    format!(
        "{} payments at par between {} and {}, whose bank may owe up to {}; settle {mode}, in {} \
         from {}",
        if terms.enabled { "allow" } else { "stop" },
        labels.symbol(token),
        labels.symbol(other),
        labels.money(token, terms.limit),
        labels.symbol(terms.settlement_token),
        labels.wallet(terms.wallet)
    )
}
