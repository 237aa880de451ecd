//! Attacks with oversized and malformed requests.

use super::fixture::{Fixture, frame};
use super::http::{AttackRequest, SUBMIT, hammer, post, submit};
use super::tally::{StopSignal, Tally};
use kanjo_api::{BINARY_MEDIA_TYPE, SUBMIT_BYTES_MAX, SUBMIT_TRANSACTIONS_MAX, frames};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::transaction::TRANSACTION_BYTES_MAX;

/// A `Content-Length` that is declared but never sent.
const ANNOUNCED_BYTES: usize = 1 << 30;
/// JSON nesting depth that would overflow the stack of an unbounded recursive parser.
const NESTED: usize = 100_000;
/// Sizes of the long JSON body and the long HTTP header, in bytes.
const LONG_BYTES: usize = 4 << 20;
const HEADER_BYTES: usize = 1 << 20;
/// Size of the random payload, in bytes.
const NOISE_BYTES: usize = 4_096;
/// Number of corrupted copies of a payment.
const DAMAGED: usize = 64;
const JSON: &str = "application/json";

/// Exceeds each limit: declared body size, chunked body size, transaction size and transaction
/// count.
pub fn oversized(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let headers = format!("{SUBMIT}content-type: {BINARY_MEDIA_TYPE}\r\n");
    let announced = format!("{headers}content-length: {ANNOUNCED_BYTES}\r\n\r\nfirst bytes");
    let too_much = SUBMIT_BYTES_MAX + 1;
    let chunked_head = format!("{headers}transfer-encoding: chunked\r\n\r\n{too_much:x}\r\n");
    let mut chunked = chunked_head.into_bytes();
    chunked.resize(chunked.len() + too_much, 0);
    let mut large = Vec::new();
    frames::append(&vec![0; TRANSACTION_BYTES_MAX + 1], &mut large);
    let mut empty = Vec::new();
    (0..=SUBMIT_TRANSACTIONS_MAX).for_each(|_| frames::append(&[], &mut empty));
    let requests = [
        AttackRequest::on_new_connection("a request that declares 1 GiB", announced.into_bytes()),
        AttackRequest::on_new_connection("a chunked request of 32 MiB plus one byte", chunked),
        AttackRequest::new("a transaction of 2 MiB plus one byte", submit(&large)),
        AttackRequest::new("65,537 transactions in a request", submit(&empty)),
    ];
    Ok(hammer(&scene.servers(), until, &requests)?.expect_no_success())
}

/// Sends random bytes, truncated, overlong and deeply nested input, and payments with one bit
/// flipped.
pub fn malformed(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let mut noise = vec![0u8; NOISE_BYTES];
    getrandom::fill(&mut noise).map_err(|error| CliError::new("randomness", error))?;
    let mut framed = Vec::new();
    frames::append(&noise, &mut framed);
    let payment = frame(&scene.victim_payment(1_000));
    let truncated = payment.get(..payment.len() / 2).unwrap_or_default();
    let long = format!("{{\"body\":\"{}\"}}", "a".repeat(LONG_BYTES));
    let header = format!("{SUBMIT}x-long: {}\r\n\r\n", "a".repeat(HEADER_BYTES));
    let mut requests = vec![
        AttackRequest::on_new_connection("random bytes instead of HTTP", noise.clone()),
        AttackRequest::on_new_connection("an HTTP header of 1 MiB", header.into_bytes()),
        AttackRequest::new("random bytes instead of transactions", submit(&noise)),
        AttackRequest::new("random bytes in a transaction frame", submit(&framed)),
        AttackRequest::new("a truncated payment", submit(truncated)),
        AttackRequest::new("JSON nested 100,000 deep", post(JSON, "[".repeat(NESTED).as_bytes())),
        AttackRequest::new("4 MiB of JSON that is not a payment", post(JSON, long.as_bytes())),
    ];
    requests.extend((0..DAMAGED).map(|number| {
        AttackRequest::new(
            "a payment with one bit flipped",
            submit(&with_bit_flipped(&payment, number)),
        )
    }));
    Ok(hammer(&scene.servers(), until, &requests)?.expect_no_success())
}

/// Returns `payment` with one bit flipped after the length prefix. `number` spreads the flips over
/// the whole payment.
fn with_bit_flipped(payment: &[u8], number: usize) -> Vec<u8> {
    let mut bytes = payment.to_vec();
    let length = bytes.len().saturating_sub(4);
    if let Some(byte) = bytes.get_mut(4 + length * number / DAMAGED) {
        *byte ^= 1 << (number % 8);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_one_bit_and_never_in_the_length() {
        let payment = [7u8; 204];
        for number in 0..DAMAGED {
            let bytes = with_bit_flipped(&payment, number);
            let pairs = bytes.iter().zip(&payment);
            let flipped: u32 = pairs.map(|(now, before)| (now ^ before).count_ones()).sum();
            assert_eq!((flipped, &bytes[..4]), (1, &payment[..4]), "{number}");
        }
    }
}
