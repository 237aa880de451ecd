//! Fixed test values: records of the auxiliary tables.

use super::money::*;
use super::*;
use kanjo_types::money::{Direction, FreezeTarget, OnInsufficientFunds, Recurrence, Role, Scope};
use kanjo_types::record::auxiliary::*;

fn links(version: u64) -> Links {
    let previous = if version == 1 { Hash::ZERO } else { filled(0x11) };
    Links { version, previous, transaction: filled(0x22) }
}

pub fn records() -> Vec<(&'static str, Record)> {
    let mut all = payments();
    all.extend(bundles());
    all.extend(administration());
    all.extend(reversals());
    all.push(("payment request", payment_request()));
    all
}

fn payment_request() -> Record {
    let ((_, _, from, to), transaction) = (ids(), kanjo_types::TransactionId(filled(0xc1)));
    Record::PaymentRequest(Box::new(PaymentRequestRecord {
        id: super::money::request_id(),
        links: links(2),
        token: TokenId(1),
        to,
        amount: Amount(1_250),
        reference: "invoice".to_owned(),
        created_ms: 1_767_225_600_000,
        expires_ms: LATER_MS,
        status: PaymentRequestStatus::Paid,
        from: Some(from),
        payment: Some(kanjo_types::PaymentId { transaction, posting: 0 }),
    }))
}

fn pending(status: PendingStatus, members: Vec<kanjo_types::PendingId>) -> Record {
    let (_, agent, from, to) = ids();
    Record::Pending(Box::new(PendingRecord {
        id: pending_id(),
        links: links(2),
        token: TokenId(1),
        from,
        to,
        amount: Amount(1_250),
        fee: Amount(6),
        created_ms: 1_767_225_600_000,
        expires_ms: LATER_MS,
        agent: members.is_empty().then_some(agent),
        chain: pending_id(),
        members,
        reference: "hotel".to_owned(),
        status,
        tolerance: Amount(250),
        captured: if let PendingStatus::Posted { amount: all } = status {
            all
        } else {
            Amount(300)
        },
        fee_paid: Amount(2),
        counted: Amount(950),
        counted_ms: 1_767_225_660_000,
        changes: 1,
        disputed: false,
        taken: Amount(7),
    }))
}

fn schedule(
    every: Option<Recurrence>,
    on_insufficient_funds: OnInsufficientFunds,
    status: ScheduleStatus,
) -> Record {
    let (_, _, from, to) = ids();
    let result = ResultCode::InsufficientFunds;
    let run = ScheduleAttempt { due_ms: LATER_MS, at_ms: LATER_MS + 5, result };
    Record::Schedule(Box::new(ScheduleRecord {
        id: schedule_id(),
        links: links(3),
        payer: ids().1,
        token: TokenId(1),
        from,
        to,
        amount: Amount(80_000),
        first_ms: LATER_MS,
        every: every.clone(),
        times: every.as_ref().map(|_| 12),
        on_insufficient_funds,
        reference: "rent".to_owned(),
        date: 1,
        tries: 2,
        failures: 2,
        next_ms: LATER_MS + 3_600_000,
        paid: 1,
        last_attempt: every.map(|_| run),
        status,
    }))
}

fn payments() -> Vec<(&'static str, Record)> {
    let other = kanjo_types::PendingId::derive(TransactionId(filled(0xc1)), 1, 0);
    let retry = OnInsufficientFunds::Retry { after_ms: 3_600_000, times: 3 };
    let claim = ClaimRecord {
        id: claim_id(),
        links: links(2),
        token: TokenId(1),
        debtor: ids().3,
        creditor: ids().2,
        amount: Amount(700),
        paid: Amount(250),
        action: action_id(),
        cancelled: Amount(50),
        payment: Some(kanjo_types::PaymentId {
            transaction: TransactionId(filled(0xd3)),
            posting: 0,
        }),
    };
    vec![
        ("pending payment", pending(PendingStatus::Open, vec![other])),
        ("posted payment", pending(PendingStatus::Posted { amount: Amount(1_000) }, vec![])),
        ("voided payment", pending(PendingStatus::Voided, vec![])),
        ("expired payment", pending(PendingStatus::Expired, vec![])),
        ("schedule", schedule(Some(Recurrence::Months(1)), retry, ScheduleStatus::Active)),
        ("ended schedule", schedule(None, OnInsufficientFunds::Stop, ScheduleStatus::Ended)),
        (
            "waiting payment",
            schedule(None, OnInsufficientFunds::Wait { priority: 3 }, ScheduleStatus::Waiting),
        ),
        ("claim", Record::Claim(Box::new(claim))),
    ]
}

fn bundles() -> Vec<(&'static str, Record)> {
    let bank = ids().1;
    let party = |user| BundleParty { user, agreed: user == bank };
    let record = BundleRecord {
        id: bundle_id(),
        links: links(1),
        proposer: bank,
        parties: all_users().into_iter().map(party).collect(),
        conditions: conditions(),
        legs: legs(),
        expires_ms: LATER_MS,
        status: BundleStatus::Open,
    };
    vec![("bundle", Record::Bundle(Box::new(record)))]
}

fn authority(scope: Scope, role: Role, delay_ms: u64) -> Record {
    let (holders, threshold) = (all_users(), 2);
    let links = links(1);
    Record::Authority(Box::new(AuthorityRecord {
        scope,
        role,
        links,
        holders,
        threshold,
        delay_ms,
    }))
}

fn action_record(action: kanjo_types::money::AdminAction, status: ActionStatus) -> Record {
    let bank = ids().1;
    Record::Action(Box::new(ActionRecord {
        id: action_id(),
        links: links(2),
        action,
        reason: reason(),
        maker: bank,
        approved_by: vec![bank],
        rejected_by: (status == ActionStatus::Rejected).then_some(bank),
        expires_ms: LATER_MS,
        authority: filled(0xa5),
        token_record: filled(0xa6),
        replaces: filled(0xa7),
        status,
    }))
}

fn administration() -> Vec<(&'static str, Record)> {
    let (_, user, wallet, _) = ids();
    let token = TokenId(1);
    let freeze = |target, freezes: &[Freeze]| {
        let (freezes, action) = (freezes.to_vec(), action_id());
        let record = FreezeRecord { token, target, links: links(2), freezes, action };
        Record::Freeze(Box::new(record))
    };
    let outgoing =
        Freeze { action: action_id(), direction: Direction::Outgoing, until_ms: Some(LATER_MS) };
    let both = Freeze { direction: Direction::Both, until_ms: None, ..outgoing };
    let terms = TermsRecord {
        wallet,
        token,
        links: links(1),
        approved: true,
        class: 1,
        credit: Amount::ZERO,
        floor: Amount(500),
        action: action_id(),
    };
    let attribute = |erased_ms| {
        Record::Attribute(Box::new(AttributeRecord {
            user,
            name: "legal_name".to_owned(),
            links: links(1),
            commitment: filled(0xb5),
            custodian: user,
            erased_ms,
        }))
    };
    let (grant, delay_ms) = (super::money::grant(Role::Guardian), 604_800_000);
    let change = kanjo_types::money::AdminAction::SetGuardians { user, grant, delay_ms };
    let mut actions = actions().into_iter().map(|(_, action)| action);
    let mut action = |status| action_record(actions.next().expect("an action"), status);
    vec![
        ("authority of a token", authority(Scope::Token(token), Role::Reverser, 0)),
        ("guardians", authority(Scope::User(user), Role::Guardian, 604_800_000)),
        ("proposed action", action(ActionStatus::Proposed)),
        ("waiting action", action(ActionStatus::Waiting(LATER_MS))),
        ("done action", action(ActionStatus::Done)),
        ("rejected action", action(ActionStatus::Rejected)),
        ("waiting change of guardians", action_record(change, ActionStatus::Waiting(LATER_MS))),
        ("terms", Record::Terms(Box::new(terms))),
        ("frozen wallet", freeze(FreezeTarget::Wallet(wallet), &[outgoing])),
        ("frozen user", freeze(FreezeTarget::User(user), &[outgoing])),
        ("frozen token", freeze(FreezeTarget::Token, &[outgoing, both])),
        ("ended freeze", freeze(FreezeTarget::Token, &[])),
        ("attribute", attribute(None)),
        ("erased attribute", attribute(Some(LATER_MS))),
    ]
}

fn reversals() -> Vec<(&'static str, Record)> {
    let wallet = ids().3;
    let moved = ReversalMove { wallet, taken: Amount(1_250), given: Amount::ZERO };
    let reversal = |moves| {
        Record::Reversal(Box::new(ReversalRecord {
            original: TransactionId(filled(0xd3)),
            token: TokenId(1),
            links: links(1),
            original_record: filled(0xd4),
            token_record: filled(0xd5),
            action: action_id(),
            moves,
        }))
    };
    vec![("reversed transaction", reversal(vec![moved]))]
}
