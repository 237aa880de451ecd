//! Tests of the retry state machine under arbitrary fault sequences: no transaction has two
//! outcomes, and none that may have been recorded is reported as refused.

use kanjo_api::SubmitOutcome;
use kanjo_api::retry::{Action, Event, NodeResponse, Submission, Verdict};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::{Hash, TransactionId};
use proptest::prelude::*;

/// The simulated result of one attempt.
#[derive(Debug, Clone)]
enum AttemptResult {
    NotSent,
    RequestLost,
    /// The request is recorded, but the response is lost.
    ResponseLost,
    /// The request is recorded only after the submission has finished.
    Late,
    /// The leader responds. It refuses each new transaction whose entry is `Some` with that
    /// refusal.
    Leader(Vec<Option<Refusal>>),
    /// A lagging node responds. It refuses every transaction, even those already recorded.
    Stale(Refusal),
    RequestRefused(Refusal),
    WrongOutcomeCount,
}

fn transient_refusal() -> impl Strategy<Value = Refusal> {
    prop::sample::select(vec![
        Refusal::Expired,
        Refusal::UnknownAuthor,
        Refusal::BadSignature,
        Refusal::Overloaded,
        Refusal::StorageFull,
        Refusal::Stopping,
        Refusal::NoLeader,
    ])
}

fn fate() -> impl Strategy<Value = AttemptResult> {
    prop_oneof![
        Just(AttemptResult::NotSent),
        Just(AttemptResult::RequestLost),
        Just(AttemptResult::ResponseLost),
        Just(AttemptResult::Late),
        Just(AttemptResult::WrongOutcomeCount),
        prop::collection::vec(prop::option::weighted(0.3, transient_refusal()), 4)
            .prop_map(AttemptResult::Leader),
        transient_refusal().prop_map(AttemptResult::Stale),
        prop::sample::select(vec![
            Refusal::Overloaded,
            Refusal::StorageFull,
            Refusal::Stopping,
            Refusal::NoLeader,
        ])
        .prop_map(AttemptResult::RequestRefused),
    ]
}

fn refused(refusal: Refusal) -> SubmitOutcome {
    SubmitOutcome::Refused { refusal, field: String::new() }
}

/// A model ledger that records each id once.
struct ModelLedger {
    /// Transactions that every node refuses as invalid.
    improper: Vec<bool>,
    recorded: Vec<Option<SubmitOutcome>>,
    /// Transactions recorded before the submission began.
    earlier: Vec<bool>,
    height: u64,
    late: bool,
}

impl ModelLedger {
    fn record(&mut self, at: usize) -> SubmitOutcome {
        self.height += 1;
        let outcome = SubmitOutcome::Recorded {
            id: TransactionId(Hash([at as u8; 32])),
            height: self.height,
            position: 0,
            result: ResultCode::Ok,
            failed_operation: None,
            replayed: false,
        };
        self.recorded[at] = Some(outcome.clone());
        outcome
    }

    fn record_all(&mut self) {
        for at in 0..self.recorded.len() {
            if !self.improper[at] && self.recorded[at].is_none() {
                self.record(at);
            }
        }
    }

    fn leader(&mut self, refusals: &[Option<Refusal>]) -> Vec<SubmitOutcome> {
        let count = self.recorded.len();
        let one = |at: usize| match (self.improper[at], &self.recorded[at], refusals[at]) {
            (true, _, _) => refused(Refusal::ZeroAmount),
            (_, Some(_), _) => refused(Refusal::AlreadyUsed),
            (_, None, Some(refusal)) => refused(refusal),
            (_, None, None) => self.record(at),
        };
        (0..count).map(one).collect()
    }

    fn stale(&self, refusal: Refusal) -> Vec<SubmitOutcome> {
        let one = |improper: &bool| refused(if *improper { Refusal::ZeroAmount } else { refusal });
        self.improper.iter().map(one).collect()
    }

    fn event(&mut self, fate: AttemptResult) -> Event {
        match fate {
            AttemptResult::NotSent => Event::NotSent,
            AttemptResult::RequestLost => Event::Lost,
            AttemptResult::ResponseLost => {
                self.record_all();
                Event::Lost
            }
            AttemptResult::Late => {
                self.late = true;
                Event::Lost
            }
            AttemptResult::Leader(refusals) => {
                Event::Answered(NodeResponse::Outcomes(self.leader(&refusals)))
            }
            AttemptResult::Stale(refusal) => {
                Event::Answered(NodeResponse::Outcomes(self.stale(refusal)))
            }
            AttemptResult::RequestRefused(refusal) => {
                Event::Answered(NodeResponse::NotAccepted(refusal))
            }
            AttemptResult::WrongOutcomeCount => {
                self.record_all();
                Event::Answered(NodeResponse::Outcomes(Vec::new()))
            }
        }
    }

    fn look_up(&self, positions: &[usize], lags: bool) -> Event {
        let receipt = |at: &usize| self.recorded[*at].clone().map(|outcome| (*at, outcome));
        Event::LookedUp(if lags {
            Vec::new()
        } else {
            positions.iter().filter_map(receipt).collect()
        })
    }
}

/// Returns the outcome that the client sees for each transaction, or `None` if it is unknown.
fn reported(
    verdict: Verdict,
    last: Option<NodeResponse>,
    count: usize,
) -> Option<Vec<SubmitOutcome>> {
    match (verdict, last) {
        (Verdict::Unknown, _) => None,
        (Verdict::Outcomes(outcomes), _) => Some(outcomes),
        (Verdict::NotAccepted(refusal), _)
        | (Verdict::RelayResponse, Some(NodeResponse::NotAccepted(refusal))) => {
            Some(vec![refused(refusal); count])
        }
        (Verdict::RelayResponse, Some(NodeResponse::Outcomes(outcomes))) => Some(outcomes),
        (Verdict::RelayResponse, answer) => panic!("cannot relay the response {answer:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, ..ProptestConfig::default() })]

    #[test]
    fn reported_outcomes_match_the_ledger(
        improper in prop::collection::vec(prop::bool::weighted(0.15), 1..4),
        earlier in prop::collection::vec(prop::bool::weighted(0.15), 4),
        fates in prop::collection::vec(fate(), 1..8),
        lags in prop::collection::vec(prop::bool::weighted(0.3), 40),
    ) {
        let count = improper.len();
        let mut world = ModelLedger {
            recorded: vec![None; count],
            earlier: vec![false; count],
            height: 0,
            late: false,
            improper,
        };
        for (at, earlier) in earlier.iter().take(count).enumerate() {
            if *earlier && !world.improper[at] {
                world.record(at);
                world.earlier[at] = true;
            }
        }
        let mut submission = Submission::new(count);
        let mut action = Action::Send { pause_ms: 0 };
        let (mut last, mut was_lost) = (None, false);
        let (mut fates, mut lags) = (fates.into_iter(), lags.into_iter());
        let mut steps = 0;
        let verdict = loop {
            steps += 1;
            prop_assert!(steps < 1_000, "the state machine does not terminate");
            let event = match &action {
                Action::Finish(verdict) => break verdict.clone(),
                Action::Send { .. } => fates.next().map(|fate| world.event(fate)),
                Action::LookUp { positions, .. } => lags.next().map(|lags| world.look_up(positions, lags)),
            };
            let event = event.unwrap_or(Event::Deadline);
            was_lost |= matches!(event, Event::Lost);
            if let Event::Answered(answer) = &event {
                last = Some(answer.clone());
            }
            action = submission.on(event);
        };
        if world.late {
            world.record_all();
        }
        let is_certain = !was_lost && submission.attempts() == 1 && !world.earlier.contains(&true);
        prop_assert!(verdict != Verdict::Unknown || !is_certain);
        for (at, reported) in reported(verdict, last, count).into_iter().flatten().enumerate() {
            match reported {
                SubmitOutcome::Recorded { .. } => {
                    prop_assert_eq!(Some(&reported), world.recorded[at].as_ref());
                }
                SubmitOutcome::Refused { refusal, .. } => prop_assert!(
                    world.recorded[at].is_none() || (world.earlier[at] && refusal != Refusal::AlreadyUsed),
                    "recorded, but reported as {refusal:?}"
                ),
            }
        }
    }
}

fn ok(at: u8, height: u64) -> SubmitOutcome {
    SubmitOutcome::Recorded {
        id: TransactionId(Hash([at; 32])),
        height,
        position: 0,
        result: ResultCode::Ok,
        failed_operation: None,
        replayed: false,
    }
}

fn outcomes(all: &[SubmitOutcome]) -> Event {
    Event::Answered(NodeResponse::Outcomes(all.to_vec()))
}

#[test]
fn lost_response_is_looked_up_after_the_retry() {
    let mut submission = Submission::new(1);
    assert!(matches!(submission.on(Event::Lost), Action::Send { .. }));
    let used = outcomes(&[refused(Refusal::AlreadyUsed)]);
    assert_eq!(submission.on(used), Action::LookUp { positions: vec![0], pause_ms: 0 });
    let found = Event::LookedUp(vec![(0, ok(0, 9))]);
    assert_eq!(submission.on(found), Action::Finish(Verdict::Outcomes(vec![ok(0, 9)])));
}

#[test]
fn transactions_in_flight_at_a_failed_leader_are_resent() {
    let mut submission = Submission::new(1);
    submission.on(Event::Lost);
    let mut action = submission.on(outcomes(&[refused(Refusal::AlreadyUsed)]));
    let mut lookups = 0;
    while matches!(action, Action::LookUp { .. }) {
        lookups += 1;
        assert!(lookups < 10);
        action = submission.on(Event::LookedUp(Vec::new()));
    }
    assert!(matches!(action, Action::Send { .. }), "{action:?}");
    let done = submission.on(outcomes(&[ok(0, 12)]));
    assert!(matches!(done, Action::Finish(_)), "{done:?}");
}

#[test]
fn overload_is_reported_immediately_unless_a_transaction_is_in_doubt() {
    let busy = || Event::Answered(NodeResponse::NotAccepted(Refusal::Overloaded));
    assert_eq!(Submission::new(3).on(busy()), Action::Finish(Verdict::RelayResponse));
    let mut submission = Submission::new(3);
    submission.on(Event::Lost);
    assert!(matches!(submission.on(busy()), Action::Send { .. }));
    assert_eq!(submission.on(Event::Deadline), Action::Finish(Verdict::Unknown));
}

#[test]
fn no_leader_until_the_deadline_is_a_refusal() {
    let mut submission = Submission::new(2);
    submission.on(Event::NotSent);
    submission.on(Event::Answered(NodeResponse::NotAccepted(Refusal::NoLeader)));
    let verdict = Verdict::NotAccepted(Refusal::NoLeader);
    assert_eq!(submission.on(Event::Deadline), Action::Finish(verdict));
}

#[test]
fn partly_accepted_batch_is_retried_and_keeps_recorded_outcomes() {
    let mut submission = Submission::new(3);
    let first = [ok(0, 4), refused(Refusal::NoLeader), refused(Refusal::ZeroAmount)];
    assert!(matches!(submission.on(outcomes(&first)), Action::Send { .. }));
    let used = refused(Refusal::AlreadyUsed);
    let done = submission.on(outcomes(&[used, ok(1, 8), refused(Refusal::ZeroAmount)]));
    let all = vec![ok(0, 4), ok(1, 8), refused(Refusal::ZeroAmount)];
    assert_eq!(done, Action::Finish(Verdict::Outcomes(all)));
}
