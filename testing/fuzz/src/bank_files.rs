//! Fuzz target for the readers of bank files.

use jiff::tz::TimeZone;
use kanjo_bank_files::iso20022::pain;
use kanjo_bank_files::{Decimal, interbank, zengin};
use kanjo_table::{Options, Unit};

/// Fuzzes `pacs.008`, `pacs.009`, CSV, `pain.001` and Zengin bulk transfers. No file may yield
/// neither a payment nor a problem, an amount must survive a round trip, and a message must not
/// pass control characters on to a terminal.
pub fn bank_file(data: &[u8]) {
    let unit = Unit { currency: "USD".into(), decimals: 2, time_zone: TimeZone::UTC };
    let entries = interbank::read(data, &unit, &Options::default());
    assert!(!entries.is_empty(), "the file was ignored");
    for amount in entries.iter().flatten().map(|payment| payment.amount) {
        assert_eq!(Decimal::parse(&amount.to_string()), Some(amount));
    }
    let orders = [pain::read(data).err(), zengin::transfer::read(data, Default::default()).err()];
    let orders = orders.into_iter().flatten().flatten();
    for problem in entries.into_iter().filter_map(Result::err).chain(orders) {
        assert!(!problem.to_string().contains(char::is_control), "{problem:?}");
    }
}
