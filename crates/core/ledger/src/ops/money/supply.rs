//! Token supply: creating tokens, issuance and redemption.

use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::execute::write_set::WriteKey;
use crate::ledger::Ledger;
use crate::state::table::Row as _;
use kanjo_types::money::{Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{Policy, TokenRules};
use kanjo_types::quota::Resource;
use kanjo_types::record::TokenRecord;
use kanjo_types::{Amount, Hash, Operation, TokenId, UserId, WalletId};

impl Ledger {
    pub(crate) fn check_issuer(
        &self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
    ) -> OperationResult {
        let held = self.role_assignment(Scope::Token(token), Role::Issuer);
        let held = held.ok_or(ResultCode::UnknownToken)?;
        match held.users.iter().filter(|user| ctx.signed_by(user)).count() {
            0 => Err(ResultCode::NotIssuer),
            signing if signing < held.threshold => Err(ResultCode::ApprovalNeeded),
            _ => Ok(()),
        }
    }

    pub(crate) fn issue(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        to: WalletId,
        amount: Amount,
    ) -> OperationResult {
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        self.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
        self.check_issuer(ctx, token)?;
        self.issue_to(ctx, token, to, amount)
    }

    /// Issues `amount` to a wallet. The caller must check authorization.
    pub(crate) fn issue_to(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        to: WalletId,
        amount: Amount,
    ) -> OperationResult {
        self.deposit(ctx, token, to, amount)?;
        let cap = self.policy(token, ctx.time_ms()).and_then(|policy| policy.supply_cap);
        let record = self.stage_token(token).ok_or(ResultCode::UnknownToken)?;
        record.issued = record.issued.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
        let circulating = record.issued.0.checked_sub(record.redeemed.0);
        if cap.is_some_and(|cap| circulating.is_none_or(|circulating| circulating > cap.0)) {
            return Err(ResultCode::SupplyCap);
        }
        Ok(())
    }

    /// Credits money that does not come from another wallet: an issuance or a payout from a
    /// netting.
    pub(crate) fn deposit(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        to: WalletId,
        amount: Amount,
    ) -> OperationResult {
        let owner = self.wallet_owner(to, token).ok_or(ResultCode::UnknownTargetWallet)?;
        self.check_open(token, &[to])?;
        let time_ms = ctx.time_ms();
        let rules = self.rules(token, time_ms);
        if let Some(rules) = rules {
            if rules.freezable {
                self.check_freezes(token, time_ms, None, Some((to, owner)))?;
            }
            if rules.allow_list && !self.terms(to, token).approved {
                return Err(ResultCode::NotApproved);
            }
        }
        self.credit(to, token, amount)?;
        if rules.is_some_and(|rules| rules.limited) {
            self.check_balance_limit(to, token, time_ms)?;
        }
        Ok(())
    }

    pub(crate) fn redeem(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        from: WalletId,
        amount: Amount,
    ) -> OperationResult {
        self.token_record(token).ok_or(ResultCode::UnknownToken)?;
        let owner = self.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
        self.check_issuer(ctx, token)?;
        if !ctx.signed_by(&owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        self.redeem_from(ctx, token, from, amount)
    }

    /// Redeems `amount` from a wallet. The caller must check authorization.
    pub(crate) fn redeem_from(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        from: WalletId,
        amount: Amount,
    ) -> OperationResult {
        self.withdraw(ctx, token, from, amount)?;
        let record = self.stage_token(token).ok_or(ResultCode::UnknownToken)?;
        record.redeemed = record.redeemed.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
        // With overdrafts, wallets can hold more than was issued.
        if record.redeemed > record.issued {
            return Err(ResultCode::NothingIssued);
        }
        Ok(())
    }

    /// Debits money that does not go to another wallet: a redemption or a payment into a netting.
    pub(crate) fn withdraw(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        from: WalletId,
        amount: Amount,
    ) -> OperationResult {
        let owner = self.wallet_owner(from, token).ok_or(ResultCode::UnknownSourceWallet)?;
        self.check_open(token, &[from])?;
        match self.rules(token, ctx.time_ms()) {
            None => self.debit(from, token, amount)?,
            Some(rules) => {
                if rules.freezable {
                    self.check_freezes(token, ctx.time_ms(), Some((from, owner)), None)?;
                }
                if self.current_state(from, token).1.claims.0 > 0 {
                    return Err(ResultCode::ClaimOpen);
                }
                self.charge(ctx, from, token, amount)?;
            }
        }
        Ok(())
    }

    /// Returns the pending write of a token, creating it from the current row on first access.
    pub(crate) fn stage_token(&mut self, token: TokenId) -> Option<&mut TokenRecord> {
        let position = match self.write_set.tokens.position(&token) {
            Some(position) => position,
            None => {
                let row = self.tokens.get(&token)?;
                let mut record = row.record.clone();
                record.version += 1;
                record.previous = row.hash();
                self.write_set.order.push(WriteKey::Token(token));
                self.write_set.tokens.push(token, record)
            }
        };
        self.write_set.tokens.at_mut(position)
    }

    pub(crate) fn create_token(
        &mut self,
        ctx: &ExecutionContext<'_>,
        operation: &Operation,
    ) -> OperationResult {
        let Operation::CreateToken { symbol, name, decimals, issuer, policy, grants } = operation
        else {
            return Err(ResultCode::NotPermitted);
        };
        if !self.open_tokens && !self.is_operator(&ctx.author) {
            return Err(ResultCode::NotPermitted);
        }
        let mut users = grants.iter().flat_map(|grant| &grant.holders).chain([issuer]);
        if users.any(|user| !self.user_known(user)) {
            return Err(ResultCode::UnknownUser);
        }
        self.check_fee_receiver(policy)?;
        let id = self.stage_new_token((symbol, name, *decimals), *issuer, policy)?;
        self.use_quota(ctx.author, Resource::Tokens, 1);
        for grant in grants {
            self.stage_grant(Scope::Token(id), grant, 0);
        }
        Ok(())
    }

    /// Checks that the receiver of a policy's fee exists and is an ordinary wallet.
    pub(crate) fn check_fee_receiver(&self, policy: &Policy) -> OperationResult {
        let Some(fee) = policy.fee else { return Ok(()) };
        self.owner_of(fee.receiver).ok_or(ResultCode::UnknownTargetWallet)?;
        self.check_not_zone_wallet(fee.receiver)
    }

    /// Stages a token under the next id, and returns that id. The caller must check authorization.
    pub(crate) fn stage_new_token(
        &mut self,
        (symbol, name, decimals): (&str, &str, u8),
        issuer: UserId,
        policy: &Policy,
    ) -> Result<TokenId, ResultCode> {
        let taken =
            self.symbols.contains_key(symbol) || self.write_set.new_symbols.contains(symbol);
        if taken {
            return Err(ResultCode::SymbolTaken);
        }
        let number = u32::try_from(self.tokens.len() + self.write_set.new_symbols.len() + 1);
        let id = number.ok().filter(|number| *number < u32::MAX).map(TokenId);
        let id = id.ok_or(ResultCode::TokensExhausted)?;
        let record = TokenRecord {
            id,
            version: 1,
            symbol: symbol.to_owned(),
            name: name.to_owned(),
            decimals,
            issuer,
            issued: Amount::ZERO,
            redeemed: Amount::ZERO,
            rules: TokenRules::new(policy),
            previous: Hash::ZERO,
            transaction: Hash::ZERO,
            issuer_record: Hash::ZERO,
        };
        self.write_set.tokens.push(id, record);
        self.write_set.new_symbols.insert(symbol.to_owned());
        self.write_set.order.push(WriteKey::Token(id));
        Ok(id)
    }
}
