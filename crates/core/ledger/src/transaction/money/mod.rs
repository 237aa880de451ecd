//! The movement of money. [`Transaction::move_money`] is the only way to change a balance, held
//! funds or a supply.
//!
//! A rule checks who may order a movement, and names its [`MoveReason`]. Everything that the token
//! demands is checked here, in the order of [`reason::Rules`].
//!
//! # Invariants
//! - The payer and the payee are those of the posting, so a rule cannot debit one wallet and have
//!   another one checked.
//! - Every change has its posting, and a fee's posting directly follows that of its payment.

pub(super) mod balance;
mod banks;
mod carried;
mod checks;
mod contracts;
pub(crate) mod credit;
pub(crate) mod crossing;
mod disclosure;
pub(crate) mod dry_run;
pub(crate) mod interbank;
pub(super) mod limits;
pub(crate) mod privacy;
pub(crate) mod reason;
mod routing;
mod value_date;

use crate::transaction::money::reason::{MoveReason, Rule, Rules};
use crate::transaction::restrictions::Terms;
use crate::transaction::{OperationResult, Transaction};
use crate::work::POSTING;
use kanjo_types::crossing::ChannelRecord;
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{ContractFeePolicy, Fee};
use kanjo_types::{Amount, Date, TokenId, UserId, WalletId};
use std::collections::{BTreeMap, BTreeSet};

/// A fee, and the wallet that the token's policy names as its receiver.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FeeCharge {
    pub amount: Amount,
    pub receiver: Option<WalletId>,
}

/// Someone who moves another's money.
#[derive(Clone, Copy)]
pub(crate) struct Delegate {
    pub user: UserId,
    /// The wallet in whose name it acts, such as that of a spender's address. By default, the
    /// user's wallet number 0.
    pub wallet: Option<WalletId>,
}

/// How a movement relates to the larger payment of which it is a part.
#[derive(Clone, Copy)]
pub(crate) struct Part {
    /// The amount of the whole payment, to which the limit per payment applies.
    pub whole: Amount,
    /// The movement's fee is that for `charged`, less that for `charged_before`.
    pub charged: Amount,
    pub charged_before: Amount,
}

/// A request to move money.
#[derive(Clone)]
pub(crate) struct Movement {
    pub reason: MoveReason,
    /// The accounts and the amount, without the fee.
    pub posting: Posting,
    /// For a hold, the wallet that is to be paid later. It counts as the payee.
    pub beneficiary: Option<WalletId>,
    /// Whether that wallet is on another ledger, whose rules apply to it when it is paid.
    pub is_beneficiary_remote: bool,
    /// The agent or spender who moves the payer's money.
    pub delegate: Option<Delegate>,
    /// For a contract's payment, the sender of the transaction's call.
    pub caller: Option<Delegate>,
    /// The home wallets of the payer and the payee, if one of them is a zone wallet. A zone wallet
    /// has no terms, so the approval and the limits of its home wallet apply.
    pub homes: Option<(WalletId, WalletId)>,
    /// The highest fee to which the payer has agreed.
    pub fee_max: Option<Amount>,
    /// For a payment out of held funds, the fee that is paid out of them too. For a contract's, the
    /// fee that was deducted from its amount.
    pub held_fee: FeeCharge,
    /// Set by [`Transaction::paid_by_contract`].
    pub from_contract: bool,
    /// Whether the rule knows that the payee is a contract, which may not be in the tables yet.
    pub to_contract: bool,
    /// What is on hold for the payee and must fit under its balance limit too.
    pub expected: Amount,
    /// Boxed, because most movements are whole payments.
    pub part: Option<Box<Part>>,
    /// The token in which the payee is paid, if the rule has decided that. By default it is that of
    /// the payee's bank.
    pub payee_token: Option<TokenId>,
    /// Whether the payer may be overdrawn beyond its credit limit, if the policy permits credit.
    /// That creates money, so the rule must have the issuer's approval.
    pub overdraws: bool,
}

/// A payer or payee.
#[derive(Clone, Copy)]
struct Actor {
    wallet: WalletId,
    /// The wallet itself, unless it is a zone wallet.
    home: WalletId,
}

impl Movement {
    pub(crate) fn new(reason: MoveReason, posting: Posting) -> Self {
        Self {
            reason,
            posting,
            beneficiary: None,
            is_beneficiary_remote: false,
            delegate: None,
            caller: None,
            homes: None,
            fee_max: None,
            held_fee: FeeCharge::default(),
            from_contract: false,
            to_contract: false,
            expected: Amount::ZERO,
            part: None,
            payee_token: None,
            overdraws: false,
        }
    }

    /// Asserts what the rule that built this movement must have made sure of.
    fn assert_well_formed(&self) {
        let Posting { from, to, amount, .. } = self.posting;
        assert!(
            self.payee_token.is_none() || self.beneficiary.is_some(),
            "a payment between banks is made as two legs"
        );
        assert!(
            !(from.changes_supply() && to.changes_supply()),
            "a movement issues or redeems, but not both"
        );
        if self.beneficiary.is_some() {
            let payer = guaranteed(from.wallet(), "only a wallet places a hold");
            assert_eq!(to, Account::Reserved(payer), "held funds stay in the payer's wallet");
        }
        if let Some(part) = self.part.as_deref() {
            assert!(amount <= part.whole, "a part is at most the whole payment");
            assert!(part.charged_before <= part.charged, "a payment's charged amount only grows");
        }
    }

    /// Returns the wallets of the payer and the payee.
    fn parties(&self) -> [Option<WalletId>; 2] {
        [self.posting.from.wallet(), self.payee()]
    }

    /// Returns whether it goes to a wallet on another ledger.
    fn pays_other_ledger(&self) -> bool {
        matches!(self.posting.to, Account::Remote { wallet: Some(_), .. })
    }

    /// Returns the payee, if it is a wallet on this ledger.
    fn payee(&self) -> Option<WalletId> {
        self.beneficiary.or(self.posting.to.wallet()).filter(|_| !self.is_beneficiary_remote)
    }

    /// Returns the payer, if it is a wallet and `rule` applies.
    fn payer_under(&self, rule: Rule) -> Option<Actor> {
        let wallet = self.posting.from.wallet().filter(|_| rule.applies())?;
        Some(Actor { wallet, home: self.homes.map_or(wallet, |(home, _)| home) })
    }

    /// Returns the payee, if it is a wallet at this bank and `rule` applies.
    fn payee_under(&self, rule: Rule) -> Option<Actor> {
        let applies = rule.applies() && self.payee_token.is_none_or(|it| it == self.posting.token);
        let wallet = self.payee().filter(|_| applies)?;
        Some(Actor { wallet, home: self.homes.map_or(wallet, |(_, home)| home) })
    }
}

impl Transaction<'_> {
    /// Moves money under the rules of its reason, adds the postings, and returns the fee. For a
    /// hold, the fee is held with the amount instead of being paid. A payee at another bank is paid
    /// in that bank's token.
    ///
    /// The token and the wallets must exist. After an error, the caller must fail or roll back.
    pub(crate) fn move_money(&mut self, movement: Movement) -> Result<FeeCharge, ResultCode> {
        let evasion = self.evades_freeze(&movement)?.then(|| movement.clone());
        let fee = match self.route(&movement)? {
            Some(payee_token) => self.move_between_banks(movement, payee_token),
            None => self.move_in_token(Movement { payee_token: None, ..movement }),
        }?;
        if let Some(movement) = evasion {
            self.report_last(&movement, Some(ResultCode::WalletUnavailable))?;
        }
        Ok(fee)
    }

    #[inline]
    fn move_in_token(&mut self, movement: Movement) -> Result<FeeCharge, ResultCode> {
        self.record_inherited_bank(&movement);
        if let Some(restriction) = self.restriction.filter(|it| it.is_in_call()) {
            return self.move_restricted(restriction, movement);
        }
        let rules =
            if self.dry_run.is_some() { self.plan(&movement)? } else { movement.reason.rules() };
        self.move_under(movement, rules)
    }

    #[inline]
    fn move_under(&mut self, movement: Movement, rules: Rules) -> Result<FeeCharge, ResultCode> {
        let Posting { token, from, to, amount, .. } = movement.posting;
        movement.assert_well_formed();
        self.check_ledgers(&movement)?;
        self.check_suspension(&movement, rules)?;
        if let Some(date) = self.value_date {
            self.check_value_date(&movement.posting, date)?;
        }
        self.charge_posting(&movement.posting);
        let policy = self.policy(token, self.time_ms());
        let concealed = self.check_disclosed_restrictions(&movement, rules, policy)?;
        let has_rules = policy.is_some();
        let is_limited = policy.is_some_and(|policy| !policy.classes.is_empty());
        let tariff = policy.and_then(|policy| policy.fee);
        if tariff.is_some_and(|fee| fee.contracts == ContractFeePolicy::Refuse) {
            self.check_not_to_contract(&movement, rules.fee)?;
        }
        let terms = policy.zip(movement.payer_under(rules.terms));
        let terms = terms.map(|(policy, payer)| {
            let terms = self.terms_under(policy, payer.wallet, token);
            if movement.from_contract { Terms { credit: Amount::ZERO, ..terms } } else { terms }
        });

        if let Some(payer) = movement.payer_under(rules.payment_limits).filter(|_| is_limited) {
            let whole = movement.part.as_ref().map_or(amount, |part| part.whole);
            self.count_payment(payer.home, &movement.posting, whole)?;
        }
        let fee = self.fee_of(&movement, rules.fee, tariff)?;
        let total = amount.checked_add(fee.amount).ok_or(ResultCode::InsufficientFunds)?;
        // A hold sets its fee aside with the amount. The receiver gets it only at the capture.
        let is_hold = movement.beneficiary.is_some();
        let (amount, paid_fee) = if is_hold { (total, Amount::ZERO) } else { (amount, fee.amount) };
        let debtor =
            from.wallet().filter(|it| movement.overdraws && self.can_be_overdrawn(*it, token));
        let credit_before = debtor.map(|_| self.total_credit(token));
        let terms = if debtor.is_some() { Terms::UNLIMITED } else { terms.unwrap_or_default() };
        self.debit(from, token, total, terms)?;
        if has_rules {
            self.report_last(&movement, concealed)?;
        }
        self.credit(to, token, amount, rules.payee_open)?;
        if let Some(payee) = movement.payee_under(rules.balance_limit).filter(|_| is_limited) {
            let checked = self.check_balance_limit(payee, &movement.posting, movement.expected);
            checked.map_err(|code| match self.conceals(&movement, payee.wallet) {
                true => ResultCode::WalletUnavailable,
                false => code,
            })?;
        }
        self.book_supply(&movement.posting)?;
        // These check the supply once, after all their postings.
        let checks_later = matches!(movement.reason, MoveReason::Import | MoveReason::Carried);
        let changes_supply = from.changes_supply() || to.changes_supply();
        if changes_supply && amount > Amount::ZERO && !checks_later {
            // A reversal from another bank only returns what this one had issued before.
            let is_capped = from.changes_supply() && movement.reason != MoveReason::Reversal;
            self.check_supply(token, is_capped)?;
        } else if credit_before.is_some_and(|before| self.total_credit(token) > before) {
            self.check_supply(token, true)?;
        }

        let item = movement.posting.item;
        self.push_posting(Posting { amount, ..movement.posting });
        // The receiver of fees has no limits, or one full wallet would stop all payments.
        if paid_fee > Amount::ZERO {
            let to = Account::Balance(guaranteed(fee.receiver, "a fee has a receiver"));
            self.credit(to, token, paid_fee, rules.payee_open)?;
            self.writes.fees.push((token, paid_fee));
            let posting = Posting::new(PostingKind::Fee, token, AccountPair { from, to }, paid_fee);
            if let Some(date) = self.value_date {
                self.check_value_date(&posting, date)?;
            }
            self.charge_posting(&posting);
            self.push_posting(Posting { item, ..posting });
        }
        Ok(fee)
    }

    /// Like [`Transaction::move_money`], for a movement that no rule can stop and whose funds
    /// exist.
    pub(crate) fn move_guaranteed(&mut self, movement: Movement) {
        let reason = movement.reason;
        assert_eq!(self.move_money(movement).err(), None, "{reason:?} cannot fail");
    }

    /// Checks the rules of a movement that do not depend on its amount. Changes nothing.
    pub(crate) fn check_movement(&self, movement: &Movement) -> OperationResult {
        self.check_disclosed_rules(movement)?.map_or(Ok(()), Err)
    }

    /// Like [`Transaction::check_movement`], but a concealed cause fails the transaction only if
    /// nothing else does.
    pub(crate) fn require_movable(&mut self, movement: &Movement) -> OperationResult {
        let concealed = self.check_disclosed_rules(movement)?;
        self.report_last(movement, concealed)
    }

    fn check_disclosed_rules(&self, movement: &Movement) -> Result<Option<ResultCode>, ResultCode> {
        match self.route(movement)? {
            Some(payee_token) => self.check_between_banks(movement, payee_token),
            None => self.check_in_token(movement),
        }
    }

    fn check_in_token(&self, movement: &Movement) -> Result<Option<ResultCode>, ResultCode> {
        let (rules, token) = (self.visible_rules(movement)?, movement.posting.token);
        self.check_suspension(movement, rules)?;
        self.check_disclosed_restrictions(movement, rules, self.policy(token, self.time_ms()))
    }

    /// Makes several movements at once, so that each payer needs to cover only its net outflow. If
    /// A pays B 100 and B pays A 90, then A needs 10 and B nothing.
    pub(crate) fn move_netted(&mut self, movements: Vec<Movement>) -> OperationResult {
        let mut payers = BTreeMap::new();
        for &Posting { from, token, .. } in movements.iter().map(|movement| &movement.posting) {
            let Some(payer) = from.wallet() else { continue };
            payers.insert(
                (payer, token),
                (self.signed_balance(payer, token), self.spendable(payer, token)),
            );
        }
        self.move_unfunded(movements.into_iter().map(|it| (it, None)))?;
        let is_covered = payers.into_iter().all(|((payer, token), (before, spendable))| {
            let change = self.signed_balance(payer, token).checked_sub(before);
            change.is_some_and(|change| change.loss() <= spendable.0)
        });
        if is_covered { Ok(()) } else { Err(ResultCode::InsufficientFunds) }
    }

    /// Books a wallet's postings from another ledger, each with its date. Funds, the balance limit
    /// and the supply cap apply to their sum, because that ledger had rules of its own. Like a
    /// booking, that sum can overdraw the wallet.
    pub(crate) fn move_imported(
        &mut self,
        wallet: WalletId,
        token: TokenId,
        postings: Vec<(Posting, Date)>,
    ) -> OperationResult {
        let (before, spendable) =
            (self.signed_balance(wallet, token), self.spendable(wallet, token));
        let dated = |(posting, date)| (Movement::new(MoveReason::Import, posting), Some(date));
        self.move_unfunded(postings.into_iter().map(dated))?;
        let change = self.signed_balance(wallet, token).checked_sub(before);
        let can_be_overdrawn = self.can_be_overdrawn(wallet, token);
        let change = change.filter(|change| can_be_overdrawn || change.loss() <= spendable.0);
        let is_gain = change.ok_or(ResultCode::InsufficientFunds)?.gain() > 0;
        if is_gain {
            // The entries are booked already, so the limit is checked with a posting of nothing.
            let accounts = AccountPair { from: Account::Issuance, to: Account::Balance(wallet) };
            let sum = Posting::new(PostingKind::Import, token, accounts, Amount::ZERO);
            self.check_balance_limit(Actor { wallet, home: wallet }, &sum, Amount::ZERO)?;
        }
        self.check_supply(token, is_gain)
    }

    /// Makes movements with their value dates, whatever the payers' funds. The caller checks those.
    fn move_unfunded(
        &mut self,
        mut movements: impl Iterator<Item = (Movement, Option<Date>)>,
    ) -> OperationResult {
        let first = self.postings().len();
        self.defers_funds_check = true;
        let moved = movements.try_for_each(|(movement, date)| {
            self.value_date = date;
            self.move_money(movement).map(drop)
        });
        self.defers_funds_check = false;
        // Only the overdrafts that remain count as credit, from the earliest of the dates on.
        let postings = || self.writes.postings.iter().skip(first);
        let states: BTreeSet<_> = postings().flat_map(Posting::states).collect();
        self.value_date = postings().filter_map(|posting| posting.value_date).min();
        let counted = moved.and_then(|()| {
            let mut states = states.into_iter();
            states.try_for_each(|(wallet, token)| self.change_balance(wallet, token, |_| Ok(())))
        });
        self.value_date = None;
        counted
    }

    fn fee_of(
        &self,
        movement: &Movement,
        rule: Rule,
        tariff: Option<Fee>,
    ) -> Result<FeeCharge, ResultCode> {
        let Some(payer) = movement.payer_under(rule) else {
            return Ok(if rule == Rule::Held { movement.held_fee } else { FeeCharge::default() });
        };
        let tariff = tariff.filter(|fee| !self.is_treasury_transfer(movement, fee));
        let fee_for = |amount| self.fee_amount(tariff, payer.home, amount);
        // A part pays the difference of two fees, so that an increased hold pays a flat fee once.
        let amount = match movement.part.as_deref() {
            None if movement.from_contract => Some(movement.held_fee.amount),
            None => fee_for(movement.posting.amount),
            Some(part) if part.charged_before == Amount::ZERO => fee_for(part.charged),
            Some(part) => fee_for(part.charged)
                .zip(fee_for(part.charged_before))
                .and_then(|(after, before)| after.checked_sub(before)),
        };
        let amount = match movement.fee_max {
            Some(max) => amount.filter(|amount| *amount <= max).ok_or(ResultCode::FeeTooHigh)?,
            None => amount.ok_or(ResultCode::InsufficientFunds)?,
        };
        Ok(FeeCharge { amount, receiver: tariff.map(|fee| fee.receiver) })
    }

    /// Returns whether a movement is a top-up or a withdrawal: a plain transfer from or to the
    /// [treasury](Fee::treasury), in a transaction of its owner. Anyone else who pays the treasury
    /// is buying something, and pays the fee.
    fn is_treasury_transfer(&self, movement: &Movement, fee: &Fee) -> bool {
        let Some(treasury) = fee.treasury else { return false };
        let Posting { kind, item, token, from, to, .. } = movement.posting;
        let Account::Balance(from) = from else { return false };
        let is_named = match to {
            Account::Balance(to) => [from, to].contains(&treasury),
            // Away from home, the fee names the counterpart of the treasury.
            Account::Remote { wallet: Some(to), .. } => {
                let first = |chain| WalletId::derive(chain, self.author(), 0);
                let is_original = |home: &ChannelRecord| {
                    [to, treasury] == [first(home.peer), first(self.chain())]
                };
                from == treasury || self.channel_home(token).is_some_and(is_original)
            }
            _ => false,
        };
        (movement.reason, kind, item) == (MoveReason::Transfer, PostingKind::Payment, None)
            && is_named
            && self.owner_of(treasury) == Some(self.author())
    }

    /// Returns the fee for a payment, or `None` on overflow. The fee is zero if its receiver is
    /// the payer, or is closed: closing one wallet must not stop all payments in the token.
    pub(crate) fn fee_amount(
        &self,
        tariff: Option<Fee>,
        from: WalletId,
        amount: Amount,
    ) -> Option<Amount> {
        let tariff = tariff.filter(|fee| fee.receiver != from && !self.is_closed(fee.receiver));
        tariff.map_or(Some(Amount::ZERO), |fee| fee.for_amount(amount))
    }

    /// Counts the work of a posting that the block has to store.
    fn charge_posting(&self, posting: &Posting) {
        if posting.amount > Amount::ZERO && !posting.is_implied() {
            self.work().add(POSTING);
        }
    }

    fn push_posting(&mut self, posting: Posting) {
        if posting.amount > Amount::ZERO {
            let (operation, value_date) = (self.operation, self.value_date);
            self.writes.postings.push(Posting { operation, value_date, ..posting });
        }
    }

    /// Returns the postings so far.
    pub(crate) fn postings(&self) -> &[Posting] {
        &self.writes.postings
    }
}
