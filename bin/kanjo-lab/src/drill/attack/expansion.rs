//! Attacks with requests that are many times larger once decoded.

use super::fixture::{Fixture, frame};
use super::http::{AttackRequest, hammer, post, submit};
use super::tally::{StopSignal, Tally};
use super::traffic::AttackFn;
use kanjo_api::frames;
use kanjo_cli_kit::error::CliResult;
use kanjo_types::row::{RowChange, Value};
use kanjo_types::transaction::REVERSAL_BYTES_MAX;
use kanjo_types::{Hash, Operation, RelationId, SignedTransaction, codec};

/// Nulls in a medium transaction, which take 32 MB once decoded.
const NULLS: usize = 1_000_000;
/// Connections to each server on which medium transactions are sent at once.
const CONNECTIONS: usize = 8;
/// Signed transactions of nulls that enter the log, and the nulls in each.
const RECORDED: u64 = 24;
const RECORDED_NULLS: usize = 500_000;
const JSON: &str = "application/json";

/// Returns the attacker's write of one row of nulls, to a table that does not exist.
fn write_of_nulls(scene: &Fixture, nulls: usize) -> SignedTransaction {
    let changes = vec![RowChange::Insert { values: vec![Value::Null; nulls] }];
    let relation = RelationId(u32::from(u16::MAX));
    scene.by_attacker(vec![Operation::Write { relation, definition: Hash::ZERO, changes }])
}

/// Returns the frame of a write of nulls that has the largest size, without building its values.
fn largest_write(scene: &Fixture) -> Vec<u8> {
    let empty = write_of_nulls(scene, 0);
    let mut raw = codec::to_bytes(&empty);
    // The count of values is followed by the absent idempotency key, and then the signatures.
    let end = codec::length(&empty.body) - 1;
    let nulls = REVERSAL_BYTES_MAX - raw.len();
    let count = u32::try_from(nulls).unwrap_or(u32::MAX).to_le_bytes();
    raw.splice(end - count.len()..end, [&count[..], &vec![0; nulls]].concat());
    let mut framed = Vec::new();
    frames::append(&raw, &mut framed);
    framed
}

/// Returns a JSON transaction whose only operation has `field` before its type.
fn json_with(field: &str) -> Vec<u8> {
    post(JSON, format!(r#"{{"body":{{"operations":[{{{field},"type":"write"}}]}}}}"#).as_bytes())
}

/// Prepares the largest requests of nulls, of nested lists and of characters that an error quotes.
pub fn large(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let lists = |count| json_with(&format!(r#""changes":[{}0]"#, "[[0]],".repeat(count)));
    let text = json_with(&format!(r#""relation":"{}""#, "\u{7f}".repeat(8 << 20)));
    let requests = [
        AttackRequest::new("24 MiB of nulls", submit(&largest_write(scene))),
        AttackRequest::new("24 MiB of nested JSON lists", lists(4 << 20)),
        AttackRequest::new("just under the limit of nested JSON lists", lists(170_000)),
        AttackRequest::new("8 MiB of control characters in JSON", text),
    ];
    Ok(Box::new(move |until| send(scene, until, &requests, 1)))
}

/// Prepares a medium transaction of nulls with a wrong signature, for many connections at once.
pub fn concurrent(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let mut forged = write_of_nulls(scene, NULLS);
    forged.body.salt = scene.salt();
    let requests = [AttackRequest::new("a million nulls, badly signed", submit(&frame(&forged)))];
    Ok(Box::new(move |until| send(scene, until, &requests, CONNECTIONS)))
}

/// Prepares signed transactions of nulls. They are recorded as failed, so every follower, the
/// indexer and the final audit decode them too.
pub fn recorded(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let request = |_| {
        let signed = write_of_nulls(scene, RECORDED_NULLS);
        AttackRequest::new("500,000 nulls, validly signed", submit(&frame(&signed)))
    };
    let requests: Vec<_> = (0..scene.scaled(RECORDED)).map(request).collect();
    Ok(Box::new(move |until| send(scene, until, &requests, 1)))
}

/// Sends `requests` on this many connections to each node and to the gateway.
fn send(
    scene: &Fixture,
    until: &StopSignal,
    requests: &[AttackRequest],
    connections: usize,
) -> CliResult<Tally> {
    let mut tally = hammer(&scene.servers().repeat(connections), until, requests)?;
    let is_closed = tally.responses.keys().any(|(_, response)| response == "connection closed");
    tally.require(!is_closed, "a request got no typed refusal");
    Ok(tally.expect_no_success())
}
