//! Plans that keep books, and that pay and settle between banks. Each token with rules is a bank,
//! and they settle in the token without rules.

use super::run::Run;
use super::{Kind, Plan, TOKENS};
use crate::common::rules::records;
use kanjo_types::books::ImportedEntry;
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::money::Role;
use kanjo_types::transaction::PayInterest;
use kanjo_types::{Amount, Date, Operation, Record, Table, TokenId, UserId};

const RESERVES: TokenId = TokenId(1);
/// A day ends 40 seconds after the start of a history.
const TIME_ZONE: &str = "AAA-1:46";
const OFFSET_MS: u64 = 106 * 60_000;
/// The number of banks. The first users own their settlement wallets.
pub const BANKS: u8 = TOKENS - 1;

pub fn days_ago(time_ms: u64, days: u8) -> Date {
    let today = i32::try_from((time_ms + OFFSET_MS) / 86_400_000).unwrap();
    "1970-01-01".parse::<Date>().unwrap().plus_days(today - i32::from(days)).unwrap()
}

fn token_of(bank: u8) -> TokenId {
    TokenId(u32::from(bank) + 2)
}

impl Run {
    /// Returns the operations that open all books, and connect all banks.
    pub fn banking_setup(&self) -> Vec<Operation> {
        let open = |token| Operation::OpenBooks {
            token: TokenId(token),
            time_zone: TIME_ZONE.to_owned(),
            default_category: "customers".to_owned(),
        };
        let loans = |token| Operation::DefineCategory {
            token: TokenId(token),
            category: "loans".to_owned(),
            normal_side: Side::Debit,
        };
        let pairs = (0..BANKS).flat_map(|bank| (0..BANKS).map(move |other| (bank, other)));
        let terms = pairs.filter(|(bank, other)| bank != other).map(|it| self.terms(it, 60, true));
        (1..=TOKENS.into()).map(open).chain([2, 3, 5].map(loans)).chain(terms).collect()
    }

    /// The first two banks settle with each other at once, and all other pairs net.
    fn terms(&self, (bank, other): (u8, u8), limit: u128, enabled: bool) -> Operation {
        let mode =
            if bank.max(other) == 1 { SettlementMode::Immediate } else { SettlementMode::Netting };
        let (limit, wallet) = (Amount(limit), self.wallet(bank, 0));
        let terms = InterbankTerms { enabled, limit, settlement_token: RESERVES, wallet, mode };
        Operation::SetInterbankTerms { token: token_of(bank), other: token_of(other), terms }
    }

    pub fn interbank(&self, plan: &Plan) -> Option<(Operation, Vec<UserId>)> {
        let Plan { kind, from, to, pick, amount, .. } = *plan;
        let bank = pick % BANKS;
        let other = (bank + 1 + pick / BANKS % (BANKS - 1)) % BANKS;
        let token = token_of(bank);
        Some(match kind {
            Kind::InterbankTerms => {
                let signers = [self.holders(token, Role::Issuer), vec![self.user(bank)]].concat();
                (self.terms((bank, other), amount, to > 0), signers)
            }
            Kind::Prefund => {
                let (other, amount) = (token_of(other), Amount(amount / 2));
                (Operation::PrefundInterbank { token, other, amount }, vec![self.user(bank)])
            }
            Kind::NetBanks => {
                let round = Operation::NetInterbank { token, settlement_token: RESERVES };
                (round, vec![self.user(bank)])
            }
            Kind::Confirm => {
                let mut sides = records(&self.chain.ledger, Table::InterbankAgreements);
                let it = sides.find_map(|record| {
                    let Record::Interbank(it) = record else { return None };
                    (it.received.outstanding() > Amount::ZERO).then_some(it)
                })?;
                let settled = Amount(it.received.settled.0.saturating_add(amount / 4));
                let (token, other) = (it.token, it.other);
                let confirmation = Operation::ConfirmSettlement { token, other, settled };
                let owner = vec![self.owner(it.terms.wallet)];
                (confirmation, [self.holders(token, Role::Issuer), owner].concat())
            }
            // The payments of every other kind then cross banks too.
            Kind::SetBank => {
                let tokens = Vec::from_iter((from > 0).then_some(token_of(other)));
                let banks = (0..BANKS).flat_map(|it| self.holders(token_of(it), Role::Issuer));
                let signers = std::iter::once(self.user(to)).chain(banks).collect();
                (Operation::SetBank { wallet: self.wallet(to, 0), tokens }, signers)
            }
            _ => {
                let (payer, to, reference) =
                    (self.wallet(from, pick), self.wallet(to, 0), String::new());
                let amount = Amount(amount);
                (
                    Operation::Transfer { token, from: payer, to, amount, reference },
                    vec![self.user(from)],
                )
            }
        })
    }

    pub fn bookkeeping(
        &self,
        plan: &Plan,
        token: TokenId,
        time_ms: u64,
    ) -> (Operation, Vec<UserId>) {
        let Plan { kind, from, to, pick, amount, flag, .. } = *plan;
        let (wallet, date) = (self.wallet(from, pick), days_ago(time_ms, pick % 8));
        let side = if to == 0 { Side::Debit } else { Side::Credit };
        let mut signers = self.holders(token, Role::Accountant);
        let operation = match kind {
            Kind::Classify => {
                let category = if flag { "loans" } else { "customers" }.to_owned();
                Operation::Classify { token, wallet, category, since: (to > 1).then_some(date) }
            }
            Kind::Import => {
                let entry = |date, side, amount| ImportedEntry {
                    date,
                    side,
                    amount: Amount(amount),
                    reference: String::new(),
                };
                let second = entry(days_ago(time_ms, to), side.opposite(), 9);
                let entries = vec![entry(date, side, amount), second];
                Operation::ImportEntries { token, wallet, entries, import: u64::from(flag) }
            }
            _ => {
                let period = InterestPeriod {
                    first: date.plus_days(-i32::from(to) * 30).unwrap(),
                    last: date,
                };
                let (day_count, rounding) = (DayCount::Act365, Rounding::Down);
                let terms = InterestTerms { period, rate_ppm: 10_000, day_count, rounding };
                let (counterparty, amount) = (self.wallet(0, 0), Amount(amount));
                let height = self.chain.height();
                Operation::PayInterest(PayInterest {
                    token,
                    wallet,
                    side,
                    counterparty,
                    terms,
                    amount,
                    height,
                })
            }
        };
        signers.extend(self.holders(token, Role::Issuer));
        signers.extend([self.user(0), self.user(from)]);
        (operation, signers)
    }

    /// Returns the value date that precedes the operation of a plan, if it has one.
    pub fn value_date(&self, plan: &Plan, time_ms: u64) -> Option<(Operation, Vec<UserId>)> {
        let is_dated = plan.kind == Kind::DatedPayment || plan.kind == Kind::Interest && plan.flag;
        let date = days_ago(time_ms, plan.pick % 8);
        let accountants = self.holders(TokenId(plan.token.into()), Role::Accountant);
        is_dated.then_some((Operation::ValueDate { date }, accountants))
    }
}
