//! Signing under daily limits that hold for all processes together.
//!
//! The amounts of a batch are reserved in the totals that this process knows. If one of its clients
//! has a daily limit, the [totals](crate::shared::DailyTotals) are then confirmed with the nodes.
//! Only the transactions that are still within their limits are signed.
//!
//! # Invariant
//! A payment is refused for its daily limit only by a total that has stayed the same during an
//! exchange, or that has kept changing: two processes may each have seen the other's attempt.

use crate::batcher::{Order, lookup_in};
use crate::keyring::Snapshot;
use crate::problem::{self, Result};
use crate::shared::{Account, DailyTotals};
use kanjo_auth::audit::signing::DAY_MS;
use kanjo_auth::now_ms;
use kanjo_custody::{Charge, Custodian, PolicyError, Reservation, Role, SigningRequest};
use kanjo_runtime::backoff::jitter;
use kanjo_types::SignedTransaction;
use kanjo_types::invariant::guaranteed;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Attempts at a total that keeps changing, and the longest pause before each but the first two.
const ATTEMPTS_MAX: u32 = 8;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(20);

/// Signs orders within their clients' limits.
pub(crate) struct Signer {
    pub custodian: Arc<Custodian>,
    pub totals: Arc<DailyTotals>,
}

impl Order {
    /// Returns whether it counts towards a daily limit.
    pub(crate) fn is_limited(&self) -> bool {
        !self.assessment.outlays.is_empty()
            && !self.snapshot.settings.limits_of(&self.client).daily_max.is_empty()
    }
}

/// An order on its way to its signature.
struct Candidate<'a> {
    order: &'a Order,
    request: SigningRequest<'a>,
    reservation: std::result::Result<Reservation, PolicyError>,
}

impl Candidate<'_> {
    fn exceeds_day(&self) -> bool {
        matches!(self.reservation, Err(PolicyError::Exceeded { per: "day", .. }))
    }

    /// Returns whether its fate depends on the other processes.
    fn needs_totals(&self) -> bool {
        self.order.is_limited() && (self.reservation.is_ok() || self.exceeds_day())
    }

    fn account(&self) -> Account {
        let day = self.reservation.as_ref().map_or(now_ms() / DAY_MS, Reservation::day);
        (day, self.order.client.clone())
    }
}

impl Signer {
    /// Cancels the reservations that exceed their limits by the present totals, the latest first.
    /// Returns whether there were any.
    fn cancel_excess(&self, limited: &mut [&mut Candidate<'_>]) -> bool {
        let mut has_cancelled = false;
        for Candidate { request, reservation, .. } in limited.iter_mut().rev() {
            let Ok(own) = reservation else { continue };
            if let Err(excess) =
                self.custodian.check_again(own, request.role.limits, request.token_of)
                && let Ok(own) = std::mem::replace(reservation, Err(excess))
            {
                self.custodian.cancel(own);
                has_cancelled = true;
            }
        }
        has_cancelled
    }

    /// Brings the reservations of limited orders into line with the totals of all processes.
    fn confirm(&self, limited: &mut [&mut Candidate<'_>]) -> Result<()> {
        let Some(snapshot) = limited.first().map(|it| &*it.order.snapshot) else { return Ok(()) };
        for attempt in 1..=ATTEMPTS_MAX {
            let accounts = limited.iter().map(|it| it.account()).collect();
            let has_changed =
                self.totals.confirm(snapshot, &accounts).map_err(problem::of_sharing)?;
            if self.cancel_excess(limited) {
                self.retract(snapshot, &accounts);
            }
            if !has_changed || attempt == ATTEMPTS_MAX || !limited.iter().any(|it| it.exceeds_day())
            {
                break;
            }
            std::thread::sleep(jitter(ATTEMPT_PAUSE * (attempt - 1).min(1)));
            for refused in limited.iter_mut().filter(|it| it.exceeds_day()) {
                refused.reservation = self.custodian.reserve(&refused.request);
            }
        }
        Ok(())
    }

    /// Signs each order that is within its limits.
    pub(crate) fn sign(&self, orders: &[&Order]) -> Vec<Result<(SignedTransaction, Charge)>> {
        let borrowed = orders.iter().map(|order| {
            (Vec::from_iter(order.party_keys.iter().map(Arc::as_ref)), lookup_in(&order.tokens))
        });
        let borrowed: Vec<_> = borrowed.collect();
        let mut candidates = Vec::with_capacity(orders.len());
        for (&order, (party_keys, token_of)) in orders.iter().zip(&borrowed) {
            let Order { client, key, body, assessment, snapshot, .. } = order;
            let role = Role { name: client, limits: snapshot.settings.limits_of(client), key };
            let request = SigningRequest { role, party_keys, body, assessment, token_of };
            let reservation = self.custodian.reserve(&request);
            candidates.push(Candidate { order, request, reservation });
        }
        let mut limited = Vec::from_iter(candidates.iter_mut().filter(|it| it.needs_totals()));
        let failure = self.confirm(&mut limited).err();
        let (mut requests, mut reservations, mut refusals) = (Vec::new(), Vec::new(), Vec::new());
        for candidate in candidates {
            let failure = failure.as_ref().filter(|_| candidate.needs_totals());
            refusals.push(match (candidate.reservation, failure) {
                (Ok(reservation), None) => {
                    requests.push(candidate.request);
                    reservations.push(reservation);
                    None
                }
                (Err(refusal), None) => Some(problem::of_custody(refusal.into())),
                (reservation, Some(failure)) => {
                    reservation.into_iter().for_each(|it| self.custodian.cancel(it));
                    Some(failure.body.clone().into())
                }
            });
        }
        let signings = self.custodian.sign_all(requests.iter().zip(reservations).collect());
        let mut signings = signings.into_iter();
        let mut next = || guaranteed(signings.next(), "each request has a result");
        let result = |it: Option<_>| it.map_or_else(|| next().map_err(problem::of_custody), Err);
        refusals.into_iter().map(result).collect()
    }

    /// Tells the other processes at once of totals that have fallen, so that a client which has got
    /// a failure can use the amount anywhere.
    pub(crate) fn retract(&self, snapshot: &Snapshot, accounts: &BTreeSet<Account>) {
        // Otherwise a later round does it.
        let _ = self.totals.confirm(snapshot, accounts);
    }
}
