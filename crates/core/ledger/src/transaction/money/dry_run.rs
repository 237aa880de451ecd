//! What a dry run changes about a movement.
//!
//! A dry run is free and leaves no trace, so its outcome must not depend on what its client may not
//! read. Otherwise a bisection on a payee's balance limit would find the balance. The rules that
//! look at the wallet of someone who would not sign are therefore skipped, not hidden afterwards.

use crate::transaction::Transaction;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::{Rule, Rules};
use kanjo_types::journal::{Account, Posting};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::StateExtra;
use kanjo_types::{Amount, Hash, TokenId, WalletId};

/// A movement that a dry run made or attempted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedMovement {
    /// Its accounts and amount, without the fee. A hold names the wallet that is to be paid.
    pub posting: Posting,
    /// The fee that is paid or set aside with it.
    pub fee: Amount,
}

/// A wallet state as a dry run leaves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedState {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// The hash of the state that it would replace; zero if there is none.
    pub previous: Hash,
    /// The balance, excluding held funds.
    pub balance: Amount,
    /// Held funds, overdraft and claims.
    pub extra: StateExtra,
}

impl Transaction<'_> {
    /// Returns the wallet states that the operations so far have written.
    pub(crate) fn planned_states(&self) -> Vec<PlannedState> {
        let planned = |&((wallet, token), _): &(_, _)| {
            let previous = self.committed().state_hash(wallet, token).unwrap_or(Hash::ZERO);
            let (balance, extra) = self.current_state(wallet, token);
            PlannedState { wallet, token, previous, balance, extra }
        };
        self.writes.states.iter().map(planned).collect()
    }
}

/// What a dry run has found so far.
#[derive(Debug, Default)]
pub(crate) struct DryRunNotes {
    /// Whether the client reads only the wallets of the signers.
    pub is_restricted: bool,
    pub has_skipped_rules: bool,
    pub movements: Vec<PlannedMovement>,
}

impl Transaction<'_> {
    /// Notes a movement of a dry run, and returns the rules that it may apply.
    #[cold]
    pub(super) fn plan(&mut self, movement: &Movement) -> Result<Rules, ResultCode> {
        let Posting { token, from, to, amount, .. } = movement.posting;
        if let Some(notes) = self.dry_run.filter(|_| amount > Amount::ZERO) {
            let tariff = self.policy(token, self.time_ms()).and_then(|policy| policy.fee);
            // A fee that overflows fails the movement later, in the order of the rules.
            let fee = self.fee_of(movement, movement.reason.rules().fee, tariff);
            let fee = fee.unwrap_or_default().amount;
            let to = movement.beneficiary.map_or(to, |wallet| match movement.payee_token {
                Some(token) => Account::Interbank { token, wallet },
                None => Account::Balance(wallet),
            });
            let (operation, value_date) = (self.operation, self.value_date);
            let posting = Posting { operation, to, value_date, ..movement.posting.clone() };
            notes.borrow_mut().movements.push(PlannedMovement { posting, fee });
        }
        // Otherwise a bisection on which of the two overflows first would find the payee's balance.
        if from.changes_supply() && self.is_hidden(to.wallet()) {
            let issued = self.token_record(token).and_then(|it| it.issued.checked_add(amount));
            issued.ok_or(ResultCode::SupplyOverflow)?;
        }
        self.defers_funds_check = self.is_hidden(from.wallet());
        self.visible_rules(movement)
    }

    /// Returns whether this is a dry run that must skip a rule about others, and notes that.
    pub(super) fn skips_others_rules(&self) -> bool {
        let notes = self.dry_run.filter(|notes| notes.borrow().is_restricted);
        notes.inspect(|notes| notes.borrow_mut().has_skipped_rules = true).is_some()
    }

    /// Returns whether this is a dry run whose client may not read `wallet`.
    fn is_hidden(&self, wallet: Option<WalletId>) -> bool {
        self.dry_run.is_some_and(|notes| notes.borrow().is_restricted)
            && wallet.is_some_and(|wallet| !self.signed_by(&self.owner_of_actor(wallet)))
    }

    /// Returns the rules of a movement, without those that a dry run must skip.
    pub(super) fn visible_rules(&self, movement: &Movement) -> Result<Rules, ResultCode> {
        let mut rules = movement.reason.rules();
        let hidden @ [hidden_payer, hidden_payee] = movement.parties().map(|it| self.is_hidden(it));
        let Some(notes) = self.dry_run.filter(|_| hidden_payer || hidden_payee) else {
            return Ok(rules);
        };
        notes.borrow_mut().has_skipped_rules |=
            self.skip_private_rules(movement, &mut rules, hidden)?;
        Ok(rules)
    }

    /// Turns off the rules about the funds, terms, closure and freezes of a hidden payer or payee,
    /// and returns whether any of them applied. The public rules are still checked.
    pub(super) fn skip_private_rules(
        &self,
        movement: &Movement,
        rules: &mut Rules,
        [hidden_payer, hidden_payee]: [bool; 2],
    ) -> Result<bool, ResultCode> {
        if hidden_payer || hidden_payee {
            self.check_public_rules(movement, *rules)?;
        }
        let Rules { suspension, payer_open, payer_freeze, claims, payment_limits, terms, .. } =
            rules;
        let of_payer = hidden_payer
            && skip([suspension, payer_open, payer_freeze, claims, payment_limits, terms]);
        let Rules { payee_open, payee_freeze, allow_list, balance_limit, .. } = rules;
        let of_payee = hidden_payee && skip([payee_open, payee_freeze, allow_list, balance_limit]);
        Ok(of_payer || of_payee)
    }
}

/// Turns rules off, and returns whether any of them applied.
fn skip<const N: usize>(rules: [&mut Rule; N]) -> bool {
    rules.map(|rule| std::mem::replace(rule, Rule::No).applies()).contains(&true)
}
