//! Disclosure of failures: a result code must not tell a stranger who is frozen.
//!
//! The signers of a transaction are **strangers** to a user who did not sign it, unless each holds
//! a role in the token or, from protocol 2, the author is its sponsor and has its keys. In a token
//! that can have freezes, they get these codes:
//!
//! | cause | code |
//! |---|---|
//! | the payee is frozen, closed, not approved or at its balance limit | `wallet_unavailable` |
//! | the payer of a schedule or bundle is frozen | `insufficient_funds` |
//! | any other payer, or a spender, is frozen | `wallet_unavailable` |
//!
//! Both parties read the result in a schedule's row, so there each is a stranger to the other.
//!
//! # Invariant
//! A concealed cause is reported only if nothing else fails: at the end of the transaction, or at
//! the end of the movement if its result is needed at once.

use crate::transaction::money::Movement;
use crate::transaction::money::reason::{MoveReason, Rule, Rules};
use crate::transaction::roles::role_assignment;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::journal::PostingKind;
use kanjo_types::money::{Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::Policy;
use kanjo_types::{TokenId, UserId, WalletId, protocol};

impl Transaction<'_> {
    fn are_strangers_to(&self, user: UserId, token: TokenId) -> bool {
        let is_officer = |signer| {
            let holders = |role| role_assignment(self, Scope::Token(token), role);
            Role::TOKEN_ROLES.into_iter().filter_map(holders).any(|it| it.users.contains(&signer))
        };
        !self.signed_by(&user) && !self.signers().all(is_officer) && !self.has_key_of(user)
    }

    /// Returns whether the author is the sponsor of `user` and has its keys, as a Wallets Manager
    /// has those of its customers. It could then have signed for that user too.
    pub(super) fn has_key_of(&self, user: UserId) -> bool {
        self.follows(protocol::SECOND)
            && self.sponsor_of(&user) == Some(self.author())
            && self.have_same_keys(user, self.author())
    }

    /// Returns what the signers may learn of `code`, which says that `user` is frozen.
    pub(super) fn disclosed(
        &self,
        code: ResultCode,
        token: TokenId,
        user: Option<UserId>,
    ) -> ResultCode {
        let is_concealed = user.is_some_and(|user| self.are_strangers_to(user, token));
        if is_concealed { ResultCode::WalletUnavailable } else { code }
    }

    /// Returns whether the result of a movement must not show why `wallet` stops it.
    pub(super) fn conceals(&self, movement: &Movement, wallet: WalletId) -> bool {
        let token = movement.posting.token;
        // The issuer orders interest, although the owner of the bank's wallet signs too.
        self.may_have_freezes(token)
            && movement.posting.kind != PostingKind::Interest
            && (movement.reason == MoveReason::Schedule
                || self.are_strangers_to(self.owner_of_actor(wallet), token))
    }

    /// Checks closures, freezes, the allow list and claims. If only a concealed cause stops the
    /// movement, returns the code that stands for it, which the caller must report last.
    pub(super) fn check_disclosed_restrictions(
        &self,
        movement: &Movement,
        rules: Rules,
        policy: Option<&Policy>,
    ) -> Result<Option<ResultCode>, ResultCode> {
        match self.check_restrictions(movement, rules, policy) {
            Ok(()) => Ok(None),
            Err(code) if !self.may_have_freezes(movement.posting.token) => Err(code),
            Err(_) => self.concealed_failure(movement, rules, policy).map(Some),
        }
    }

    #[cold]
    fn concealed_failure(
        &self,
        movement: &Movement,
        rules: Rules,
        policy: Option<&Policy>,
    ) -> Result<ResultCode, ResultCode> {
        let token = movement.posting.token;
        let parties =
            [movement.payer_under(rules.payer_freeze), movement.payee_under(rules.payee_freeze)];
        let [hides_payer, hides_payee] =
            parties.map(|party| party.is_some_and(|it| self.conceals(movement, it.wallet)));
        if hides_payer || hides_payee {
            self.check_public_rules(movement, rules)?;
        }
        let mut with_payer = rules;
        if hides_payee {
            let Rules { payee_open, payee_freeze, allow_list, .. } = &mut with_payer;
            [*payee_open, *payee_freeze, *allow_list] = [Rule::No; 3];
        }
        let disclosed =
            if hides_payer { Rules { payer_freeze: Rule::No, ..with_payer } } else { with_payer };
        self.check_restrictions(movement, disclosed, policy).map_err(|code| match code {
            ResultCode::DelegateFrozen => {
                self.disclosed(code, token, movement.delegate.map(|it| it.user))
            }
            _ => code,
        })?;
        let may_lack_funds = matches!(movement.reason, MoveReason::Schedule | MoveReason::Bundle);
        if may_lack_funds && self.check_restrictions(movement, with_payer, policy).is_err() {
            return Ok(ResultCode::InsufficientFunds);
        }
        Ok(ResultCode::WalletUnavailable)
    }

    /// Checks what is public among the rules about a movement's parties: mirror tokens, the numbers
    /// of zone wallets, and a freeze of the whole token.
    pub(super) fn check_public_rules(&self, movement: &Movement, rules: Rules) -> OperationResult {
        let token = movement.posting.token;
        if let Some(payee) = movement.payee_under(rules.payee_open) {
            self.check_not_zone_money(token, &[payee.home])?;
        }
        if !self.may_have_freezes(token) {
            return Ok(());
        }
        let leaves = movement.payer_under(rules.payer_freeze).is_some();
        let enters = movement.payee_under(rules.payee_freeze).is_some();
        self.check_token_freeze(token, leaves, enters)
    }

    /// Fails with a movement's concealed cause, if it has one: at the end of the transaction,
    /// unless the result is needed at once.
    pub(super) fn report_last(
        &mut self,
        movement: &Movement,
        concealed: Option<ResultCode>,
    ) -> OperationResult {
        let Some(code) = concealed else {
            // The failure of a later operation must look like that of this one.
            if self.may_have_freezes(movement.posting.token) && self.can_defer(&movement.posting) {
                self.defer(ResultCode::WalletUnavailable, false);
            }
            return Ok(());
        };
        if code != ResultCode::WalletUnavailable || !self.can_defer(&movement.posting) {
            return Err(code);
        }
        self.defer(code, true);
        Ok(())
    }
}
