//! An exhaustive check of the saga, against a model of both systems and a hostile network.
//!
//! Every message that was ever sent can arrive at any later time, any number of times, or never.
//! Either system can accept or refuse it. The bank link's only state is the saga, which is what its
//! journal holds, so every state of the search is also a crash of any of the three.

use super::*;
use kanjo_client::TransactionBuilder;
use kanjo_types::codec;
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// A defect of the protocol, which the search must find.
#[derive(Clone, Copy, PartialEq)]
enum Defect {
    /// A debit that `status` does not know is taken to have failed.
    NoFence,
    /// A transaction that is not found is taken to have lapsed, although it is still valid.
    EarlyLapse,
}

/// The message's effect, and whether it was accepted, once that is final.
type Sent = BTreeMap<String, (Effect, Option<bool>)>;

#[derive(Clone, BorshSerialize)]
struct World {
    saga: Saga,
    bookings: Sent,
    transactions: Sent,
    expired: BTreeSet<String>,
    signed: u64,
}

fn accepted(sent: &Sent) -> impl Iterator<Item = (&String, Effect)> {
    sent.iter().filter(|(_, it)| it.1 == Some(true)).map(|(name, it)| (name, it.0))
}

impl World {
    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    /// Returns whether the current step's action has taken effect, if that is final.
    fn verdict(&self) -> Option<bool> {
        match &self.saga.step {
            Step::Submit(it) => self.transactions.get(&it.body.salt.to_string())?.1,
            _ => self.bookings.get(&self.saga.booking()?)?.1,
        }
    }

    /// Returns the results that the bank link can learn.
    fn inputs(&self, defect: Option<Defect>) -> Vec<Input> {
        let refused = Input::Refused("no".to_owned());
        match (&self.saga.step, self.verdict()) {
            (Step::Queued, _) => vec![Input::Start(0), Input::Cancel],
            (Step::Sign, _) => {
                let builder = TransactionBuilder::new(Default::default(), Default::default());
                let body = builder.at(0).body_with_salt(self.signed);
                vec![
                    Input::Signed(Box::new(SignedTransaction { body, signatures: vec![] })),
                    refused,
                ]
            }
            (Step::Submit(_), Some(true)) => vec![Input::Executed(0)],
            (Step::Submit(_), Some(false)) => vec![Input::Failed("no".to_owned())],
            (Step::Submit(it), None) if self.expired.contains(&it.body.salt.to_string()) => {
                vec![Input::Lapsed, refused]
            }
            (Step::Submit(_), None) if defect == Some(Defect::EarlyLapse) => vec![Input::Lapsed],
            (Step::Debit(_), None) => vec![Input::GiveUp],
            (Step::Debit(_), Some(true)) => vec![Input::Booked, Input::GiveUp],
            (Step::Debit(_), Some(false)) => vec![refused, Input::GiveUp],
            (Step::CancelDebit, None) if defect == Some(Defect::NoFence) => vec![refused],
            (Step::Suspend, Some(false)) if self.saga.attempts == 2 => vec![],
            (_, Some(true)) => vec![Input::Booked],
            (_, Some(false)) => vec![refused],
            (_, None) => vec![],
        }
    }

    fn successors(&self, flow: Flow, defect: Option<Defect>) -> Vec<Self> {
        let advance = |input| {
            self.with(|next| {
                next.saga = self.saga.after(flow, input).expect("a result of the step");
                let unanswered = (next.saga.pending_effect(flow), None);
                if let Step::Submit(it) = &next.saga.step {
                    next.transactions.insert(it.body.salt.to_string(), unanswered);
                    next.signed += 1;
                }
                if let Some(key) = next.saga.booking() {
                    next.bookings.entry(key).or_insert(unanswered);
                }
            })
        };
        let mut all: Vec<Self> = self.inputs(defect).into_iter().map(advance).collect();
        for verdict in [Some(true), Some(false)] {
            // A cancellation that arrives first is a refusal of the debit.
            for (key, &(effect, _)) in self.bookings.iter().filter(|(_, it)| it.1.is_none()) {
                all.push(self.with(|it| _ = it.bookings.insert(key.clone(), (effect, verdict))));
            }
            for (id, &(effect, _)) in self.transactions.iter().filter(|(_, it)| it.1.is_none()) {
                if !self.expired.contains(id) {
                    all.push(
                        self.with(|it| _ = it.transactions.insert(id.clone(), (effect, verdict))),
                    );
                    all.push(self.with(|it| _ = it.expired.insert(id.clone())));
                }
            }
        }
        all
    }

    fn check(&self, flow: Flow) -> Result<(), &'static str> {
        let require = |holds: bool, what| holds.then_some(()).ok_or(what);
        let control: i8 = accepted(&self.bookings).map(|it| it.1.control).sum();
        let supply: i8 = accepted(&self.transactions).map(|it| it.1.supply).sum();
        let suspense = accepted(&self.bookings).filter(|it| it.0.starts_with("suspense")).count();
        require(matches!(control - supply, 0 | 1), "tokens are covered, and once")?;
        let mut known = self.saga.effect;
        if self.verdict() == Some(true) {
            known.control += self.saga.pending_effect(flow).control;
            known.supply += self.saga.pending_effect(flow).supply;
        }
        require(known == Effect { control, supply }, "reconciliation explains both systems")?;
        let Step::Done(state) = self.saga.step else { return Ok(()) };
        let moved = match (state, flow) {
            (State::Completed, Flow::Issue) => 1,
            (State::Completed | State::InSuspense, Flow::Redemption) => -1,
            _ => 0,
        };
        require((control, supply) == (moved, moved), "the outcome is true")?;
        require(suspense == usize::from(state == State::InSuspense), "suspense is reported")?;
        let paid = accepted(&self.transactions).count() == usize::from(state == State::Completed);
        require(flow != Flow::LedgerOnly || paid, "a payment is made once")
    }
}

/// Visits every reachable state. Returns the outcomes, or the invariant that is violated.
fn search(flow: Flow, defect: Option<Defect>) -> Result<BTreeSet<State>, &'static str> {
    let (bookings, transactions, expired) = Default::default();
    let mut frontier = vec![World { saga: Saga::NEW, bookings, transactions, expired, signed: 0 }];
    let (mut seen, mut outcomes) = (HashSet::new(), BTreeSet::new());
    while let Some(world) = frontier.pop() {
        world.check(flow)?;
        let successors = world.successors(flow, defect);
        match world.saga.step {
            Step::Done(state) => _ = outcomes.insert(state),
            Step::Suspend => {}
            _ if successors.is_empty() => return Err("no state is stuck"),
            _ => {}
        }
        frontier.extend(successors.into_iter().filter(|next| seen.insert(codec::to_bytes(next))));
    }
    Ok(outcomes)
}

#[test]
fn money_moves_exactly_once_in_every_interleaving() {
    let plain = [State::Completed, State::Failed, State::Cancelled];
    assert_eq!(search(Flow::LedgerOnly, None), Ok(plain.into()));
    for flow in [Flow::Issue, Flow::Redemption] {
        assert_eq!(search(flow, None), Ok(plain.into_iter().chain([State::InSuspense]).collect()));
    }
}

#[test]
fn the_search_finds_planted_defects() {
    assert!(search(Flow::Issue, Some(Defect::NoFence)).is_err());
    for flow in [Flow::Issue, Flow::Redemption, Flow::LedgerOnly] {
        assert!(search(flow, Some(Defect::EarlyLapse)).is_err(), "{flow:?}");
    }
}
