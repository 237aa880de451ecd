//! Simulated gateways: the production routing state machine of `kanjo-gateway` (its `route` module)
//! on simulated time and network.
//!
//! ```text
//!  client ── transaction ──▶ gateway ── to the leader, according to some member ──▶ member
//!                              ├── lost, no leader: resend the same bytes after a pause
//!                              └── already used: fetch the receipt from any member that has it
//! ```
//! A gateway holds only its in-flight requests. If it crashes they are lost, and its clients start
//! over at another gateway.

use crate::clients::Clients;
use crate::context::SimContext;
use crate::member::Outcome;
use crate::rng::SimRng;
use crate::time::{ms, since_start, sleep, timeout};
use bytes::Bytes;
use kanjo_api::SubmitOutcome;
use kanjo_api::retry::{Action, Event, NodeResponse, Submission, Verdict};
use kanjo_types::TransactionId;
use kanjo_types::outcome::Refusal;
use std::time::Duration;

/// Timeout for a member's response, in milliseconds.
const RESPONSE_TIMEOUT_MS: u64 = 700;
/// Deadline after which a gateway reports the outcome as unknown.
const DEADLINE: Duration = ms(3_000);
/// The gateway crashes during one in this many submissions.
const CRASH_ONE_IN: u64 = 40;

/// The result that a client gets from a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GatewayResult {
    /// The transaction's outcome.
    Completed(Outcome),
    /// The transaction was not accepted: it is neither recorded nor in flight.
    NotAccepted(Refusal),
    /// The outcome is unknown, or the gateway crashed.
    Unknown,
}

/// Submits a transaction through a gateway.
pub(crate) async fn submit(
    sim: &SimContext,
    id: TransactionId,
    raw: Bytes,
    rng: &SimRng,
) -> GatewayResult {
    let work = route(sim, id, raw, rng);
    if rng.below(CRASH_ONE_IN) > 0 {
        return work.await;
    }
    let lifetime = rng.micros(1_000, 1_000_000);
    timeout(lifetime, work).await.unwrap_or_else(|| {
        sim.trace.record(format!("a gateway crashes with {id} in flight"));
        GatewayResult::Unknown
    })
}

async fn route(sim: &SimContext, id: TransactionId, raw: Bytes, rng: &SimRng) -> GatewayResult {
    let deadline = since_start() + DEADLINE;
    let mut submission = Submission::new(1);
    let mut action = Action::Send { pause_ms: 0 };
    let mut answered = None;
    loop {
        let event = match action {
            Action::Finish(verdict) => return to_result(verdict, answered),
            Action::Send { pause_ms } => {
                sleep(Duration::from_millis(pause_ms)).await;
                send(sim, (id, raw.clone()), &mut answered, rng).await
            }
            Action::LookUp { pause_ms, .. } => {
                sleep(Duration::from_millis(pause_ms)).await;
                Event::LookedUp(look_up(sim, id, rng).await.into_iter().collect())
            }
        };
        action = submission.on(event);
        if since_start() >= deadline && !matches!(action, Action::Finish(_)) {
            action = submission.on(Event::Deadline);
        }
    }
}

fn to_result(verdict: Verdict, answered: Option<Outcome>) -> GatewayResult {
    match verdict {
        Verdict::RelayResponse => answered.map_or(GatewayResult::Unknown, GatewayResult::Completed),
        Verdict::Outcomes(outcomes) => match outcomes.first() {
            Some(SubmitOutcome::Recorded { id, height, position, result, .. }) => {
                let id = *id;
                let height = *height;
                let position = *position;
                let result = *result;
                GatewayResult::Completed(Outcome::Recorded { id, height, position, result })
            }
            Some(SubmitOutcome::Refused { refusal, .. }) => {
                GatewayResult::Completed(Outcome::Refused(*refusal))
            }
            None => GatewayResult::Unknown,
        },
        Verdict::NotAccepted(refusal) => GatewayResult::NotAccepted(refusal),
        Verdict::Unknown => GatewayResult::Unknown,
    }
}

/// Makes one submission attempt.
async fn send(
    sim: &SimContext,
    sent: (TransactionId, Bytes),
    answered: &mut Option<Outcome>,
    rng: &SimRng,
) -> Event {
    let Some(to) = leader(sim, rng).or_else(|| any_member(sim, rng)) else {
        return Event::NotSent;
    };
    let (id, raw) = sent;
    let answer = timeout(
        ms(rng.between(RESPONSE_TIMEOUT_MS / 2, RESPONSE_TIMEOUT_MS)),
        request_member(sim, to, id, raw),
    )
    .await;
    let Some(outcome) = answer.flatten() else { return Event::Lost };
    *answered = Some(outcome);
    let outcome = match outcome {
        Outcome::Recorded { id, height, position, result } => SubmitOutcome::Recorded {
            id,
            height,
            position,
            result,
            failed_operation: None,
            replayed: false,
        },
        Outcome::Refused(refusal) => SubmitOutcome::Refused { refusal, field: String::new() },
    };
    Event::Answered(NodeResponse::Outcomes(vec![outcome]))
}

/// Returns a member's response. Returns `None` if the member is down, and never completes if a
/// message is lost.
async fn request_member(
    sim: &SimContext,
    to: u16,
    id: TransactionId,
    raw: Bytes,
) -> Option<Outcome> {
    if !sim.net.client_hop().await {
        return std::future::pending().await;
    }
    let member = sim.net.member(to)?;
    if member.is_witness {
        return Some(Outcome::Refused(Refusal::NoLeader));
    }
    let answer = member.submit(raw).await?;
    // The gateway's look-up would hide a refusal that comes too early.
    if answer == Outcome::Refused(Refusal::AlreadyUsed) && sim.checker.inclusion_of(id).is_none() {
        let text = format!("refused {id} as already used, but it is in no final block");
        sim.checker.report_violation_by(&member, text);
    }
    // Clients do not trust a Byzantine member's response: they wait for a proof.
    while member.byzantine.is_some() && !Clients::is_proven(sim, id, answer) {
        sleep(ms(10)).await;
    }
    if !sim.net.client_hop().await {
        return std::future::pending().await;
    }
    Some(answer)
}

/// Looks up the receipt on a random member, which must have the block.
async fn look_up(
    sim: &SimContext,
    id: TransactionId,
    rng: &SimRng,
) -> Option<(usize, SubmitOutcome)> {
    if !sim.net.client_hop().await {
        return None;
    }
    let member = sim.net.member(any_member(sim, rng)?)?;
    let (height, position, result) = sim.checker.inclusion_of(id)?;
    let outcome = SubmitOutcome::Recorded {
        id,
        height,
        position,
        result,
        failed_operation: None,
        replayed: false,
    };
    let has_it = member.next_final() > height && sim.net.client_hop().await;
    has_it.then_some((0, outcome))
}

fn any_member(sim: &SimContext, rng: &SimRng) -> Option<u16> {
    let members: Vec<u16> = sim.net.members().iter().map(|member| member.me).collect();
    rng.pick(&members)
}

/// Returns the leader according to a random member.
fn leader(sim: &SimContext, rng: &SimRng) -> Option<u16> {
    let member = sim.net.member(any_member(sim, rng)?)?;
    member.raft()?.status().leader
}
