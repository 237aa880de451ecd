//! Proptest strategies for policies, operations, administrative actions and reversal proofs.

use super::*;
use kanjo_types::id::{ActionId, BundleId, ClaimId, PaymentRequestId, PendingId, ScheduleId};
use kanjo_types::money::{
    ActionRequest, AdminAction, CalendarUnit, Condition, Direction, FreezeTarget, Grant, Leg, Loss,
    OnInsufficientFunds, PaymentPart, Reason, Recurrence, ReversalEvidence, Role, Scope,
    StateEvidence,
};
use kanjo_types::policy::{Amendments, ClassLimits, ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{PayRequest, RequestPayment, Reserve, Schedule, Split};
use proptest::option::of;
use proptest::sample::select;

pub fn pending_id() -> impl Strategy<Value = PendingId> {
    bytes::<16>().prop_map(PendingId)
}

pub fn request_id() -> impl Strategy<Value = PaymentRequestId> {
    bytes::<16>().prop_map(PaymentRequestId)
}

pub fn bundle_id() -> impl Strategy<Value = BundleId> {
    bytes::<16>().prop_map(BundleId)
}

pub fn schedule_id() -> impl Strategy<Value = ScheduleId> {
    bytes::<16>().prop_map(ScheduleId)
}

pub fn action_id() -> impl Strategy<Value = ActionId> {
    bytes::<16>().prop_map(ActionId)
}

pub fn claim_id() -> impl Strategy<Value = ClaimId> {
    bytes::<16>().prop_map(ClaimId)
}

pub fn policy() -> impl Strategy<Value = Policy> {
    let clawback =
        select(vec![ClawbackPolicy::Refuse, ClawbackPolicy::Claim, ClawbackPolicy::Follow]);
    let reversal = (any::<u64>(), clawback)
        .prop_map(|(window_ms, clawback)| ReversalRule { window_ms, clawback });
    let fee = (amount(), any::<u16>(), wallet())
        .prop_map(|(flat, basis_points, receiver)| Fee::new(flat, basis_points, receiver));
    let limits = (of(amount()), of(amount()), of(amount())).prop_map(
        |(max_balance, max_payment, max_day)| ClassLimits { max_balance, max_payment, max_day },
    );
    let amendments = select(vec![Amendments::Limits, Amendments::Controls, Amendments::Nothing]);
    let switches = (any::<[bool; 6]>(), amendments);
    let parts = (of(amount()), of(reversal), of(fee), switches, vec(limits, 0..4), any::<u64>());
    let full = parts.prop_map(|(supply_cap, reversal, fee, switches, classes, notice_ms)| {
        let ([freezable, allow_list, credit, floors, seizable, limits_per_user], amendments) =
            switches;
        Policy {
            supply_cap,
            freezable,
            reversal,
            fee,
            allow_list,
            credit,
            floors,
            classes,
            notice_ms,
            seizable,
            limits_per_user,
            max_interest_ppm: floors.then_some(180_000),
            amendments,
        }
    });
    prop_oneof![1 => Just(Policy::default()), 3 => full]
}

pub fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        (wallet(), token(), amount()).prop_map(|(wallet, token, amount)| {
            Condition::BalanceAtLeast { wallet, token, amount }
        }),
        (wallet(), token(), amount()).prop_map(|(wallet, token, amount)| {
            Condition::BalanceAtMost { wallet, token, amount }
        }),
        (wallet(), token(), hash()).prop_map(|(wallet, token, state)| Condition::StateIs {
            wallet,
            token,
            state
        }),
        (wallet(), token()).prop_map(|(wallet, token)| Condition::Approved { wallet, token }),
        any::<u64>().prop_map(|time_ms| Condition::NotBefore { time_ms }),
        any::<u64>().prop_map(|time_ms| Condition::NotAfter { time_ms }),
        (wallet(), token(), amount(), amount()).prop_map(|(wallet, token, amount, max_fee)| {
            Condition::FeeAtMost { wallet, token, amount, max_fee }
        }),
        (user(), any::<u64>()).prop_map(|(user, version)| Condition::UserIs { user, version }),
        (token(), hash()).prop_map(|(token, digest)| Condition::PolicyIs { token, digest }),
        (wallet(), token(), any::<u64>()).prop_map(|(wallet, token, height)| {
            let key = kanjo_types::record::RowKey::wallet_state(wallet, token);
            Condition::Unchanged {
                table: kanjo_types::Table::WalletStates,
                from: key,
                to: key,
                height,
            }
        }),
    ]
}

pub fn leg() -> impl Strategy<Value = Leg> {
    (token(), wallet(), wallet(), amount(), text(20))
        .prop_map(|(token, from, to, amount, reference)| Leg { token, from, to, amount, reference })
}

pub fn every() -> impl Strategy<Value = Recurrence> {
    prop_oneof![
        any::<u64>().prop_map(Recurrence::Milliseconds),
        any::<u16>().prop_map(Recurrence::Months),
        (select(vec![CalendarUnit::Days, CalendarUnit::Months]), any::<u16>(), text(8))
            .prop_map(|(unit, count, time_zone)| Recurrence::Local { unit, count, time_zone }),
    ]
}

pub fn on_insufficient_funds() -> impl Strategy<Value = OnInsufficientFunds> {
    prop_oneof![
        Just(OnInsufficientFunds::Skip),
        Just(OnInsufficientFunds::Stop),
        (any::<u64>(), any::<u8>())
            .prop_map(|(after_ms, times)| OnInsufficientFunds::Retry { after_ms, times }),
        any::<u8>().prop_map(|priority| OnInsufficientFunds::Wait { priority }),
    ]
}

pub fn role() -> impl Strategy<Value = Role> {
    select([&Role::TOKEN_ROLES[..], &[Role::Guardian]].concat())
}

pub fn scope() -> impl Strategy<Value = Scope> {
    prop_oneof![token().prop_map(Scope::Token), user().prop_map(Scope::User)]
}

pub fn grant() -> impl Strategy<Value = Grant> {
    (role(), vec(user(), 0..4), any::<u8>()).prop_map(|(role, holders, threshold)| Grant {
        role,
        holders,
        threshold,
    })
}

pub fn freeze_target() -> impl Strategy<Value = FreezeTarget> {
    prop_oneof![
        wallet().prop_map(FreezeTarget::Wallet),
        user().prop_map(FreezeTarget::User),
        Just(FreezeTarget::Token),
    ]
}

pub fn direction() -> impl Strategy<Value = Direction> {
    select(vec![Direction::Incoming, Direction::Outgoing, Direction::Both])
}

pub fn reason() -> impl Strategy<Value = Reason> {
    (text(10), text(20)).prop_map(|(code, reference)| Reason { code, reference })
}

fn parts() -> impl Strategy<Value = Vec<PaymentPart>> {
    vec(
        (accounts::payment(), of(amount()))
            .prop_map(|(payment, amount)| PaymentPart { payment, amount }),
        0..4,
    )
}

fn loss() -> impl Strategy<Value = Loss> {
    prop_oneof![accounts::payment().prop_map(Loss::Payment), claim_id().prop_map(Loss::Claim)]
}

pub fn action() -> impl Strategy<Value = AdminAction> {
    prop_oneof![
        (token(), wallet(), amount()).prop_map(|(token, to, amount)| AdminAction::Issue {
            token,
            to,
            amount
        }),
        (token(), wallet(), amount()).prop_map(|(token, from, amount)| AdminAction::Redeem {
            token,
            from,
            amount
        }),
        (token(), freeze_target(), direction(), any::<Option<u64>>()).prop_map(
            |(token, target, direction, until_ms)| AdminAction::Freeze {
                token,
                target,
                direction,
                until_ms
            }
        ),
        (token(), freeze_target(), action_id())
            .prop_map(|(token, target, freeze)| AdminAction::Unfreeze { token, target, freeze }),
        (token(), wallet(), any::<bool>(), any::<u8>(), amount(), amount()).prop_map(
            |(token, wallet, approved, class, credit, floor)| AdminAction::SetTerms {
                token,
                wallet,
                approved,
                class,
                credit,
                floor
            }
        ),
        (token(), parts(), parts(), of(banking::date()), vec(wallet(), 0..3)).prop_map(
            |(token, payments, trail, value_date, overdraw)| {
                AdminAction::Reverse { token, payments, trail, value_date, overdraw }
            }
        ),
        (token(), wallet(), wallet(), amount(), of(loss()), of(banking::date())).prop_map(
            |(token, from, to, amount, loss, value_date)| AdminAction::Seize {
                token,
                from,
                to,
                amount,
                loss,
                value_date
            }
        ),
        (token(), parts(), of(banking::date()), vec(wallet(), 0..3)).prop_map(
            |(token, payments, value_date, overdraw)| {
                AdminAction::Reinstate { token, payments, value_date, overdraw }
            }
        ),
        (token(), claim_id()).prop_map(|(token, claim)| AdminAction::CancelClaim { token, claim }),
        (token(), banking::date(), any::<u64>(), hash()).prop_map(
            |(token, through, height, trial_balance)| {
                let lines = crate::values::banking::closing().lines();
                AdminAction::ClosePeriod { token, through, height, trial_balance, lines }
            }
        ),
        (token(), wallet(), wallet(), amount(), of(banking::date())).prop_map(
            |(token, from, to, amount, value_date)| {
                AdminAction::Book { token, from, to, amount, value_date }
            }
        ),
        (token(), policy())
            .prop_map(|(token, policy)| AdminAction::SetPolicy { token, policy: Box::new(policy) }),
        (token(), grant()).prop_map(|(token, grant)| AdminAction::SetRole { token, grant }),
        (user(), access())
            .prop_map(|(user, access)| AdminAction::Recover { user, access: Box::new(access) }),
        (token(), any::<u64>(), hash()).prop_map(|(token, height, header)| AdminAction::Audit {
            token,
            height,
            header
        }),
    ]
}

pub fn order() -> impl Strategy<Value = ActionRequest> {
    (action(), reason(), any::<u64>()).prop_map(|(action, reason, expires_ms)| ActionRequest {
        action,
        reason,
        expires_ms,
    })
}

pub fn evidence() -> impl Strategy<Value = ReversalEvidence> {
    let state = (wallet(), token(), amount(), hash()).prop_map(|(wallet, token, balance, hash)| {
        kanjo_types::record::WalletStateRecord {
            wallet,
            token,
            version: 1,
            balance,
            extra: None,
            previous: hash,
            transaction: hash,
            wallet_record: hash,
            journal: hash,
        }
    });
    let state = (any::<u32>(), vec(hash(), 0..3), state).prop_map(|(index, path, state)| {
        StateEvidence { index, path, state, postings: Vec::new() }
    });
    (header(), transaction_record(), receipt(), vec(hash(), 0..3), vec(state, 0..3)).prop_map(
        |(header, record, receipt, path, states)| ReversalEvidence {
            header,
            record,
            receipt,
            path,
            states,
        },
    )
}

/// Generates the non-basic operations, without reversal proofs, which are large.
pub fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        parties_and_payments().boxed(),
        hold_changes_and_splits().boxed(),
        payment_requests().boxed(),
        bundles_and_schedules().boxed(),
        admin_operations().boxed(),
        system_operation().boxed(),
        netting::operation().boxed(),
        quota::operation().boxed()
    ]
}

fn parties_and_payments() -> impl Strategy<Value = Operation> {
    let reserve = (token(), wallet(), wallet(), amount(), any::<u64>());
    let reserve = (reserve, of(user()), any::<bool>(), text(20), amount()).prop_map(
        |((token, from, to, amount, expires_ms), agent, linked, reference, tolerance)| {
            Operation::Reserve(Reserve {
                token,
                from,
                to,
                amount,
                expires_ms,
                agent,
                linked,
                reference,
                tolerance,
            })
        },
    );
    prop_oneof![
        vec(user(), 0..4).prop_map(|users| Operation::Parties { users }),
        condition().prop_map(|condition| Operation::Require { condition }),
        reserve,
        (pending_id(), of(amount()), any::<bool>()).prop_map(|(pending, amount, keep_rest)| {
            Operation::Post { pending, amount, keep_rest }
        }),
        pending_id().prop_map(|pending| Operation::Void { pending }),
        claim_id().prop_map(|claim| Operation::SettleClaim { claim }),
    ]
}

fn hold_changes_and_splits() -> impl Strategy<Value = Operation> {
    let portion = prop_oneof![
        amount().prop_map(Portion::Amount),
        any::<(u32, u32)>()
            .prop_map(|(numerator, denominator)| Portion::Share { numerator, denominator }),
        Just(Portion::Remainder),
    ];
    let parts = vec((wallet(), portion).prop_map(|(to, portion)| SplitPart { to, portion }), 0..4);
    prop_oneof![
        (pending_id(), token(), amount()).prop_map(|(pending, token, amount)| {
            Operation::IncreaseHold { pending, token, amount }
        }),
        (pending_id(), amount())
            .prop_map(|(pending, amount)| Operation::DecreaseHold { pending, amount }),
        (pending_id(), any::<u64>())
            .prop_map(|(pending, expires_ms)| Operation::ExtendHold { pending, expires_ms }),
        (token(), wallet(), of(amount()), parts, text(20)).prop_map(
            |(token, from, amount, parts, reference)| {
                Operation::Split(Split { token, from, amount, parts, reference })
            }
        ),
    ]
}

fn payment_requests() -> impl Strategy<Value = Operation> {
    let create = (token(), wallet(), amount(), any::<u64>(), text(20));
    let create = create.prop_map(|(token, to, amount, expires_ms, reference)| {
        Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference })
    });
    let pay = (request_id(), token(), wallet(), wallet(), amount());
    let pay = pay.prop_map(|(request, token, from, to, amount)| {
        Operation::PayRequest(PayRequest { request, token, from, to, amount })
    });
    prop_oneof![create, pay, request_id().prop_map(|request| Operation::CancelRequest { request })]
}

fn bundles_and_schedules() -> impl Strategy<Value = Operation> {
    let propose = (vec(user(), 0..4), vec(condition(), 0..3), vec(leg(), 0..3), any::<u64>());
    let propose = propose.prop_map(|(parties, conditions, legs, expires_ms)| {
        Operation::ProposeBundle { parties, conditions, legs, expires_ms }
    });
    let payment = (token(), wallet(), wallet(), amount(), any::<u64>());
    let schedule = (payment, of(every()), any::<Option<u32>>(), on_insufficient_funds(), text(20))
        .prop_map(
            |(
                (token, from, to, amount, first_ms),
                every,
                times,
                on_insufficient_funds,
                reference,
            )| {
                Operation::Schedule(Schedule {
                    token,
                    from,
                    to,
                    amount,
                    first_ms,
                    every,
                    times,
                    on_insufficient_funds,
                    reference,
                })
            },
        );
    prop_oneof![
        propose,
        bundle_id().prop_map(|bundle| Operation::AgreeBundle { bundle }),
        bundle_id().prop_map(|bundle| Operation::DeclineBundle { bundle }),
        schedule,
        schedule_id().prop_map(|schedule| Operation::CancelSchedule { schedule }),
    ]
}

fn admin_operations() -> impl Strategy<Value = Operation> {
    prop_oneof![
        (user(), text(10), hash()).prop_map(|(user, name, commitment)| Operation::SetAttribute {
            user,
            name,
            commitment
        }),
        (user(), text(10)).prop_map(|(user, name)| Operation::EraseAttribute { user, name }),
        (grant(), any::<u64>())
            .prop_map(|(grant, delay_ms)| Operation::SetGuardians { grant, delay_ms }),
        order().prop_map(|order| Operation::Action { request: Box::new(order), evidence: vec![] }),
        action_id().prop_map(|action| Operation::ApproveAction { action, evidence: vec![] }),
        action_id().prop_map(|action| Operation::RejectAction { action }),
        action_id().prop_map(|action| Operation::FinishAction { action }),
    ]
}

pub fn system_operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        pending_id().prop_map(|pending| Operation::ExpirePending { pending }),
        request_id().prop_map(|request| Operation::ExpireRequest { request }),
        (schedule_id(), any::<u64>())
            .prop_map(|(schedule, version)| Operation::RunSchedule { schedule, version }),
    ]
}

/// Generates operations that carry reversal proofs.
pub fn reversal() -> impl Strategy<Value = Operation> {
    prop_oneof![
        (order(), vec(evidence(), 0..3))
            .prop_map(|(order, evidence)| Operation::Action { request: Box::new(order), evidence }),
        (action_id(), vec(evidence(), 0..3))
            .prop_map(|(action, evidence)| Operation::ApproveAction { action, evidence }),
    ]
}
