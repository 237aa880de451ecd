//! The plan of a reversal: the postings that the transactions on the command line stand for.

use super::{Original, ReverseArgs};
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use kanjo_client::Optional as _;
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::money::{ORIGINALS_MAX, REVERSED_PAYMENTS_MAX, ReversalEvidence};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Amount, PaymentId, ResultCode, TokenId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

/// A posting that an action names.
#[derive(Clone, Copy)]
pub(super) struct Step<'e> {
    pub id: PaymentId,
    pub posting: &'e Posting,
    /// The amount, unless the ledger determines it.
    pub amount: Option<Amount>,
}

impl Step<'_> {
    pub(super) fn is_fee(&self) -> bool {
        self.posting.kind == PostingKind::Fee
    }

    fn parties(&self) -> [Option<WalletId>; 2] {
        [self.posting.from.party(), self.posting.to.party()]
    }
}

/// The postings of a reversal, oldest first.
pub(super) struct Plan<'e> {
    pub payments: Vec<Step<'e>>,
    pub trail: Vec<Step<'e>>,
}

impl<'e> Plan<'e> {
    /// Plans the reversal that `args` asks for. `evidence` proves each of its transactions.
    pub(super) fn new(
        session: &Session,
        args: &ReverseArgs,
        token: TokenId,
        amount: Option<Amount>,
        evidence: &'e [ReversalEvidence],
    ) -> CliResult<Self> {
        let mut evidence: Vec<_> = evidence.iter().collect();
        evidence.sort_by_key(|it| (it.record.height, it.record.position));
        let (mut payments, mut trail) = (Vec::new(), Vec::new());
        for evidence in evidence {
            let named = steps_of(session, &args.originals, token, evidence)?;
            let is_whole =
                |it: &Original| it.transaction == evidence.record.id && it.payment.is_none();
            if amount.is_none() && args.originals.iter().any(is_whole) {
                check_one_order(&named)?;
            }
            let mut followed = steps_of(session, &args.follow, token, evidence)?;
            let reversed: BTreeSet<_> = named.iter().map(|it| it.id).collect();
            followed.retain(|it| !reversed.contains(&it.id) && !it.posting.is_interbank());
            payments.extend(named);
            trail.extend(followed);
        }
        if args.reinstate && payments.iter().any(|it| it.posting.other_ledger().is_some()) {
            let message = "a payment between two ledgers cannot be reinstated";
            return Err(CliError::new("not_reversible", message).hint("have its payer pay again"));
        }
        let plan = Self { payments, trail };
        match amount {
            Some(amount) => plan.with_amount(session, args, token, amount),
            None => Ok(plan),
        }
    }

    /// Narrows the plan to one payment, and to those that passed `amount` on from its payee.
    fn with_amount(
        self,
        session: &Session,
        args: &ReverseArgs,
        token: TokenId,
        amount: Amount,
    ) -> CliResult<Self> {
        let wallet =
            |name: &Option<String>| name.as_ref().map(|it| session.book.wallet(it)).transpose();
        let (mut payer, last_payee) = (wallet(&args.to)?, wallet(&args.from)?);
        let later = self.trail.chunk_by(|a, b| a.id.transaction == b.id.transaction);
        let hops: Vec<_> = std::iter::once(self.payments.as_slice()).chain(later).collect();
        let mut plan = Self { payments: Vec::new(), trail: Vec::new() };
        for (index, hop) in hops.iter().enumerate() {
            let onward: Option<BTreeSet<_>> = hops
                .get(index + 1)
                .map(|next| next.iter().map(|it| it.posting.from.party()).collect());
            let fits = |it: &&Step<'_>| {
                let [from, to] = it.parties();
                // A fee is meant only if its id or its receiver is named.
                let is_last =
                    || last_payee.map_or(!it.is_fee() || hop.len() == 1, |it| to == Some(it));
                (payer.is_none() || from == payer)
                    && onward.as_ref().map_or_else(is_last, |payers| payers.contains(&to))
            };
            let steps =
                only_flow(hop.iter().filter(fits), amount, index == 0)?.ok_or_else(|| {
                    let money = Labels::of(session).money(token, amount);
                    let what = format!("{money} did not pass through each of these transactions");
                    CliError::new("reversal_exceeds_payment", what)
                        .hint("each payee must be the next payer; check them: kanjo tx show TX")
                })?;
            payer = steps.first().and_then(|it| it.posting.to.party());
            let list = if index == 0 { &mut plan.payments } else { &mut plan.trail };
            list.extend(spread(session, &steps, amount)?);
        }
        Ok(plan)
    }

    /// Divides the plan into parts that each fit in one action. They are ordered from the last,
    /// which brings the money to where the one before it ends.
    pub(super) fn sections(&self) -> CliResult<Vec<Self>> {
        let steps = self.payments.iter().map(|it| (it, false));
        let (mut sections, mut transactions) = (Vec::<Self>::new(), BTreeSet::new());
        for (step, is_followed) in steps.chain(self.trail.iter().map(|it| (it, true))) {
            transactions.insert(step.id.transaction);
            let has_room = |it: &&mut Self| {
                it.payments.len() + it.trail.len() < REVERSED_PAYMENTS_MAX
                    && transactions.len() <= ORIGINALS_MAX
            };
            let Some(section) = sections.last_mut().filter(has_room) else {
                sections.push(Self { payments: vec![*step], trail: Vec::new() });
                transactions = BTreeSet::from([step.id.transaction]);
                continue;
            };
            // A section that starts within the trail reverses that transaction's payments.
            let is_first = section.trail.is_empty()
                && section
                    .payments
                    .iter()
                    .all(|it| it.amount.is_some() && it.parties() == step.parties());
            if is_followed && !is_first { &mut section.trail } else { &mut section.payments }
                .push(*step);
        }
        if sections.len() > 1 && self.trail.iter().any(|it| it.amount.is_none()) {
            return Err(CliError::usage(
                "the trail is too long for one action: pass --amount, or follow single payments (TX-N)",
            ));
        }
        Ok(sections)
    }
}

/// Returns the postings of one transaction that `named` stands for, in order.
fn steps_of<'e>(
    session: &Session,
    named: &[Original],
    token: TokenId,
    evidence: &'e ReversalEvidence,
) -> CliResult<Vec<Step<'e>>> {
    let (transaction, postings) = (evidence.record.id, evidence.postings());
    let (reversible, mut steps) = (evidence.reversible(token), BTreeMap::new());
    let leaves_bank = |it: &Posting| it.token == token && it.to.other_token().is_some();
    for original in named.iter().filter(|it| it.transaction == transaction) {
        // Only the leg that credits the payee can be reversed, but the id of either leg names it.
        // A bank's evidence shows only its own leg.
        let number = original.payment.map(|id| {
            let before = id.posting.checked_sub(1).and_then(|it| postings.get(&it));
            let is_debit = before.is_some_and(|it| it.from.other_token().is_some())
                || postings.get(&id.posting).is_some_and(|it| it.to.other_token().is_some());
            id.posting.saturating_sub(is_debit.into())
        });
        let is_meant = |posting: u32| number.is_none_or(|it| it == posting);
        let found: Vec<_> = reversible.iter().filter(|(id, _)| is_meant(id.posting)).collect();
        let abroad =
            postings.iter().find(|(at, it)| leaves_bank(it) && is_meant(at.saturating_sub(1)));
        let other_bank = abroad.and_then(|(_, it)| it.to.other_token()).map(|token| {
            let symbol = Labels::of(session).symbol(token);
            format!("that bank's reverser can reverse it, with --token {symbol}")
        });
        let mut meant = postings.iter().filter(|(at, _)| is_meant(**at));
        if let Some(ledger) = meant.find_map(|(_, it)| it.to.ledger().filter(|_| it.token == token))
        {
            let zones = session.client.zones()?;
            let name = zones.iter().find(|it| it.id == ledger).map_or("NAME", |it| &it.name);
            let hint =
                format!("reverse it there, by the payment's id: kanjo --node {name} reverse");
            if original.payment.is_some() || found.is_empty() {
                return Err(
                    CliError::new("not_reversible", "the payee is on another ledger").hint(hint)
                );
            }
            note(&format!("a payment to another ledger stands; {hint}"));
        }
        match (found.is_empty(), other_bank, original.payment) {
            (false, None, _) => {}
            (false, Some(hint), _) => note(&format!("a payment to another bank stands; {hint}")),
            (true, Some(hint), _) => {
                let message = "the payee is a customer of another bank";
                return Err(CliError::new("not_reversible", message).hint(hint));
            }
            (true, None, Some(id)) => {
                let symbol = Labels::of(session).symbol(token);
                let message = format!("{id} is not a payment that was made in {symbol}");
                return Err(CliError::new("unknown_payment", message)
                    .hint(format!("list the payments: kanjo tx show {transaction}")));
            }
            (true, None, None) => return Err(crate::books::failure(ResultCode::NotReversible)),
        }
        steps.extend(
            found.into_iter().map(|&(id, posting)| (id, Step { id, posting, amount: None })),
        );
    }
    Ok(steps.into_values().collect())
}

/// Checks that a transaction has settled at most one order. A relayer batches those of strangers.
fn check_one_order(steps: &[Step<'_>]) -> CliResult {
    let orders = steps.iter().filter(|it| it.posting.kind == PostingKind::Order);
    let ids: Vec<_> = orders.map(|it| it.id).collect();
    if ids.len() > 1 { Err(ambiguous(ids)) } else { Ok(()) }
}

fn ambiguous(mut ids: Vec<PaymentId>) -> CliError {
    ids.sort_unstable();
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    CliError::new("ambiguous_payment", format!("several payments can be meant: {}", ids.join(", ")))
        .hint("pass the id of one instead of the transaction's; see them: kanjo tx show TX")
}

/// Returns the postings between the only two wallets that moved at least `amount`, if there are
/// such. With `is_single`, it must be one posting.
fn only_flow<'a, 'e: 'a>(
    steps: impl Iterator<Item = &'a Step<'e>>,
    amount: Amount,
    is_single: bool,
) -> CliResult<Option<Vec<Step<'e>>>> {
    let mut flows = BTreeMap::<_, Vec<Step<'e>>>::new();
    steps.for_each(|it| flows.entry(it.parties()).or_default().push(*it));
    let sum = |steps: &[Step<'_>]| {
        steps.iter().fold(0, |sum, it| it.posting.amount.0.saturating_add(sum))
    };
    flows.retain(|_, steps| sum(steps) >= amount.0);
    let ids: Vec<_> = flows.values().flatten().map(|it| it.id).collect();
    if flows.len() > 1 || (is_single && ids.len() > 1) {
        return Err(ambiguous(ids));
    }
    Ok(flows.into_values().next())
}

/// Takes `amount` from what is left of the postings, in order. The last gets all of the rest, so
/// that the ledger reports an amount that is too high.
fn spread<'e>(session: &Session, steps: &[Step<'e>], amount: Amount) -> CliResult<Vec<Step<'e>>> {
    let (mut parts, mut rest) = (Vec::new(), amount);
    for (index, step) in steps.iter().enumerate() {
        let mut part = rest;
        if index + 1 < steps.len() && rest > Amount::ZERO {
            let row = session.client.record(Table::Refunds, RowKey::refund(step.id)).optional()?;
            part = rest.min(match row.map(|it| it.record) {
                Some(Record::Refund(returns)) => returns.left(),
                _ => step.posting.amount,
            });
        }
        rest.0 -= part.0;
        parts.extend((part > Amount::ZERO).then_some(Step { amount: Some(part), ..*step }));
    }
    Ok(parts)
}
