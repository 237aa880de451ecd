//! One-line, human-readable descriptions of records and row keys.

use crate::account_display::{
    write_closure, write_external_id, write_label, write_refund, write_wallet_bank,
};
use crate::crossing_display as crossing;
use crate::evm_display as evm;
use crate::utc::{Span, Utc};
use crate::zone_display as zone;
use kanjo_types::books::{AccrualRecord, BooksRecord, ClassificationRecord, CloseRecord};
use kanjo_types::carry::Origin;
use kanjo_types::interbank::InterbankRecord;
use kanjo_types::journal::Balances;
use kanjo_types::label::LabelSubject;
use kanjo_types::membership::{MemberStatus, Membership};
use kanjo_types::money::{
    AdminAction, CalendarUnit, Direction, FreezeTarget, Reason, Recurrence, Role, Scope,
};
use kanjo_types::netting::{NettingAccount, NettingLimit, NettingRecord};
use kanjo_types::policy::{Amendments, ClawbackPolicy, ContractFeePolicy, Policy, TokenRules};
use kanjo_types::quota::{QuotaRecord, Resource, SuspensionRecord};
use kanjo_types::record::auxiliary::{
    ActionRecord, ActionStatus, AttributeRecord, AuthorityRecord, BundleRecord, BundleStatus,
    ClaimRecord, Freeze, FreezeRecord, PaymentRequestRecord, PaymentRequestStatus, PendingRecord,
    PendingStatus, ReversalRecord, ScheduleRecord, ScheduleStatus, TermsRecord,
};
use kanjo_types::record::{KeyForm, RowKey, StateExtra, TokenRecord, WalletStateRecord};
use kanjo_types::relation::RelationRecord;
use kanjo_types::row::{RowOrigin, RowRecord, relation_of_key};
use kanjo_types::{
    Amount, Hash, NettingId, Record, RelationId, SignedAmount, Table, TokenId, UserId, WalletId,
};
use std::fmt::{self, Display, Formatter};

/// Writes an amount with its unit, such as `12.50 USD`. A proof of an amount does not prove the
/// token's symbol and decimals, so they must come from the genesis or from another proof.
pub type MoneyFormat<'a> = &'a dyn Fn(TokenId, Amount) -> String;

/// The [`MoneyFormat`] for tokens of which nothing is known.
pub(crate) fn smallest_units(token: TokenId, amount: Amount) -> String {
    format!("{amount} smallest units of token {token}")
}

/// Displays a record on one line.
pub(crate) struct RecordLine<'a>(pub &'a Record, pub MoneyFormat<'a>);

impl Display for RecordLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(record, money) = *self;
        match record {
            Record::User(user) => write!(f, "user {}", user.id)?,
            Record::Wallet(wallet) => write!(f, "wallet {} of user {}", wallet.id, wallet.owner)?,
            Record::Token(token) => write_token(f, token)?,
            Record::WalletState(state) => write_state(f, state, money)?,
            // A transaction record has only one version.
            Record::Transaction(transaction) => return write!(f, "transaction {}", transaction.id),
            Record::Pending(pending) => write_pending(f, pending, money)?,
            Record::PaymentRequest(request) => write_request(f, request, money)?,
            Record::Books(it) => write_books(f, it)?,
            Record::Category(it) => {
                let side = it.normal_side.name();
                write!(f, "category {:?} of token {}: normal side {side}", it.category, it.token)?;
            }
            Record::Classification(it) => {
                let ClassificationRecord { wallet, token, category, since, .. } = &**it;
                write!(f, "wallet {wallet} in token {token}: category {category:?} since {since}")?;
            }
            Record::Accrual(it) => write_accrual(f, it)?,
            Record::Close(it) => {
                let CloseRecord { token, through, trial_balance, .. } = &**it;
                write!(
                    f,
                    "token {token}: closed through {through}, trial balance {trial_balance}"
                )?;
            }
            Record::Interbank(it) => write_interbank(f, it, money)?,
            Record::WalletBank(it) => write_wallet_bank(f, it)?,
            Record::Origin(it) => {
                let Origin { chain, height, header, .. } = it.origin;
                let progress = if it.is_finished { "carried" } else { "being carried" };
                write!(f, "{progress} from ledger {chain} at height {height}, header {header}")?;
            }
            Record::Bundle(bundle) => write_bundle(f, bundle)?,
            Record::Schedule(schedule) => write_schedule(f, schedule, money)?,
            Record::Authority(authority) => write_authority(f, authority)?,
            Record::Action(action) => write_action_record(f, action, money)?,
            Record::Terms(terms) => write_terms(f, terms, money)?,
            Record::Freeze(freeze) => write_freeze(f, freeze)?,
            Record::Reversal(reversal) => write_reversal(f, reversal)?,
            Record::Claim(claim) => write_claim(f, claim, money)?,
            Record::Attribute(attribute) => write_attribute(f, attribute)?,
            // Each epoch has one immutable row, so there is no version to show.
            Record::Membership(membership) => return write_membership(f, membership),
            Record::Relation(relation) => write_relation(f, relation)?,
            Record::Row(row) => write_row(f, row)?,
            Record::Netting(netting) => write_netting(f, netting, money)?,
            Record::NettingAccount(account) => write_netting_account(f, account)?,
            Record::NettingLimit(limit) => write_netting_limit(f, limit, money)?,
            Record::Quota(quota) => write_quota(f, quota)?,
            Record::Suspension(suspension) => write_suspension(f, suspension)?,
            Record::Label(label) => write_label(f, label)?,
            Record::ExternalId(id) => write_external_id(f, id)?,
            Record::Refund(refund) => write_refund(f, refund, money)?,
            Record::Closure(closure) => write_closure(f, closure)?,
            Record::Revocation(it) => {
                let at = Utc(it.revoked_ms);
                write!(f, "user {} revoked its standing authority at {at}", it.user)?;
            }
            Record::ZoneClient(client) => zone::write_client(f, client)?,
            Record::ZonePacket(packet) => zone::write_packet(f, packet)?,
            Record::ZoneReceipt(receipt) => zone::write_receipt(f, receipt)?,
            Record::ZonePermit(permit) => zone::write_permit(f, permit)?,
            Record::Binding(binding) => zone::write_binding(f, binding, money)?,
            Record::MirrorToken(token) => zone::write_mirror_token(f, token)?,
            Record::Mirror(mirror) => zone::write_mirror(f, mirror, money)?,
            Record::Channel(it) => crossing::write_channel(f, it, money)?,
            Record::ChannelPacket(it) => crossing::write_packet(f, it)?,
            Record::Route(it) => crossing::write_route(f, it)?,
            Record::EvmAccount(it) => evm::write_account(f, it)?,
            Record::EvmCode(it) => evm::write_code(f, it)?,
            Record::EvmStorage(it) => evm::write_storage(f, it)?,
            Record::EvmReceipt(it) => evm::write_receipt(f, it)?,
            Record::Bridge(it) => evm::write_bridge(f, it)?,
            Record::BridgeToken(it) => evm::write_bridge_token(f, it, money)?,
            Record::BridgeTransfer(it) => evm::write_transfer(f, it)?,
        }
        write!(f, " (version {})", record.version())
    }
}

/// Writes each phrase that is present, preceded by a comma.
fn write_phrases(f: &mut Formatter<'_>, phrases: &[Option<String>]) -> fmt::Result {
    phrases.iter().flatten().try_for_each(|phrase| write!(f, ", {phrase}"))
}

fn if_nonzero(amount: Amount) -> Option<Amount> {
    (amount.0 > 0).then_some(amount)
}

// ---- Balances and tokens ----

fn write_state(
    f: &mut Formatter<'_>,
    state: &WalletStateRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    write!(f, "{} in wallet {}", StateLine(state, money), state.wallet)
}

/// Displays the money of a wallet state.
pub(crate) struct StateLine<'a>(pub &'a WalletStateRecord, pub MoneyFormat<'a>);

impl Display for StateLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(state, money) = *self;
        let StateExtra { reserved, overdraft, claims, .. } = state.extra();
        match (reserved, overdraft) {
            (Amount::ZERO, Amount::ZERO) => f.write_str(&money(state.token, state.balance))?,
            _ => write!(f, "{}", BalancesLine(Balances::of(state), state.token, money))?,
        }
        let claims = if_nonzero(claims).map(|it| money(state.token, it) + " owed in claims");
        write_phrases(f, &[claims])
    }
}

/// Displays the booked balance, which includes the held funds, and its two parts.
pub(crate) struct BalancesLine<'a>(pub Balances, pub TokenId, pub MoneyFormat<'a>);

impl Display for BalancesLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(Balances { balance, reserved }, token, money) = *self;
        let signed = |amount: SignedAmount| match amount.loss() {
            0 => money(token, Amount(amount.gain())),
            loss => format!("-{}", money(token, Amount(loss))),
        };
        let booked =
            SignedAmount::between(balance.loss(), balance.gain().saturating_add(reserved.0));
        let (booked, held, available) = (signed(booked), money(token, reserved), signed(balance));
        write!(f, "{booked} booked, {held} held, {available} available")
    }
}

fn write_token(f: &mut Formatter<'_>, token: &TokenRecord) -> fmt::Result {
    let (id, symbol) = (token.id, &token.symbol);
    let money = |amount: Amount| format!("{} {symbol}", amount.to_decimal(token.decimals));
    let (issued, redeemed) = (money(token.issued), money(token.redeemed));
    write!(f, "token {id} {symbol}, issued {issued}, redeemed {redeemed}")?;
    let Some(rules) = &token.rules else { return Ok(()) };
    let TokenRules { policy, scheduled_policy, .. } = rules.as_ref();
    write!(f, ", policy: {}", PolicyLine(policy, &money))?;
    match scheduled_policy {
        Some(scheduled_policy) => {
            write!(
                f,
                "; from {}: {}",
                Utc(scheduled_policy.from_ms),
                PolicyLine(&scheduled_policy.policy, &money)
            )
        }
        None => Ok(()),
    }
}

/// Displays the features that a policy enables.
struct PolicyLine<'a>(&'a Policy, &'a dyn Fn(Amount) -> String);

impl Display for PolicyLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(policy, money) = *self;
        let when = |holds: bool, phrase: &str| holds.then(|| phrase.to_owned());
        let reversible = policy.reversal.map(|rule| {
            let clawback = match rule.clawback {
                ClawbackPolicy::Refuse => "unless the funds were spent",
                ClawbackPolicy::Claim => "with claims for spent funds",
                ClawbackPolicy::Follow => "with clawback of spent funds",
            };
            format!("reversible for {} {clawback}", Span(rule.window_ms))
        });
        let fee = policy.fee.map(|fee| {
            let (flat, points, receiver) = (money(fee.flat), fee.basis_points, fee.receiver);
            let contracts = match fee.contracts {
                ContractFeePolicy::Exempt => " (contracts are exempt)",
                ContractFeePolicy::Deduct => " (deducted from what contracts pay)",
                ContractFeePolicy::Refuse => "",
            };
            let treasury = fee.treasury.map(|it| format!(" (treasury {it})")).unwrap_or_default();
            format!(
                "fee {flat} plus {points} basis points to wallet {receiver}{contracts}{treasury}"
            )
        });
        let classes = policy.classes.len();
        let phrases = [
            policy.supply_cap.map(|cap| format!("at most {} in circulation", money(cap))),
            when(policy.freezable, "freezable"),
            reversible,
            when(policy.seizable, "seizable"),
            fee,
            when(policy.allow_list, "only approved wallets"),
            when(policy.credit, "credit"),
            when(policy.floors, "floors"),
            (classes > 0).then(|| format!("{classes} wallet classes")),
            when(policy.limits_per_user, "limits per user"),
            policy.max_interest_ppm.map(|ppm| format!("interest of at most {ppm} ppm")),
            when(policy.amendments == Amendments::Controls, "controls can be added"),
            when(policy.amendments == Amendments::Nothing, "no amendments"),
        ];
        let mut phrases = phrases.iter().flatten();
        write!(f, "{}", phrases.next().map_or("plain", String::as_str))?;
        phrases.try_for_each(|phrase| write!(f, ", {phrase}"))
    }
}

// ---- Pending payments, bundles and schedules ----

fn write_payment(f: &mut Formatter<'_>, amount: &str, from: WalletId, to: WalletId) -> fmt::Result {
    write!(f, "{amount} from wallet {from} to wallet {to}")
}

fn write_pending(
    f: &mut Formatter<'_>,
    pending: &PendingRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let PendingRecord { id, token, from, to, amount, .. } = pending;
    write!(f, "hold {id}: ")?;
    write_payment(f, &money(*token, *amount), *from, *to)?;
    let (members, money) = (pending.members.len(), |amount| money(*token, amount));
    let status = match pending.status {
        PendingStatus::Open => format!("open until {}", Utc(pending.expires_ms)),
        PendingStatus::Posted { amount: paid } => format!("captured with {}", money(paid)),
        PendingStatus::Voided => "released".to_owned(),
        PendingStatus::Expired => "expired".to_owned(),
    };
    let phrases = [
        if_nonzero(pending.fee).map(|fee| format!("plus a fee of {}", money(fee))),
        if_nonzero(pending.tolerance).map(|more| format!("with a tolerance of {}", money(more))),
        if_nonzero(pending.captured)
            .filter(|_| !matches!(pending.status, PendingStatus::Posted { .. }))
            .map(|captured| money(captured) + " captured"),
        (members > 0).then(|| format!("{members} more in its chain")),
        (pending.chain != *id).then(|| format!("in the chain of {}", pending.chain)),
        Some(status),
    ];
    write_phrases(f, &phrases)
}

fn write_books(f: &mut fmt::Formatter<'_>, books: &BooksRecord) -> fmt::Result {
    write!(f, "books of token {}: time zone {:?}, ", books.token, books.time_zone)?;
    match books.closed_through {
        Some(date) => write!(f, "closed through {date}"),
        None => f.write_str("no period closed"),
    }
}

fn write_accrual(f: &mut fmt::Formatter<'_>, accrual: &AccrualRecord) -> fmt::Result {
    write!(f, "interest of wallet {} in token {}", accrual.wallet, accrual.token)?;
    accrual.paid_through.map_or(Ok(()), |date| write!(f, ", paid through {date}"))?;
    accrual.charged_through.map_or(Ok(()), |date| write!(f, ", charged through {date}"))
}

fn write_interbank(
    f: &mut fmt::Formatter<'_>,
    side: &InterbankRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let InterbankRecord { token, other, terms, sent, received, .. } = side;
    let status = if terms.enabled { "enabled" } else { "disabled" };
    let money = |amount| money(*token, amount);
    write!(
        f,
        "terms of token {token} for token {other}: {status}, limit {}, ",
        money(terms.limit)
    )?;
    write!(f, "prefunded {}, ", money(side.prefunded))?;
    write!(f, "sent {} ({} settled), ", money(sent.total), money(sent.settled))?;
    write!(f, "received {} ({} settled)", money(received.total), money(received.settled))
}

fn write_request(
    f: &mut Formatter<'_>,
    request: &PaymentRequestRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let PaymentRequestRecord { id, token, to, amount, .. } = request;
    write!(f, "payment request {id}: {} to {to}", money(*token, *amount))?;
    let status = match request.status {
        PaymentRequestStatus::Open => format!("open until {}", Utc(request.expires_ms)),
        PaymentRequestStatus::Paid => "paid".to_owned(),
        PaymentRequestStatus::Cancelled => "cancelled".to_owned(),
        PaymentRequestStatus::Expired => "expired".to_owned(),
    };
    write_phrases(f, &[Some(status), request.from.map(|from| format!("from {from}"))])
}

fn write_bundle(f: &mut Formatter<'_>, bundle: &BundleRecord) -> fmt::Result {
    let (legs, parties) = (bundle.legs.len(), bundle.parties.len());
    let agreed = bundle.parties.iter().filter(|party| party.agreed).count();
    write!(f, "bundle {} of {legs} payments, {agreed} of {parties} parties agreed, ", bundle.id)?;
    match bundle.status {
        BundleStatus::Open => write!(f, "open until {}", Utc(bundle.expires_ms)),
        BundleStatus::Done => write!(f, "paid"),
        BundleStatus::Declined => write!(f, "declined"),
        BundleStatus::Expired => write!(f, "expired"),
    }
}

fn write_schedule(
    f: &mut Formatter<'_>,
    schedule: &ScheduleRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let ScheduleRecord { id, token, from, to, amount, first_ms, .. } = schedule;
    write!(f, "scheduled payment {id}: ")?;
    write_payment(f, &money(*token, *amount), *from, *to)?;
    match &schedule.every {
        None => write!(f, " at {}", Utc(*first_ms))?,
        Some(Recurrence::Milliseconds(every)) => {
            write!(f, " every {} from {}", Span(*every), Utc(*first_ms))?;
        }
        Some(Recurrence::Months(1)) => write!(f, " every month from {}", Utc(*first_ms))?,
        Some(Recurrence::Months(months)) => {
            write!(f, " every {months} months from {}", Utc(*first_ms))?;
        }
        Some(Recurrence::Local { unit, count, time_zone }) => {
            let unit = if *unit == CalendarUnit::Days { "day" } else { "month" };
            let period = if *count == 1 { unit.to_owned() } else { format!("{count} {unit}s") };
            write!(f, " every {period} in time zone {time_zone:?} from {}", Utc(*first_ms))?;
        }
    }
    let times = if schedule.paid == 1 { "time" } else { "times" };
    write!(f, ", paid {} {times}, ", schedule.paid)?;
    match schedule.status {
        ScheduleStatus::Active => write!(f, "next at {}", Utc(schedule.next_ms)),
        ScheduleStatus::Ended => write!(f, "ended"),
        ScheduleStatus::Stopped => write!(f, "stopped because it could not pay"),
        ScheduleStatus::Cancelled => write!(f, "cancelled"),
        ScheduleStatus::Waiting => write!(f, "queued for netting"),
    }
}

// ---- Administration ----

/// Displays a role and its scope.
struct RoleLine(Scope, Role);

impl Display for RoleLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} of ", self.1.name())?;
        match self.0 {
            Scope::Token(token) => write!(f, "token {token}"),
            Scope::User(user) => write!(f, "user {user}"),
        }
    }
}

fn write_authority(f: &mut Formatter<'_>, authority: &AuthorityRecord) -> fmt::Result {
    let AuthorityRecord { scope, role, holders, threshold, delay_ms, .. } = authority;
    write!(f, "{}: {threshold} of {} holders must agree", RoleLine(*scope, *role), holders.len())?;
    let delay = (*delay_ms > 0).then(|| format!("with a delay of {}", Span(*delay_ms)));
    write_phrases(f, &[delay])
}

/// Displays the target of a freeze in a token.
struct FreezeTargetLine(FreezeTarget, TokenId);

impl Display for FreezeTargetLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            FreezeTarget::Wallet(wallet) => write!(f, "wallet {wallet} in token {}", self.1),
            FreezeTarget::User(user) => write!(f, "user {user} in token {}", self.1),
            FreezeTarget::Token => write!(f, "token {}", self.1),
        }
    }
}

fn payments(direction: Direction) -> &'static str {
    match direction {
        Direction::Incoming => "incoming payments",
        Direction::Outgoing => "outgoing payments",
        Direction::Both => "all payments",
    }
}

fn until(time_ms: Option<u64>) -> String {
    time_ms.map_or_else(String::new, |time_ms| format!(" until {}", Utc(time_ms)))
}

/// Displays an administrative action.
struct ActionLine<'a>(&'a AdminAction, MoneyFormat<'a>);

impl Display for ActionLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(action, money) = *self;
        match action {
            AdminAction::Issue { token, to, amount } => {
                write!(f, "issue {} to wallet {to}", money(*token, *amount))
            }
            AdminAction::Redeem { token, from, amount } => {
                write!(f, "redeem {} from wallet {from}", money(*token, *amount))
            }
            AdminAction::Freeze { token, target, direction, until_ms } => {
                let (target, payments) = (FreezeTargetLine(*target, *token), payments(*direction));
                write!(f, "freeze {payments} of {target}{}", until(*until_ms))
            }
            AdminAction::Unfreeze { token, target, freeze } => {
                write!(f, "lift freeze {freeze} of {}", FreezeTargetLine(*target, *token))
            }
            AdminAction::SetTerms { token, wallet, .. } => {
                write!(f, "set the terms of wallet {wallet} in token {token}")
            }
            AdminAction::Reverse { token, payments, trail, .. } => {
                write!(f, "reverse {} payments in token {token}", payments.len())?;
                let followed = trail.len();
                let phrase = (followed > 0).then(|| format!("following {followed} more"));
                write_phrases(f, &[phrase])
            }
            AdminAction::Reinstate { token, payments, .. } => {
                write!(f, "reinstate {} payments in token {token}", payments.len())
            }
            AdminAction::CancelClaim { token, claim } => {
                write!(f, "cancel claim {claim} in token {token}")
            }
            AdminAction::ClosePeriod { token, through, trial_balance, .. } => {
                write!(f, "close token {token} through {through}, trial balance {trial_balance}")
            }
            AdminAction::Book { token, from, to, amount, value_date } => {
                write!(f, "book ")?;
                write_payment(f, &money(*token, *amount), *from, *to)?;
                value_date.map_or(Ok(()), |date| write!(f, " with the value date {date}"))
            }
            AdminAction::Seize { token, from, to, amount, value_date, .. } => {
                write!(f, "seize ")?;
                write_payment(f, &money(*token, *amount), *from, *to)?;
                value_date.map_or(Ok(()), |date| write!(f, " with the value date {date}"))
            }
            AdminAction::SetPolicy { token, policy } => {
                let money = |amount| money(*token, amount);
                write!(f, "set the policy of token {token} to: {}", PolicyLine(policy, &money))
            }
            AdminAction::SetRole { token, grant } => {
                let role = RoleLine(Scope::Token(*token), grant.role);
                let (threshold, holders) = (grant.threshold, grant.holders.len());
                write!(f, "give the role {role} to {threshold} of {holders} holders")
            }
            AdminAction::Recover { user, .. } => write!(f, "give user {user} new keys"),
            AdminAction::SetGuardians { user, .. } => {
                write!(f, "change the guardians of user {user}")
            }
            AdminAction::Audit { token, height, .. } => {
                write!(f, "record an audit of block {height} for token {token}")
            }
        }
    }
}

/// Displays a reason code and its reference.
pub(crate) struct ReasonLine<'a>(pub &'a Reason);

impl Display for ReasonLine<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.code)?;
        if self.0.reference.is_empty() { Ok(()) } else { write!(f, " '{}'", self.0.reference) }
    }
}

fn write_action_record(
    f: &mut Formatter<'_>,
    record: &ActionRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let ActionRecord { id, action, reason, maker, approved_by, .. } = record;
    write!(f, "action {id}: {}, for {}", ActionLine(action, money), ReasonLine(reason))?;
    write!(f, ", proposed by user {maker}, {} approved, ", approved_by.len())?;
    match (record.status, record.rejected_by) {
        (ActionStatus::Proposed, _) => {
            write!(f, "awaiting approval until {}", Utc(record.expires_ms))
        }
        (ActionStatus::Waiting(ready_ms), _) => write!(f, "delayed until {}", Utc(ready_ms)),
        (ActionStatus::Done, _) => write!(f, "done"),
        (ActionStatus::Rejected, Some(user)) => write!(f, "rejected by user {user}"),
        (ActionStatus::Rejected, None) => write!(f, "rejected"),
        (ActionStatus::Expired, _) => write!(f, "expired"),
    }
}

fn write_terms(f: &mut Formatter<'_>, terms: &TermsRecord, money: MoneyFormat<'_>) -> fmt::Result {
    let approved = if terms.approved { "approved" } else { "not approved" };
    write!(f, "terms of wallet {} in token {}: {approved}", terms.wallet, terms.token)?;
    let phrases = [
        Some(format!("class {}", terms.class)),
        if_nonzero(terms.credit).map(|credit| format!("credit {}", money(terms.token, credit))),
        if_nonzero(terms.floor).map(|floor| format!("floor {}", money(terms.token, floor))),
    ];
    write_phrases(f, &phrases)
}

fn write_freeze(f: &mut Formatter<'_>, record: &FreezeRecord) -> fmt::Result {
    let target = FreezeTargetLine(record.target, record.token);
    if record.freezes.is_empty() {
        return write!(f, "{target} no longer frozen");
    }
    for (index, Freeze { action, direction, until_ms }) in record.freezes.iter().enumerate() {
        let separator = if index == 0 { "" } else { "; " };
        let (payments, until) = (payments(*direction), until(*until_ms));
        write!(f, "{separator}{payments} of {target} frozen{until}, by action {action}")?;
    }
    Ok(())
}

fn write_reversal(f: &mut Formatter<'_>, record: &ReversalRecord) -> fmt::Result {
    let ReversalRecord { original, token, action, .. } = record;
    write!(f, "payments of transaction {original} reversed in token {token} by action {action}")?;
    write_phrases(f, &[is_reinstated(record).then(|| "and all reinstated".to_owned())])
}

/// Returns whether all that was reversed of a transaction stands again.
pub(crate) fn is_reinstated(record: &ReversalRecord) -> bool {
    record.moves.iter().all(|it| it.taken == Amount::ZERO && it.given == Amount::ZERO)
}

fn write_claim(f: &mut Formatter<'_>, claim: &ClaimRecord, money: MoneyFormat<'_>) -> fmt::Result {
    let ClaimRecord { id, token, debtor, creditor, amount, paid, cancelled, .. } = claim;
    let [amount, paid] = [amount, paid].map(|it| money(*token, *it));
    write!(f, "claim {id}: wallet {debtor} owes wallet {creditor} {amount}, {paid} paid")?;
    write_phrases(f, &[if_nonzero(*cancelled).map(|it| money(*token, it) + " cancelled")])
}

fn write_attribute(f: &mut Formatter<'_>, attribute: &AttributeRecord) -> fmt::Result {
    let AttributeRecord { user, name, custodian, erased_ms, .. } = attribute;
    write!(f, "attribute {name} of user {user}, in the custody of user {custodian}")?;
    write_phrases(f, &[erased_ms.map(|erased_ms| format!("erased {}", Utc(erased_ms)))])
}

// ---- The cluster ----

fn write_membership(f: &mut Formatter<'_>, membership: &Membership) -> fmt::Result {
    let of = |status| membership.members.iter().filter(move |member| member.status == status);
    let witnesses = membership.voters().filter(|(_, member)| !member.executes()).count();
    let if_nonzero = |status, word: &str| {
        let count = of(status).count();
        (count > 0).then(|| format!("{count} {word}"))
    };
    let members = membership.members.len();
    let word = if members == 1 { "member" } else { "members" };
    write!(f, "membership of epoch {}: {members} {word}", membership.epoch)?;
    write!(f, ", {} voting", membership.voters().count())?;
    if witnesses > 0 {
        write!(f, " ({witnesses} as witness)")?;
    }
    let binaries = membership.measurements.len();
    let phrases = [
        if_nonzero(MemberStatus::Standby, "standby"),
        if_nonzero(MemberStatus::Left, "left"),
        if_nonzero(MemberStatus::Ejected, "ejected"),
        if_nonzero(MemberStatus::Quarantined, "quarantined"),
        if_nonzero(MemberStatus::Removed, "removed"),
        (binaries > 0).then(|| {
            let word = if binaries == 1 { "binary" } else { "binaries" };
            format!("{binaries} {word} allowed")
        }),
        Some(format!("floor {}", membership.rules.floor)),
        Some(format!("protocol version {}", membership.protocol)),
        membership.upgrade.as_ref().map(|lock| format!("upgrading to {}", lock.binary_hash)),
        Some(format!("created in block {}", membership.height)),
    ];
    write_phrases(f, &phrases)
}

// ---- User-defined tables ----

fn write_relation(f: &mut Formatter<'_>, relation: &RelationRecord) -> fmt::Result {
    let RelationRecord { number, schema, name, owner, .. } = relation;
    let kind = relation.kind.label();
    let name = if name.is_empty() { String::new() } else { format!(".{name:?}") };
    let state = match (relation.dropped, relation.open_lease()) {
        (true, Some(_)) => ", not published yet",
        (true, None) => ", dropped",
        (false, Some(_)) => ", leased",
        (false, None) => "",
    };
    write!(f, "{kind} {number} {schema:?}{name} of user {owner}{state}")
}

fn write_row(f: &mut Formatter<'_>, row: &RowRecord) -> fmt::Result {
    write!(f, "row of table {} with key {}", row.relation, row.key.0)?;
    match &row.values {
        Some(values) => write!(f, ", {} values", values.len())?,
        None => write!(f, ", deleted")?,
    }
    match row.origin {
        RowOrigin::Staged { tag, .. } => write!(f, ", if the table's lease {tag} was published"),
        _ => Ok(()),
    }
}

// ---- Netting ----

fn write_netting(
    f: &mut Formatter<'_>,
    netting: &NettingRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let NettingRecord { id, token, members, held, round, settled, .. } = netting;
    write!(f, "netting {id} of {members} members, holds {}", money(*token, *held))?;
    write!(f, ", round {round}, {settled} settled")?;
    if netting.wound_down_ms.is_some() { write!(f, ", wound down") } else { Ok(()) }
}

fn write_netting_account(f: &mut Formatter<'_>, account: &NettingAccount) -> fmt::Result {
    let NettingAccount { netting, number, member, balance, .. } = account;
    let balance = Hash(balance.0);
    write!(
        f,
        "member {number} of netting {netting}, user {}, balance commitment {balance}",
        member.user
    )
}

fn write_netting_limit(
    f: &mut Formatter<'_>,
    limit: &NettingLimit,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let NettingLimit { token, from, to, max_amount, remaining, .. } = limit;
    let to = to.map_or_else(|| "all others".to_owned(), |to| format!("wallet {to}"));
    write!(f, "netting limit from wallet {from} to {to} in token {token}: ")?;
    match max_amount {
        Some(max_amount) => {
            write!(f, "at most {}, {} left", money(*token, *max_amount), money(*token, *remaining))
        }
        None => write!(f, "no limit"),
    }
}

// ---- Quotas and suspensions ----

fn write_quota(f: &mut Formatter<'_>, quota: &QuotaRecord) -> fmt::Result {
    write!(f, "quotas of user {}", quota.user)?;
    for resource in Resource::ALL.into_iter().filter(|resource| quota.used.get(*resource) > 0) {
        write!(f, ", uses {} {}", quota.used.get(resource), resource.name())?;
    }
    let mut overrides = quota.overrides.iter();
    overrides.try_for_each(|one| write!(f, ", may use {} {}", one.limit, one.resource.name()))
}

fn write_suspension(f: &mut Formatter<'_>, suspension: &SuspensionRecord) -> fmt::Result {
    let SuspensionRecord { user, suspended, since_ms, operator, reason, .. } = suspension;
    let change = if *suspended { "suspended" } else { "resumed" };
    write!(f, "user {user} {change} at {} by operator {operator}", Utc(*since_ms))?;
    write!(f, ", reason {}", ReasonLine(reason))
}

// ---- Keys ----

/// Displays the row that a key identifies.
pub(crate) struct RowKeyLine(pub Table, pub RowKey);

impl Display for RowKeyLine {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Some((template, parts)) = self.0.descriptor().row_text.zip(self.parts()) else {
            return write!(f, "row of {:?} with key {}", self.0, self.1.0);
        };
        let fill =
            |text: String, (at, part): (usize, &String)| text.replace(&format!("{{{at}}}"), part);
        f.write_str(&parts.iter().enumerate().fold(template.to_owned(), fill))
    }
}

impl RowKeyLine {
    /// Returns the parts of the key as text, if it has its table's form and they can be recovered.
    fn parts(&self) -> Option<Vec<String>> {
        let Self(table, key) = *self;
        let id = key.0.0.first_chunk().copied().unwrap_or_default();
        let (user, wallet, token) = (UserId(id), WalletId(id), self.token_at(0));
        let if_is = |expected: RowKey, parts: &[&dyn Display]| {
            (key == expected).then(|| parts.iter().map(ToString::to_string).collect())
        };
        match table.descriptor().key_form {
            KeyForm::User => if_is(RowKey::user(user), &[&user]),
            KeyForm::Wallet => if_is(RowKey::wallet(wallet), &[&wallet]),
            KeyForm::Token => if_is(RowKey::token(token), &[&token]),
            KeyForm::Item(format) => if_is(RowKey::item(id), &[&format.display(id)]),
            KeyForm::Epoch => if_is(RowKey::epoch(self.epoch()), &[&self.epoch()]),
            KeyForm::Relation => if_is(RowKey::relation(RelationId(token.0)), &[&token.0]),
            KeyForm::UserRow => Some(vec![relation_of_key(key).to_string(), key.0.to_string()]),
            KeyForm::Attribute => Some(vec![user.to_string(), key.0.to_string()]),
            KeyForm::Balance => {
                let token = self.token_at(16);
                if_is(RowKey::wallet_state(wallet, token), &[&wallet, &token])
            }
            KeyForm::NettingAccount => {
                let (netting, member) = (NettingId(id), self.member());
                if_is(RowKey::netting_account(netting, member), &[&netting, &member])
            }
            KeyForm::Label => {
                let label = |subject, text: String| if_is(RowKey::label(subject), &[&text]);
                label(LabelSubject::User(user), format!("user {user}"))
                    .or_else(|| label(LabelSubject::Wallet(wallet), format!("wallet {wallet}")))
            }
            KeyForm::Authority => {
                let roles = Role::TOKEN_ROLES.into_iter().chain([Role::Guardian]);
                let mut all =
                    roles.flat_map(|it| [(Scope::Token(token), it), (Scope::User(user), it)]);
                all.find_map(|(scope, role)| {
                    if_is(RowKey::authority(scope, role), &[&RoleLine(scope, role)])
                })
            }
            KeyForm::Freeze => {
                let token = self.token_at(17);
                let targets =
                    [FreezeTarget::Wallet(wallet), FreezeTarget::User(user), FreezeTarget::Token];
                targets.into_iter().find_map(|target| {
                    if_is(RowKey::freeze(token, target), &[&FreezeTargetLine(target, token)])
                })
            }
            KeyForm::Reversal
            | KeyForm::ExternalId
            | KeyForm::Payment
            | KeyForm::EvmAccount
            | KeyForm::EvmHash
            | KeyForm::EvmStorage
            | KeyForm::Bridge
            | KeyForm::BridgeToken
            | KeyForm::BridgeTransfer
            | KeyForm::Opaque => None,
        }
    }

    /// Reads the token id at byte offset `at` of the key.
    fn token_at(&self, at: usize) -> TokenId {
        let bytes = self.1.0.0.get(at..).and_then(|rest| rest.first_chunk::<4>());
        TokenId(u32::from_be_bytes(bytes.copied().unwrap_or_default()))
    }

    fn member(&self) -> u16 {
        let bytes = self.1.0.0.get(16..).and_then(|rest| rest.first_chunk::<2>());
        u16::from_be_bytes(bytes.copied().unwrap_or_default())
    }

    fn epoch(&self) -> u64 {
        u64::from_be_bytes(self.1.0.0.first_chunk::<8>().copied().unwrap_or_default())
    }
}
