//! Addresses, function signatures and arguments as the command line takes them.

use alloy_dyn_abi::{DynSolType, DynSolValue, JsonAbiExt as _, Specifier as _};
use alloy_json_abi::{Function, Param};
use alloy_primitives::{B256, hex};
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_evm_abi::to_alloy;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, OrderId, WalletId};
use serde_json::{Value, json};

fn address_of_wallet(session: &Session, wallet: WalletId) -> CliResult<Address> {
    let Some(Record::Wallet(record)) =
        session.proven.record(Table::Wallets, RowKey::wallet(wallet))?
    else {
        return Err(CliError::new("unknown_wallet", format!("there is no wallet {wallet}")));
    };
    Ok(match session.proven.record(Table::Users, RowKey::user(record.owner))? {
        Some(Record::User(user)) => Address::of_owned(session.status.chain, wallet, &user.access),
        _ => Address::of_wallet(wallet),
    })
}

/// Resolves an address, a wallet's name or id, or a token's symbol.
pub(super) fn resolve(session: &Session, text: &str) -> CliResult<Address> {
    if text.starts_with("0x") {
        return text.parse::<Address>().map_err(|error| CliError::new("bad_id", error));
    }
    match session.book.wallet(text) {
        Ok(wallet) => address_of_wallet(session, wallet),
        // Only in capitals, or a mistyped name could mean a token that a stranger has created.
        Err(_) if text.starts_with(char::is_uppercase) && text == text.to_uppercase() => {
            Ok(Address::of_token(session.token(text)?.id))
        }
        Err(error) => Err(error),
    }
}

pub(super) fn parse_function(signature: &str) -> CliResult<Function> {
    Function::parse(signature).map_err(|_| {
        CliError::usage(format!("'{signature}' is not a function signature"))
            .hint("write it like 'balanceOf(address)(uint256)'")
    })
}

fn contains_address(value: &DynSolValue, address: alloy_primitives::Address) -> bool {
    match value.as_array().or_else(|| value.as_fixed_seq()) {
        Some(items) => items.iter().any(|item| contains_address(item, address)),
        None => value.as_address() == Some(address),
    }
}

/// Parses a value, and checks the EIP-55 checksums of the addresses in it, which alloy ignores.
fn parse_value(kind: &DynSolType, text: &str) -> CliResult<DynSolValue> {
    if let (DynSolType::FixedBytes(16), Ok(order)) = (kind, text.parse::<OrderId>()) {
        return Ok(DynSolValue::FixedBytes(B256::right_padding_from(&order.0), 16));
    }
    let value =
        kind.coerce_str(text).map_err(|_| CliError::usage(format!("'{text}' is not a {kind}")))?;
    for digits in text.split(|it: char| !it.is_ascii_hexdigit()) {
        if digits.parse().is_ok_and(|address| contains_address(&value, address)) {
            let text = format!("0x{digits}");
            text.parse::<Address>()
                .map_err(|error| CliError::new("bad_id", format!("{text}: {error}")))?;
        }
    }
    Ok(value)
}

/// Encodes the arguments of a function, without its selector.
pub(super) fn encode(
    session: &Session,
    function: &Function,
    texts: &[String],
) -> CliResult<Vec<u8>> {
    let (wanted, given) = (function.inputs.len(), texts.len());
    if wanted != given {
        let name = function.signature();
        return Err(CliError::usage(format!(
            "{name} takes {wanted} arguments, but {given} were given"
        )));
    }
    let value = |(param, text): (&Param, &String)| match param.resolve().map_err(CliError::usage)? {
        DynSolType::Address => Ok(DynSolValue::Address(to_alloy(resolve(session, text)?))),
        DynSolType::String => Ok(DynSolValue::String(text.clone())),
        kind => parse_value(&kind, text),
    };
    let values = function.inputs.iter().zip(texts).map(value).collect::<CliResult<Vec<_>>>()?;
    function.abi_encode_input_raw(&values).map_err(CliError::usage)
}

/// Converts a returned value. Numbers are strings, since they can have 256 bits.
pub(super) fn to_json(value: &DynSolValue) -> Value {
    match value {
        DynSolValue::Bool(flag) => json!(flag),
        DynSolValue::Int(number, _) => json!(number.to_string()),
        DynSolValue::Uint(number, _) => json!(number.to_string()),
        DynSolValue::String(text) => json!(text),
        DynSolValue::Array(items) | DynSolValue::FixedArray(items) | DynSolValue::Tuple(items) => {
            items.iter().map(to_json).collect()
        }
        bytes => json!(hex::encode_prefixed(bytes.abi_encode_packed())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_id_is_a_bytes16() {
        let (kind, order) = (DynSolType::FixedBytes(16), OrderId([7; 16]));
        let [named, raw] = [order.to_string(), hex::encode_prefixed(order.0)];
        assert_eq!(parse_value(&kind, &named).ok(), Some(kind.coerce_str(&raw).unwrap()));
    }

    #[test]
    fn nested_addresses_need_a_right_checksum_but_bytes_do_not() {
        // From EIP-55.
        let right = "5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
        let mistyped = right.replace('6', "7");
        for (kind, pattern, is_address) in [
            ("address[]", "[0x#]", true),
            ("(uint8,address[1])[]", "[(1, [#])]", true),
            ("bytes20[]", "[0x#]", false),
        ] {
            let parses = |digits: &str| {
                parse_value(&kind.parse().unwrap(), &pattern.replace('#', digits)).is_ok()
            };
            assert!(parses(right) && parses(&mistyped.to_lowercase()), "{kind}");
            assert_eq!(parses(&mistyped), !is_address, "{kind}");
        }
    }
}
