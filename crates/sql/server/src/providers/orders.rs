//! The log table `zone_orders`: one row each time that an order gets a status in this ledger.

use super::logs::{Granularity, LogCell, LogTable, column, height, optional, position, time};
use super::values::{Kind, Value};
use crate::error::{Result, SqlError};
use kanjo_api::zones::{Order, order_payload};
use kanjo_types::Record;
use kanjo_types::zone::order::Payee;

fn order(cell: &LogCell<'_>) -> Result<Order> {
    let row = cell.entry()?.rows.get(cell.part);
    row.and_then(|row| Order::of(&row.record)).ok_or_else(|| SqlError::internal("not an order"))
}

fn payee_token(cell: &LogCell<'_>) -> Result<Value> {
    let packet = match cell.entry()?.rows.get(cell.part).map(|row| &row.record) {
        Some(Record::ZonePacket(sent)) => Some(&sent.packet),
        Some(Record::ZoneReceipt(receipt)) => Some(&receipt.packet),
        _ => None,
    };
    Ok(Value::option(packet.and_then(|it| order_payload(it)?.payee_token), Value::token))
}

pub(super) fn table() -> LogTable {
    let columns = vec![
        column("id", Kind::Text, |cell| Ok(Value::text(order(cell)?.id))),
        column("status", Kind::Text, |cell| Ok(Value::text(order(cell)?.status.name()))),
        optional("result", Kind::Text, |cell| {
            Ok(Value::option(order(cell)?.result.as_ref(), Value::name))
        }),
        column("transaction_id", Kind::Text, |cell| Ok(Value::text(cell.entry()?.record.id))),
        height(),
        position(),
        time(),
        column("client", Kind::Text, |cell| Ok(Value::text(order(cell)?.client))),
        column("sequence", Kind::Bigint, |cell| Ok(Value::Bigint(order(cell)?.sequence))),
        column("payer", Kind::Text, |cell| Ok(Value::text(order(cell)?.payer))),
        column("payee", Kind::Text, |cell| match order(cell)?.payee {
            Payee::User(user) => Ok(Value::text(user)),
            Payee::Wallet(wallet) => Ok(Value::text(wallet)),
        }),
        column("token", Kind::Bigint, |cell| Ok(Value::Bigint(order(cell)?.token.0.into()))),
        optional("payee_token", Kind::Bigint, payee_token),
        column("amount_minor", Kind::Units, |cell| Ok(Value::units(order(cell)?.amount))),
        column("max_fee_minor", Kind::Units, |cell| Ok(Value::units(order(cell)?.max_fee))),
        optional("fee_minor", Kind::Units, |cell| {
            Ok(Value::option(order(cell)?.fee, Value::units))
        }),
        column("reference", Kind::Text, |cell| Ok(Value::Text(order(cell)?.reference))),
        column("goods", Kind::Text, |cell| Ok(Value::json(&order(cell)?.goods))),
    ];
    LogTable { name: "zone_orders", granularity: Granularity::Order, columns }
}
