//! Turns plans into administrative actions.

use super::banking::days_ago;
use super::operations::one_of;
use super::run::{Run, charter};
use super::{Kind, Plan, SECOND_MS, USERS};
use crate::common::evidence_of;
use crate::common::rules::{claims, records};
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Loss, PaymentPart, Reason,
    ReversalEvidence, Role, Scope,
};
use kanjo_types::policy::Policy;
use kanjo_types::record::auxiliary::{ActionRecord, ActionStatus};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{
    Amount, Hash, Operation, PaymentId, Record, TokenId, TransactionId, UserId, WalletId,
};
use std::collections::{BTreeMap, BTreeSet};

type OperationWithSigners = Option<(Operation, Vec<UserId>)>;

fn wallet_terms(
    &Plan { pick, amount, .. }: &Plan,
    token: TokenId,
    wallet: WalletId,
) -> AdminAction {
    let class = if token.0 == 2 { pick % 3 } else { 0 };
    let credit = Amount(if pick % 2 == 0 { amount } else { 0 });
    let floor = Amount(if pick % 6 == 1 && token.0 == 2 { amount } else { 0 });
    AdminAction::SetTerms { token, wallet, approved: token.0 == 2, class, credit, floor }
}

impl Run {
    fn holders_of(&self, scope: Scope, role: Role) -> Vec<UserId> {
        let rows = self.chain.ledger.auxiliary(Table::Authorities);
        match rows.get(&RowKey::authority(scope, role)).map(|row| &row.record) {
            Some(Record::Authority(record)) if !record.holders.is_empty() => record.holders.clone(),
            _ => vec![self.user(0)],
        }
    }

    /// Returns everyone whose approval an action can need.
    fn approvers_of(&self, action: &AdminAction) -> Vec<UserId> {
        let mut users = self.holders_of(action.scope(), action.role());
        let further = action.further_roles().iter();
        let further = further.flat_map(|role| self.holders_of(action.scope(), *role));
        let owner = action.consenting_wallet().and_then(|it| self.chain.ledger.wallets().get(&it));
        for user in further.chain(owner.map(|row| row.owner)) {
            if !users.contains(&user) {
                users.push(user);
            }
        }
        users
    }

    /// Returns the holders of a token's role.
    pub fn holders(&self, token: TokenId, role: Role) -> Vec<UserId> {
        self.holders_of(Scope::Token(token), role)
    }

    pub fn action_operation(
        &self,
        plan: &Plan,
        token: TokenId,
        time_ms: u64,
    ) -> OperationWithSigners {
        if matches!(plan.kind, Kind::Approve | Kind::Reject | Kind::Finish) {
            return self.respond_to_action(plan);
        }
        let (action, evidence) = self.action(plan, token, time_ms)?;
        let signers = self.approvers_of(&action);
        // One signer may be too few. The action is then only proposed, without a proof, for others
        // to approve.
        let evidence = if plan.flag && signers.len() > 1 { Vec::new() } else { evidence };
        let signers = if plan.flag { vec![one_of(&signers, plan.pick)?] } else { signers };
        let reason = Reason { code: "RANDOM".to_owned(), reference: String::new() };
        let expires_ms = time_ms + u64::from(plan.pick) * SECOND_MS;
        let request = Box::new(ActionRequest { action, reason, expires_ms });
        Some((Operation::Action { request, evidence }, signers))
    }

    fn action(
        &self,
        plan: &Plan,
        token: TokenId,
        time_ms: u64,
    ) -> Option<(AdminAction, Vec<ReversalEvidence>)> {
        let Plan { from, to, pick, amount, .. } = *plan;
        // Usually pick a token whose charter permits the action.
        let token = match plan.kind {
            Kind::Freeze | Kind::Seize if pick > 10 => TokenId(2 + 2 * u32::from(pick % 2)),
            Kind::Terms if pick > 10 => TokenId([2, 3, 5][usize::from(pick % 3)]),
            Kind::SetPolicy if pick > 10 => TokenId(2 + u32::from(pick % 4)),
            Kind::Reverse | Kind::ReversePart if token.0 == 1 && pick > 10 => TokenId(5),
            _ => token,
        };
        let wallet = self.wallet(from, pick);
        let target = match pick % 5 {
            0..3 => FreezeTarget::Wallet(wallet),
            3 => FreezeTarget::User(self.user(from)),
            _ => FreezeTarget::Token,
        };
        let action = match plan.kind {
            Kind::Freeze => AdminAction::Freeze {
                token,
                target,
                direction: [Direction::Incoming, Direction::Outgoing, Direction::Both]
                    [usize::from(to % 3)],
                until_ms: (pick % 4 > 0).then_some(time_ms + u64::from(pick) * 40),
            },
            Kind::Unfreeze => return self.unfreeze(plan),
            Kind::Terms => wallet_terms(plan, token, wallet),
            Kind::SetPolicy => {
                let policy = self.policy(token, pick);
                AdminAction::SetPolicy { token, policy: Box::new(policy) }
            }
            Kind::SetRole => {
                let mut holders = vec![self.user(0), self.user(1 + pick % (USERS - 1))];
                holders.sort_unstable();
                let role = Role::TOKEN_ROLES[usize::from(pick) % Role::TOKEN_ROLES.len()];
                AdminAction::SetRole {
                    token,
                    grant: Grant { role, holders, threshold: if pick % 4 > 0 { 2 } else { 1 } },
                }
            }
            Kind::ClosePeriod => {
                let (through, height) = (days_ago(time_ms, pick % 8), self.chain.height());
                let trial_balance =
                    kanjo_types::books::ClosingBalances::default().digest(token, through);
                AdminAction::ClosePeriod {
                    token,
                    through,
                    height,
                    trial_balance,
                    lines: Vec::new(),
                }
            }
            Kind::Book => self.booking(plan, token, time_ms),
            Kind::Recover => self.recovery(plan)?,
            Kind::Reverse => return self.reversal(plan, token),
            Kind::ReversePart => return self.with_evidence(self.correction(plan, token)?),
            Kind::Seize => {
                if let Some(action) = self.recovery_of_loss(plan).filter(|_| !plan.flag && to > 0) {
                    return self.with_evidence(action);
                }
                let (token, from) = self.frozen_wallet(plan).unwrap_or((token, wallet));
                AdminAction::Seize {
                    token,
                    from,
                    to: self.wallet(to, 0),
                    amount: Amount(amount),
                    loss: None,
                    value_date: None,
                }
            }
            _ => match pick % 3 {
                0 => AdminAction::Issue { token, to: self.wallet(to, 0), amount: Amount(amount) },
                1 => AdminAction::Redeem { token, from: self.wallet(0, 0), amount: Amount(amount) },
                _ => {
                    AdminAction::Audit { token, height: u64::from(pick), header: Hash([pick; 32]) }
                }
            },
        };
        Some((action, Vec::new()))
    }

    fn booking(&self, plan: &Plan, token: TokenId, time_ms: u64) -> AdminAction {
        AdminAction::Book {
            token,
            from: self.wallet(plan.from, plan.pick),
            to: self.wallet(plan.to, 0),
            amount: Amount(plan.amount),
            value_date: plan.pick.is_multiple_of(2).then(|| days_ago(time_ms, plan.pick % 8)),
        }
    }

    /// Gives new keys to one of the users who have guardians.
    fn recovery(&self, plan: &Plan) -> Option<AdminAction> {
        let guarded = records(&self.chain.ledger, Table::Authorities).filter_map(|record| {
            let Record::Authority(one) = record else { return None };
            if let Scope::User(user) = one.scope { Some(user) } else { None }
        });
        let user = one_of(&guarded.collect::<Vec<_>>(), plan.from)?;
        let number = self.users.iter().position(|other| *other == user)?;
        let access = self.key_sets[number][usize::from(plan.pick % 3)].access.clone();
        Some(AdminAction::Recover { user, access: Box::new(access) })
    }

    /// Picks a wallet that has been frozen, for half of the plans.
    fn frozen_wallet(&self, plan: &Plan) -> Option<(TokenId, WalletId)> {
        let frozen = records(&self.chain.ledger, Table::Freezes).filter_map(|record| {
            let Record::Freeze(it) = record else { return None };
            let FreezeTarget::Wallet(wallet) = it.target else { return None };
            Some((it.token, wallet))
        });
        one_of(&frozen.collect::<Vec<_>>(), plan.pick).filter(|_| plan.flag)
    }

    /// Lifts one of the existing freezes.
    fn unfreeze(&self, plan: &Plan) -> Option<(AdminAction, Vec<ReversalEvidence>)> {
        let frozen: Vec<_> = records(&self.chain.ledger, Table::Freezes)
            .filter_map(|record| match record {
                Record::Freeze(one) => Some((one.token, one.target, one.freezes.last()?.action)),
                _ => None,
            })
            .collect();
        let (token, target, freeze) = one_of(&frozen, plan.pick)?;
        Some((AdminAction::Unfreeze { token, target, freeze }, Vec::new()))
    }

    /// Returns the token's charter, or a variation of it that may be more lenient or stricter.
    fn policy(&self, token: TokenId, pick: u8) -> Policy {
        let number = u8::try_from(token.0).unwrap();
        let charter = charter(|user| self.wallet(user, 0), number);
        match pick % 5 {
            0 => Policy { fee: None, ..charter },
            1 => Policy { credit: false, freezable: false, ..charter },
            2 => Policy { credit: true, freezable: true, ..charter },
            3 => {
                Policy { classes: Vec::new(), limits_per_user: false, allow_list: false, ..charter }
            }
            _ => charter,
        }
    }

    fn respond_to_action(&self, plan: &Plan) -> OperationWithSigners {
        let live = |one: &ActionRecord| match plan.kind {
            Kind::Finish => matches!(one.status, ActionStatus::Waiting(_)),
            _ => one.status == ActionStatus::Proposed,
        };
        let actions: Vec<&ActionRecord> = records(&self.chain.ledger, Table::Actions)
            .filter_map(|record| match record {
                Record::Action(one) if live(one) || plan.pick < 10 => Some(&**one),
                _ => None,
            })
            .collect();
        let record = one_of(&actions, plan.pick)?;
        let action = record.id;
        let holders = self.approvers_of(&record.action);
        let mut signers: Vec<UserId> =
            holders.into_iter().filter(|user| !record.approved_by.contains(user)).collect();
        signers.extend(one_of(&self.users, plan.from));
        let operation = match plan.kind {
            Kind::Approve => {
                let ids = record.action.reversed_transactions();
                let evidence = ids.into_iter().filter_map(|id| evidence_of(&self.chain, id));
                Operation::ApproveAction { action, evidence: evidence.collect() }
            }
            Kind::Reject => Operation::RejectAction { action },
            _ => Operation::FinishAction { action },
        };
        Some((operation, signers))
    }

    /// Returns the recorded transactions that changed wallet states in `token`, oldest first, with
    /// each wallet's gain (zero for none or a loss).
    fn money_movements(&self, token: TokenId) -> Vec<(TransactionId, BTreeMap<WalletId, u128>)> {
        let mut worth: BTreeMap<WalletId, u128> = BTreeMap::new();
        let mut money_movements = Vec::new();
        for entry in self.chain.blocks.iter().flat_map(|block| &block.entries) {
            let mut gains = BTreeMap::new();
            for row in &entry.rows {
                let Record::WalletState(state) = &row.record else { continue };
                if state.token == token {
                    let before = worth.insert(state.wallet, state.net_position()).unwrap_or(0);
                    // The net worth of an overdrawn wallet is negative, modulo 2^128.
                    let gain = state.net_position().wrapping_sub(before);
                    gains.insert(state.wallet, if gain < 1 << 127 { gain } else { 0 });
                }
            }
            if !gains.is_empty() && entry.record.height > 1 {
                money_movements.push((entry.record.id, gains));
            }
        }
        money_movements
    }

    /// Returns `true` if some wallet now holds less than it gained.
    fn is_spent(&self, token: TokenId, gains: &BTreeMap<WalletId, u128>) -> bool {
        gains.iter().any(|(wallet, gain)| {
            let state = self.chain.ledger.states().get(&(*wallet, token));
            state.is_some_and(|row| row.balance.0 < *gain)
        })
    }

    /// Picks a wallet that received money in the last transaction in `token`.
    pub fn last_touched(&self, token: TokenId, pick: u8) -> Option<WalletId> {
        let (_, wallets) = self.money_movements(token).pop()?;
        let paid = wallets.into_iter().filter(|(_, gain)| *gain > 0).map(|(wallet, _)| wallet);
        one_of(&paid.collect::<Vec<_>>(), pick / 2)
    }

    fn with_evidence(&self, action: AdminAction) -> Option<(AdminAction, Vec<ReversalEvidence>)> {
        let proof = |id| Some(evidence_of(&self.chain, id)?.trimmed(&action.payments()));
        let evidence =
            action.reversed_transactions().into_iter().map(proof).collect::<Option<_>>()?;
        Some((action, evidence))
    }

    /// Reinstates a reversed payment, cancels a claim, or reverses part of a recent payment.
    fn correction(&self, plan: &Plan, token: TokenId) -> Option<AdminAction> {
        let amount = Some(Amount(plan.amount / 2));
        let reversed = records(&self.chain.ledger, Table::Refunds).filter_map(|it| match it {
            Record::Refund(it) if it.reversed.0 > 0 => Some((it.token, it.payment)),
            _ => None,
        });
        let open = claims(&self.chain.ledger).filter(|it| it.outstanding().0 > 0);
        let reversed = one_of(&reversed.collect::<Vec<_>>(), plan.pick);
        Some(match (plan.to % 3, reversed, one_of(&open.collect::<Vec<_>>(), plan.pick)) {
            (0, Some((token, payment)), _) => {
                let payments =
                    vec![PaymentPart { payment, amount: amount.filter(|_| plan.from == 0) }];
                AdminAction::Reinstate { token, payments, value_date: None, overdraw: Vec::new() }
            }
            (1, _, Some(claim)) => AdminAction::CancelClaim { token: claim.token, claim: claim.id },
            _ => {
                let (payment, _) = self.recent_payment(plan.pick, |paid| paid.token == token)?;
                AdminAction::reversal(token, vec![PaymentPart { payment, amount }])
            }
        })
    }

    /// Seizes money for the creditor of a claim, or for the payer of a recent payment.
    fn recovery_of_loss(&self, plan: &Plan) -> Option<AdminAction> {
        let is_seizable = |token: TokenId| [2, 4].contains(&token.0);
        let open =
            claims(&self.chain.ledger).filter(|it| is_seizable(it.token) && it.outstanding().0 > 0);
        let (token, from, to, loss) = match one_of(&open.collect::<Vec<_>>(), plan.pick) {
            Some(it) => {
                let loss =
                    it.payment.filter(|_| plan.to == 1).map_or(Loss::Claim(it.id), Loss::Payment);
                (it.token, self.wallet(plan.from, 0), it.creditor, loss)
            }
            None => {
                let (id, paid) = self.recent_payment(plan.pick, |paid| is_seizable(paid.token))?;
                (paid.token, paid.to.wallet()?, paid.from.wallet()?, Loss::Payment(id))
            }
        };
        let amount = Amount(1 + plan.amount % 8);
        Some(AdminAction::Seize { token, from, to, amount, loss: Some(loss), value_date: None })
    }

    /// Returns what a reversal of the whole transaction names.
    fn whole(&self, transaction: TransactionId, token: TokenId) -> Vec<PaymentPart> {
        let evidence = evidence_of(&self.chain, transaction);
        let all = evidence.iter().flat_map(|it| it.reversible(token));
        let parts: Vec<_> = all.map(|(id, _)| id.into()).collect();
        if parts.is_empty() { vec![PaymentId { transaction, posting: 0 }.into()] } else { parts }
    }

    /// Reverses one to three recent transactions. If the token's policy follows the money, adds a
    /// trail that starts at the oldest of them.
    fn reversal(
        &self,
        plan: &Plan,
        token: TokenId,
    ) -> Option<(AdminAction, Vec<ReversalEvidence>)> {
        let money_movements = self.money_movements(token);
        let last = money_movements.len().checked_sub(1)?;
        let mut first = last.saturating_sub(usize::from(plan.pick % 5));
        if plan.amount.is_multiple_of(2) {
            // Pick a transaction whose money has been spent since.
            let spent: Vec<usize> = (last.saturating_sub(15)..=last)
                .filter(|number| self.is_spent(token, &money_movements[*number].1))
                .collect();
            first = one_of(&spent, plan.pick).unwrap_or(first);
        }
        let count = [1, 1, 1, 1, 2, 3][usize::from(plan.to)];
        let mut originals: Vec<usize> =
            (first..money_movements.len()).step_by(2).take(count).collect();
        originals.reverse();
        let mut trail = Vec::new();
        if token.0 == 4 && !plan.from.is_multiple_of(4) {
            let paid = |gains: &BTreeMap<WalletId, u128>| {
                let paid = gains.iter().filter(|(_, gain)| **gain > 0);
                paid.map(|(wallet, _)| *wallet).collect::<BTreeSet<WalletId>>()
            };
            let mut reached = paid(&money_movements[first].1);
            for (number, (id, gains)) in money_movements.iter().enumerate().skip(first + 1) {
                let paying =
                    gains.iter().any(|(wallet, gain)| *gain == 0 && reached.contains(wallet));
                if !originals.contains(&number) && paying {
                    reached.extend(paid(gains));
                    trail.push(*id);
                }
            }
            trail.truncate(usize::from(plan.from % 4));
        }
        let payments = originals.iter().flat_map(|it| self.whole(money_movements[*it].0, token));
        let trail = trail.into_iter().flat_map(|id| self.whole(id, token)).collect();
        let overdraw = plan.pick.is_multiple_of(11).then(|| self.wallet(plan.from, 0));
        self.with_evidence(AdminAction::Reverse {
            token,
            payments: payments.collect(),
            trail,
            value_date: None,
            overdraw: overdraw.into_iter().collect(),
        })
    }
}
