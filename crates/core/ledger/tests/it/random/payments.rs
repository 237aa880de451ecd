//! Plans that change holds, split payments, and make and end payment requests.

use super::operations::one_of;
use super::run::Run;
use super::{Kind, Plan, USERS};
use crate::common::rules::{pending_payments, records};
use kanjo_types::record::auxiliary::{PaymentRequestStatus, PendingStatus};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{PayRequest, RequestPayment, Split};
use kanjo_types::{Amount, Operation, Record, Table, TokenId, UserId};

impl Run {
    pub fn change_hold(&self, plan: &Plan) -> Option<(Operation, Vec<UserId>)> {
        let heads: Vec<_> = pending_payments(&self.chain.ledger)
            .filter(|one| one.chain == one.id || plan.pick > 250)
            .filter(|one| one.status == PendingStatus::Open || plan.pick < 20)
            .collect();
        let hold = one_of(&heads, plan.pick)?;
        let (pending, token, amount) = (hold.id, hold.token, Amount(plan.amount));
        let (payer, agent) = (self.owner(hold.from), hold.agent.unwrap_or(self.owner(hold.to)));
        let (operation, signer) = match plan.kind {
            Kind::Increase => (Operation::IncreaseHold { pending, token, amount }, payer),
            Kind::Decrease => (Operation::DecreaseHold { pending, amount }, agent),
            Kind::Extend => {
                let expires_ms = hold.expires_ms + u64::from(plan.to) * self.delay_unit_ms;
                (Operation::ExtendHold { pending, expires_ms }, payer)
            }
            Kind::Post => {
                let (amount, keep_rest) = (plan.flag.then_some(amount), plan.to > 1);
                (Operation::Post { pending, amount, keep_rest }, agent)
            }
            _ => (Operation::Void { pending }, agent),
        };
        Some((operation, vec![signer]))
    }

    pub fn split(&self, plan: &Plan, token: TokenId) -> (Operation, Vec<UserId>) {
        let share = |numerator| Portion::Share { numerator, denominator: 7 };
        let portions = match plan.to % 3 {
            0 => [share(1), share(2), share(4)],
            1 => [Portion::Amount(Amount(3)), share(2), Portion::Remainder],
            _ => [Portion::Remainder, share(3), share(3)],
        };
        let part = |(next, portion): (u8, _)| SplitPart {
            to: self.wallet((plan.from + next) % USERS, 0),
            portion,
        };
        let parts = (1..).zip(portions).map(part).collect();
        let amount = (!plan.pick.is_multiple_of(4)).then_some(Amount(plan.amount));
        let (from, reference) = (self.wallet(plan.from, plan.pick), String::new());
        (
            Operation::Split(Split { token, from, amount, parts, reference }),
            vec![self.user(plan.from)],
        )
    }

    pub fn request(&self, plan: &Plan, token: TokenId, time_ms: u64) -> (Operation, Vec<UserId>) {
        let (to, amount) = (self.wallet(plan.to, plan.pick), Amount(plan.amount));
        let expires_ms = time_ms + u64::from(plan.pick % 8) * 5 * self.delay_unit_ms;
        let reference = String::new();
        let request =
            Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference });
        (request, vec![self.user(plan.to)])
    }

    /// Pays or cancels a request, which is often no longer open.
    pub fn end_request(&self, plan: &Plan) -> Option<(Operation, Vec<UserId>)> {
        let requests = records(&self.chain.ledger, Table::PaymentRequests).filter_map(|record| {
            let Record::PaymentRequest(it) = record else { return None };
            (it.status == PaymentRequestStatus::Open || plan.flag).then_some(it)
        });
        let it = one_of(&requests.collect::<Vec<_>>(), plan.pick)?;
        let (request, token, to, amount) = (it.id, it.token, it.to, it.amount);
        if plan.kind == Kind::CancelRequest {
            return Some((Operation::CancelRequest { request }, vec![self.owner(to)]));
        }
        let from = self.wallet(plan.from, 0);
        Some((
            Operation::PayRequest(PayRequest { request, token, from, to, amount }),
            vec![self.owner(from)],
        ))
    }
}
