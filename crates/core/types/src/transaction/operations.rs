//! The declaration of every operation's stateless aspects: validation, visibility, signing policy,
//! created items, idempotency, cost and dry runs.
//!
//! [`operations!`] explains the entries. The rules that need the state are in `kanjo-ledger`.
//!
//! # Invariants
//! - Every operation states every aspect. There are no defaults.
//! - `names` and `discloses` decide who may read what, and `signing_kinds` and `spends` what a
//!   custodial key may sign. A change to them is a change to the security rules.

use super::declaration::{Cost, Disclosure, Keys, NewItem, operations};
use super::signing::Kind;
use super::validate::{
    SYSTEM_ONLY, check_bundle, check_condition, check_evidence, check_evidence_numbers,
    check_grants, check_guardians, check_keys, check_number, check_request_numbers, check_schedule,
    check_selection, check_zone_evidence, within,
};
use super::{
    CreateToken, Operation, PayInterest, PayRequest, Refund, RequestPayment, Reserve, Schedule,
    Split,
};
use crate::amount::Amount;
use crate::books::{check_category, check_imported, check_time_zone};
use crate::bridge::BridgeOperation;
use crate::carry::CarryStep;
use crate::crossing::check_daily_limit;
use crate::field::{
    ValidationResult, check_each, check_payment, check_positive, check_reference, check_token,
};
use crate::id::TokenId;
use crate::interbank::{check_banks, check_other_token};
use crate::label::{Label, LabelTarget};
use crate::money::{AdminAction, check_attribute_name, check_parties, check_policy};
use crate::netting::{check_message, check_netted, check_netting};
use crate::outcome::Refusal;
use crate::record::{Audience, Table};
use crate::relation::{RelationChange, StagingStep};
use crate::split::check_split;
use crate::zone::client::check_zone;
use crate::zone::order::{Payee, ZoneOperation};
use std::collections::BTreeSet;
use std::slice;

operations! {
    Self::CreateUser { access, number } => {
        checks: [check_keys(access)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Account], spends: None, can_be_labelled: false,
        creates: Some(NewItem::User(access, *number)), keys: Keys::User(access), proofs: 0,
        volatile: [], cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::CreateWallet { owner, number } => {
        checks: [],
        names: |who| who.is(*owner), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Account], spends: None, can_be_labelled: false,
        creates: Some(NewItem::Wallet(*owner, *number)), keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::CreateToken(CreateToken { symbol, name, decimals, policy, grants, .. }) => {
        checks: [check_token(symbol, name, *decimals), check_policy(policy), check_grants(grants)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Issue { token, to: wallet, amount } | Self::Redeem { token, from: wallet, amount } => {
        checks: [check_positive(amount)],
        names: |who| who.owns(*wallet), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Supply], spends: Some((*token, *amount)), can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::Transfer { token, from, to, amount, reference } => {
        checks: [check_payment(*from, *to, amount, reference)],
        names: |who| who.owns(*from) || who.owns(*to), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Pay], spends: Some((*token, *amount)), can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Transfer, has_dry_run: true,
    }

    Self::RotateKeys { user, access } => {
        checks: [check_keys(access)],
        names: |who| who.is(*user), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::User(access), proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::RevokeAuthority { user } => {
        checks: [],
        names: |who| who.is(*user), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Expensive, has_dry_run: false,
    }

    Self::Parties { users } => {
        checks: [check_parties(users, "users")],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::Require { condition } => {
        checks: [within("condition", check_condition(condition))],
        names: |_| false,
        discloses: Disclosure::Conditions { conditions: slice::from_ref(condition), agreeing: &[] },
        signing_kinds: [], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::Reserve(Reserve {
        token, from, to, amount, expires_ms, agent, reference, tolerance, ..
    }) => {
        checks: [
            check_payment(*from, *to, amount, reference),
            check_number(*expires_ms, "expires_ms"),
        ],
        names: |who| who.owns(*from) || who.owns(*to) || who.is_any(agent),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Hold],
        spends: Some((*token, Amount(amount.0.saturating_add(tolerance.0)))), can_be_labelled: true,
        creates: Some(NewItem::Pending), keys: Keys::None, proofs: 0, volatile: [*expires_ms],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::Post { pending, amount, .. } => {
        checks: [amount.as_ref().map_or(Ok(()), check_positive)],
        names: |who| who.reads_item(Table::PendingPayments, pending.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Hold], spends: None, can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::Void { pending } => {
        checks: [],
        names: |who| who.reads_item(Table::PendingPayments, pending.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Hold], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::ProposeBundle { parties, conditions, legs, expires_ms } => {
        checks: [
            check_parties(parties, "parties"),
            check_bundle(conditions, legs),
            check_each(conditions, "conditions", check_condition),
            check_number(*expires_ms, "expires_ms"),
        ],
        names: |who| who.is_any(parties),
        discloses: Disclosure::Conditions { conditions, agreeing: parties },
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: true,
        creates: Some(NewItem::Bundle), keys: Keys::None, proofs: 0, volatile: [*expires_ms],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::AgreeBundle { bundle } => {
        checks: [],
        names: |who| who.reads_item(Table::Bundles, bundle.0), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::DeclineBundle { bundle } => {
        checks: [],
        names: |who| who.reads_item(Table::Bundles, bundle.0), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Schedule(Schedule {
        from, to, amount, first_ms, every, times, on_insufficient_funds, reference, ..
    }) => {
        checks: [
            check_payment(*from, *to, amount, reference),
            check_schedule(*amount, every.as_ref(), *times, *on_insufficient_funds),
            check_number(*first_ms, "first_ms"),
        ],
        names: |who| who.owns(*from) || who.owns(*to), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: true,
        creates: Some(NewItem::Schedule), keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::CancelSchedule { schedule } => {
        checks: [],
        names: |who| who.reads_item(Table::Schedules, schedule.0), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::SetAttribute { user, name, .. } | Self::EraseAttribute { user, name } => {
        checks: [check_attribute_name(name)],
        names: |who| who.is(*user), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::SetGuardians { grant, delay_ms } => {
        checks: [check_guardians(grant, *delay_ms)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Action { request, evidence } => {
        checks: [
            within("request", request.check()),
            check_evidence(evidence, request.action.is_reversal()),
            within("request", check_request_numbers(request)),
            check_each(evidence, "evidence", check_evidence_numbers),
        ],
        names: |_| false, discloses: Disclosure::Evidence(evidence),
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: Some(NewItem::Action),
        keys: match &request.action {
            AdminAction::Recover { access, .. } => Keys::User(access),
            _ => Keys::None,
        },
        proofs: evidence.len(), volatile: [request.expires_ms, *evidence],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ApproveAction { evidence, .. } => {
        checks: [
            check_evidence(evidence, true),
            check_each(evidence, "evidence", check_evidence_numbers),
        ],
        names: |_| false, discloses: Disclosure::Evidence(evidence),
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: evidence.len(), volatile: [*evidence],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::RejectAction { .. } | Self::FinishAction { .. } => {
        checks: [],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::SettleClaim { claim } => {
        checks: [],
        names: |who| who.reads_item(Table::Claims, claim.0), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::PayInterest(PayInterest { wallet, counterparty, terms, amount, height, .. }) => {
        checks: [
            check_positive(amount),
            if wallet == counterparty { Err((Refusal::SameWallet, "counterparty")) } else { Ok(()) },
            within("terms", terms.check()),
            check_number(*height, "height"),
        ],
        names: |who| who.owns(*wallet) || who.owns(*counterparty), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [*height],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ExpirePending { pending } => {
        checks: [SYSTEM_ONLY],
        names: |who| who.reads_item(Table::PendingPayments, pending.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::RunSchedule { schedule, .. } => {
        checks: [SYSTEM_ONLY],
        names: |who| who.reads_item(Table::Schedules, schedule.0), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ChangeMembership { change } => {
        checks: [change.check()],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ApplyNotice { .. } | Self::PurgeRelation { .. } => {
        checks: [SYSTEM_ONLY],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    // The ledger validates definitions and rows, because most rules depend on its state.
    Self::Define { change, .. } => {
        checks: [],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: match **change {
            RelationChange::SetGrants { .. } | RelationChange::SetOwner { .. } => [Kind::Grant],
            _ => [Kind::Define],
        },
        spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Write { relation, changes, .. } => {
        checks: [],
        names: |_| false, discloses: Disclosure::Rows(*relation),
        signing_kinds: [Kind::Write], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Rows(changes.len()), has_dry_run: false,
    }

    Self::CreateNetting { members, timeouts, .. } => {
        checks: [check_netting(members, timeouts)],
        names: |who| members.iter().any(|member| who.is(member.user)),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::Other(members.len()), proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::PayIntoNetting { netting, amount, .. }
    | Self::PayOutOfNetting { netting, amount, .. } => {
        checks: [check_positive(amount)],
        names: |who| who.is_member(*netting), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    // Verifying a settlement needs curve arithmetic, which is outside this crate.
    Self::OpenNettingRound { netting, .. } | Self::SettleNetting { netting, .. } => {
        checks: [],
        names: |who| who.is_member(*netting), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::WindDownNetting { netting } | Self::CloseNettingAccount { netting, .. } => {
        checks: [],
        names: |who| who.is_member(*netting), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::PostToNetting { netting, round, message, .. } => {
        checks: [check_message(message), check_number(*round, "round")],
        names: |who| who.is_member(*netting), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::NetPayments { schedules, .. } => {
        checks: [check_netted(schedules)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::LimitNetting { from, to, .. } => {
        checks: [if *to == Some(*from) { Err((Refusal::SameWallet, "to")) } else { Ok(()) }],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::SetQuota { limit, .. } => {
        checks: [limit.map_or(Ok(()), |limit| check_number(limit, "limit"))],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    // The user must not read the reason.
    Self::SuspendUser { reason, .. } | Self::ResumeUser { reason, .. } => {
        checks: [reason.check()],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::CancelSchedules { payer } => {
        checks: [],
        names: |who| who.is(*payer), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::RequireUnchanged { relation, height, rows } => {
        checks: [check_each(rows, "rows", check_selection), check_number(*height, "height")],
        names: |_| false, discloses: Disclosure::Selection(*relation, rows),
        signing_kinds: [], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Stage { step } => {
        checks: [],
        names: |_| false,
        discloses: match **step {
            StagingStep::Write { relation, .. } => Disclosure::Rows(relation),
            _ => Disclosure::Nothing,
        },
        signing_kinds: staging_kinds(step), spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Expensive, has_dry_run: false,
    }

    Self::Label { target, external_id, category, metadata } => {
        checks: [Label::new(external_id, category, metadata).check()],
        names: |who| match *target {
            LabelTarget::User(user) => who.is(user),
            LabelTarget::Wallet(wallet) => who.owns(wallet),
            LabelTarget::Operation(_) => false,
        },
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Label], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: matches!(target, LabelTarget::Operation(_)),
    }

    Self::CloseWallet { wallet } => {
        checks: [],
        names: |who| who.owns(*wallet), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Account], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    // The evidence shows the balance of the wallet that pays, so the recipient is not named.
    Self::Refund(Refund { token, from, to, amount, reference, evidence, .. }) => {
        checks: [check_payment(*from, *to, amount, reference)],
        names: |who| who.owns(*from), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Refund], spends: Some((*token, *amount)), can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 1, volatile: [*evidence],
        cost: Cost::PaymentProof(evidence.len()), has_dry_run: true,
    }

    Self::RegisterZone { name, trust, slots, .. } => {
        checks: [check_zone(name, trust, *slots)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ReviveZone { trust, .. } => {
        checks: [trust.check()],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::RelayPackets { evidence, .. } => {
        checks: [check_zone_evidence(evidence)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::PacketProof(evidence.len()), has_dry_run: false,
    }

    Self::ReportMisbehaviour { evidence, .. } => {
        checks: [check_zone_evidence(evidence)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Zone { operation } => {
        checks: [within("operation", operation.validate())],
        names: |who| is_named_in_order(operation, who), discloses: Disclosure::Nothing,
        signing_kinds: [if order_amount(operation).is_some() { Kind::Pay } else { Kind::Other }],
        spends: order_amount(operation), can_be_labelled: false,
        creates: matches!(**operation, ZoneOperation::Order { .. }).then_some(NewItem::Order),
        keys: Keys::None, proofs: 0, volatile: [], cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Contract { operation } => {
        checks: [within("operation", operation.validate())],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Expensive, has_dry_run: false,
    }

    Self::Bridge { operation } => {
        checks: [
            within("operation", operation.validate()), within("operation", check_guest(operation))
        ],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: operation.spends(), can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Expensive, has_dry_run: false,
    }

    Self::IncreaseHold { pending, token, amount } => {
        checks: [check_positive(amount)],
        names: |who| who.reads_item(Table::PendingPayments, pending.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Hold], spends: Some((*token, *amount)), can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::DecreaseHold { pending, amount } => {
        checks: [check_positive(amount)],
        names: |who| who.reads_item(Table::PendingPayments, pending.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Hold], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::ExtendHold { pending, expires_ms } => {
        checks: [check_number(*expires_ms, "expires_ms")],
        names: |who| who.reads_item(Table::PendingPayments, pending.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Hold], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [*expires_ms],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    // A payee reads its own posting, and must not see what the others received.
    Self::Split(Split { token, from, amount, parts, reference }) => {
        checks: [check_split(*from, *amount, parts, reference)],
        names: |who| who.owns(*from), discloses: Disclosure::Nothing,
        signing_kinds: [if amount.is_some() { Kind::Pay } else { Kind::Other }],
        spends: amount.map(|amount| (*token, amount)), can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Rows(parts.len()), has_dry_run: true,
    }

    Self::RequestPayment(RequestPayment { to, amount, expires_ms, reference, .. }) => {
        checks: [
            check_positive(amount), check_reference(reference),
            check_number(*expires_ms, "expires_ms"),
        ],
        names: |who| who.owns(*to), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Pay], spends: None, can_be_labelled: true,
        creates: Some(NewItem::PaymentRequest), keys: Keys::None, proofs: 0,
        volatile: [*expires_ms], cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::PayRequest(PayRequest { token, from, to, amount, .. }) => {
        checks: [check_payment(*from, *to, amount, "")],
        names: |who| who.owns(*from) || who.owns(*to), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Pay], spends: Some((*token, *amount)), can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::CancelRequest { request } => {
        checks: [],
        names: |who| who.reads_item(Table::PaymentRequests, request.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Pay], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ExpireRequest { request } => {
        checks: [SYSTEM_ONLY],
        names: |who| who.reads_item(Table::PaymentRequests, request.0),
        discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::OpenBooks { time_zone, default_category, .. } => {
        checks: [check_time_zone(time_zone), check_category(default_category, "default_category")],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::DefineCategory { category, .. } => {
        checks: [check_category(category, "category")],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::Classify { wallet, category, .. } => {
        checks: [check_category(category, "category")],
        names: |who| who.owns(*wallet), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    // A custodial key that may only pay must not use its user's right to back-date.
    Self::ValueDate { .. } => {
        checks: [],
        names: |_| true, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: true,
    }

    Self::ImportEntries { wallet, entries, import, .. } => {
        checks: [check_imported(entries), check_number(*import, "import")],
        names: |who| who.owns(*wallet), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: true,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Rows(entries.len()), has_dry_run: false,
    }

    Self::SetInterbankTerms { token, other, terms } => {
        checks: [terms.check(*token, *other)],
        names: |who| who.owns(terms.wallet), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::SetBank { wallet, tokens } => {
        checks: [check_banks(tokens)],
        names: |who| who.owns(*wallet), discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Account], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::NetInterbank { .. } => {
        checks: [],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Expensive, has_dry_run: false,
    }

    Self::ConfirmSettlement { token, other, .. } => {
        checks: [check_other_token(*token, *other, "other")],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::PrefundInterbank { token, other, .. } => {
        checks: [check_other_token(*token, *other, "other")],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    // It has the rows of many users, who read their own through the rules for rows and postings.
    Self::Carry { number, step } => {
        checks: [check_number(*number, "number"), within("step", step.check())],
        names: |_| false,
        discloses: match **step {
            CarryStep::Rows { relation, .. } => Disclosure::Rows(relation),
            _ => Disclosure::Nothing,
        },
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::Other(step.key_count()), proofs: 0, volatile: [],
        cost: Cost::Rows(step.size()), has_dry_run: false,
    }

    // It decides where a payment goes, but a wrong ledger only sends the money back.
    Self::Locate { .. } => {
        checks: [],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Transfer, has_dry_run: true,
    }

    Self::OpenChannel { daily_limit, .. } => {
        checks: [check_daily_limit(*daily_limit)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::JoinToken { symbol, name, decimals, daily_limit, .. } => {
        checks: [check_token(symbol, name, *decimals), check_daily_limit(*daily_limit)],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::ShareUser { .. } => {
        checks: [],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }

    Self::SendPackets { .. } => {
        checks: [SYSTEM_ONLY],
        names: |_| false, discloses: Disclosure::Nothing,
        signing_kinds: [Kind::Other], spends: None, can_be_labelled: false,
        creates: None, keys: Keys::None, proofs: 0, volatile: [],
        cost: Cost::Ordinary, has_dry_run: false,
    }
}

fn check_guest(operation: &BridgeOperation) -> ValidationResult {
    let BridgeOperation::ListGuest { policy, grants, .. } = operation else { return Ok(()) };
    check_policy(policy).and_then(|()| check_grants(grants))
}

fn staging_kinds(step: &StagingStep) -> Vec<Kind> {
    match step {
        StagingStep::Begin { relations } => {
            let kind = |redefines: bool| if redefines { Kind::Define } else { Kind::Write };
            relations.iter().map(|request| kind(request.kind.is_some())).collect()
        }
        StagingStep::Write { .. } => vec![Kind::Write],
        // These only complete what the key has signed before.
        StagingStep::Validate { .. } | StagingStep::Publish { .. } | StagingStep::Abort { .. } => {
            Vec::new()
        }
    }
}

/// Returns the most that an order pays, with its fee, unless it also moves goods.
fn order_amount(operation: &ZoneOperation) -> Option<(TokenId, Amount)> {
    let ZoneOperation::Order { token, amount, max_fee, goods, .. } = operation else { return None };
    goods.is_empty().then_some((*token, Amount(amount.0.saturating_add(max_fee.0))))
}

/// Returns whether an operation is an order that pays `who`, or moves its goods.
fn is_named_in_order(operation: &ZoneOperation, who: &impl Audience) -> bool {
    let ZoneOperation::Order { token, payee, goods, .. } = operation else { return false };
    matches!(payee, Payee::User(payee) if who.is_mirror_of(*token, *payee))
        || goods.iter().any(|leg| leg.concerns(who))
}
