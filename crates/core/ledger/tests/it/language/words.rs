//! Parsing helpers: numbers, times, and clauses that may appear anywhere in an operation.

use crate::common::START_MS;
use kanjo_types::signature::KeyKind;
use kanjo_types::{Amount, Date};

pub fn amount(text: &str) -> Amount {
    match text {
        "max" => Amount(u128::MAX),
        "max-1" => Amount(u128::MAX - 1),
        digits => Amount(digits.replace(',', "").parse().unwrap_or_else(|_| panic!("{text}"))),
    }
}

pub fn kind(text: &str) -> KeyKind {
    match text {
        "ed25519" => KeyKind::Ed25519,
        "p256" => KeyKind::P256,
        "secp256k1" => KeyKind::Secp256k1,
        other => panic!("kind of key '{other}'"),
    }
}

/// Parses a number of seconds and returns it in milliseconds.
pub fn seconds(text: &str) -> u64 {
    let (whole, fraction) = text.trim().split_once('.').unwrap_or((text.trim(), "0"));
    let fraction: u64 = format!("{fraction:0<3}").parse().expect("milliseconds");
    whole.parse::<u64>().unwrap_or_else(|_| panic!("time '{text}'")) * 1_000 + fraction
}

pub fn date(text: &str) -> Date {
    text.parse().unwrap_or_else(|_| panic!("date '{text}'"))
}

/// Parses seconds after the genesis, or a time in UTC such as `2023-11-15 14:59:59`, into ledger
/// time. `ever` is the latest possible time and `long-ago` the earliest.
pub fn ledger_time(text: &str) -> u64 {
    if let Some((day, time)) = text.split_once(' ') {
        let days = u64::try_from(date(day).days_since(date("1970-01-01"))).unwrap();
        return days * 86_400_000 + time.split(':').fold(0, |sum, part| sum * 60 + seconds(part));
    }
    match text {
        "ever" => kanjo_types::transaction::NUMBER_MAX,
        "long-ago" => 0,
        text => START_MS + seconds(text),
    }
}

/// Parses a wallet reference: `bob/2` is Bob's wallet number 2, and `bob` is his first.
pub fn wallet_ref(text: &str) -> (&str, u64) {
    match text.split_once('/') {
        Some((name, number)) => (name, number.parse().expect("number of a wallet")),
        None => (text, 0),
    }
}

/// The words of an operation, from which clauses are removed one by one.
pub struct Words<'a>(pub Vec<&'a str>);

impl<'a> Words<'a> {
    pub fn new(text: &'a str) -> Self {
        Self(text.split_whitespace().collect())
    }

    /// Removes the phrase `keys` and the word after it, and returns that word.
    pub fn clause(&mut self, keys: &str) -> Option<&'a str> {
        let keys: Vec<&str> = keys.split(' ').collect();
        let at = self.0.windows(keys.len() + 1).position(|words| words[..keys.len()] == keys)?;
        self.0.drain(at..=at + keys.len()).next_back()
    }

    /// Removes `key` and the number and unit after it, and returns those two.
    pub fn measure(&mut self, key: &str) -> Option<(&'a str, &'a str)> {
        let at = self.0.iter().position(|word| *word == key)?;
        let taken: Vec<&str> = self.0.drain(at..at + 3).collect();
        Some((taken[1], taken[2]))
    }

    /// Removes `key` and the list `a + b + c` after it, and returns the names.
    pub fn names(&mut self, key: &str) -> Option<Vec<&'a str>> {
        let at = self.0.iter().position(|word| *word == key)?;
        let mut end = at + 2;
        while self.0.get(end) == Some(&"+") {
            end += 2;
        }
        Some(self.0.drain(at..end).skip(1).step_by(2).collect())
    }

    /// Removes the phrase `text` and returns whether it was present.
    pub fn flag(&mut self, text: &str) -> bool {
        let keys: Vec<&str> = text.split(' ').collect();
        match self.0.windows(keys.len()).position(|words| words == keys) {
            Some(at) => self.0.drain(at..at + keys.len()).len() > 0,
            None => false,
        }
    }
}
