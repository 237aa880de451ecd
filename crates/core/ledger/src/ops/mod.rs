//! The rules of the ledger, one module per family of operations.
//!
//! A rule is a function of a [`Transaction`], and [`apply`] names the rule and the price of every
//! operation. A rule that fails need not clean up, because its transaction is then discarded.

pub(crate) mod books;
pub(crate) mod bridge;
mod carry;
pub(crate) mod contract;
pub(crate) mod crossing;
pub mod governance;
pub(crate) mod interbank;
pub mod money;
pub(crate) mod netting;
mod prefunding;
pub mod tables;
mod wallet_bank;
pub(crate) mod zone;

use crate::ops::books::{classify, define_category, import_entries, open_books};
use crate::ops::bridge::apply_bridge;
use crate::ops::carry::carry;
use crate::ops::contract::apply_contract;
use crate::ops::crossing::channel::{join_token, locate, open_channel, share_user};
use crate::ops::governance::account::{create_user, create_wallet, rotate_keys, set_quota};
use crate::ops::governance::approval::{
    approve_action, expire_action, finish_action, order_action, reject_action,
};
use crate::ops::governance::attribute::{erase_attribute, set_attribute};
use crate::ops::governance::guardians::set_guardians;
use crate::ops::governance::label::set_label;
use crate::ops::governance::membership::change_membership;
use crate::ops::governance::revocation::revoke_authority;
use crate::ops::governance::suspension::set_suspended;
use crate::ops::interbank::{confirm_settlement, net_interbank, set_interbank_terms};
use crate::ops::money::booking::pay_interest;
use crate::ops::money::bundle::{
    agree_bundle, decline_bundle, expire_bundle, propose_bundle, require,
};
use crate::ops::money::claim::settle_claim;
use crate::ops::money::closure::close_wallet;
use crate::ops::money::hold::{
    capture, decrease_hold, expire_hold, extend_hold, hold, increase_hold, release,
};
use crate::ops::money::queue::{limit_netting, net_payments};
use crate::ops::money::refund::refund_payment;
use crate::ops::money::request::{cancel_request, expire_request, pay_request, request_payment};
use crate::ops::money::schedule::{
    cancel_schedule, cancel_schedules, create_schedule, run_schedule,
};
use crate::ops::money::split::split;
use crate::ops::money::supply::{create_token, issue, redeem};
use crate::ops::money::transfer::transfer;
use crate::ops::netting::{
    close_netting_account, create_netting, open_netting_round, pay_into_netting,
    pay_out_of_netting, post_to_netting, settle_netting, wind_down_netting,
};
use crate::ops::prefunding::prefund_interbank;
use crate::ops::tables::condition::require_unchanged;
use crate::ops::tables::define::define;
use crate::ops::tables::lease::apply_staging_step;
use crate::ops::tables::purge::purge_relation;
use crate::ops::tables::write::write_table;
use crate::ops::wallet_bank::set_bank;
use crate::ops::zone::application::apply_zone;
use crate::ops::zone::binding::add_postings_to_bindings;
use crate::ops::zone::client::{register_zone, report_misbehaviour, revive_zone};
use crate::ops::zone::packet::relay_packets;
use crate::transaction::rows::TokenDescription;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{self, CURVE_OPERATION, DEFINITION, OPERATION, POSTING, ROW_WRITTEN};
use kanjo_types::Operation;
use kanjo_types::label::Label;
use kanjo_types::outcome::ResultCode;
use kanjo_types::transaction::LEDGER;

/// Applies an operation that a client submitted, and checks the transaction's limits.
pub(crate) fn apply_within_limits(
    tx: &mut Transaction<'_>,
    operation: &Operation,
) -> OperationResult {
    let first_posting = tx.postings().len();
    apply(tx, operation)?;
    add_postings_to_bindings(tx, first_posting)?;
    tx.check_sole_payer()?;
    tx.check_limits()
}

/// Charges the part of an operation's price that is known in advance, and runs its rule.
#[expect(clippy::too_many_lines, reason = "one arm for each operation")]
#[deny(clippy::wildcard_enum_match_arm)]
pub(crate) fn apply(tx: &mut Transaction<'_>, operation: &Operation) -> OperationResult {
    let (committed, is_system) = (tx.committed(), tx.author() == LEDGER);
    // This takes `tx`, so an arm can run its rule only by stating the work beyond the base price.
    let price = |units: usize| tx.charge_work(OPERATION + units).map(|()| tx);
    match operation {
        Operation::CreateUser { access, number } => {
            create_user(price(2 * ROW_WRITTEN)?, access, *number)
        }
        Operation::CreateWallet { owner, number } => create_wallet(price(0)?, *owner, *number),
        Operation::CreateToken(fields) => create_token(price(2 * ROW_WRITTEN)?, fields),
        Operation::Issue { token, to, amount } => issue(price(0)?, *token, *to, *amount),
        Operation::Redeem { token, from, amount } => redeem(price(0)?, *token, *from, *amount),
        Operation::Transfer { token, from, to, amount, reference } => {
            transfer(price(0)?, *token, *from, *to, *amount, reference)
        }
        Operation::Split(fields) => split(price(OPERATION * fields.parts.len())?, fields),
        Operation::RequestPayment(fields) => request_payment(price(0)?, fields),
        Operation::PayRequest(fields) => pay_request(price(0)?, fields),
        Operation::CancelRequest { request } => cancel_request(price(0)?, *request),
        Operation::RotateKeys { user, access } => {
            rotate_keys(price(2 * ROW_WRITTEN)?, *user, access)
        }
        Operation::RevokeAuthority { user } => revoke_authority(price(0)?, *user),
        Operation::SetQuota { user, resource, limit } => {
            set_quota(price(0)?, *user, *resource, *limit)
        }
        Operation::SuspendUser { user, reason } => set_suspended(price(0)?, *user, true, reason),
        Operation::ResumeUser { user, reason } => set_suspended(price(0)?, *user, false, reason),
        Operation::Label { target, external_id, category, metadata } => {
            set_label(price(0)?, *target, Label::new(external_id, category, metadata))
        }
        Operation::CloseWallet { wallet } => close_wallet(price(0)?, *wallet),
        // The price covers reading the header hash and hashing the evidence.
        Operation::Refund(fields) => {
            refund_payment(price(5 * OPERATION + fields.evidence.len() / 4)?, fields)
        }
        Operation::RegisterZone { name, peer, trust, slots } => {
            register_zone(price(0)?, name, *peer, **trust, *slots)
        }
        Operation::ReviveZone { client, trust } => revive_zone(price(0)?, *client, **trust),
        // These prices cover decoding and the Merkle paths. The rules charge for the votes.
        Operation::RelayPackets { client, evidence } => {
            relay_packets(price(evidence.len() / 2)?, *client, evidence)
        }
        Operation::ReportMisbehaviour { client, evidence } => {
            report_misbehaviour(price(evidence.len() / 2)?, *client, evidence)
        }
        Operation::Zone { operation } => apply_zone(price(0)?, operation),
        Operation::Contract { operation } => apply_contract(price(0)?, operation),
        Operation::Bridge { operation } => apply_bridge(price(0)?, operation),
        Operation::Parties { .. } => price(0).map(drop),
        Operation::Require { condition } => require(price(0)?, condition),
        Operation::Reserve(fields) => hold(price(0)?, fields),
        Operation::Post { pending, amount, keep_rest } => {
            capture(price(0)?, *pending, *amount, *keep_rest)
        }
        Operation::IncreaseHold { pending, token, amount } => {
            increase_hold(price(0)?, *pending, *token, *amount)
        }
        Operation::DecreaseHold { pending, amount } => decrease_hold(price(0)?, *pending, *amount),
        Operation::ExtendHold { pending, expires_ms } => {
            extend_hold(price(0)?, *pending, *expires_ms)
        }
        Operation::Void { pending } => release(price(0)?, *pending),
        Operation::ProposeBundle { parties, conditions, legs, expires_ms } => {
            propose_bundle(price(0)?, parties, conditions, legs, *expires_ms)
        }
        Operation::AgreeBundle { bundle } => agree_bundle(price(0)?, *bundle),
        Operation::DeclineBundle { bundle } if is_system => expire_bundle(price(0)?, *bundle),
        Operation::DeclineBundle { bundle } => decline_bundle(price(0)?, *bundle),
        Operation::Schedule(fields) => create_schedule(price(0)?, fields),
        Operation::CancelSchedule { schedule } => cancel_schedule(price(0)?, *schedule),
        Operation::CancelSchedules { payer } => cancel_schedules(price(0)?, *payer),
        Operation::SetAttribute { user, name, commitment } => {
            set_attribute(price(0)?, *user, name, *commitment)
        }
        Operation::EraseAttribute { user, name } => erase_attribute(price(0)?, *user, name),
        Operation::SetGuardians { grant, delay_ms } => set_guardians(price(0)?, grant, *delay_ms),
        Operation::Action { request: order, evidence } => {
            order_action(price(work::of_reversal(evidence))?, order, evidence)
        }
        Operation::ApproveAction { action, evidence } => {
            approve_action(price(work::of_reversal(evidence))?, *action, evidence)
        }
        Operation::RejectAction { action } if is_system => expire_action(price(0)?, *action),
        Operation::RejectAction { action } => reject_action(price(0)?, *action),
        Operation::FinishAction { action } => finish_action(price(0)?, *action),
        Operation::SettleClaim { claim } => settle_claim(price(0)?, *claim),
        Operation::PayInterest(fields) => pay_interest(price(OPERATION)?, fields),
        Operation::OpenBooks { token, time_zone, default_category } => {
            open_books(price(0)?, *token, time_zone, default_category)
        }
        Operation::DefineCategory { token, category, normal_side } => {
            define_category(price(0)?, *token, category, *normal_side)
        }
        Operation::Classify { token, wallet, category, since } => {
            classify(price(0)?, *wallet, *token, category, *since)
        }
        Operation::ValueDate { date } => price(0).map(|tx| tx.value_date = Some(*date)),
        Operation::ImportEntries { token, wallet, entries, import } => {
            import_entries(price(0)?, *wallet, *token, entries, *import)
        }
        Operation::SetInterbankTerms { token, other, terms } => {
            set_interbank_terms(price(0)?, *token, *other, *terms)
        }
        Operation::SetBank { wallet, tokens } => set_bank(price(0)?, *wallet, tokens),
        Operation::PrefundInterbank { token, other, amount } => {
            prefund_interbank(price(0)?, *token, *other, *amount)
        }
        Operation::NetInterbank { token, settlement_token } => {
            net_interbank(price(0)?, *token, *settlement_token)
        }
        Operation::ConfirmSettlement { token, other, settled } => {
            confirm_settlement(price(0)?, *token, *other, *settled)
        }
        Operation::Carry { step, .. } => carry(price(POSTING * step.size())?, step),
        Operation::Locate { wallet, ledger } => price(0).map(|tx| locate(tx, *wallet, *ledger)),
        Operation::OpenChannel { token, ledger, daily_limit } => {
            open_channel(price(0)?, *token, *ledger, *daily_limit)
        }
        Operation::ShareUser { token, user } => share_user(price(0)?, *token, *user),
        Operation::JoinToken { ledger, token, symbol, name, decimals, daily_limit } => {
            let description = TokenDescription { symbol, name, decimals: *decimals };
            join_token(price(2 * ROW_WRITTEN)?, *ledger, *token, description, *daily_limit)
        }
        Operation::ChangeMembership { change } => {
            change_membership(price(64 * committed.membership().members.len())?, change)
        }
        Operation::Define { relation, expected, change } => {
            define(price(DEFINITION)?, *relation, *expected, change)
        }
        Operation::Write { relation, definition, changes } => {
            write_table(price(0)?, *relation, *definition, changes)
        }
        Operation::RequireUnchanged { relation, height, rows } => {
            require_unchanged(price(0)?, *relation, *height, rows)
        }
        Operation::Stage { step } => apply_staging_step(price(0)?, step),
        Operation::CreateNetting { token, context, members, timeouts } => {
            create_netting(price(1_000 * members.len())?, *token, *context, members, *timeouts)
        }
        Operation::PayIntoNetting { netting, member, from, amount } => {
            pay_into_netting(price(CURVE_OPERATION)?, *netting, *member, *from, *amount)
        }
        Operation::PayOutOfNetting { netting, member, to, amount, proof } => {
            pay_out_of_netting(price(CURVE_OPERATION)?, *netting, *member, *to, *amount, proof)
        }
        Operation::OpenNettingRound { netting, member } => {
            open_netting_round(price(0)?, *netting, *member)
        }
        Operation::PostToNetting { netting, member, round, message } => {
            post_to_netting(price(0)?, *netting, *member, *round, message)
        }
        // Each member's part has a signature to verify, and at least 800 bytes.
        Operation::SettleNetting { netting, member, settlement } => settle_netting(
            price(CURVE_OPERATION + 4 * settlement.len())?,
            *netting,
            *member,
            settlement,
        ),
        Operation::WindDownNetting { netting } => wind_down_netting(price(0)?, *netting),
        Operation::CloseNettingAccount { netting, member, amount, blinding } => {
            close_netting_account(
                price(2 * CURVE_OPERATION)?,
                *netting,
                *member,
                *amount,
                *blinding,
            )
        }
        Operation::NetPayments { token, schedules } => {
            net_payments(price(OPERATION * schedules.len())?, *token, schedules)
        }
        Operation::LimitNetting { token, from, to, max_amount } => {
            limit_netting(price(0)?, *token, *from, *to, *max_amount)
        }
        Operation::ExpirePending { pending } if is_system => expire_hold(price(0)?, *pending),
        Operation::ExpireRequest { request } if is_system => expire_request(price(0)?, *request),
        Operation::RunSchedule { schedule, .. } if is_system => run_schedule(price(0)?, *schedule),
        Operation::PurgeRelation { relation, .. } if is_system => {
            purge_relation(price(0)?, *relation)
        }
        // Validation already refuses these from clients. `execute` applies notices and sends
        // packets.
        Operation::ExpirePending { .. }
        | Operation::ExpireRequest { .. }
        | Operation::RunSchedule { .. }
        | Operation::PurgeRelation { .. }
        | Operation::SendPackets { .. }
        | Operation::ApplyNotice { .. } => Err(ResultCode::NotPermitted),
    }
}
