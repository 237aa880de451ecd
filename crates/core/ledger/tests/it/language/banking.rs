//! Scenario syntax for books, interest and payments between banks.

use super::state::ScenarioState;
use super::words::{Words, amount, date};
use crate::common::rules::records;
use kanjo_types::books::{ImportedEntry, OPENING_REFERENCE};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::netting::{NettingMember, NettingTimeouts};
use kanjo_types::record::RowKey;
use kanjo_types::stored::Entry;
use kanjo_types::transaction::PayInterest;
use kanjo_types::{Date, Hash, NettingId, Operation, Record, Table};

fn text_of(date: Option<Date>) -> String {
    date.map_or("none".to_owned(), |date| date.to_string())
}

impl ScenarioState {
    pub fn entry(&mut self, name: &str) -> &Entry {
        let id = self.transaction(name);
        let mut entries = self.chain().blocks.iter().flat_map(|block| &block.entries);
        entries.find(|entry| entry.record.id == id).expect("it was recorded")
    }

    /// Parses `computed after t1` or `computed at 9`. The default is the last block.
    pub fn computed_height(&mut self, words: &mut Words<'_>) -> u64 {
        match (words.clause("computed after"), words.clause("computed at")) {
            (Some(name), _) => self.entry(name).record.height,
            (_, Some(height)) => height.parse().unwrap(),
            _ => self.chain().height(),
        }
    }

    /// Parses `defines assets in JPY debit` or `defines 500 categories named a in JPY`.
    pub fn definitions(&mut self, text: &str) -> Vec<Operation> {
        let mut words = Words::new(text);
        let token = self.token(words.clause("in").expect("in which token"));
        let normal_side = if words.flag("debit") { Side::Debit } else { Side::Credit };
        let define = |category| Operation::DefineCategory { token, category, normal_side };
        match words.0[1..] {
            [category] => vec![define(category.to_owned())],
            [count, "categories", "named", name] => {
                (0..count.parse::<u32>().unwrap()).map(|it| define(format!("{name}{it}"))).collect()
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    pub fn books_operation(&mut self, text: &str) -> Operation {
        let mut words = Words::new(text);
        let category = words.clause("under").unwrap_or("customers").to_owned();
        let (since, zone) = (words.clause("since").map(date), words.clause("zone"));
        let import = words.clause("in import").map_or(0, |it| it.parse().unwrap());
        let is_opening = words.flag("opening");
        match words.0[..] {
            ["opens", "books", "of", symbol] => Operation::OpenBooks {
                token: self.token(symbol),
                time_zone: zone.unwrap_or("UTC0").to_owned(),
                default_category: category,
            },
            ["classifies", wallet, "in", symbol] => {
                let (token, wallet) = (self.token(symbol), self.wallet(wallet));
                Operation::Classify { token, wallet, category, since }
            }
            ["dates", day] => Operation::ValueDate { date: date(day) },
            ["imports", symbol, "for", wallet, ref entries @ ..] => {
                let entry = |entry: &[&str]| ImportedEntry {
                    date: date(entry[0]),
                    side: if entry[1].starts_with('-') { Side::Debit } else { Side::Credit },
                    amount: amount(&entry[1][1..]),
                    reference: if is_opening { OPENING_REFERENCE } else { "" }.to_owned(),
                };
                let (token, wallet) = (self.token(symbol), self.wallet(wallet));
                let entries = entries.chunks(2).map(entry).collect();
                Operation::ImportEntries { token, wallet, entries, import }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Parses `gives 5 JPY interest to alice for 2023-11-01/2023-11-30`, or `charges …`.
    pub fn interest(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let counterparty = self.wallet(words.clause("against").unwrap_or(who));
        let height = self.computed_height(&mut words);
        let rate_ppm = 10_000 * words.clause("percent").map_or(1, |it| it.parse::<u32>().unwrap());
        let [verb, value, symbol, "interest", "to", wallet, "for", period] = words.0[..] else {
            panic!("{}: '{text}' is not understood", self.location)
        };
        let (first, last) = period.split_once('/').unwrap_or((period, period));
        let period = InterestPeriod { first: date(first), last: date(last) };
        let (day_count, rounding) = (DayCount::Act365, Rounding::Down);
        Operation::PayInterest(PayInterest {
            token: self.token(symbol),
            wallet: self.wallet(wallet),
            side: if verb == "gives" { Side::Credit } else { Side::Debit },
            counterparty,
            terms: InterestTerms { period, rate_ppm, day_count, rounding },
            amount: amount(value),
            height,
        })
    }

    fn settlement_mode(&mut self, words: &mut Words<'_>) -> SettlementMode {
        if !words.flag("confidentially") {
            let is_netted = words.flag("netted");
            return if is_netted { SettlementMode::Netting } else { SettlementMode::Immediate };
        }
        SettlementMode::Confidential(self.only_netting())
    }

    fn only_netting(&mut self) -> NettingId {
        match records(&self.chain().ledger, Table::Nettings).next() {
            Some(Record::Netting(netting)) => netting.id,
            _ => NettingId([0xbb; 16]),
        }
    }

    pub fn interbank_operation(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let from = self.wallet(words.clause("from").unwrap_or(who));
        let limit = amount(words.clause("limit").unwrap_or("1000"));
        let (mode, enabled) = (self.settlement_mode(&mut words), !words.flag("disabled"));
        let members = words.names("among").unwrap_or_default();
        match words.0[..] {
            ["offers", token, "for", other, "in", settlement] => {
                let settlement_token = self.token(settlement);
                let terms = InterbankTerms { enabled, limit, settlement_token, wallet: from, mode };
                let (token, other) = (self.token(token), self.token(other));
                Operation::SetInterbankTerms { token, other, terms }
            }
            ["banks", "at", ref tokens @ ..] => {
                let tokens = tokens.iter().filter(|it| **it != "none").map(|it| self.token(it));
                Operation::SetBank { wallet: from, tokens: tokens.collect() }
            }
            ["prefunds", value, token, "for", other] => Operation::PrefundInterbank {
                token: self.token(token),
                other: self.token(other),
                amount: amount(value),
            },
            ["nets", "banks", "of", token, "in", settlement] => Operation::NetInterbank {
                token: self.token(token),
                settlement_token: self.token(settlement),
            },
            ["confirms", value, token, "settled", "by", other] => Operation::ConfirmSettlement {
                token: self.token(token),
                other: self.token(other),
                settled: amount(value),
            },
            ["winds", "down", "netting"] => {
                Operation::WindDownNetting { netting: self.only_netting() }
            }
            ["creates", "netting", "in", token] => {
                let member = |(number, name): (u8, &str)| NettingMember {
                    user: self.user(name),
                    key: self.key_set(name).access.keys()[0],
                    agreement_key: [number; 32],
                };
                let members = (1..).zip(members).map(member).collect();
                let timeouts = NettingTimeouts { gathering_ms: 1, proving_ms: 1, round_ms: 1_000 };
                let (token, context) = (self.token(token), Hash::ZERO);
                Operation::CreateNetting { token, context, members, timeouts }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Describes what an assertion line about books or banks asks for.
    pub fn banking_text(&mut self, what: &str, name: &str, expected: &[&str]) -> String {
        if what == "dated" {
            let postings = self.entry(name).postings().unwrap();
            return postings.iter().map(|it| text_of(it.value_date)).collect::<Vec<_>>().join(" ");
        }
        let first = expected[0];
        let (table, key) = match what {
            "closed" => (Table::Closes, RowKey::close(self.token(name), date(first))),
            "debts" => {
                (Table::InterbankAgreements, RowKey::interbank(self.token(first), self.token(name)))
            }
            _ => (
                if what == "accrued" { Table::Accruals } else { Table::Classifications },
                RowKey::wallet_state(self.wallet(name), self.token(first)),
            ),
        };
        let text = match self.auxiliary_record(table, key) {
            Some(Record::Close(it)) => {
                assert_eq!(Vec::from_iter(it.lines.iter().map(|line| line.credit.0)), [5, 0]);
                assert_eq!(it.action, self.action_id(expected[2]), "{}", self.location);
                format!("by {}", expected[2])
            }
            Some(Record::Interbank(it)) => it.unsettled().to_string(),
            Some(Record::Accrual(it)) => {
                format!("paid {} charged {}", text_of(it.paid_through), text_of(it.charged_through))
            }
            Some(Record::Classification(it)) => format!("{} since {}", it.category, it.since),
            _ => "none".to_owned(),
        };
        format!("{first} {text}")
    }
}
