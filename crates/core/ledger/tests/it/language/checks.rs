//! The assertion lines between the rows of a scenario table.

use super::state::ScenarioState;
use super::words::{amount, ledger_time};
use kanjo_types::record::auxiliary::{
    ActionRecord, ActionStatus, BundleStatus, ClaimRecord, PendingStatus, ScheduleRecord,
    ScheduleStatus,
};
use kanjo_types::record::{RowKey, StateExtra};
use kanjo_types::{Amount, Record, Table};

impl ScenarioState {
    /// Checks an assertion such as `balances: bob/1 5 JPY` or `pending: p1 posted 3`. See the
    /// README.
    pub fn check(&mut self, what: &str, words: &[&str]) {
        if self.table_check(what, words) {
            return;
        }
        let location = self.location.clone();
        match (what, words) {
            ("states", [count]) => {
                let states = self.chain().ledger.states().len();
                assert_eq!(states, count.parse::<usize>().unwrap(), "{location}");
            }
            ("due", [count]) => {
                assert_eq!(self.chain().due, count.parse::<usize>().unwrap(), "{location}");
            }
            ("epoch" | "voters" | "quorum" | "executors" | "floor", [number]) => {
                let membership = self.chain().ledger.membership();
                let found = match what {
                    "epoch" => membership.epoch,
                    "voters" => membership.voters().count() as u64,
                    "floor" => membership.rules.floor.signers.into(),
                    "executors" => membership.quorum().executors.into(),
                    _ => membership.quorum().signers.into(),
                };
                assert_eq!(found, number.parse::<u64>().unwrap(), "{location}: {what}");
            }
            ("used", [user, amount, name]) => self.check_used(user, amount, name),
            ("supply", [value, symbol]) => {
                let token = self.token(symbol);
                let supply = self.chain().ledger.circulating(token);
                assert_eq!(Amount(supply), amount(value), "{location}: {symbol}");
            }
            ("fees", [value, symbol]) => {
                let token = self.token(symbol);
                let header = &self.chain().blocks.last().unwrap().header;
                let fee = header.fees.iter().find(|fee| fee.token == token);
                let found = fee.map_or(Amount::ZERO, |fee| fee.amount);
                assert_eq!(found, amount(value), "{location}: fees in {symbol}");
            }
            (
                "balances" | "versions" | "reserved" | "overdrafts" | "claims" | "today",
                [wallet, value, symbol],
            ) => {
                let found = self.state(what, wallet, symbol);
                assert_eq!(Amount(found), amount(value), "{location}: {what} {wallet} {symbol}");
            }
            (_, [name, expected @ ..]) => {
                let found = self.status_text(what, name, expected);
                assert_eq!(found, expected.join(" "), "{location}: {what} {name}");
            }
            _ => panic!("{location}: '{what}: {words:?}' is not understood"),
        }
    }

    fn state(&mut self, what: &str, wallet: &str, symbol: &str) -> u128 {
        let key = (self.wallet(wallet), self.token(symbol));
        let Some(state) = self.chain().ledger.states().get(&key) else { return 0 };
        let StateExtra { reserved, overdraft, claims, paid_today, .. } = state.extra();
        match what {
            "versions" => u128::from(state.version),
            "reserved" => reserved.0,
            "overdrafts" => overdraft.0,
            "claims" => claims.0,
            "today" => paid_today.0,
            _ => state.balance.0,
        }
    }

    /// Describes the status of a named object, in as much detail as `expected` has.
    fn status_text(&mut self, what: &str, name: &str, expected: &[&str]) -> String {
        match what {
            "pending" => self.pending_text(name),
            "requests" => self.request_text(name),
            "attested" => {
                let user = self.user(name);
                let attribute = self.chain().ledger.attested_attribute(user, expected[0]);
                format!("{} {}", expected[0], if attribute.is_some() { "yes" } else { "no" })
            }
            "bundles" => self.bundle_text(name),
            "schedules" => self.schedule_text(name, expected),
            "actions" => match self.action_record(name).map(|action| action.status) {
                None => "unknown".to_owned(),
                Some(ActionStatus::Proposed) => "proposed".to_owned(),
                Some(ActionStatus::Waiting(ready_ms)) => {
                    format!("waiting until {}", since(ready_ms))
                }
                Some(ActionStatus::Done) => "done".to_owned(),
                Some(ActionStatus::Rejected) => "rejected".to_owned(),
                Some(ActionStatus::Expired) => "expired".to_owned(),
            },
            "owed" => {
                let key = RowKey::item(self.claim_id(name).0);
                match self.auxiliary_record(Table::Claims, key) {
                    Some(Record::Claim(claim)) => self.claim_text(&claim, expected),
                    _ => "unknown".to_owned(),
                }
            }
            "dated" | "closed" | "debts" | "accrued" | "categories" => {
                self.banking_text(what, name, expected)
            }
            "refunded" => self.refund_text(name),
            "returned" => self.returns_text(name),
            "labels" => self.label_text(name),
            "wallets" => {
                let wallet = self.wallet(name);
                if self.chain().ledger.is_closed(wallet) { "closed" } else { "open" }.to_owned()
            }
            "members" => self.member_text(name),
            "reversals" => self.reversal_text(name, expected),
            "attributes" => self.attribute_text(name, expected),
            other => panic!("{}: '{other}:' is not known", self.location),
        }
    }

    fn pending_text(&mut self, name: &str) -> String {
        let key = RowKey::item(self.pending_id(name).0);
        let Some(Record::Pending(pending)) = self.auxiliary_record(Table::PendingPayments, key)
        else {
            return "unknown".to_owned();
        };
        let status = match pending.status {
            PendingStatus::Open => "open",
            PendingStatus::Posted { amount } => return format!("posted {}", amount.0),
            PendingStatus::Voided => "voided",
            PendingStatus::Expired => "expired",
        };
        match pending.captured.0 {
            0 => status.to_owned(),
            captured => format!("{status} after {captured}"),
        }
    }

    fn bundle_text(&mut self, name: &str) -> String {
        let key = RowKey::item(self.bundle_id(name).0);
        let Some(Record::Bundle(bundle)) = self.auxiliary_record(Table::Bundles, key) else {
            return "unknown".to_owned();
        };
        match bundle.status {
            BundleStatus::Open => "open".to_owned(),
            BundleStatus::Done => "done".to_owned(),
            BundleStatus::Declined => "declined".to_owned(),
            BundleStatus::Expired => "expired".to_owned(),
        }
    }

    /// Describes a schedule, as in `active paid 2 last insufficient_funds next 70`. Each pair is
    /// optional.
    fn schedule_text(&mut self, name: &str, expected: &[&str]) -> String {
        let key = RowKey::item(self.schedule_id(name).0);
        let Some(Record::Schedule(schedule)) = self.auxiliary_record(Table::Schedules, key) else {
            return "unknown".to_owned();
        };
        let ScheduleRecord { status, paid, next_ms, last_attempt, .. } = *schedule;
        let status = match status {
            ScheduleStatus::Active => "active",
            ScheduleStatus::Ended => "ended",
            ScheduleStatus::Stopped => "stopped",
            ScheduleStatus::Cancelled => "cancelled",
            ScheduleStatus::Waiting => "waiting",
        };
        let mut text = vec![status.to_owned()];
        for asked in expected.iter().skip(1).step_by(2) {
            let value = match *asked {
                "paid" => paid.to_string(),
                "next" => since(next_ms),
                "last" => last_attempt.map_or("none", |run| run.result.code()).to_owned(),
                "for" => last_attempt.map_or("none".to_owned(), |run| since(run.due_ms)),
                "at" => last_attempt.map_or("none".to_owned(), |run| since(run.at_ms)),
                other => panic!("{}: '{other}'", self.location),
            };
            text.push(format!("{asked} {value}"));
        }
        text.join(" ")
    }

    pub fn action_record(&mut self, name: &str) -> Option<ActionRecord> {
        let key = RowKey::item(self.action_id(name).0);
        match self.auxiliary_record(Table::Actions, key) {
            Some(Record::Action(action)) => Some(*action),
            _ => None,
        }
    }

    /// Describes a claim, as in `bob to alice 7 paid 3`.
    fn claim_text(&mut self, claim: &ClaimRecord, expected: &[&str]) -> String {
        let [debtor, "to", creditor, ..] = expected else { panic!("{}", self.location) };
        let right = self.wallet(debtor) == claim.debtor && self.wallet(creditor) == claim.creditor;
        assert!(right, "{}: debtor and creditor", self.location);
        format!("{debtor} to {creditor} {} paid {}", claim.amount.0, claim.paid.0)
    }

    /// Describes all that has gone back of a payment, as in `refunded 5 reversed 7`, or `nothing`.
    fn returns_text(&mut self, name: &str) -> String {
        let key = RowKey::refund(self.payment_id(name));
        let Some(Record::Refund(it)) = self.auxiliary_record(Table::Refunds, key) else {
            return "nothing".to_owned();
        };
        let names = ["refunded", "reversed", "seized", "unrecovered"];
        let sums = names.iter().zip([it.refunded, it.reversed, it.seized, it.unrecovered]);
        let sums = sums.filter(|(_, sum)| sum.0 > 0).map(|(name, sum)| format!("{name} {sum}"));
        let text = sums.collect::<Vec<_>>().join(" ");
        if text.is_empty() { "nothing".to_owned() } else { text }
    }

    /// Describes a reversal status: `t1 reversed in JPY` or `t3 untouched in JPY`.
    fn reversal_text(&mut self, name: &str, expected: &[&str]) -> String {
        let [_, "in", symbol] = expected else { panic!("{}", self.location) };
        let key = RowKey::reversal(self.transaction(name), self.token(symbol));
        let kind = match self.auxiliary_record(Table::Reversals, key) {
            Some(Record::Reversal(_)) => "reversed",
            _ => "untouched",
        };
        format!("{kind} in {symbol}")
    }

    /// Describes an attribute: `alice legal_name kept by bank`, `alice legal_name erased` or `alice
    /// age unknown`.
    fn attribute_text(&mut self, user: &str, expected: &[&str]) -> String {
        let [name, ..] = expected else { panic!("{}", self.location) };
        let key = RowKey::attribute(self.user(user), name);
        let Some(Record::Attribute(attribute)) = self.auxiliary_record(Table::Attributes, key)
        else {
            return format!("{name} unknown");
        };
        let by = expected.last().unwrap();
        if attribute.erased_ms.is_some() {
            format!("{name} erased")
        } else if self.user(by) == attribute.custodian {
            format!("{name} kept by {by}")
        } else {
            format!("{name} kept by another")
        }
    }
}

/// Formats a time as seconds since the genesis.
fn since(time_ms: u64) -> String {
    let passed = time_ms - ledger_time("0");
    match passed % 1_000 {
        0 => (passed / 1_000).to_string(),
        rest => format!("{}.{rest:03}", passed / 1_000),
    }
}
