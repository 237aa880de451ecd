//! Proptest strategies for the records of the auxiliary tables.

use super::money::*;
use super::*;
use kanjo_types::policy::{ScheduledPolicy, TokenRules};
use kanjo_types::record::StateExtra;
use kanjo_types::record::auxiliary::*;
use proptest::option::of;
use proptest::sample::select;

pub fn rules() -> impl Strategy<Value = Option<Box<TokenRules>>> {
    let scheduled_policy =
        (policy(), any::<u64>()).prop_map(|(policy, from_ms)| ScheduledPolicy { policy, from_ms });
    let rules = (policy(), policy(), of(scheduled_policy), amount(), amount()).prop_map(
        |(charter, policy, scheduled_policy, credit, credit_peak)| {
            Box::new(TokenRules { charter, policy, scheduled_policy, credit, credit_peak })
        },
    );
    of(rules)
}

/// Generates `None` or arbitrary extra amounts, which need not be canonical.
pub fn extra() -> impl Strategy<Value = Option<Box<StateExtra>>> {
    let amounts = (amount(), amount(), amount(), any::<u32>(), amount());
    let extra = amounts.prop_map(|(reserved, overdraft, claims, day, paid_today)| {
        Box::new(StateExtra { reserved, overdraft, claims, day, paid_today })
    });
    of(extra)
}

pub fn links() -> impl Strategy<Value = Links> {
    (any::<u64>(), hash(), hash()).prop_map(|(version, previous, transaction)| Links {
        version,
        previous,
        transaction,
    })
}

pub fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        payments().boxed(),
        agreements().boxed(),
        administration().boxed(),
        netting::record().boxed(),
        quota::record().boxed()
    ]
}

fn payments() -> impl Strategy<Value = Record> {
    prop_oneof![pending(), payment_request(), schedule(), claim()]
}

fn agreements() -> impl Strategy<Value = Record> {
    prop_oneof![bundle(), authority(), action_record(), attribute()]
}

fn administration() -> impl Strategy<Value = Record> {
    prop_oneof![terms(), freeze(), reversed()]
}

fn pending() -> impl Strategy<Value = Record> {
    let status = prop_oneof![
        Just(PendingStatus::Open),
        amount().prop_map(|amount| PendingStatus::Posted { amount }),
        Just(PendingStatus::Voided),
        Just(PendingStatus::Expired),
    ];
    let payment = (token(), wallet(), wallet(), amount(), amount(), text(20));
    let chain = (pending_id(), vec(pending_id(), 0..3), of(user()));
    let (times, changes) = (any::<[u64; 3]>(), ([(); 5].map(|()| amount()), any::<(u8, bool)>()));
    (pending_id(), links(), payment, times, chain, status, changes).prop_map(
        |(id, links, payment, times, (chain, members, agent), status, changes)| {
            let (token, from, to, amount, fee, reference) = payment;
            let [created_ms, expires_ms, counted_ms] = times;
            let ([tolerance, captured, fee_paid, counted, taken], (changes, disputed)) = changes;
            Record::Pending(Box::new(PendingRecord {
                id,
                links,
                token,
                from,
                to,
                amount,
                fee,
                created_ms,
                expires_ms,
                agent,
                chain,
                members,
                reference,
                status,
                tolerance,
                captured,
                fee_paid,
                counted,
                counted_ms,
                changes,
                disputed,
                taken,
            }))
        },
    )
}

fn payment_request() -> impl Strategy<Value = Record> {
    use PaymentRequestStatus::{Cancelled, Expired, Open, Paid};
    let terms = (token(), wallet(), amount(), text(20), any::<(u64, u64)>());
    let payment = (hash().prop_map(TransactionId), any::<u32>())
        .prop_map(|(transaction, posting)| kanjo_types::PaymentId { transaction, posting });
    let status = select(vec![Open, Paid, Cancelled, Expired]);
    (request_id(), links(), terms, status, of(wallet()), of(payment)).prop_map(
        |(id, links, terms, status, from, payment)| {
            let (token, to, amount, reference, (created_ms, expires_ms)) = terms;
            Record::PaymentRequest(Box::new(PaymentRequestRecord {
                id,
                links,
                token,
                to,
                amount,
                reference,
                created_ms,
                expires_ms,
                status,
                from,
                payment,
            }))
        },
    )
}

fn schedule() -> impl Strategy<Value = Record> {
    let status = select(vec![
        ScheduleStatus::Active,
        ScheduleStatus::Ended,
        ScheduleStatus::Stopped,
        ScheduleStatus::Cancelled,
        ScheduleStatus::Waiting,
    ]);
    let run = (any::<(u64, u64)>(), select(ResultCode::ALL))
        .prop_map(|((due_ms, at_ms), result)| ScheduleAttempt { due_ms, at_ms, result });
    let payment = (token(), wallet(), wallet(), amount(), text(20));
    let plan = (user(), of(every()), any::<Option<u32>>(), on_insufficient_funds());
    let progress = (any::<(u64, u32, u8, u8, u64, u32)>(), of(run), status);
    (schedule_id(), links(), payment, plan, progress).prop_map(
        |(id, links, (token, from, to, amount, reference), plan, progress)| {
            let (payer, every, times, on_insufficient_funds) = plan;
            let ((first_ms, date, tries, failures, next_ms, paid), last_attempt, status) = progress;
            Record::Schedule(Box::new(ScheduleRecord {
                id,
                links,
                token,
                from,
                to,
                amount,
                first_ms,
                every,
                times,
                on_insufficient_funds,
                reference,
                date,
                tries,
                failures,
                payer,
                next_ms,
                paid,
                last_attempt,
                status,
            }))
        },
    )
}

fn claim() -> impl Strategy<Value = Record> {
    let sums = (token(), wallet(), wallet(), amount(), amount());
    (claim_id(), links(), sums, action_id(), amount(), of(accounts::payment())).prop_map(
        |(id, links, (token, debtor, creditor, amount, paid), action, cancelled, payment)| {
            let record = ClaimRecord {
                id,
                links,
                token,
                debtor,
                creditor,
                amount,
                paid,
                action,
                cancelled,
                payment,
            };
            Record::Claim(Box::new(record))
        },
    )
}

fn bundle() -> impl Strategy<Value = Record> {
    let status = select(vec![
        BundleStatus::Open,
        BundleStatus::Done,
        BundleStatus::Declined,
        BundleStatus::Expired,
    ]);
    let party = (user(), any::<bool>()).prop_map(|(user, agreed)| BundleParty { user, agreed });
    let lists = (vec(party, 0..3), vec(condition(), 0..3), vec(leg(), 0..3));
    (bundle_id(), links(), user(), lists, any::<u64>(), status).prop_map(
        |(id, links, proposer, (parties, conditions, legs), expires_ms, status)| {
            let record =
                BundleRecord { id, links, proposer, parties, conditions, legs, expires_ms, status };
            Record::Bundle(Box::new(record))
        },
    )
}

fn authority() -> impl Strategy<Value = Record> {
    (scope(), role(), links(), vec(user(), 0..4), any::<u8>(), any::<u64>()).prop_map(
        |(scope, role, links, holders, threshold, delay_ms)| {
            let record = AuthorityRecord { scope, role, links, holders, threshold, delay_ms };
            Record::Authority(Box::new(record))
        },
    )
}

fn action_record() -> impl Strategy<Value = Record> {
    let status = prop_oneof![
        Just(ActionStatus::Proposed),
        any::<u64>().prop_map(ActionStatus::Waiting),
        Just(ActionStatus::Done),
        Just(ActionStatus::Rejected),
        Just(ActionStatus::Expired),
    ];
    let what = (action_id(), links(), action(), reason(), any::<u64>());
    let who = (user(), vec(user(), 0..3), of(user()));
    (what, who, [hash(), hash(), hash()], status).prop_map(
        |(what, (maker, agreed, rejected_by), [authority, token_record, replaces], status)| {
            let (id, links, action, reason, expires_ms) = what;
            Record::Action(Box::new(ActionRecord {
                id,
                links,
                action,
                reason,
                maker,
                approved_by: agreed,
                rejected_by,
                expires_ms,
                authority,
                token_record,
                replaces,
                status,
            }))
        },
    )
}

fn attribute() -> impl Strategy<Value = Record> {
    (user(), text(10), links(), hash(), user(), any::<Option<u64>>()).prop_map(
        |(user, name, links, commitment, custodian, erased_ms)| {
            let record = AttributeRecord { user, name, links, commitment, custodian, erased_ms };
            Record::Attribute(Box::new(record))
        },
    )
}

fn terms() -> impl Strategy<Value = Record> {
    let what = (any::<bool>(), any::<u8>(), amount(), amount());
    (wallet(), token(), links(), what, action_id()).prop_map(
        |(wallet, token, links, (approved, class, credit, floor), action)| {
            Record::Terms(Box::new(TermsRecord {
                wallet,
                token,
                links,
                approved,
                class,
                credit,
                floor,
                action,
            }))
        },
    )
}

fn freeze() -> impl Strategy<Value = Record> {
    let freeze = (action_id(), direction(), any::<Option<u64>>())
        .prop_map(|(action, direction, until_ms)| Freeze { action, direction, until_ms });
    (token(), freeze_target(), links(), vec(freeze, 0..3), action_id()).prop_map(
        |(token, target, links, freezes, action)| {
            let record = FreezeRecord { token, target, links, freezes, action };
            Record::Freeze(Box::new(record))
        },
    )
}

fn reversed() -> impl Strategy<Value = Record> {
    let a_move = (wallet(), amount(), amount()).prop_map(|(wallet, taken, given)| ReversalMove {
        wallet,
        taken,
        given,
    });
    let relations = (hash(), hash(), action_id());
    (hash(), token(), links(), relations, vec(a_move, 0..3)).prop_map(
        |(original, token, links, (original_record, token_record, action), moves)| {
            Record::Reversal(Box::new(ReversalRecord {
                original: TransactionId(original),
                token,
                links,
                original_record,
                token_record,
                action,
                moves,
            }))
        },
    )
}
