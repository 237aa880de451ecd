//! Checks that JSON with the former field and variant names is still read, as old proof and genesis
//! files require.
//!
//! `legacy.jsonl` holds format vectors exactly as they were before the renaming. Never regenerate
//! it.

use borsh::BorshSerialize;
use kanjo_types::codec::to_bytes;
use kanjo_types::genesis::Genesis;
use kanjo_types::record::Record;
use kanjo_types::transaction::Operation;
use kanjo_types::{ResultCode, Table};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn read<T: DeserializeOwned>(json: &Value) -> T {
    serde_json::from_value(json.clone()).unwrap_or_else(|error| panic!("{json}: {error}"))
}

fn encoded<T: DeserializeOwned + BorshSerialize>(json: &Value) -> String {
    hex::encode(to_bytes(&read::<T>(json)))
}

#[test]
fn json_with_former_names_decodes_to_the_same_bytes() {
    for line in include_str!("legacy.jsonl").lines() {
        let vector: Value = serde_json::from_str(line).unwrap();
        let bytes = match vector["type"].as_str().unwrap() {
            "Genesis" => encoded::<Genesis>(&vector["json"]),
            "Operation" => encoded::<Operation>(&vector["json"]),
            "Record" => encoded::<Record>(&vector["json"]),
            other => panic!("unexpected type {other}"),
        };
        assert_eq!(bytes, vector["bytes"], "{}", vector["name"]);
    }
}

#[test]
fn former_names_of_tables_and_result_codes_are_read() {
    assert_eq!(read::<Table>(&json!("acts")), Table::Actions);
    assert_eq!(read::<Table>(&json!("pendings")), Table::PendingPayments);
    for (name, number) in [
        ("unknown_act", 20),
        ("act_closed", 41),
        ("act_expired", 42),
        ("act_waiting", 43),
        ("act_not_ready", 44),
        ("post_too_much", 35),
        ("too_much", 72),
        ("member_standing", 75),
        ("unknown_part", 90),
        ("foreign_missing", 100),
        ("too_many", 106),
        ("other_balance", 113),
    ] {
        assert_eq!(read::<ResultCode>(&json!(name)) as u8, number, "{name}");
    }
}
