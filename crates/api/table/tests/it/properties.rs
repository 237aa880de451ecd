//! Properties: what is written is read back, and nothing makes the reader panic.

use crate::read;
use kanjo_api::spreadsheet::{escape, to_csv, trimmed};
use kanjo_types::Amount;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

fn config() -> Config {
    Config { rng_seed: RngSeed::Fixed(7), failure_persistence: None, ..Config::default() }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn an_exported_row_is_read_back(text in "[a-c0-9 ,;.:%'\"=+#()Eé-]{1,8}", cents: u64) {
        prop_assume!(trimmed(&text) == text);
        let amount = Amount(cents.into()).to_decimal(2);
        let file = to_csv(["to", "amount"], [[escape(&text), amount.clone()]]);
        prop_assert_eq!(read(file, &[]), format!("{text}|{amount}"));
    }

    #[test]
    fn a_message_has_no_control_character(rows in "[0-9a ,;.:/()$\"'\n\r\t\0é年T+Z-]{0,60}") {
        let found = read(format!("to,amount,date\n{rows}"), &[]);
        prop_assert!(!found.starts_with('!') || !found.contains(char::is_control), "{}", found);
    }
}
