//! The rules that can stop a movement without looking at the payer's funds. They change nothing.

use crate::transaction::money::reason::{Rule, Rules};
use crate::transaction::money::{Actor, Delegate, Movement};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::invariant::guaranteed;
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::Policy;
use kanjo_types::record::Table;
use kanjo_types::{Amount, TokenId, UserId, WalletId};

impl Transaction<'_> {
    pub(super) fn check_suspension(&self, movement: &Movement, rules: Rules) -> OperationResult {
        let payer = movement.payer_under(rules.suspension);
        let payer = payer.map(|payer| self.owner_of_actor(payer.wallet));
        let delegate = movement.delegate.filter(|_| rules.delegate.applies()).map(|it| it.user);
        if payer.into_iter().chain(delegate).any(|user| self.is_suspended(user)) {
            return Err(ResultCode::UserSuspended);
        }
        Ok(())
    }

    /// Checks closures, freezes, the allow list and claims.
    pub(super) fn check_restrictions(
        &self,
        movement: &Movement,
        rules: Rules,
        policy: Option<&Policy>,
    ) -> OperationResult {
        let token = movement.posting.token;
        match (movement.payer_under(rules.payer_open), movement.payee_under(rules.payee_open)) {
            (Some(payer), Some(payee)) => self.check_open(token, &[payer.home, payee.home])?,
            (Some(one), None) | (None, Some(one)) => self.check_open(token, &[one.home])?,
            (None, None) => {}
        }
        let Some(policy) = policy else { return Ok(()) };
        let check = |rules: Rules, wallet_of: fn(Actor) -> WalletId| {
            if self.may_have_freezes(token) {
                let payer = movement.payer_under(rules.payer_freeze).map(wallet_of);
                let is_kept = |payee: &WalletId| {
                    rules.payee_freeze == Rule::Kept
                        && self.check_freezes(token, Some(*payee), None, [None; 2]).is_err()
                };
                let payee = movement.payee_under(rules.payee_freeze).map(wallet_of);
                let payee = payee.filter(|payee| !is_kept(payee));
                let delegates = [movement.delegate, movement.caller];
                let delegates = delegates.map(|it| it.filter(|_| rules.delegate.applies()));
                self.check_freezes(token, payer, payee, delegates)?;
                let leaves = movement.is_beneficiary_remote || movement.pays_other_ledger();
                self.check_token_freeze(token, false, leaves && rules.payee_freeze.applies())?;
            }
            let payee = movement.payee_under(rules.allow_list).filter(|_| policy.allow_list);
            if payee.is_some_and(|payee| !self.terms(payee.home, token).approved) {
                return Err(ResultCode::NotApproved);
            }
            let payer = movement.payer_under(rules.claims).map(wallet_of);
            if payer.is_some_and(|payer| self.current_state(payer, token).1.claims > Amount::ZERO) {
                return Err(ResultCode::ClaimOpen);
            }
            Ok(())
        };
        if [rules.payer_freeze, rules.payee_freeze, rules.claims].contains(&Rule::Both) {
            check(Rules { allow_list: Rule::Na, ..rules }, |actor| actor.wallet)?;
            return check(rules, |actor| actor.home);
        }
        check(rules, |actor| actor.wallet)
    }

    /// Checks that the owner of an allowance and its spender are neither suspended nor frozen.
    pub(crate) fn check_allowance(
        &self,
        token: TokenId,
        owner: Option<WalletId>,
        spender: Option<Delegate>,
    ) -> OperationResult {
        let users = [owner.map(|it| self.owner_of_actor(it)), spender.map(|it| it.user)];
        if users.into_iter().flatten().any(|user| self.is_suspended(user)) {
            return Err(ResultCode::UserSuspended);
        }
        if !self.may_have_freezes(token) {
            return Ok(());
        }
        let [owner_user, spender_user] = users;
        self.check_freezes(token, owner, None, [spender, None]).map_err(|code| match code {
            ResultCode::SourceFrozen => self.disclosed(code, token, owner_user),
            ResultCode::DelegateFrozen => self.disclosed(code, token, spender_user),
            _ => code,
        })
    }

    /// Checks that no freeze stops money that enters a wallet.
    pub(crate) fn check_incoming(&self, token: TokenId, wallet: WalletId) -> OperationResult {
        self.check_freezes(token, None, Some(wallet), [None, None]).map_err(|code| match code {
            ResultCode::TargetFrozen => {
                self.disclosed(code, token, Some(self.owner_of_actor(wallet)))
            }
            _ => code,
        })
    }

    /// Checks that the sender of a contract call is not frozen for outgoing money.
    pub(crate) fn check_caller(&self, token: TokenId, caller: Option<Delegate>) -> OperationResult {
        self.check_freezes(token, None, None, [None, caller])
    }

    /// Checks that no freeze of the whole token stops money that leaves or enters a wallet.
    pub(super) fn check_token_freeze(
        &self,
        token: TokenId,
        leaves: bool,
        enters: bool,
    ) -> OperationResult {
        let is_stopped = self
            .blocked(token, FreezeTarget::Token)
            .is_some_and(|it| (leaves && it.stops_outgoing()) || (enters && it.stops_incoming()));
        if is_stopped { Err(ResultCode::TokenFrozen) } else { Ok(()) }
    }

    fn check_freezes(
        &self,
        token: TokenId,
        payer: Option<WalletId>,
        payee: Option<WalletId>,
        [delegate, caller]: [Option<Delegate>; 2],
    ) -> OperationResult {
        if !self.may_have_rows(Table::Freezes) {
            return Ok(());
        }
        let direction = |target| self.blocked(token, target);
        let stops_outgoing = |target| direction(target).is_some_and(Direction::stops_outgoing);
        let stops_incoming = |target| direction(target).is_some_and(Direction::stops_incoming);
        self.check_token_freeze(token, payer.is_some(), payee.is_some())?;
        let targets = |wallet| {
            [FreezeTarget::Wallet(wallet), FreezeTarget::User(self.owner_of_actor(wallet))]
        };
        if payer.into_iter().flat_map(targets).any(stops_outgoing) {
            return Err(ResultCode::SourceFrozen);
        }
        if payee.into_iter().flat_map(targets).any(stops_incoming) {
            return Err(ResultCode::TargetFrozen);
        }
        let is_frozen = |Delegate { user, wallet }| {
            let wallet = wallet.unwrap_or_else(|| WalletId::derive(self.chain(), user, 0));
            stops_outgoing(FreezeTarget::User(user)) || stops_outgoing(FreezeTarget::Wallet(wallet))
        };
        if delegate.is_some_and(is_frozen) {
            return Err(ResultCode::DelegateFrozen);
        }
        if caller.is_some_and(is_frozen) { Err(ResultCode::CallerFrozen) } else { Ok(()) }
    }

    pub(crate) fn owner_of_actor(&self, wallet: WalletId) -> UserId {
        guaranteed(self.owner_of(wallet), "the wallets of a movement exist")
    }
}
