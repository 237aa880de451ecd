//! The log table `evm_logs`: one row for each event that a contract emitted.

use super::logs::{Granularity, LogCell, LogTable, column, height, optional, position, time};
use super::values::{Kind, Value};
use crate::error::{Result, SqlError};
use kanjo_types::contract::{EvmLog, EvmReceiptRecord};

/// Returns bytes as Ethereum writes them.
pub(super) fn prefixed(bytes: &[u8]) -> Value {
    Value::Text(format!("0x{}", hex::encode(bytes)))
}

fn receipt<'a>(cell: &'a LogCell<'_>) -> Result<&'a EvmReceiptRecord> {
    cell.entry()?.evm_receipt().ok_or_else(|| SqlError::internal("no EVM receipt"))
}

fn log<'a>(cell: &'a LogCell<'_>) -> Result<&'a EvmLog> {
    receipt(cell)?.logs().nth(cell.part).ok_or_else(|| SqlError::internal("no such log"))
}

fn topic<const N: usize>(cell: &LogCell<'_>) -> Result<Value> {
    Ok(Value::option(log(cell)?.topics.get(N), |topic| prefixed(&topic.0)))
}

pub(super) fn table() -> LogTable {
    let columns = vec![
        column("transaction_id", Kind::Text, |cell| Ok(Value::text(cell.entry()?.record.id))),
        column("number", Kind::Bigint, |cell| Ok(Value::Bigint(cell.part as u64))),
        column("receipt", Kind::Text, |cell| Ok(prefixed(&receipt(cell)?.hash.0))),
        height(),
        position(),
        time(),
        column("address", Kind::Text, |cell| Ok(Value::text(log(cell)?.address))),
        optional("topic0", Kind::Text, topic::<0>),
        optional("topic1", Kind::Text, topic::<1>),
        optional("topic2", Kind::Text, topic::<2>),
        optional("topic3", Kind::Text, topic::<3>),
        column("data", Kind::Text, |cell| Ok(prefixed(&log(cell)?.data))),
    ];
    LogTable { name: "evm_logs", granularity: Granularity::EvmLog, columns }
}
