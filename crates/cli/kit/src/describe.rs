//! Human-readable descriptions of operations, conditions and actions, shown to signers (clear
//! signing) and in listings.

mod banking;
mod contracts;
mod policy;
mod zones;

use crate::context::Session;
use crate::error::CliResult;
use crate::home::{AddressBook, Denomination};
use crate::output::text::say;
use crate::output::text::{duration, group_digits, label_text, note, short, utc};
use crate::proven::ProvenRecords;
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence};
use kanjo_types::carry::{CarriedTransaction, CarryStep};
use kanjo_types::journal::Account;
use kanjo_types::label::LabelTarget;
use kanjo_types::membership::{
    Attestor, MemberKind, MembershipChange, NodeCertificate, Notice, Register,
};
use kanjo_types::money::{
    AdminAction, CalendarUnit, Condition, Direction, FreezeTarget, Grant, Leg, Loss,
    OnInsufficientFunds, PaymentPart, Recurrence, ReversalEvidence,
};
use kanjo_types::record::auxiliary::PendingRecord;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::relation::{RelationChange, StagingStep};
use kanjo_types::row::RowChange;
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::transaction::{
    CreateToken, PayInterest, PayRequest, Refund, RequestPayment, Reserve, Schedule, Split,
};
use kanjo_types::zone::client::SLOTS_MAX;
use kanjo_types::{
    Access, ActionId, Amount, BundleId, NettingId, Operation, PendingId, RelationId, TokenId,
    TransactionBody, UserId, WalletId, codec,
};
use policy::policy_text;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Formats ids and amounts using local names and proven records.
///
/// Where a proof is missing or invalid, it warns and falls back to what is literally signed: ids
/// and smallest units.
pub struct Labels<'a> {
    book: &'a AddressBook,
    proven: &'a ProvenRecords,
    /// The tokens looked up so far, so that each failure is reported once.
    tokens: RefCell<BTreeMap<TokenId, Option<Denomination>>>,
    is_quiet: bool,
}

impl<'a> Labels<'a> {
    /// Returns labels from an address book and a source of proven records.
    pub fn new(book: &'a AddressBook, proven: &'a ProvenRecords) -> Self {
        Self { book, proven, tokens: RefCell::default(), is_quiet: false }
    }

    /// Returns labels that fall back without a warning.
    #[must_use]
    pub fn quiet(self) -> Self {
        Self { is_quiet: true, ..self }
    }

    fn or_warn<T>(&self, result: CliResult<T>, what: &str) -> Option<T> {
        if self.is_quiet { result.ok() } else { or_warn(result, what) }
    }

    /// Returns the labels of a session.
    pub fn of(session: &'a Session) -> Self {
        Self::new(&session.book, &session.proven)
    }

    /// Formats a user as `name (id)`, or as the id if it has no local name.
    pub fn user(&self, id: UserId) -> String {
        self.book.user_name(id).map_or_else(|| id.to_string(), |name| format!("{name} ({id})"))
    }

    /// Formats a wallet as `name (id)`, or as the id if it has no local name.
    pub fn wallet(&self, id: WalletId) -> String {
        self.book.wallet_name(id).map_or_else(|| id.to_string(), |name| format!("{name} ({id})"))
    }

    /// Returns a user's local name, or else its id.
    pub fn user_short(&self, id: UserId) -> String {
        self.book.user_name(id).map_or_else(|| id.to_string(), str::to_owned)
    }

    /// Returns a wallet's local name, or else its id.
    pub fn wallet_short(&self, id: WalletId) -> String {
        self.book.wallet_name(id).map_or_else(|| id.to_string(), str::to_owned)
    }

    /// Returns a token's symbol and decimals, if they are proven.
    pub fn token(&self, id: TokenId) -> Option<Denomination> {
        let look_up = || self.or_warn(self.proven.denomination(id), &format!("token {id}"));
        self.tokens.borrow_mut().entry(id).or_insert_with(look_up).clone()
    }

    /// Returns the record that an operation refers to by id.
    fn item(&self, table: Table, id: [u8; 16]) -> Option<Record> {
        self.or_warn(self.proven.record(table, RowKey::item(id)), table.name()).flatten()
    }

    /// Returns a hold, if it is proven.
    pub fn hold(&self, id: PendingId) -> Option<PendingRecord> {
        match self.item(Table::PendingPayments, id.0)? {
            Record::Pending(hold) => Some(*hold),
            _ => None,
        }
    }

    /// Describes a hold, and returns its token if it is proven.
    fn pending(&self, id: PendingId) -> (String, Option<TokenId>) {
        let Some(of) = self.hold(id) else { return (format!("hold {id}"), None) };
        let (from, to) = (self.wallet_short(of.from), self.wallet_short(of.to));
        let linked = match of.members.len() {
            0 => String::new(),
            count => format!(", with {count} linked to it"),
        };
        let mut money = self.money(of.token, of.amount);
        if of.remaining() > Amount::ZERO && of.captured > Amount::ZERO {
            money = format!("now {} left of {money}", self.money(of.token, of.remaining()));
        }
        (format!("hold {id} ({money} from {from} to {to}{linked})"), Some(of.token))
    }

    fn part_of_hold(&self, id: PendingId, amount: Option<Amount>) -> String {
        match (amount, self.pending(id)) {
            (None, (hold, _)) => hold,
            (Some(amount), (hold, None)) => format!("{} of {hold}", smallest_units(amount)),
            (Some(amount), (hold, Some(token))) => {
                format!("{} of {hold}", self.money(token, amount))
            }
        }
    }

    fn member(&self, number: u16) -> String {
        let label = format!("member {number}");
        let name = or_warn(self.proven.member_name(number), &label);
        name.map_or_else(|| label.clone(), |name| format!("{label} ({name})"))
    }

    fn table(&self, id: RelationId) -> String {
        let label = format!("table {id}");
        match or_warn(self.proven.record(Table::Relations, RowKey::relation(id)), &label).flatten()
        {
            Some(Record::Relation(of)) => format!("{label} ({:?}.{:?})", of.schema, of.name),
            _ => label,
        }
    }

    /// Describes what the transactions in the evidence for a reversal paid. The ledger verifies the
    /// evidence, so a false one only makes the transaction fail.
    fn evidence(&self, evidence: &[ReversalEvidence]) -> String {
        let payment = |(number, it): (u32, &kanjo_types::journal::Posting)| {
            let (from, to) = (it.from.party()?, it.to.party().filter(|_| it.is_reversible())?);
            let (from, to) = (self.wallet_short(from), self.wallet_short(to));
            Some(format!("{from} paid {} to {to} (-{number})", self.money(it.token, it.amount)))
        };
        let describe = |of: &ReversalEvidence| {
            let payments: Vec<String> = of.postings().into_iter().filter_map(payment).collect();
            format!("; in block {}, {}", of.header.height, payments.join(", "))
        };
        evidence.iter().map(describe).collect()
    }

    fn bundle(&self, id: BundleId) -> String {
        match self.item(Table::Bundles, id.0) {
            Some(Record::Bundle(of)) => {
                format!("bundle {id}: {}", bundle_text(&of.legs, &of.conditions, self))
            }
            _ => format!("bundle {id}"),
        }
    }

    fn action(&self, id: ActionId) -> String {
        match self.item(Table::Actions, id.0) {
            Some(Record::Action(of)) => format!("action {id}: {}", action_text(&of.action, self)),
            _ => format!("action {id}"),
        }
    }

    /// Formats an amount in the token of a netting.
    fn netting_money(&self, id: NettingId, amount: Amount) -> String {
        match self.item(Table::Nettings, id.0) {
            Some(Record::Netting(of)) => self.money(of.token, amount),
            _ => smallest_units(amount),
        }
    }

    /// Returns a token's symbol, or its number if the token is unknown.
    pub fn symbol(&self, id: TokenId) -> String {
        self.token(id).map_or_else(|| format!("token {id}"), |token| token.symbol)
    }

    /// Returns the symbols of several tokens, separated by commas.
    #[must_use]
    pub fn symbols(&self, tokens: &[TokenId]) -> String {
        tokens.iter().map(|token| self.symbol(*token)).collect::<Vec<_>>().join(", ")
    }

    /// Formats an amount in tokens with the symbol, or in smallest units if the token is
    /// unknown.
    pub fn money(&self, token: TokenId, amount: Amount) -> String {
        self.token(token).map_or_else(
            || format!("{} of token {token}", smallest_units(amount)),
            |view| format!("{} {}", group_digits(&amount.to_decimal(view.decimals)), view.symbol),
        )
    }
}

fn or_warn<T>(result: CliResult<T>, what: &str) -> Option<T> {
    result.map_err(|error| note(&format!("warning: cannot verify {what}: {}", error.message))).ok()
}

fn smallest_units(amount: Amount) -> String {
    let units = if amount.0 == 1 { "smallest unit" } else { "smallest units" };
    format!("{} {units}", group_digits(&amount.to_string()))
}

/// Prints a transaction's author, expiry and first `shown_max` operations.
pub fn describe(body: &TransactionBody, labels: &Labels<'_>, shown_max: usize) {
    say!("  author    {}", labels.user(body.author));
    say!("  until     {}", utc(body.valid_until_ms));
    for operation in body.operations.iter().take(shown_max) {
        say!("  does      {}", operation_text(operation, labels));
    }
    match body.operations.len().saturating_sub(shown_max) {
        0 => {}
        more => say!("            … and {more} more operations"),
    }
}

fn keys(access: &Access) -> String {
    match access {
        Access::Single(key) => format!("the key {key}"),
        Access::Shared { threshold, keys } => {
            let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
            format!("{threshold} of {} keys: {}", keys.len(), keys.join(", "))
        }
    }
}

fn reference_suffix(reference: &str) -> String {
    if reference.is_empty() { String::new() } else { format!(", \"{reference}\"") }
}

/// Formats a reason as its code, followed by its reference if it has one.
pub fn reason_text(reason: &kanjo_types::money::Reason) -> String {
    format!("{}{}", reason.code, reference_suffix(&reason.reference))
}

/// Describes one operation in a sentence.
#[expect(clippy::too_many_lines, reason = "one exhaustive match over all operations")]
pub fn operation_text(operation: &Operation, labels: &Labels<'_>) -> String {
    let wallet = |id: &WalletId| labels.wallet(*id);
    let user = |id: &UserId| labels.user(*id);
    match operation {
        Operation::CreateUser { access, number } => {
            format!("register user number {number} with {}", keys(access))
        }
        Operation::CreateWallet { owner, number } => {
            format!("open wallet number {number} of {}", user(owner))
        }
        Operation::CreateToken(CreateToken {
            symbol, decimals, issuer, policy, grants, ..
        }) => format!(
            "create token {symbol}, {decimals} decimals, issued by {}; policy: {}{}",
            user(issuer),
            policy_text(policy, Some((*decimals, symbol)), labels),
            grants
                .iter()
                .map(|grant| format!("; {}", grant_text(grant, labels)))
                .collect::<String>()
        ),
        Operation::Issue { token, to, amount } => {
            format!("issue {} to {}", labels.money(*token, *amount), wallet(to))
        }
        Operation::Redeem { token, from, amount } => {
            format!("redeem {} from {}", labels.money(*token, *amount), wallet(from))
        }
        Operation::Transfer { token, from, to, amount, reference } => {
            let money = labels.money(*token, *amount);
            format!(
                "pay {money} from {} to {}{}",
                wallet(from),
                wallet(to),
                reference_suffix(reference)
            )
        }
        Operation::RotateKeys { user: id, access } => {
            format!("replace the keys of {} with {}", user(id), keys(access))
        }
        Operation::RevokeAuthority { user: id } => {
            format!("revoke all standing authority that {} has given", user(id))
        }
        Operation::Parties { users } => {
            let names: Vec<String> = users.iter().map(|id| labels.user(*id)).collect();
            format!("together with {}", names.join(", "))
        }
        Operation::Require { condition } => {
            format!("only if {}", condition_text(condition, labels))
        }
        Operation::Label { target, external_id, category, metadata } => {
            let target = match target {
                LabelTarget::User(id) => format!("user {}", user(id)),
                LabelTarget::Wallet(id) => format!("wallet {}", wallet(id)),
                LabelTarget::Operation(index) => format!("operation {}", u64::from(*index) + 1),
            };
            format!(
                "label {target}: {}",
                label_text(external_id.as_ref(), category.as_ref(), metadata)
            )
        }
        Operation::CloseWallet { wallet: id } => format!("close wallet {}", wallet(id)),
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
        }) => {
            let agent = agent.map_or_else(String::new, |id| format!(", agent {}", labels.user(id)));
            let linked = if *linked { ", linked to the previous one" } else { "" };
            let tolerance = match tolerance.0 {
                0 => String::new(),
                _ => {
                    format!(", and let up to {} more be captured", labels.money(*token, *tolerance))
                }
            };
            format!(
                "hold {} from {} for {} until {}{tolerance}{agent}{linked}{}",
                labels.money(*token, *amount),
                wallet(from),
                wallet(to),
                utc(*expires_ms),
                reference_suffix(reference)
            )
        }
        Operation::Post { pending, amount, keep_rest } => {
            let rest = if *keep_rest { ", and keep the rest on hold" } else { "" };
            format!("capture {}{rest}", labels.part_of_hold(*pending, *amount))
        }
        Operation::IncreaseHold { pending, token, amount } => {
            format!("add {} to {}", labels.money(*token, *amount), labels.pending(*pending).0)
        }
        Operation::DecreaseHold { pending, amount } => {
            format!("release {}", labels.part_of_hold(*pending, Some(*amount)))
        }
        Operation::ExtendHold { pending, expires_ms } => {
            format!("extend {} until {}", labels.pending(*pending).0, utc(*expires_ms))
        }
        Operation::Split(Split { token, from, amount, parts, reference }) => {
            let total = amount.map_or_else(
                || format!("ALL the {}", labels.symbol(*token)),
                |it| labels.money(*token, it),
            );
            let part = |part: &SplitPart| {
                let portion = match part.portion {
                    Portion::Amount(amount) => labels.money(*token, amount),
                    Portion::Share { numerator, denominator } => {
                        format!("{numerator}/{denominator}")
                    }
                    Portion::Remainder => "the remainder".to_owned(),
                };
                format!("{portion} to {}", wallet(&part.to))
            };
            let parts: Vec<String> = parts.iter().map(part).collect();
            format!(
                "pay {total} from {}: {}{}",
                wallet(from),
                parts.join(", "),
                reference_suffix(reference)
            )
        }
        Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference }) => {
            format!(
                "request {} to {} until {}{}",
                labels.money(*token, *amount),
                wallet(to),
                utc(*expires_ms),
                reference_suffix(reference)
            )
        }
        Operation::PayRequest(PayRequest { request, token, from, to, amount }) => format!(
            "pay {} from {} to {} for request {request}",
            labels.money(*token, *amount),
            wallet(from),
            wallet(to)
        ),
        Operation::CancelRequest { request } => format!("cancel payment request {request}"),
        Operation::ExpireRequest { request } => format!("end expired payment request {request}"),
        Operation::Void { pending } => format!("release {}", labels.pending(*pending).0),
        Operation::ProposeBundle { parties, conditions, legs, expires_ms } => {
            let names: Vec<String> = parties.iter().map(|id| labels.user(*id)).collect();
            let bundle = bundle_text(legs, conditions, labels);
            format!("propose to {} until {}: {bundle}", names.join(", "), utc(*expires_ms))
        }
        Operation::AgreeBundle { bundle } => format!("agree to {}", labels.bundle(*bundle)),
        Operation::DeclineBundle { bundle } => format!("decline {}", labels.bundle(*bundle)),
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
        }) => {
            format!(
                "pay {} from {} to {} {} from {}{}, {}{}",
                labels.money(*token, *amount),
                wallet(from),
                wallet(to),
                every.as_ref().map_or_else(|| "once".to_owned(), recurrence_text),
                utc(*first_ms),
                times.map_or_else(String::new, |times| format!(", {times} times")),
                insufficient_funds_text(*on_insufficient_funds),
                reference_suffix(reference)
            )
        }
        Operation::Refund(Refund { payment, token, from, to, amount, reference, .. }) => {
            let (money, reference) = (labels.money(*token, *amount), reference_suffix(reference));
            format!(
                "refund {money} of payment {payment} from {} to {}{reference}",
                wallet(from),
                wallet(to)
            )
        }
        Operation::CancelSchedule { schedule } => format!("cancel scheduled payment {schedule}"),
        &Operation::PayInterest(PayInterest {
            token,
            wallet,
            side,
            counterparty,
            terms,
            amount,
            ..
        }) => banking::interest_text(wallet, side, counterparty, terms, token, amount, labels),
        Operation::OpenBooks { token, time_zone, default_category } => format!(
            "open the books of {} in the time zone {time_zone:?}, with the default category \
             {default_category:?}",
            labels.symbol(*token)
        ),
        Operation::DefineCategory { token, category, normal_side } => {
            let (symbol, side) = (labels.symbol(*token), normal_side.name());
            format!("define the category {category:?} of {symbol}, with the normal side {side}")
        }
        Operation::Classify { token, wallet: id, category, since } => format!(
            "classify {} in {} as {category:?} from {}; in a debit category it can pay without funds",
            wallet(id),
            labels.symbol(*token),
            since.map_or_else(|| "today".to_owned(), |date| date.to_string())
        ),
        Operation::ValueDate { date } => format!("give what follows the value date {date}"),
        Operation::ImportEntries { token, wallet, entries, .. } => {
            banking::import_text(*wallet, *token, entries, labels)
        }
        Operation::SetInterbankTerms { token, other, terms } => {
            banking::terms_text(*token, *other, terms, labels)
        }
        Operation::SetBank { wallet: id, tokens } if tokens.is_empty() => {
            format!("withdraw the bank that wallet {} has named", wallet(id))
        }
        Operation::SetBank { wallet: id, tokens } => {
            format!(
                "have wallet {} paid in {}, also by other banks",
                wallet(id),
                labels.symbols(tokens)
            )
        }
        Operation::PrefundInterbank { token, other, amount } => format!(
            "keep settlement money worth {} on hold for the bank of {}, which can draw on it",
            labels.money(*token, *amount),
            labels.symbol(*other)
        ),
        Operation::Locate { wallet, ledger } => {
            format!("find {} on {}", labels.wallet(*wallet), labels.zone(*ledger))
        }
        Operation::OpenChannel { token, ledger, daily_limit } => format!(
            "let {} cross to and from {}, which may bring in up to {} a day",
            labels.symbol(*token),
            labels.zone(*ledger),
            labels.money(*token, *daily_limit)
        ),
        Operation::JoinToken { ledger, token, symbol, decimals, daily_limit, .. } => format!(
            "add token {token} of {} as {symbol}, under the rules and the officers that it has \
             there; it may bring in up to {} {symbol} a day",
            labels.zone(*ledger),
            daily_limit.to_decimal(*decimals)
        ),
        Operation::ShareUser { token, user } => {
            format!(
                "let {} sign on every ledger that has {}",
                labels.user(*user),
                labels.symbol(*token)
            )
        }
        Operation::SendPackets { height } => {
            format!("send the messages of block {height} to other ledgers")
        }
        Operation::Carry { step, .. } => match &**step {
            CarryStep::Begin(origin) => format!("begin to carry the ledger {}", origin.chain),
            CarryStep::Transaction(it) => carried_text(it, labels),
            CarryStep::Rows { relation, rows } => {
                format!("carry {} rows of table {} from the earlier ledger", rows.len(), relation.0)
            }
            CarryStep::Balances(all) => {
                format!("compare {} balances with those of the earlier ledger", all.len())
            }
            CarryStep::Finish => "finish carrying the earlier ledger, and open this one".to_owned(),
        },
        Operation::NetInterbank { token, settlement_token } => format!(
            "net what the bank of {} and its counterparties owe each other, in {}",
            labels.symbol(*token),
            labels.symbol(*settlement_token)
        ),
        Operation::ConfirmSettlement { token, other, settled } => format!(
            "confirm that the bank of {} has settled {} in all, and owes that no more",
            labels.symbol(*other),
            labels.money(*token, *settled)
        ),
        Operation::SetAttribute { user, name, .. } => {
            format!("commit to attribute {name} of {}", labels.user(*user))
        }
        Operation::EraseAttribute { user, name } => {
            format!("declare attribute {name} of {} erased", labels.user(*user))
        }
        Operation::SetGuardians { grant, delay_ms } => guardians_text(grant, *delay_ms, labels),
        Operation::Action { request, evidence, .. } => {
            let (action, reason) =
                (action_text(&request.action, labels), reason_text(&request.reason));
            format!("propose: {action} ({reason}){}", labels.evidence(evidence))
        }
        Operation::ApproveAction { action, evidence, .. } => {
            format!("approve {}{}", labels.action(*action), labels.evidence(evidence))
        }
        Operation::RejectAction { action } => format!("reject {}", labels.action(*action)),
        Operation::FinishAction { action } => format!("execute {}", labels.action(*action)),
        Operation::SettleClaim { claim } => format!("settle claim {claim}"),
        Operation::ExpirePending { pending } => {
            format!("release expired hold {pending}")
        }
        Operation::RunSchedule { schedule, .. } => format!("make scheduled payment {schedule}"),
        Operation::CancelSchedules { payer } => {
            format!("cancel all scheduled payments of {}", labels.user(*payer))
        }
        Operation::SetQuota { user, resource, limit } => {
            let limit = limit
                .map_or_else(|| "the default".to_owned(), |limit| group_digits(&limit.to_string()));
            format!("set the quota of {} for {} to {limit}", labels.user(*user), resource.name())
        }
        Operation::SuspendUser { user, reason } => {
            format!("suspend {} ({})", labels.user(*user), reason_text(reason))
        }
        Operation::ResumeUser { user, reason } => {
            format!("resume {} ({})", labels.user(*user), reason_text(reason))
        }
        Operation::PurgeRelation { relation, .. } => {
            format!("clean up table {relation} after a drop or a lease")
        }
        Operation::ChangeMembership { change } => {
            format!("cluster: {}", change_text(change, labels))
        }
        Operation::ApplyNotice { notice, .. } => format!("cluster: {}", notice_text(notice)),
        Operation::Define { relation, change, .. } => define_text(*relation, change),
        Operation::Write { relation, changes, .. } => write_text(*relation, changes, labels),
        Operation::RequireUnchanged { relation, height, .. } => {
            format!(
                "only if the rows read from table {relation} are unchanged since height {height}"
            )
        }
        Operation::Stage { step } => staging_text(step, labels),
        Operation::CreateNetting { token, members, .. } => {
            let names: Vec<String> = members.iter().map(|one| labels.user(one.user)).collect();
            format!("create a netting for {} in {}", names.join(", "), labels.symbol(*token))
        }
        Operation::PayIntoNetting { netting, member, from, amount } => {
            let (amount, from) = (labels.netting_money(*netting, *amount), labels.wallet(*from));
            format!("pay {amount} from {from} to member {member} of netting {netting}")
        }
        Operation::PayOutOfNetting { netting, member, to, amount, .. } => {
            let (amount, to) = (labels.netting_money(*netting, *amount), labels.wallet(*to));
            format!("pay {amount} of member {member} of netting {netting} to {to}")
        }
        Operation::OpenNettingRound { netting, .. } => format!("open a round of netting {netting}"),
        Operation::PostToNetting { netting, member, round, .. } => {
            format!("post a message for member {member} in round {round} of netting {netting}")
        }
        Operation::SettleNetting { netting, .. } => format!("settle a round of netting {netting}"),
        Operation::WindDownNetting { netting } => format!("wind down netting {netting} for good"),
        Operation::CloseNettingAccount { netting, member, amount, .. } => {
            let amount = labels.netting_money(*netting, *amount);
            format!("close the account of member {member} of netting {netting}, paying it {amount}")
        }
        Operation::NetPayments { token, schedules } => {
            format!("net {} queued payments in {}", schedules.len(), labels.symbol(*token))
        }
        Operation::LimitNetting { token, from, to, max_amount } => {
            let from = labels.wallet(*from);
            let to = to.map_or_else(|| "all others".to_owned(), |to| labels.wallet(to));
            match max_amount {
                Some(max_amount) => {
                    let max_amount = labels.money(*token, *max_amount);
                    format!("limit net payments from {from} to {to} to {max_amount} in nettings")
                }
                None => format!("remove the limit on net payments from {from} to {to}"),
            }
        }
        Operation::Contract { operation } => contracts::contract_text(operation, labels),
        Operation::Bridge { operation } => contracts::bridge_text(operation, labels),
        Operation::RegisterZone { name, peer, trust, slots } => format!(
            "register ledger {peer} as zone {name:?} with {} slots; {}",
            slots.unwrap_or(SLOTS_MAX),
            zones::trust_text(trust)
        ),
        Operation::ReviveZone { client, trust } => {
            format!("revive {}; {}", labels.zone(*client), zones::trust_text(trust))
        }
        Operation::RelayPackets { client, evidence } => {
            let content = codec::from_bytes(evidence).map(|PacketEvidence { proof, .. }| {
                let rows: usize = proof.ranges.iter().map(|range| range.rows.len()).sum();
                format!("block {} with {rows} packets and receipts", proof.at.header.height)
            });
            format!(
                "relay {} from {}",
                content.as_deref().unwrap_or("malformed evidence"),
                labels.zone(*client)
            )
        }
        Operation::ReportMisbehaviour { client, evidence } => {
            let content = codec::from_bytes(evidence).map(|Misbehaviour { first, .. }| {
                format!("two headers of height {}", first.header.height)
            });
            format!(
                "freeze {} for {}",
                labels.zone(*client),
                content.as_deref().unwrap_or("malformed evidence")
            )
        }
        Operation::Zone { operation } => zones::money_text(operation, labels),
    }
}

/// Describes a schema change to a user-defined table or view.
fn carried_text(carried: &CarriedTransaction, labels: &Labels<'_>) -> String {
    const SHOWN_MAX: usize = 8;
    let what = carried.original.map_or("its end".to_owned(), |id| format!("the transaction {id}"));
    let mut text = format!("carry {what} of {} from the earlier ledger", utc(carried.time_ms));
    let account = |it: Account| it.wallet().map_or(it.name().to_owned(), |id| labels.wallet(id));
    for it in carried.postings.iter().take(SHOWN_MAX) {
        let (money, from, to) =
            (labels.money(it.token, it.amount), account(it.from), account(it.to));
        text += &format!("; {} of {money} from {from} to {to}", it.kind.name());
    }
    if let more @ 1.. = carried.postings.len().saturating_sub(SHOWN_MAX) {
        text += &format!("; and {more} more");
    }
    text
}

fn define_text(relation: Option<RelationId>, change: &RelationChange) -> String {
    let relation = relation.map_or(String::new(), |number| format!(" {number}"));
    let what = match change {
        RelationChange::Create { schema, name, kind } => {
            return format!("create {} {schema:?}.{name:?}", kind.label());
        }
        RelationChange::Redefine { kind } => {
            format!("redefine as {}", serde_json::to_string(kind).unwrap_or_default())
        }
        RelationChange::SetComment { comment } => {
            format!("set the comment to {:?}", comment.as_deref().unwrap_or(""))
        }
        RelationChange::SetGrants { grants } => format!("set {} grants", grants.len()),
        RelationChange::Rename { schema, name } => format!("rename to {schema:?}.{name:?}"),
        RelationChange::SetOwner { owner } => format!("transfer ownership to user {owner}"),
        RelationChange::Drop => "drop".to_owned(),
    };
    format!("table or view{relation}: {what}")
}

/// Describes a step of a change under a lease.
fn staging_text(step: &StagingStep, labels: &Labels<'_>) -> String {
    match step {
        StagingStep::Begin { relations } => {
            format!("lease relations {}", serde_json::to_string(relations).unwrap_or_default())
        }
        StagingStep::Write { lease, relation, changes } => {
            format!("stage under lease {lease} in {}", write_text(*relation, changes, labels))
        }
        StagingStep::Validate { lease, .. } => format!("validate rows of lease {lease}"),
        StagingStep::Publish { lease, .. } => {
            format!("publish all changes staged under lease {lease}")
        }
        StagingStep::Abort { lease, .. } => format!("abort lease {lease}"),
    }
}

/// Lists row changes, with the values as they are signed.
fn write_text(relation: RelationId, changes: &[RowChange], labels: &Labels<'_>) -> String {
    let json = |values| serde_json::to_string(values).unwrap_or_default();
    let changes = changes.iter().map(|change| match change {
        RowChange::Insert { values } => format!("insert {}", json(values)),
        RowChange::Update { key, values, .. } => {
            format!("update row {} to {}", key.0, json(values))
        }
        RowChange::Delete { key, .. } => format!("delete row {}", key.0),
    });
    format!("{}: {}", labels.table(relation), changes.collect::<Vec<_>>().join("; "))
}

/// Describes a membership change.
fn change_text(change: &MembershipChange, labels: &Labels<'_>) -> String {
    let why = |reason: &str| match reason {
        "" => String::new(),
        reason => format!(", because: {reason}"),
    };
    match change {
        MembershipChange::Admit { certificate } => {
            let NodeCertificate { name, kind, vote_key, transport_key, address, api, attestor } =
                &**certificate;
            let kind = match kind {
                MemberKind::Executor => "executor",
                MemberKind::Witness => "witness",
            };
            let (vote_key, transport_key) = (hex::encode(vote_key), hex::encode(transport_key));
            format!(
                "admit {kind} {name} at {address}, API {api}, vote key {vote_key}, link key \
                 {transport_key}, {}",
                attestor_text(attestor.as_ref())
            )
        }
        MembershipChange::Remove { member, reason } => {
            format!("permanently remove {}{}", labels.member(*member), why(reason))
        }
        MembershipChange::Readmit { member, reason } => {
            format!("readmit quarantined {}{}", labels.member(*member), why(reason))
        }
        MembershipChange::Allow { measurement } => {
            format!("allow binary {} ({})", measurement.binary_hash, measurement.note)
        }
        MembershipChange::Disallow { binary_hash } => format!("disallow binary {binary_hash}"),
        MembershipChange::SetFloor { floor: Some(floor), reason } => {
            format!("set the quorum floor to {floor}{}", why(reason))
        }
        MembershipChange::SetFloor { floor: None, reason } => {
            format!("restore the quorum floor of the genesis{}", why(reason))
        }
        MembershipChange::BeginUpgrade { lock } => {
            format!("let {:?} lock the upgrade to binary {}", lock.holder, lock.binary_hash)
        }
        MembershipChange::EndUpgrade { lock } => {
            format!("unlock the upgrade to binary {} by {:?}", lock.binary_hash, lock.holder)
        }
        MembershipChange::ActivateProtocol { version } => {
            format!("permanently activate protocol version {version}")
        }
    }
}

/// Describes an attestor in full, so that signers see everything they approve.
fn attestor_text(attestor: Option<&Attestor>) -> String {
    match attestor {
        None => "no attestor".to_owned(),
        Some(Attestor::Software { key }) => format!("software attestor {}", hex::encode(key)),
        Some(Attestor::Tpm2 { key, registers }) => {
            let register = |one: &Register| format!("{}={}", one.number, one.value);
            let registers: Vec<String> = registers.iter().map(register).collect();
            format!("tpm2 attestor {}, registers {}", hex::encode(key), registers.join(" "))
        }
    }
}

/// Describes a membership notice signed by members.
fn notice_text(notice: &Notice) -> String {
    match notice {
        Notice::Leave { member } => format!("member {member} leaves"),
        Notice::Rejoin { member } => format!("member {member} votes again"),
        Notice::Support { member, protocol } => {
            format!("member {member} supports protocol versions up to {protocol}")
        }
        Notice::Eject { members } => {
            let members: Vec<String> = members.iter().map(u16::to_string).collect();
            format!("members {} are ejected: they could not be reached", members.join(", "))
        }
        Notice::Quarantine { height, vote, .. } => {
            format!(
                "member {} is quarantined: it cast a conflicting vote at height {height}",
                vote.voter
            )
        }
        Notice::Recover { keep, admit, reason, .. } => {
            let new: Vec<&str> = admit.iter().map(|it| it.name.as_str()).collect();
            format!("disaster recovery from members {keep:?}, with new voters {new:?}: {reason:?}")
        }
    }
}

/// Describes a precondition.
pub fn condition_text(condition: &Condition, labels: &Labels<'_>) -> String {
    match condition {
        Condition::BalanceAtLeast { wallet, token, amount } => {
            format!("{} holds at least {}", labels.wallet(*wallet), labels.money(*token, *amount))
        }
        Condition::BalanceAtMost { wallet, token, amount } => {
            format!("{} holds at most {}", labels.wallet(*wallet), labels.money(*token, *amount))
        }
        Condition::StateIs { wallet, token, state } => {
            let (wallet, symbol) = (labels.wallet(*wallet), labels.symbol(*token));
            format!("the {symbol} state of {wallet} is {}", short(state))
        }
        Condition::Approved { wallet, token } => {
            format!("{} is approved for {}", labels.wallet(*wallet), labels.symbol(*token))
        }
        Condition::NotBefore { time_ms } => format!("it is not before {}", utc(*time_ms)),
        Condition::NotAfter { time_ms } => format!("it is not after {}", utc(*time_ms)),
        Condition::RowIs { relation, key, hash } => {
            format!("row {} of table {relation} is {}", short(&key.0), short(hash))
        }
        Condition::RelationIs { relation, hash } => {
            format!("table or view {relation} is {}", short(hash))
        }
        Condition::FeeAtMost { wallet, token, amount, max_fee } => {
            let [amount, max_fee] = [amount, max_fee].map(|units| labels.money(*token, *units));
            format!("the fee for {amount} from {} is at most {max_fee}", labels.wallet(*wallet))
        }
        Condition::UserIs { user, version } => {
            format!("the keys of {} are at version {version}", labels.user(*user))
        }
        Condition::Unchanged { table, from, to, height } => {
            let (table, from, to) = (table.name(), short(&from.0), short(&to.0));
            format!("the {table} from {from} to {to} are unchanged since block {height}")
        }
        Condition::PolicyIs { token, digest } => {
            format!("the policy of {} is still {}", labels.symbol(*token), short(digest))
        }
    }
}

fn bundle_text(legs: &[Leg], conditions: &[Condition], labels: &Labels<'_>) -> String {
    let legs = legs.iter().map(|leg| leg_text(leg, labels));
    let conditions =
        conditions.iter().map(|one| format!("only if {}", condition_text(one, labels)));
    legs.chain(conditions).collect::<Vec<_>>().join("; ")
}

/// Describes one payment of a bundle.
pub fn leg_text(leg: &Leg, labels: &Labels<'_>) -> String {
    format!(
        "{} pays {} to {}{}",
        labels.wallet_short(leg.from),
        labels.money(leg.token, leg.amount),
        labels.wallet_short(leg.to),
        reference_suffix(&leg.reference)
    )
}

/// Describes a schedule's recurrence.
pub fn recurrence_text(every: &Recurrence) -> String {
    let counted = |count: &u16, unit| match count {
        1 => format!("every {unit}"),
        _ => format!("every {count} {unit}s"),
    };
    match every {
        Recurrence::Milliseconds(ms) => format!("every {}", duration(*ms)),
        Recurrence::Months(months) => counted(months, "month"),
        Recurrence::Local { unit, count, time_zone } => {
            let unit = if *unit == CalendarUnit::Days { "day" } else { "month" };
            format!("{} in time zone {}", counted(count, unit), time_zone.escape_debug())
        }
    }
}

/// Describes what happens when a scheduled payment cannot be made.
pub fn insufficient_funds_text(on_insufficient_funds: OnInsufficientFunds) -> String {
    match on_insufficient_funds {
        OnInsufficientFunds::Skip => "skipped when it can't be paid".to_owned(),
        OnInsufficientFunds::Stop => "stopped when it can't be paid".to_owned(),
        OnInsufficientFunds::Wait { priority } => {
            format!("queued for netting when it can't be paid, with priority {priority}")
        }
        OnInsufficientFunds::Retry { after_ms, times } => {
            format!("retried {times} times, {} apart, when it can't be paid", duration(after_ms))
        }
    }
}

/// Describes the direction of the payments that a freeze blocks.
pub fn direction_text(direction: Direction) -> &'static str {
    match direction {
        Direction::Incoming => "incoming",
        Direction::Outgoing => "outgoing",
        Direction::Both => "incoming and outgoing",
    }
}

/// Describes the target of a freeze.
pub fn target_text(target: FreezeTarget, labels: &Labels<'_>) -> String {
    match target {
        FreezeTarget::Wallet(id) => format!("wallet {}", labels.wallet_short(id)),
        FreezeTarget::User(id) => format!("all wallets of {}", labels.user_short(id)),
        FreezeTarget::Token => "the whole token".to_owned(),
    }
}

/// Describes a role and its holders.
pub fn grant_text(grant: &Grant, labels: &Labels<'_>) -> String {
    let holders = holders_text(&grant.holders, grant.threshold, labels);
    format!("{} {holders}", grant.role.name())
}

fn guardians_text(grant: &Grant, delay_ms: u64, labels: &Labels<'_>) -> String {
    if grant.holders.is_empty() {
        return "remove the guardians".to_owned();
    }
    format!("appoint {}, with a delay of {}", grant_text(grant, labels), duration(delay_ms))
}

/// Lists a role's holders, with the approval threshold if there are several.
pub fn holders_text(holders: &[UserId], threshold: u8, labels: &Labels<'_>) -> String {
    let names: Vec<String> = holders.iter().map(|id| labels.user_short(*id)).collect();
    match names.len() {
        1 => names.concat(),
        count => format!("{threshold} of {count}: {}", names.join(", ")),
    }
}

fn parts_text(token: TokenId, parts: &[PaymentPart], labels: &Labels<'_>) -> String {
    let text = |PaymentPart { payment, amount }: &PaymentPart| match amount {
        Some(amount) => format!("{} of payment {payment}", labels.money(token, *amount)),
        None => format!("payment {payment}"),
    };
    parts.iter().map(text).collect::<Vec<_>>().join(", ")
}

fn clawback_text(
    date: Option<kanjo_types::Date>,
    overdraw: &[WalletId],
    labels: &Labels<'_>,
) -> String {
    let overdrawn = overdraw.iter().map(|it| format!(", overdrawing {}", labels.wallet_short(*it)));
    date.map(|date| format!(", with the value date {date}")).into_iter().chain(overdrawn).collect()
}

/// Describes an administrative action.
pub fn action_text(action: &AdminAction, labels: &Labels<'_>) -> String {
    match action {
        AdminAction::Issue { token, to, amount } => {
            format!("issue {} to {}", labels.money(*token, *amount), labels.wallet_short(*to))
        }
        AdminAction::Redeem { token, from, amount } => {
            format!("redeem {} from {}", labels.money(*token, *amount), labels.wallet_short(*from))
        }
        AdminAction::Freeze { token, target, direction, until_ms } => format!(
            "freeze {} in {}, {} payments{}",
            target_text(*target, labels),
            labels.symbol(*token),
            direction_text(*direction),
            until_ms.map_or_else(String::new, |until| format!(", until {}", utc(until)))
        ),
        AdminAction::Unfreeze { token, target, freeze } => {
            let (target, symbol) = (target_text(*target, labels), labels.symbol(*token));
            format!("unfreeze {target} in {symbol}, only the freeze {freeze}")
        }
        AdminAction::SetTerms { token, wallet, approved, class, credit, floor } => format!(
            "terms of {}: {}class {class}, credit {}, floor {}",
            labels.wallet_short(*wallet),
            if *approved { "approved, " } else { "" },
            labels.money(*token, *credit),
            labels.money(*token, *floor)
        ),
        AdminAction::Reverse { token, payments, trail, value_date, overdraw } => {
            let followed = match trail.as_slice() {
                [] => String::new(),
                trail => format!(", followed through {}", parts_text(*token, trail, labels)),
            };
            let (parts, symbol) = (parts_text(*token, payments, labels), labels.symbol(*token));
            let terms = clawback_text(*value_date, overdraw, labels);
            format!("reverse {parts} in {symbol}{followed}{terms}")
        }
        AdminAction::Reinstate { token, payments, value_date, overdraw } => {
            let (parts, symbol) = (parts_text(*token, payments, labels), labels.symbol(*token));
            format!("reinstate {parts} in {symbol}{}", clawback_text(*value_date, overdraw, labels))
        }
        AdminAction::CancelClaim { token, claim } => {
            format!("cancel claim {claim} in {}", labels.symbol(*token))
        }
        AdminAction::ClosePeriod { token, through, trial_balance, .. } => format!(
            "close the books of {} through {through} for good, with the trial balance {trial_balance}",
            labels.symbol(*token)
        ),
        AdminAction::Book { token, from, to, amount, value_date } => {
            let (from, to) = (labels.wallet_short(*from), labels.wallet_short(*to));
            let date = value_date.map(|date| format!(" with the value date {date}"));
            let money = labels.money(*token, *amount);
            format!("book {money} from {from} to {to}{}", date.unwrap_or_default())
        }
        AdminAction::Seize { token, from, to, amount, loss, value_date } => {
            let (from, to) = (labels.wallet_short(*from), labels.wallet_short(*to));
            let loss = match loss {
                None => String::new(),
                Some(Loss::Payment(id)) => format!(", making good payment {id}"),
                Some(Loss::Claim(id)) => format!(", making good claim {id}"),
            };
            let date = value_date.map(|date| format!(", dated {date}")).unwrap_or_default();
            format!("seize {} from {from} for {to}{loss}{date}", labels.money(*token, *amount))
        }
        AdminAction::SetPolicy { token, policy } => {
            let view = labels.token(*token);
            let scale = view.as_ref().map(|view| (view.decimals, view.symbol.as_str()));
            let words = policy_text(policy, scale, labels);
            format!("set the policy of {}: {words}", labels.symbol(*token))
        }
        AdminAction::SetRole { token, grant } => {
            format!("{}: appoint {}", labels.symbol(*token), grant_text(grant, labels))
        }
        AdminAction::Recover { user, access } => {
            format!("give {} new keys: {}", labels.user_short(*user), keys(access))
        }
        AdminAction::SetGuardians { user, grant, delay_ms } => {
            format!("{}: {}", labels.user_short(*user), guardians_text(grant, *delay_ms, labels))
        }
        AdminAction::Audit { height, header, .. } => {
            format!("block {height} was audited, header {}", short(header))
        }
    }
}
