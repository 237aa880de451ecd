//! Parsers for the values that need no ledger, and the error of every argument parser.

use crate::error::{CliError, CliResult};
use kanjo_types::{Amount, Table};
use std::net::SocketAddr;
use std::time::Duration;

/// A command-line value with invalid syntax. clap prints the value and its option before this
/// message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ArgError {
    /// Not a payment leg.
    #[error(
        "expected a payment, such as \"alice pays 100 JPY to bob\", optionally followed by \
         \"for invoice 7\""
    )]
    Leg,
    /// Not a part of a split.
    #[error(
        "expected WALLET=PORTION, where PORTION is an amount (4.50), a share (10%, 2.5% or 1/3) or \
         'remainder'"
    )]
    Part,
    /// Neither a transaction id nor a payment id.
    #[error("expected a transaction id (64 hexadecimal digits) or a payment id (TX-N)")]
    Original,
    /// Not a condition.
    #[error(
        "expected a condition: [WALLET] balance>=AMOUNT [SYMBOL], balance<=…, [WALLET] approved \
         [SYMBOL], [WALLET] state=HASH [SYMBOL], time>=TIME or time<=TIME"
    )]
    Condition,
    /// Not a role grant.
    #[error(
        "expected ROLE=USER,USER:THRESHOLD, such as freezer=alice,bob:2; the roles are issuer, \
         freezer, reverser, approver, auditor, governor and accountant"
    )]
    Grant,
    /// Not a list of role holders, or its threshold cannot be met.
    #[error("expected USER,USER:THRESHOLD, such as ann,ben,cleo:2 for any two of these three")]
    Holders,
    /// Not a set of keys with a threshold.
    #[error("expected a threshold and keys, such as \"2 of ann,ben,cleo\"")]
    Multisig,
    /// Not a trusted header.
    #[error("expected HEIGHT:HASH, a block's height and its header hash of 64 hexadecimal digits")]
    TrustedHeader,
    /// Not a duration.
    #[error("expected a duration: a number followed by ms, s, m, h or d, such as 90s or 2m")]
    Duration,
    /// Not an absolute time.
    #[error("expected a UTC time, such as 2026-12-01T09:00:00Z")]
    Time,
    /// Neither an absolute time nor a duration.
    #[error("expected a UTC time (2026-12-01T09:00:00Z) or a duration from now (7d)")]
    TimeOrDuration,
    /// Not the interval of a recurring payment.
    #[error("expected an interval, such as 1month, 3months, 7d or 24h")]
    Recurrence,
    /// Not a value of `--on-insufficient-funds`.
    #[error("expected skip, stop, wait, wait:PRIORITY (wait:5) or retry:AFTER:TIMES (retry:1h:3)")]
    OnInsufficientFunds,
    /// Not a positive percentage.
    #[error("expected an annual rate as a percentage, such as 2.5%")]
    Rate,
    /// Not a calendar month.
    #[error("expected a month, such as 2026-03")]
    Month,
    /// Not a range of dates.
    #[error("expected the first and the last day, such as 2026-03-01/2026-03-31")]
    Period,
    /// Not the limits of a wallet class.
    #[error("expected limits, such as \"balance=5000,payment=100,day=300\", or \"none\"")]
    ClassLimits,
    /// Not a resource with a limit.
    #[error(
        "expected RESOURCE=LIMIT, where LIMIT is a number, 'unlimited' or 'default'; the resources are {}",
        kanjo_types::quota::Resource::ALL.map(kanjo_types::quota::Resource::name).join(", ")
    )]
    Quota,
    /// Not the name of a ledger table.
    #[error("unknown table; the tables are {}", Table::ALL.map(Table::name).join(", "))]
    Table,
    /// Not a member name with an address.
    #[error("expected NAME=HOST:PORT")]
    PeerAddress,
    /// Not an address to listen on.
    #[error(
        "expected IP:PORT or localhost:PORT, such as 127.0.0.1:8480, or 0.0.0.0:8480 for all \
         interfaces; other host names are not resolved"
    )]
    ListenAddress,
}

/// Parses an address to listen on.
pub fn parse_listen(text: &str) -> Result<SocketAddr, ArgError> {
    let loopback = text.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
    loopback.as_deref().unwrap_or(text).parse().map_err(|_| ArgError::ListenAddress)
}

/// Converts a duration from the command line to milliseconds.
#[expect(
    clippy::expect_used,
    reason = "`parse_duration` builds durations from 64-bit milliseconds"
)]
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("a parsed duration fits in 64-bit milliseconds")
}

/// Parses a positive amount given in tokens.
pub fn parse_amount(text: &str, decimals: u8) -> CliResult<Amount> {
    let amount = Amount::parse_decimal(text, decimals)
        .map_err(|error| CliError::new("bad_amount", error))?;
    if amount == Amount::ZERO {
        return Err(CliError::new("zero_amount", "the amount must be greater than zero"));
    }
    Ok(amount)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_in_whole_tokens() {
        assert_eq!(parse_amount("12.50", 6).expect("fine"), Amount(12_500_000));
        assert_eq!(parse_amount("1.5", 0).expect_err("too precise").code, "bad_amount");
        assert_eq!(parse_amount("0.00", 2).expect_err("zero").code, "zero_amount");
        assert!(parse_amount("1e9", 2).is_err());
    }
}
