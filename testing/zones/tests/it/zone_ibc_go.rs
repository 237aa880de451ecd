//! Compares commitments and paths with those that ibc-go computes, in `testing/ibc-go`.

use crate::vectors::{derived, packets};
use kanjo_types::zone::packet::{Acknowledgement, PAYLOAD_BYTES_MAX, Packet, Payload};
use kanjo_types::{ClientId, ResultCode};
use serde_json::{Value, json};
use std::process::{Command, Stdio};

fn random_packet(random: &mut fastrand::Rng) -> (Packet, Acknowledgement) {
    let mut text = || String::from_iter((0..random.usize(2..=128)).map(|_| random.alphanumeric()));
    let (source_port, destination_port, version, encoding) = (text(), text(), text(), text());
    let mut bytes = |max| Vec::from_iter((0..random.usize(1..=max)).map(|_| random.u8(..)));
    let (value, answer) = (bytes(PAYLOAD_BYTES_MAX), bytes(100));
    let packet = Packet {
        sequence: random.u64(1..),
        source_client: ClientId(random.u128(..).to_le_bytes()),
        destination_client: ClientId(random.u128(..).to_le_bytes()),
        timeout_s: random.u64(1..),
        payload: Payload { source_port, destination_port, version, encoding, value },
    };
    let answer = if random.bool() { Ok(answer) } else { Err(ResultCode::UnknownPort) };
    (packet, Acknowledgement::new(answer))
}

#[test]
#[ignore = "slow: cargo xtask e2e zones"]
fn ibc_go_accepts_our_packets_and_computes_the_same_commitments_and_paths() {
    let mut random = fastrand::Rng::with_seed(1);
    let of_zones = packets().map(|(_, packet, acknowledgement)| (packet, acknowledgement));
    let cases =
        Vec::from_iter(of_zones.into_iter().chain((0..500).map(|_| random_packet(&mut random))));
    let input = |(packet, acknowledgement): &(Packet, Acknowledgement)| {
        let mut input = json!(packet);
        // ibc-go supplies its own error acknowledgement.
        input["acknowledgement"] = json!(acknowledgement.answer().ok().map(hex::encode));
        input
    };
    let mut go = Command::new("go");
    go.args(["run", "."]).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../ibc-go"));
    let mut go = go.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Go is installed");
    let inputs = Value::from_iter(cases.iter().map(input)).to_string();
    std::io::Write::write_all(&mut go.stdin.take().unwrap(), inputs.as_bytes()).unwrap();
    let output = go.wait_with_output().unwrap();
    assert!(output.status.success());
    let theirs: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(theirs.len(), cases.len());
    for ((packet, acknowledgement), theirs) in cases.iter().zip(theirs) {
        assert_eq!(derived(packet, acknowledgement), theirs, "{packet:?}");
    }
}
