//! Reputation: how far the signatures of a client and of a connection can be expected to verify.
//!
//! An invalid signature is free for its sender, costs about ten valid ones, and slows down the
//! batch that it is in. The response escalates with the recent failures:
//!
//! | failures | consequence |
//! |---|---|
//! | 1 of a client | Its connections without a good record are not batched with others. |
//! | 64 of a client | None is. Its jobs are small, and have a low priority without a good record. |
//! | 1,024 of a connection | The connection is refused for five seconds. |
//! | 1,024 of a client | Its connections are refused after 16 failures each. |
//! | 4,000 of a credential or user | Its connections without a good record are refused. |
//!
//! Sixteen valid transactions make up for one failure of a connection. An address is never refused
//! as a whole, because honest users may share it with the attacker.

use crate::bucket::Bucket;
use std::time::{Duration, Instant};

/// Number of failures that are forgotten per second.
const FORGOTTEN_PER_SECOND: usize = 16;
/// The thresholds in the table above, and the most failures that are remembered.
const SUSPECT: usize = 64;
const HOSTILE: usize = 1_024;
const BANNED: usize = 4_000;
const CLIENT_MAX: usize = 4_096;
/// Failures after which a connection of a hostile client is refused.
const PROBE: usize = 16;
/// Number of valid transactions that make up for one failure, and the most that count.
const VALID_PER_FAILURE: usize = 16;
const VALID_MAX: usize = 1 << 16;
/// Size of a connection's first job. Later ones grow with its record, like a TCP slow start.
const FIRST_JOB: usize = 64;
/// Factor by which the cost of an unproven connection of a suspect client counts more.
const SUSPECT_WEIGHT: u64 = 16;
/// Time for which a connection is refused.
pub(crate) const PENALTY: Duration = Duration::from_secs(5);

/// The requests with which a connection's transactions may share a signature batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// The connection has a good record, and shares with others that have one.
    Proven,
    /// The connection has no record, and its client no recent failure. It shares with its like.
    Unproven,
    /// It shares with nobody.
    Alone,
}

/// How admission should treat a request's next transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trust {
    /// The most transactions to verify at a time.
    pub job_max: usize,
    /// The requests with which they may share a signature batch.
    pub sharing: Sharing,
    /// The factor for their cost in a fair queue.
    pub weight: u64,
    /// Whether to refuse them without verification.
    pub is_refused: bool,
}

/// The recent failures of a client.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ClientRecord(Bucket);

/// The record of a connection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ConnectionRecord {
    failures: Bucket,
    valid: usize,
    refused_until: Option<Instant>,
}

impl ConnectionRecord {
    /// Records the result of verifying a job.
    pub(crate) fn add(
        &mut self,
        client: &mut ClientRecord,
        valid: usize,
        bad: usize,
        now: Instant,
    ) {
        self.valid = (self.valid + valid).min(VALID_MAX);
        if bad == 0 {
            return;
        }
        self.failures.add(bad, FORGOTTEN_PER_SECOND, 2 * CLIENT_MAX, now);
        client.0.add(bad, FORGOTTEN_PER_SECOND, CLIENT_MAX, now);
        let is_hostile = client.0.level(FORGOTTEN_PER_SECOND, now) >= HOSTILE;
        let allowed = if is_hostile { PROBE } else { HOSTILE } + self.valid / VALID_PER_FAILURE;
        if self.failures.level(FORGOTTEN_PER_SECOND, now) >= allowed {
            self.refused_until = Some(now + PENALTY);
        }
    }

    /// Returns the trust in this connection. `is_named` is whether its client is one party.
    pub(crate) fn trust(&self, client: ClientRecord, is_named: bool, now: Instant) -> Trust {
        let failures = self.failures.level(FORGOTTEN_PER_SECOND, now);
        let credit = self.valid.saturating_sub(failures * VALID_PER_FAILURE);
        let client_failures = client.0.level(FORGOTTEN_PER_SECOND, now);
        let is_suspect = client_failures >= SUSPECT;
        Trust {
            job_max: if is_suspect {
                credit.clamp(PROBE, FIRST_JOB)
            } else {
                credit.max(FIRST_JOB)
            },
            sharing: if credit > 0 && !is_suspect {
                Sharing::Proven
            } else if client_failures == 0 {
                Sharing::Unproven
            } else {
                Sharing::Alone
            },
            weight: if is_suspect && credit == 0 { SUSPECT_WEIGHT } else { 1 },
            is_refused: self.refused_until.is_some_and(|until| now < until)
                || (is_named && credit == 0 && client_failures >= BANNED),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends invalid signatures until the connection is refused, and returns how many it took.
    fn flood(client: &mut ClientRecord, now: Instant) -> usize {
        let (mut connection, mut sent) = (ConnectionRecord::default(), 0);
        while let Trust { is_refused: false, job_max, .. } = connection.trust(*client, false, now) {
            connection.add(client, 0, job_max, now);
            sent += job_max;
        }
        assert!(!connection.trust(*client, false, now + PENALTY).is_refused);
        sent
    }

    #[test]
    fn reconnecting_gains_little_and_honest_connections_go_on() {
        let (mut client, now) = (ClientRecord::default(), Instant::now());
        let (fresh, mut honest) = (ConnectionRecord::default(), ConnectionRecord::default());
        assert_eq!(fresh.trust(client, false, now).sharing, Sharing::Unproven);
        honest.add(&mut client, 1_000, 1, now);
        assert_eq!(honest.trust(client, false, now).sharing, Sharing::Proven);
        assert_eq!(fresh.trust(client, false, now).sharing, Sharing::Alone);
        assert!((HOSTILE - PROBE..=HOSTILE).contains(&flood(&mut client, now)));
        assert!((0..300).all(|_| flood(&mut client, now) == PROBE));
        let during = Trust { job_max: 64, sharing: Sharing::Alone, weight: 1, is_refused: false };
        assert_eq!(honest.trust(client, true, now), during);
        assert_eq!(fresh.trust(client, false, now), Trust { job_max: 16, weight: 16, ..during });
        assert!(fresh.trust(client, true, now).is_refused, "a credential is one party");
        let later = now + Duration::from_mins(5);
        assert_eq!(honest.trust(client, true, later).sharing, Sharing::Proven);
    }

    #[test]
    fn a_large_batch_with_a_few_bad_signatures_is_not_cut_off() {
        let (mut client, now) = (ClientRecord::default(), Instant::now());
        let mut connection = ConnectionRecord::default();
        for _ in 0..655 {
            connection.add(&mut client, 97, 3, now);
            assert!(!connection.trust(client, true, now).is_refused);
        }
    }
}
