//! Fuzz targets for text parsers: JSON from clients and files, and user-typed ids, keys and
//! amounts.

use kanjo_types::{
    ActionId, Amount, BundleId, ChainId, ClaimId, Genesis, Hash, Header, PendingId, PublicKey,
    Record, ScheduleId, SignedTransaction, TransactionId, UserId, WalletId, codec,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::{Debug, Display};
use std::str::FromStr;

/// Parses JSON and asserts that a round trip preserves the value and its canonical bytes. The text
/// itself may differ in whitespace, field order and escapes.
fn json<T>(data: &[u8]) -> Option<T>
where
    T: DeserializeOwned + Serialize + PartialEq + Debug + borsh::BorshSerialize,
{
    let value: T = serde_json::from_slice(data).ok()?;
    let text = serde_json::to_string(&value);
    assert!(text.is_ok(), "a decoded value cannot be serialised");
    let again = serde_json::from_str::<T>(&text.unwrap_or_default());
    assert!(again.as_ref().is_ok_and(|again| *again == value), "{value:?} became {again:?}");
    let bytes = codec::to_bytes(&value);
    assert!(again.is_ok_and(|again| codec::to_bytes(&again) == bytes));
    Some(value)
}

/// Fuzzes the genesis file.
pub fn genesis_json(data: &[u8]) {
    if let Some(genesis) = json::<Genesis>(data) {
        let _ = genesis.chain_id();
        if genesis.check().is_ok() {
            for user in &genesis.users {
                assert!(genesis.user_id(&user.name).is_some());
            }
            for wallet in &genesis.wallets {
                assert!(genesis.wallet_id(&wallet.owner, wallet.number).is_some());
            }
        }
    }
}

/// Fuzzes a transaction as accepted by the JSON API.
pub fn transaction_json(data: &[u8]) {
    if let Some(signed) = json::<SignedTransaction>(data) {
        let bytes = codec::to_bytes(&signed);
        assert!(codec::from_bytes::<SignedTransaction>(&bytes).is_ok_and(|same| same == signed));
        let _ = (signed.body.validate(), signed.body.id(), signed.witness());
    }
}

/// Fuzzes a record as returned to clients.
pub fn record_json(data: &[u8]) {
    if let Some(record) = json::<Record>(data) {
        let _ = (record.hash(), record.table_and_key());
    }
}

/// Fuzzes a header as returned to clients.
pub fn header_json(data: &[u8]) {
    if let Some(header) = json::<Header>(data) {
        let _ = header.hash();
    }
}

/// Parses `given` and asserts that the value prints as the same text, apart from case and
/// surrounding whitespace. Returns whether it parsed.
fn text<T: FromStr + Display + PartialEq>(given: &str) -> bool {
    let Ok(value) = given.parse::<T>() else { return false };
    let own = value.to_string();
    assert!(own.eq_ignore_ascii_case(given.trim()), "'{given}' prints as '{own}'");
    assert!(own.parse::<T>().is_ok_and(|again| again == value));
    true
}

/// Fuzzes the text forms of ids and hashes.
pub fn ids_text(data: &[u8]) {
    let Ok(given) = std::str::from_utf8(data) else { return };
    text::<ChainId>(given);
    text::<TransactionId>(given);
    text::<Hash>(given);
    let kinds = [
        text::<UserId>(given),
        text::<WalletId>(given),
        text::<PendingId>(given),
        text::<BundleId>(given),
        text::<ScheduleId>(given),
        text::<ActionId>(given),
        text::<ClaimId>(given),
    ];
    let named = kinds.into_iter().filter(|named| *named).count();
    assert!(named <= 1, "'{given}' parses as {named} kinds of id");
}

/// Fuzzes the text form of public keys.
pub fn keys_text(data: &[u8]) {
    if let Ok(given) = std::str::from_utf8(data) {
        text::<PublicKey>(given);
    }
}

/// Fuzzes decimal amounts. The first byte is the number of decimal places.
pub fn amount_text(data: &[u8]) {
    let Some((decimals, digits)) = data.split_first() else { return };
    let Ok(given) = std::str::from_utf8(digits) else { return };
    if let Ok(amount) = Amount::parse_decimal(given, *decimals) {
        let own = amount.to_decimal(*decimals);
        assert!(Amount::parse_decimal(&own, *decimals) == Ok(amount), "'{own}'");
        // Equal apart from leading zeros and trailing fractional zeros.
        assert!(normalized(&own) == normalized(given.trim()), "'{given}' was read as {own}");
    }
    if let Ok(amount) = given.parse::<Amount>() {
        assert!(amount.to_string().parse::<Amount>() == Ok(amount));
        assert!(Amount::parse_decimal(given, 0) == Ok(amount));
    }
}

fn normalized(number: &str) -> (&str, &str) {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    (whole.trim_start_matches('0'), fraction.trim_end_matches('0'))
}
