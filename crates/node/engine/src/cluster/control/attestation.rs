//! Remote attestation: members request attestation reports from each other's sentinels and keep the
//! appraisal results.
//!
//! ```text
//!  this node ── topic attestation: fresh nonce ──▶ member ──▶ its sentinel
//!      └── appraise ◀── report (EAT) ◀────────────────┘
//! ```
//! A member is attested when its connection comes up and then every minute. A rejected report only
//! shows as a suspicion on the status page: the ledger cannot act on a report that a single node
//! has seen.

use crate::cluster::ClusterState;
use crate::cluster::commit::signing::ToSign;
use crate::cluster::error::{RequestError, SignError};
use bytes::Bytes;
use crossbeam_channel::Sender;
use kanjo_integrity::appraisal::{Appraisal, AppraisalContext, AppraisalError, appraise};
use kanjo_integrity::evidence::NONCE_LEN;
use kanjo_transport::bus::{BusError, Topic};
use kanjo_types::membership::MemberStatus;
use kanjo_types::{ChainId, Hash};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Interval between attestations of a member.
const INTERVAL: Duration = Duration::from_secs(60);
/// Delay before retrying a failed attestation.
const RETRY: Duration = Duration::from_secs(5);
/// Timeout of a request. A TPM signs slowly, and its sentinel has other work.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the schedule is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Minimum interval between requests from one member, because votes need the sentinel too.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Length of the nonces that this node sends.
const NONCE_BYTES: usize = 32;

/// The outcome of attesting a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AttestationOutcome {
    Appraised(Appraisal),
    Refused(String),
    Unanswered(String),
}

/// A member's latest outcome, with its time and the last successful appraisal.
#[derive(Clone, Debug)]
pub(crate) struct AttestationRecord {
    pub outcome: AttestationOutcome,
    pub at: Instant,
    /// The hash of the member's certificate, and the last successful appraisal under it.
    last: Option<(Hash, Appraisal)>,
}

/// Attestation results and rate limits, by member.
#[derive(Default)]
pub(crate) struct Attestations {
    by_member: Mutex<BTreeMap<u16, AttestationRecord>>,
    requests: Mutex<BTreeMap<u16, Instant>>,
}

impl Attestations {
    pub(crate) fn get(&self, member: u16) -> Option<AttestationRecord> {
        self.by_member.lock().get(&member).cloned()
    }

    /// Returns the members whose report was rejected, with the time and the reason.
    pub(crate) fn refused(&self) -> Vec<(u16, Instant, String)> {
        let refused = |(member, record): (&u16, &AttestationRecord)| match &record.outcome {
            AttestationOutcome::Refused(why) => {
                Some((*member, record.at, format!("attestation rejected: {why}")))
            }
            _ => None,
        };
        self.by_member.lock().iter().filter_map(refused).collect()
    }

    fn last(&self, member: u16, certificate: Hash) -> Option<Appraisal> {
        let last = self.by_member.lock().get(&member)?.last.clone();
        last.filter(|(of, _)| *of == certificate).map(|(_, appraised)| appraised)
    }

    fn insert(&self, member: u16, certificate: Hash, outcome: AttestationOutcome) {
        let mut by_member = self.by_member.lock();
        let before = by_member.get(&member).map(|record| &record.outcome);
        if let (AttestationOutcome::Unanswered(_), Some(AttestationOutcome::Refused(_))) =
            (&outcome, before)
        {
            // A missing response does not clear a rejection.
            return;
        }
        let last = match &outcome {
            AttestationOutcome::Appraised(appraised) => Some((certificate, appraised.clone())),
            _ => by_member.get(&member).and_then(|record| record.last.clone()),
        };
        by_member.insert(member, AttestationRecord { outcome, at: Instant::now(), last });
    }

    /// Applies the rate limit: returns whether a request from `member` is allowed now.
    fn admit_request(&self, member: u16) -> bool {
        let mut requests = self.requests.lock();
        let is_soon = requests.get(&member).is_some_and(|at| at.elapsed() < REQUEST_INTERVAL_MIN);
        if !is_soon {
            requests.insert(member, Instant::now());
        }
        !is_soon
    }
}

/// Handles a member's request for an attestation report from this node's sentinel.
///
/// # Errors
/// Returns the reason if the nonce is invalid, the member is rate-limited, or the sentinel fails.
pub(crate) async fn answer(
    cluster: Arc<ClusterState>,
    signer: Sender<ToSign>,
    from: u16,
    nonce: Bytes,
) -> Result<Bytes, RequestError> {
    if !NONCE_LEN.contains(&nonce.len()) {
        return Err(RequestError::NonceLength);
    }
    if !cluster.attestations.admit_request(from) {
        return Err(RequestError::RateLimited);
    }
    let (reply, evidence) = oneshot::channel();
    signer
        .send(ToSign::Attestation { nonce: nonce.to_vec(), reply })
        .map_err(|_| RequestError::Stopping)?;
    let report = evidence.await.map_err(|_| RequestError::Stopping)?;
    Ok(report.map_err(SignError::from)?.into())
}

/// The task that requests and appraises attestation reports.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct Appraiser {
    pub chain: ChainId,
    pub cluster: Arc<ClusterState>,
    pub reachable: Arc<dyn Fn() -> BTreeSet<u16> + Send + Sync>,
}

/// The requests in flight, and the time of each member's next attestation.
#[derive(Default)]
struct AttestationSchedule {
    in_flight: BTreeSet<u16>,
    next: BTreeMap<u16, Instant>,
}

impl AttestationSchedule {
    /// Returns the reachable members that are due and have no request in flight, and marks them as
    /// in flight.
    fn due(&mut self, reachable: &BTreeSet<u16>, now: Instant) -> Vec<u16> {
        self.next.retain(|member, _| reachable.contains(member));
        let is_due = |member: &&u16| {
            !self.in_flight.contains(*member)
                && self.next.get(*member).is_none_or(|next| *next <= now)
        };
        let due: Vec<u16> = reachable.iter().filter(is_due).copied().collect();
        self.in_flight.extend(&due);
        due
    }

    fn done(&mut self, member: u16, next: Instant) {
        self.in_flight.remove(&member);
        self.next.insert(member, next);
    }
}

impl Appraiser {
    /// Runs until the runtime shuts down.
    pub async fn run(self) {
        let this = Arc::new(self);
        let mut schedule = AttestationSchedule::default();
        let mut requests = JoinSet::new();
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    for member in schedule.due(&this.attestable(), Instant::now()) {
                        requests.spawn(this.clone().attest(member));
                    }
                }
                Some(done) = requests.join_next() => match done {
                    Ok((member, wait)) => schedule.done(member, Instant::now() + wait),
                    Err(error) => {
                        tracing::error!(%error, "an attestation task failed");
                        schedule.in_flight.clear();
                    }
                },
            }
        }
    }

    fn attestable(&self) -> BTreeSet<u16> {
        let membership = self.cluster.membership();
        let mut reachable = (self.reachable)();
        reachable.retain(|number| {
            let member = membership.member(*number);
            *number != self.cluster.me
                && member.is_some_and(|member| member.status != MemberStatus::Removed)
        });
        reachable
    }

    /// Attests one member. Returns the member and the delay until its next attestation.
    async fn attest(self: Arc<Self>, member: u16) -> (u16, Duration) {
        let mut nonce = [0u8; NONCE_BYTES];
        if let Err(error) = getrandom::fill(&mut nonce) {
            tracing::error!(%error, "cannot generate a random nonce");
            return (member, RETRY);
        }
        let bus = &self.cluster.bus;
        let answer = bus
            .call(member, Topic::Attestation, Bytes::copy_from_slice(&nonce), REQUEST_TIMEOUT)
            .await;
        let is_good = self.appraise_response(member, &nonce, answer);
        // Stagger the requests of different nodes, because the sentinel may use a slow TPM.
        let stagger = Duration::from_millis(u64::from(self.cluster.me % 32) * 250);
        (member, if is_good { INTERVAL + stagger } else { RETRY })
    }

    /// Appraises a response and records the outcome. Returns `true` if the report is valid.
    fn appraise_response(
        &self,
        member: u16,
        nonce: &[u8],
        answer: Result<Bytes, BusError>,
    ) -> bool {
        let membership = self.cluster.membership();
        let Some(certificate) = membership.member(member).map(|member| &member.certificate) else {
            return false;
        };
        let (attestations, hash) = (&self.cluster.attestations, certificate.hash(self.chain));
        let evidence = match answer {
            Ok(evidence) => evidence,
            Err(why) => {
                attestations.insert(member, hash, AttestationOutcome::Unanswered(why.to_string()));
                return false;
            }
        };
        let before = attestations.last(member, hash);
        let known =
            AppraisalContext { chain: self.chain, certificate, nonce, before: before.as_ref() };
        match appraise(&evidence, known, |program| membership.allows(program)) {
            Ok(appraised) => {
                attestations.insert(member, hash, AttestationOutcome::Appraised(appraised));
                true
            }
            Err(error) => {
                let name = &certificate.name;
                tracing::warn!(member, name, %error, "rejected a member's attestation report");
                if let AppraisalError::CounterRolledBack { .. }
                | AppraisalError::VotesRolledBack { .. } = error
                {
                    // Later reports count on from the lower value and pass, so record the counter
                    // rollback separately.
                    self.cluster.record_suspicion(member, error.to_string());
                }
                attestations.insert(member, hash, AttestationOutcome::Refused(error.to_string()));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_attested_on_connect_and_then_periodically() {
        let (mut schedule, start) = (AttestationSchedule::default(), Instant::now());
        let both = BTreeSet::from([1, 2]);
        assert_eq!(schedule.due(&both, start), [1, 2]);
        assert!(schedule.due(&both, start).is_empty(), "both requests are in flight");
        schedule.done(1, start + INTERVAL);
        schedule.done(2, start + RETRY);
        assert!(schedule.due(&both, start).is_empty());
        assert_eq!(schedule.due(&both, start + RETRY), [2]);
        schedule.done(2, start + RETRY + INTERVAL);
        assert!(schedule.due(&BTreeSet::from([2]), start + RETRY).is_empty());
        assert_eq!(schedule.due(&both, start + RETRY), [1], "it has reconnected");
    }

    #[test]
    fn requests_are_rate_limited_per_member() {
        let attestations = Attestations::default();
        assert!(attestations.admit_request(1));
        assert!(!attestations.admit_request(1));
        assert!(attestations.admit_request(2));
    }

    #[test]
    fn a_rejection_stays_until_a_valid_report_arrives() {
        let (attestations, certificate) = (Attestations::default(), Hash([1; 32]));
        let appraised = Appraisal {
            attestor: kanjo_integrity::attestor::AttestorKind::Software,
            is_pinned: true,
            measurement: Hash([2; 32]),
            count: 3,
            highest_vote: None,
        };
        attestations.insert(4, certificate, AttestationOutcome::Appraised(appraised.clone()));
        attestations.insert(4, certificate, AttestationOutcome::Refused("wrong".to_owned()));
        assert_eq!(
            attestations.last(4, certificate),
            Some(appraised.clone()),
            "the last appraisal is kept"
        );
        assert_eq!(attestations.last(4, Hash([9; 32])), None, "a new certificate resets it");
        assert_eq!(attestations.refused().len(), 1);
        attestations.insert(4, certificate, AttestationOutcome::Unanswered("away".to_owned()));
        assert_eq!(attestations.refused().len(), 1, "no response keeps the rejection");
        attestations.insert(4, certificate, AttestationOutcome::Appraised(appraised));
        assert!(attestations.refused().is_empty());
    }
}
