//! The tables of contracts and bridges. Addresses, words and bytes are text that starts with `0x`.

use super::super::evm_logs::prefixed;
use super::super::keys::{KeyEncoding, KeyPart};
use super::super::values::{Kind, Value};
use super::zones::{TOKEN, number, table};
use super::{RowTable, column, optional, table_mismatch};
use kanjo_types::record::{Record, Table};

const ADDRESS: KeyPart = KeyPart { column: "address", encoding: KeyEncoding::Address };
const BRIDGE: KeyPart = KeyPart { column: "bridge", encoding: KeyEncoding::Bridge };

pub(super) fn tables() -> [RowTable; 7] {
    [accounts(), code(), storage(), receipts(), bridges(), bridge_tokens(), transfers()]
}

fn accounts() -> RowTable {
    let columns = [
        column("address", Kind::Text, of!(EvmAccount, it => Value::text(it.address))),
        column("nonce", Kind::Bigint, of!(EvmAccount, it => number(it.nonce))),
        optional(
            "code_hash",
            Kind::Text,
            of!(EvmAccount, it => Value::option(it.code_hash, |it| prefixed(&it.0))),
        ),
    ];
    let key = &[KeyPart { column: "address", encoding: KeyEncoding::Account }];
    table("evm_accounts", Table::EvmAccounts, key, columns)
}

fn code() -> RowTable {
    let columns = [
        column("code_hash", Kind::Text, of!(EvmCode, it => prefixed(&it.code_hash.0))),
        column("code", Kind::Text, of!(EvmCode, it => prefixed(&it.code))),
    ];
    let key = &[KeyPart { column: "code_hash", encoding: KeyEncoding::Word }];
    table("evm_code", Table::EvmCode, key, columns)
}

fn storage() -> RowTable {
    let columns = [
        column("address", Kind::Text, of!(EvmStorage, it => Value::text(it.address))),
        column("slot", Kind::Text, of!(EvmStorage, it => prefixed(&it.slot.0))),
        column("value", Kind::Text, of!(EvmStorage, it => prefixed(&it.value.0))),
    ];
    let key = &[ADDRESS, KeyPart { column: "slot", encoding: KeyEncoding::Slot }];
    table("evm_storage", Table::EvmStorage, key, columns)
}

fn receipts() -> RowTable {
    let columns = [
        column("hash", Kind::Text, of!(EvmReceipt, it => prefixed(&it.hash.0))),
        column("result", Kind::Text, of!(EvmReceipt, it => Value::name(&it.result))),
        column("calls", Kind::Text, of!(EvmReceipt, it => Value::json(&it.calls))),
    ];
    let key = &[KeyPart { column: "hash", encoding: KeyEncoding::Word }];
    table("evm_receipts", Table::EvmReceipts, key, columns)
}

fn bridges() -> RowTable {
    let columns = [
        column("id", Kind::Text, of!(Bridge, it => Value::text(it.id))),
        column("name", Kind::Text, of!(Bridge, it => Value::text(&it.name))),
        column("chain_id", Kind::Bigint, of!(Bridge, it => number(it.chain_id))),
        column("contract", Kind::Text, of!(Bridge, it => Value::text(it.contract))),
        column("escrow", Kind::Text, of!(Bridge, it => Value::text(it.escrow))),
        column("signers", Kind::Text, of!(Bridge, it => Value::json(&it.signers))),
        optional(
            "head_number",
            Kind::Bigint,
            of!(Bridge, it => Value::option(it.head, |head| number(head.number))),
        ),
        optional(
            "head_hash",
            Kind::Text,
            of!(Bridge, it => Value::option(it.head, |head| prefixed(&head.hash.0))),
        ),
        optional(
            "head_state_root",
            Kind::Text,
            of!(Bridge, it => Value::option(it.head, |head| prefixed(&head.state_root.0))),
        ),
        column("sent", Kind::Bigint, of!(Bridge, it => number(it.counters.sent))),
        column("finished", Kind::Bigint, of!(Bridge, it => number(it.counters.finished))),
        column("received", Kind::Bigint, of!(Bridge, it => number(it.counters.received))),
        column("halted", Kind::Boolean, of!(Bridge, it => Value::Boolean(it.halt.is_some()))),
    ];
    table("bridges", Table::Bridges, &[KeyPart { column: "id", ..BRIDGE }], columns)
}

fn bridge_tokens() -> RowTable {
    let columns = [
        column("bridge", Kind::Text, of!(BridgeToken, it => Value::text(it.bridge))),
        column("token", Kind::Bigint, of!(BridgeToken, it => number(it.token.0))),
        optional("guest", Kind::Text, of!(BridgeToken, it => Value::option(it.guest, Value::text))),
        column(
            "daily_limit_minor",
            Kind::Units,
            of!(BridgeToken, it => Value::units(it.limits.daily)),
        ),
        column(
            "minimum_minor",
            Kind::Units,
            of!(BridgeToken, it => Value::units(it.limits.minimum)),
        ),
        column("in_flight_minor", Kind::Units, of!(BridgeToken, it => Value::units(it.in_flight))),
        column("unclaimed_minor", Kind::Units, of!(BridgeToken, it => Value::units(it.unclaimed))),
        column("shortfall_minor", Kind::Units, of!(BridgeToken, it => Value::units(it.shortfall))),
    ];
    table("bridge_tokens", Table::BridgeTokens, &[BRIDGE, TOKEN], columns)
}

fn transfers() -> RowTable {
    let columns = [
        column("bridge", Kind::Text, of!(BridgeTransfer, it => Value::text(it.bridge))),
        column("direction", Kind::Text, of!(BridgeTransfer, it => Value::name(&it.direction))),
        column("sequence", Kind::Bigint, of!(BridgeTransfer, it => number(it.sequence))),
        column("denom", Kind::Text, of!(BridgeTransfer, it => Value::text(&it.denom))),
        optional(
            "token",
            Kind::Bigint,
            of!(BridgeTransfer, it => Value::option(it.token, |token| number(token.0))),
        ),
        optional(
            "wallet",
            Kind::Text,
            of!(BridgeTransfer, it => Value::option(it.wallet, Value::text)),
        ),
        column("address", Kind::Text, of!(BridgeTransfer, it => Value::text(it.address))),
        column("amount_minor", Kind::Units, of!(BridgeTransfer, it => Value::units(it.amount))),
        optional(
            "timeout",
            Kind::Time,
            of!(BridgeTransfer, it => Value::Time(it.timeout_s * 1_000)),
        ),
        optional(
            "result",
            Kind::Text,
            of!(BridgeTransfer, it => Value::option(it.result.as_ref(), Value::name)),
        ),
        column("unclaimed", Kind::Boolean, of!(BridgeTransfer, it => Value::Boolean(it.unclaimed))),
    ];
    let key = &[
        BRIDGE,
        KeyPart { column: "direction", encoding: KeyEncoding::Direction },
        KeyPart { column: "sequence", encoding: KeyEncoding::Number64 },
    ];
    table("bridge_transfers", Table::BridgeTransfers, key, columns)
}
