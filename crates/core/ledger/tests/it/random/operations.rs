//! Turns plans into operations that fit the current ledger state.

use super::run::Run;
use super::{Kind, Plan, SECOND_MS, USERS};
use crate::common::payment_evidence;
use crate::common::rules::{claims, records};
use kanjo_types::contract::ContractOperation;
use kanjo_types::journal::{Posting, block_lines};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{
    CalendarUnit, Condition, Grant, Leg, OnInsufficientFunds, Reason, Recurrence, Role,
};
use kanjo_types::quota::Resource;
use kanjo_types::record::Table;
use kanjo_types::record::auxiliary::{BundleStatus, ClaimRecord, ScheduleStatus};
use kanjo_types::transaction::{Refund, Reserve, Schedule};
use kanjo_types::{
    Address, Amount, BundleId, Hash, Operation, PaymentId, Record, ScheduleId, TokenId, UserId,
    WalletId, codec,
};

/// Picks one item, or returns `None` if there are none.
pub fn one_of<T: Clone>(items: &[T], pick: u8) -> Option<T> {
    items.get(usize::from(pick) % items.len().max(1)).cloned()
}

type OperationWithSigners = Option<(Operation, Vec<UserId>)>;

const INTERBANK: [Kind; 6] = [
    Kind::InterbankTerms,
    Kind::InterbankPayment,
    Kind::SetBank,
    Kind::Prefund,
    Kind::NetBanks,
    Kind::Confirm,
];

impl Run {
    /// Returns the operation for a plan and the users that must sign it.
    pub fn operation(&self, plan: &Plan, time_ms: u64) -> OperationWithSigners {
        let Plan { kind, token, from, to, pick, amount, .. } = *plan;
        let (token, amount) = (TokenId(u32::from(token)), Amount(amount));
        let issuer = self.user(0);
        let (payer, receiver) = (self.wallet(from, pick), self.wallet(to, pick.wrapping_mul(7)));
        Some(match kind {
            Kind::Pay | Kind::DatedPayment => return self.pay(plan, token),
            Kind::Issue => (
                Operation::Issue { token, to: receiver, amount },
                self.holders(token, Role::Issuer),
            ),
            Kind::Redeem => {
                let mut signers = self.holders(token, Role::Issuer);
                signers.push(issuer);
                (Operation::Redeem { token, from: self.wallet(0, 0), amount }, signers)
            }
            Kind::OpenWallet => {
                let (owner, number) = (self.user(from), u64::from(pick % 2) + 1);
                (Operation::CreateWallet { owner, number }, vec![owner])
            }
            Kind::Rotate => {
                let access = self.key_sets[usize::from(from)][usize::from(pick % 3)].access.clone();
                (Operation::RotateKeys { user: self.user(from), access }, vec![self.user(from)])
            }
            Kind::Require => {
                let condition = self.condition(plan, token, payer, time_ms);
                (Operation::Require { condition }, vec![self.user(from)])
            }
            Kind::Reserve => return self.reserve(plan, token, time_ms),
            Kind::Post | Kind::Void | Kind::Increase | Kind::Decrease | Kind::Extend => {
                return self.change_hold(plan);
            }
            Kind::Split => self.split(plan, token),
            Kind::Request => self.request(plan, token, time_ms),
            Kind::PayRequest | Kind::CancelRequest => return self.end_request(plan),
            Kind::Propose | Kind::Agree | Kind::Decline => {
                return self.bundle(plan, token, time_ms);
            }
            Kind::Schedule => return self.new_schedule(plan, token, time_ms),
            Kind::Cancel => return self.cancel(plan),
            Kind::Net => return self.net(plan, token),
            Kind::Limit => return self.limit(plan, token),
            Kind::Quota | Kind::Suspension => (self.restriction(plan), vec![issuer]),
            Kind::SetAttribute => {
                let (user, name) = (self.user(from), format!("name_{}", pick % 3));
                let commitment = Hash([pick; 32]);
                (Operation::SetAttribute { user, name, commitment }, vec![user])
            }
            Kind::EraseAttribute => return self.erase(plan),
            Kind::Guardians => {
                let mut holders =
                    vec![self.user((from + 1) % USERS), self.user((from + 2) % USERS)];
                holders.sort_unstable();
                let grant = Grant { role: Role::Guardian, holders, threshold: pick % 2 + 1 };
                let delay_ms = u64::from(pick % 4) * SECOND_MS;
                (Operation::SetGuardians { grant, delay_ms }, vec![self.user(from)])
            }
            Kind::Label => (self.label(plan), vec![self.user(from)]),
            // Prefer the wallets that start empty.
            Kind::Close => {
                let owner = if plan.flag { from } else { USERS - 1 };
                (
                    Operation::CloseWallet { wallet: self.wallet(owner, pick) },
                    vec![self.user(owner)],
                )
            }
            Kind::Refund => return self.refund(plan),
            Kind::Allow | Kind::Spend => return self.allowance(plan, token),
            Kind::Netting => self.netting(plan),
            Kind::Bridge => self.bridge(plan, token),
            Kind::Revoke => {
                (Operation::RevokeAuthority { user: self.user(from) }, vec![self.user(from)])
            }
            Kind::Settle => return self.settle(plan),
            Kind::Classify | Kind::Import | Kind::Interest => {
                self.bookkeeping(plan, token, time_ms)
            }
            _ if INTERBANK.contains(&kind) => return self.interbank(plan),
            _ => return self.action_operation(plan, token, time_ms),
        })
    }

    fn pay(&self, plan: &Plan, token: TokenId) -> OperationWithSigners {
        let Plan { from, to, pick, flag, .. } = *plan;
        let amount = Amount(plan.amount);
        let payer = self.wallet(from, pick);
        let receiver = self.wallet(to, pick.wrapping_mul(7));
        let reference = String::new();
        if flag {
            // Spend all that a recent payee holds, so that a reversal finds the money gone.
            let from = self.last_touched(token, pick)?;
            let amount = self.held(from, token)?;
            let pay = Operation::Transfer { token, from, to: receiver, amount, reference };
            return Some((pay, vec![self.owner(from)]));
        }
        let pay = Operation::Transfer { token, from: payer, to: receiver, amount, reference };
        Some((pay, vec![self.user(from)]))
    }

    fn label(&self, &Plan { from, to, pick, flag, .. }: &Plan) -> Operation {
        let user = LabelTarget::User(self.user(from));
        Operation::Label {
            target: if flag { user } else { LabelTarget::Wallet(self.wallet(from, pick)) },
            external_id: (to < 2).then(|| to.to_string()),
            category: Some("c".repeat(usize::from(to) + 1)),
            metadata: Default::default(),
        }
    }

    /// Picks one of the latest payments that are `wanted`.
    pub fn recent_payment(
        &self,
        pick: u8,
        wanted: impl Fn(&Posting) -> bool,
    ) -> Option<(PaymentId, Posting)> {
        let lines = self.chain.blocks.iter().rev().flat_map(|block| block_lines(block).unwrap());
        let payments = lines.filter_map(|line| Some((line.payment()?, line.posting)));
        // In the simulator, most payments are between other users.
        let is_own = |wallet: WalletId| self.users.contains(&self.owner(wallet));
        let payments =
            payments.filter(|(_, paid)| paid.to.wallet().is_none_or(is_own) && wanted(paid));
        one_of(&payments.take(8).collect::<Vec<_>>(), pick)
    }

    /// Calls a token's facade: approves the next user as a spender, or spends as that user.
    fn allowance(&self, plan: &Plan, token: TokenId) -> OperationWithSigners {
        let word = |bytes: &[u8]| [&[0; 32][bytes.len()..], bytes].concat();
        let address = |user| word(&Address::of_wallet(self.wallet(user, 0)).0);
        // Few owners, so that most spenders find an allowance.
        let (owner, spender) = (plan.from % 2, plan.from % 2 + 1);
        let (caller, input) = if plan.kind == Kind::Allow {
            (
                owner,
                [vec![0x09, 0x5e, 0xa7, 0xb3], address(spender), word(&[1, plan.pick])].concat(),
            )
        } else {
            let amount = word(&plan.amount.to_be_bytes());
            (
                spender,
                [vec![0x23, 0xb8, 0x72, 0xdd], address(owner), address(plan.to), amount].concat(),
            )
        };
        let (from, to) = (self.wallet(caller, 0), Address::of_token(token));
        Some((ContractOperation::Call { from, to, input }.into(), vec![self.user(caller)]))
    }

    /// Refunds part of one of the latest payments.
    fn refund(&self, plan: &Plan) -> OperationWithSigners {
        let (payment, paid) = self.recent_payment(plan.pick, |_| true)?;
        let (from, to) = (paid.to.wallet()?, paid.from.party()?);
        let evidence = codec::to_bytes(&payment_evidence(&self.chain, payment).expect("a payment"));
        let (token, amount, reference) = (paid.token, Amount(plan.amount / 2), String::new());
        let refund =
            Operation::Refund(Refund { payment, token, from, to, amount, reference, evidence });
        Some((refund, vec![self.owner(from)]))
    }

    fn reserve(&self, plan: &Plan, token: TokenId, time_ms: u64) -> OperationWithSigners {
        let Plan { from, to, pick, flag, .. } = *plan;
        let amount = Amount(plan.amount);
        let payer = self.wallet(from, pick);
        let receiver = self.wallet(to, pick.wrapping_mul(7));
        let reserve = Operation::Reserve(Reserve {
            token,
            from: payer,
            to: receiver,
            amount,
            expires_ms: time_ms + u64::from(pick % 8) * 5 * self.delay_unit_ms,
            agent: (pick % 5 == 0).then(|| self.user(pick % USERS)),
            linked: flag && pick % 4 == 0,
            reference: String::new(),
            tolerance: Amount(if pick % 4 == 1 { 30 } else { 0 }),
        });
        Some((reserve, vec![self.user(from)]))
    }

    fn new_schedule(&self, plan: &Plan, token: TokenId, time_ms: u64) -> OperationWithSigners {
        let Plan { from, to, pick, flag, .. } = *plan;
        let amount = Amount(plan.amount);
        let payer = self.wallet(from, pick);
        let receiver = self.wallet(to, pick.wrapping_mul(7));
        let every = match pick % 4 {
            0 => None,
            1 if flag => Some(Recurrence::Months(1)),
            1 => Some(Recurrence::Local {
                unit: CalendarUnit::Days,
                count: 1,
                time_zone: "JST-9".into(),
            }),
            _ => Some(Recurrence::Milliseconds(60 * SECOND_MS)),
        };
        // Put most queueable payments in the token without rules, because the others cannot be
        // netted.
        let token = if every.is_none() && !pick.is_multiple_of(16) { TokenId(1) } else { token };
        // Make half of them more than a payer usually has, so that they wait.
        let amount = Amount(amount.0.saturating_add(if every.is_none() && flag { 150 } else { 0 }));
        let schedule = Operation::Schedule(Schedule {
            token,
            from: payer,
            to: receiver,
            amount,
            first_ms: time_ms + u64::from(pick % 16) * self.delay_unit_ms + 1,
            every: every.clone(),
            times: every.as_ref().filter(|_| flag).map(|_| u32::from(pick % 3) + 1),
            on_insufficient_funds: match pick % 3 {
                _ if every.is_none() => OnInsufficientFunds::Wait { priority: pick % 3 },
                0 => OnInsufficientFunds::Skip,
                1 => OnInsufficientFunds::Stop,
                _ => OnInsufficientFunds::Retry { after_ms: 60 * SECOND_MS, times: 2 },
            },
            reference: String::new(),
        });
        Some((schedule, vec![self.user(from)]))
    }

    /// Issues the amount of a waiting payment to its payer, so that a netting can pay it.
    pub fn fund_waiting(&self, pick: u8) -> OperationWithSigners {
        let waiting = |record: &Record| match record {
            Record::Schedule(one) if one.status == ScheduleStatus::Waiting => {
                Some((one.token, one.from, one.amount))
            }
            _ => None,
        };
        let all: Vec<_> =
            records(&self.chain.ledger, Table::Schedules).filter_map(waiting).collect();
        let (token, to, amount) = one_of(&all, pick)?;
        Some((Operation::Issue { token, to, amount }, self.holders(token, Role::Issuer)))
    }

    /// Nets the waiting payments, sometimes along with others that are not waiting.
    fn net(&self, plan: &Plan, token: TokenId) -> OperationWithSigners {
        let token = if plan.pick > 15 { TokenId(1) } else { token };
        let schedules = records(&self.chain.ledger, Table::Schedules);
        let mut schedules: Vec<ScheduleId> = schedules
            .filter_map(|record| match record {
                Record::Schedule(one) if one.token == token || plan.pick == 0 => {
                    (one.status == ScheduleStatus::Waiting || plan.flag).then_some(one.id)
                }
                _ => None,
            })
            .collect();
        schedules.sort_unstable();
        Some((Operation::NetPayments { token, schedules }, vec![self.user(plan.from)]))
    }

    fn limit(&self, plan: &Plan, token: TokenId) -> OperationWithSigners {
        let Plan { from, to, pick, flag, .. } = *plan;
        let (payer, receiver) = (self.wallet(from, pick), self.wallet(to, pick.wrapping_mul(7)));
        let (to, max_amount) =
            (flag.then_some(receiver), (pick % 4 > 0).then_some(Amount(plan.amount)));
        let limit = Operation::LimitNetting { token, from: payer, to, max_amount };
        Some((limit, vec![self.user(from)]))
    }

    fn cancel(&self, plan: &Plan) -> OperationWithSigners {
        let Plan { pick, flag, .. } = *plan;
        let schedules = records(&self.chain.ledger, Table::Schedules);
        let found: Vec<(ScheduleId, WalletId)> = schedules
            .filter_map(|record| match record {
                Record::Schedule(one) if one.status == ScheduleStatus::Active || flag => {
                    Some((one.id, one.from))
                }
                _ => None,
            })
            .collect();
        let (schedule, from) = one_of(&found, pick)?;
        let payer = self.owner(from);
        Some(match pick % 3 {
            0 => (Operation::CancelSchedules { payer }, vec![self.user(0)]),
            _ => (Operation::CancelSchedule { schedule }, vec![payer]),
        })
    }

    /// Sets a low quota, or suspends or resumes the same user each time, so that others carry on.
    fn restriction(&self, plan: &Plan) -> Operation {
        let Plan { kind, from, pick, flag, .. } = *plan;
        let reason = Reason { code: "FLOODING".to_owned(), reference: String::new() };
        if kind == Kind::Quota {
            let resource = Resource::ALL[usize::from(pick) % Resource::ALL.len()];
            let limit = flag.then_some(u64::from(pick % 3));
            return Operation::SetQuota { user: self.user(from), resource, limit };
        }
        let user = self.user(4);
        let mut suspensions = records(&self.chain.ledger, Table::Suspensions);
        match suspensions.next() {
            Some(Record::Suspension(one)) if one.suspended => {
                Operation::ResumeUser { user, reason }
            }
            _ => Operation::SuspendUser { user, reason },
        }
    }

    fn erase(&self, plan: &Plan) -> OperationWithSigners {
        let known: Vec<(UserId, String)> = records(&self.chain.ledger, Table::Attributes)
            .filter_map(|record| match record {
                Record::Attribute(one) => Some((one.user, one.name.clone())),
                _ => None,
            })
            .collect();
        let (user, name) = one_of(&known, plan.pick)?;
        Some((Operation::EraseAttribute { user, name }, vec![user]))
    }

    fn claim(&self, plan: &Plan) -> Option<&ClaimRecord> {
        let open = claims(&self.chain.ledger).filter(|it| it.outstanding().0 > 0 || plan.flag);
        one_of(&open.collect::<Vec<_>>(), plan.pick)
    }

    /// Issues money to the debtor of the claim that a plan settles, who rarely has any.
    pub fn fund_debtor(&self, plan: &Plan) -> OperationWithSigners {
        let &ClaimRecord { token, debtor: to, .. } = self.claim(plan)?;
        let issue = Operation::Issue { token, to, amount: Amount(plan.amount) };
        Some((issue, self.holders(token, Role::Issuer)))
    }

    fn settle(&self, plan: &Plan) -> OperationWithSigners {
        Some((Operation::SettleClaim { claim: self.claim(plan)?.id }, vec![self.user(plan.from)]))
    }

    pub fn owner(&self, wallet: WalletId) -> UserId {
        self.chain.ledger.wallets().get(&wallet).expect("a wallet").owner
    }

    fn held(&self, wallet: WalletId, token: TokenId) -> Option<Amount> {
        let state = self.chain.ledger.states().get(&(wallet, token))?;
        // Leave roughly enough for the fee.
        let left = state.balance.0 - state.balance.0 / 20;
        Some(Amount(left.saturating_sub(u128::from(token.0 == 2))))
    }

    fn condition(&self, plan: &Plan, token: TokenId, wallet: WalletId, time_ms: u64) -> Condition {
        let amount = Amount(plan.amount);
        match plan.pick % 6 {
            0 => Condition::BalanceAtLeast { wallet, token, amount },
            1 => Condition::BalanceAtMost {
                wallet,
                token,
                amount: Amount(plan.amount.saturating_add(150)),
            },
            2 => {
                let state = self.chain.ledger.states().get(&(wallet, token));
                let state = state.map_or(Hash::ZERO, |row| row.hash);
                Condition::StateIs { wallet, token, state }
            }
            3 => Condition::Approved { wallet, token },
            4 => Condition::NotBefore { time_ms },
            _ => Condition::NotAfter { time_ms: time_ms - u64::from(plan.flag) },
        }
    }

    fn bundle(&self, plan: &Plan, token: TokenId, time_ms: u64) -> OperationWithSigners {
        let Plan { kind, from, to, pick, amount, flag, .. } = *plan;
        if kind == Kind::Propose {
            let back = TokenId(u32::from(pick % super::TOKENS) + 1);
            let (payer, receiver) = (self.wallet(from, 0), self.wallet(to, 0));
            let leg = |token, from, to, amount| Leg {
                token,
                from,
                to,
                amount: Amount(amount),
                reference: String::new(),
            };
            let legs = vec![
                leg(token, payer, receiver, amount),
                leg(back, receiver, payer, u128::from(pick % 30)),
            ];
            let conditions =
                (0..u8::from(flag)).map(|_| self.condition(plan, token, payer, time_ms));
            let propose = Operation::ProposeBundle {
                parties: vec![self.user(to)],
                conditions: conditions.collect(),
                legs,
                expires_ms: time_ms + u64::from(pick) * SECOND_MS,
            };
            return Some((propose, vec![self.user(from)]));
        }
        let open: Vec<(BundleId, Vec<UserId>)> = records(&self.chain.ledger, Table::Bundles)
            .filter_map(|record| match record {
                Record::Bundle(one) if one.status == BundleStatus::Open || pick < 10 => {
                    let missing = one.parties.iter().filter(|party| !party.agreed || pick < 20);
                    Some((one.id, missing.map(|party| party.user).collect()))
                }
                _ => None,
            })
            .collect();
        let (bundle, mut missing) = one_of(&open, pick)?;
        missing.extend(one_of(&self.users, pick));
        let operation = match kind {
            Kind::Agree => Operation::AgreeBundle { bundle },
            _ => Operation::DeclineBundle { bundle },
        };
        Some((operation, missing))
    }
}
