//! Parses the `does` cell of a scenario row into operations.

use super::state::ScenarioState;
use super::words::{Words, amount, ledger_time, seconds, wallet_ref};
use kanjo_types::money::{
    CalendarUnit, Condition, Leg, OnInsufficientFunds, Recurrence, attribute_commitment,
};
use kanjo_types::record::RowKey;
use kanjo_types::transaction::{CreateToken, Reserve, Schedule};
use kanjo_types::{
    Access, BundleId, ClaimId, Hash, Operation, PendingId, Record, ScheduleId, Table, TokenId,
};

const LONG: &str = "this reference is one byte longer than the 64 bytes that it may have";

impl ScenarioState {
    pub fn operation(&mut self, who: &str, text: &str) -> Vec<Operation> {
        if let [times, "x", ..] = text.split_whitespace().collect::<Vec<_>>()[..] {
            let (_, rest) = text.split_once(" x ").unwrap();
            let operations = self.operation(who, rest);
            let times: usize = times.replace(',', "").parse().unwrap();
            return operations.iter().cycle().take(times * operations.len()).cloned().collect();
        }
        let first = text.split_whitespace().next().unwrap_or_default();
        let second = text.split_whitespace().nth(1).unwrap_or_default();
        let one = match first {
            "defines" => return self.definitions(text),
            "opens" if second == "books" => self.books_operation(text),
            "classifies" | "dates" | "imports" => self.books_operation(text),
            "gives" | "charges" => self.interest(who, text),
            "closes" if text.contains(" through ") => self.action_operation(who, text),
            "offers" | "banks" | "prefunds" | "confirms" | "winds" => {
                self.interbank_operation(who, text)
            }
            "nets" | "creates" if matches!(second, "banks" | "netting") => {
                self.interbank_operation(who, text)
            }
            "inserts" | "updates" | "deletes" | "alters" => self.table_operation(text),
            "leases" | "stages" | "validates" | "publishes" | "aborts" => {
                self.staging_operation(text)
            }
            "requires" if text.starts_with("requires rows") => self.unchanged_operation(text),
            "creates" if matches!(second, "table" | "view" | "sequence") => {
                self.table_operation(text)
            }
            "sets" if text.starts_with("sets quota") => self.quota_operation(text),
            "suspends" | "resumes" => self.quota_operation(text),
            "creates" | "opens" | "changes" => self.registration(who, text),
            _ if second == "request" => self.payment_request(who, text),
            "issues" | "redeems" | "pays" => self.payment(who, text),
            "splits" => self.split(who, text),
            "requests" => self.payment_request(who, text),
            "reserves" | "posts" | "voids" | "expires" => self.pending(who, text),
            "increases" | "decreases" | "extends" => self.pending(who, text),
            "revokes" => Operation::RevokeAuthority {
                user: self.user(Words::new(text).clause("of").unwrap_or(who)),
            },
            "labels" | "closes" => self.account_operation(text),
            "refunds" => self.refund(who, text),
            "takes" | "proposes" | "agrees" | "declines" => self.bundle(text),
            "requires" => Operation::Require { condition: self.condition(&text[9..]) },
            "schedules" | "cancels" | "runs" => self.schedule(who, text),
            "nets" | "limits" => self.netting(who, text),
            "admits" | "removes" | "readmits" | "allows" | "disallows" | "floors" | "locks"
            | "unlocks" | "activates" => self.change_membership(text),
            "commits" | "erases" | "settles" => self.other(text),
            _ => self.action_operation(who, text),
        };
        vec![one]
    }

    fn registration(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let impossible = words.flag("with impossible keys");
        let unnamed = words.flag("without name");
        let decimals = words.measure("with").map_or(0, |(decimals, _)| decimals.parse().unwrap());
        let policy = words.clause("under");
        let grants = self.grants(&mut words);
        match words.0[..] {
            ["creates", "user", name] => {
                let _ = self.user(name);
                let mut access = self.key_set(name).access;
                if impossible {
                    let Access::Single(key) = access else { panic!("{name}") };
                    access = Access::Shared { threshold: 1, keys: vec![key, key] };
                }
                Operation::CreateUser { access, number: 0 }
            }
            ["opens", "wallet", wallet] => {
                let (owner, number) = wallet_ref(wallet);
                Operation::CreateWallet { owner: self.user(owner), number }
            }
            ["creates", "token", symbol, "for", issuer] => Operation::CreateToken(CreateToken {
                symbol: symbol.to_owned(),
                name: if unnamed { String::new() } else { "x".to_owned() },
                decimals,
                issuer: self.user(issuer),
                policy: Box::new(policy.map(|name| self.policy(name)).unwrap_or_default()),
                grants,
            }),
            ["changes", "keys", "to", set] => {
                Operation::RotateKeys { user: self.user(who), access: self.key_set(set).access }
            }
            ["changes", "keys", "of", whose, "to", set] => {
                Operation::RotateKeys { user: self.user(whose), access: self.key_set(set).access }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    fn payment(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let long = words.flag("with a long reference");
        let from = words.clause("from").unwrap_or(who);
        match words.0[..] {
            ["issues", value, symbol, "to", to] => Operation::Issue {
                token: self.token(symbol),
                to: self.wallet(to),
                amount: amount(value),
            },
            ["redeems", value, symbol] => Operation::Redeem {
                token: self.token(symbol),
                from: self.wallet(from),
                amount: amount(value),
            },
            ["pays", value, symbol, "to", to] => Operation::Transfer {
                token: self.token(symbol),
                from: self.wallet(from),
                to: self.wallet(to),
                amount: amount(value),
                reference: if long { LONG.to_owned() } else { String::new() },
            },
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    pub fn pending_id(&self, text: &str) -> PendingId {
        let (id, operation) = self.created_by(text, |one| matches!(one, Operation::Reserve(_)));
        PendingId::derive(id, operation, 0)
    }

    fn pending(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let long = words.flag("with a long reference");
        let from = words.clause("from").unwrap_or(who);
        let agent = text.starts_with("reserves").then(|| words.clause("by")).flatten();
        let agent = agent.map(|name| self.user(name));
        let until = words.clause("until");
        let (linked, keep_rest) = (words.flag("linked"), words.flag("keeping the rest"));
        let tolerance = amount(words.clause("tolerating").unwrap_or("0"));
        match words.0[..] {
            ["reserves", value, symbol, "for", to] => Operation::Reserve(Reserve {
                token: self.token(symbol),
                from: self.wallet(from),
                to: self.wallet(to),
                amount: amount(value),
                expires_ms: ledger_time(until.expect("until when")),
                agent,
                linked,
                reference: if long { LONG.to_owned() } else { String::new() },
                tolerance,
            }),
            ["posts", pending] => {
                Operation::Post { pending: self.pending_id(pending), amount: None, keep_rest }
            }
            ["posts", value, "of", pending] => Operation::Post {
                pending: self.pending_id(pending),
                amount: Some(amount(value)),
                keep_rest,
            },
            ["increases", pending, "by", value, symbol] => Operation::IncreaseHold {
                pending: self.pending_id(pending),
                token: self.token(symbol),
                amount: amount(value),
            },
            ["decreases", pending, "by", value] => {
                Operation::DecreaseHold { pending: self.pending_id(pending), amount: amount(value) }
            }
            ["extends", pending] => Operation::ExtendHold {
                pending: self.pending_id(pending),
                expires_ms: ledger_time(until.expect("until when")),
            },
            ["voids", pending] => Operation::Void { pending: self.pending_id(pending) },
            ["expires", pending] => Operation::ExpirePending { pending: self.pending_id(pending) },
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    pub fn bundle_id(&self, text: &str) -> BundleId {
        let makes = |one: &Operation| matches!(one, Operation::ProposeBundle { .. });
        let (id, operation) = self.created_by(text, makes);
        BundleId::derive(id, operation, 0)
    }

    /// Parses bundle operations, such as `proposes to bob + carol until 30: 5 JPY alice > bob & 3
    /// USD bob > alice if CONDITION & …`.
    fn bundle(&mut self, text: &str) -> Operation {
        let (head, rest) = text.split_once(':').unwrap_or((text, ""));
        let mut words = Words::new(head);
        let names = words.names("to").or_else(|| words.names("along")).unwrap_or_default();
        match (words.0[..].to_vec()[..].as_ref(), &names[..]) {
            (["takes"], names) => Operation::Parties {
                users: names.iter().filter(|n| **n != "none").map(|n| self.user(n)).collect(),
            },
            (["agrees"], [bundle]) => Operation::AgreeBundle { bundle: self.bundle_id(bundle) },
            (["declines", bundle], _) => {
                Operation::DeclineBundle { bundle: self.bundle_id(bundle) }
            }
            (["proposes", "until", until], names) => {
                let (legs, conditions) = rest.split_once(" if ").unwrap_or((rest, ""));
                let legs = legs.split('&').filter(|leg| !leg.trim().is_empty());
                let legs = legs.flat_map(|leg| self.legs(leg)).collect();
                let conditions = conditions.split('&').filter(|one| !one.trim().is_empty());
                Operation::ProposeBundle {
                    parties: self.users(names),
                    conditions: conditions.map(|one| self.condition(one)).collect(),
                    legs,
                    expires_ms: ledger_time(until),
                }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Parses `5 JPY alice > bob` or `65 x 5 JPY alice > bob`.
    fn legs(&mut self, text: &str) -> Vec<Leg> {
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            [times, "x", ..] => {
                let (_, rest) = text.split_once(" x ").unwrap();
                vec![self.legs(rest)[0].clone(); times.parse().unwrap()]
            }
            [value, symbol, from, ">", to] => vec![Leg {
                token: self.token(symbol),
                from: self.wallet(from),
                to: self.wallet(to),
                amount: amount(value),
                reference: String::new(),
            }],
            _ => panic!("{}: leg '{text}'", self.location),
        }
    }

    fn condition(&mut self, text: &str) -> Condition {
        if let Some(condition) = self.table_condition(text) {
            return condition;
        }
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            [wallet, "has", "at", "least", value, symbol] => Condition::BalanceAtLeast {
                wallet: self.wallet(wallet),
                token: self.token(symbol),
                amount: amount(value),
            },
            [wallet, "has", "at", "most", value, symbol] => Condition::BalanceAtMost {
                wallet: self.wallet(wallet),
                token: self.token(symbol),
                amount: amount(value),
            },
            [wallet, "approved", "for", symbol] => {
                Condition::Approved { wallet: self.wallet(wallet), token: self.token(symbol) }
            }
            [wallet, symbol, "as", "after", name] => Condition::StateIs {
                state: self.state_after(wallet, symbol, name),
                wallet: self.wallet(wallet),
                token: self.token(symbol),
            },
            [wallet, symbol, "never", "touched"] => Condition::StateIs {
                wallet: self.wallet(wallet),
                token: self.token(symbol),
                state: Hash::ZERO,
            },
            ["fee", "for", value, symbol, "from", wallet, "at", "most", max] => {
                Condition::FeeAtMost {
                    wallet: self.wallet(wallet),
                    token: self.token(symbol),
                    amount: amount(value),
                    max_fee: amount(max),
                }
            }
            [user, "at", "version", version] => {
                Condition::UserIs { user: self.user(user), version: version.parse().unwrap() }
            }
            [table, "of", wallet, "unchanged", "since", name] => {
                let (from, to) = match wallet {
                    "all" => (RowKey::MIN, RowKey::MAX),
                    _ => {
                        let wallet = self.wallet(wallet);
                        let key = |token| RowKey::wallet_state(wallet, TokenId(token));
                        (key(0), key(u32::MAX))
                    }
                };
                let (table, height) =
                    (Table::from_name(table).unwrap(), self.entry(name).record.height);
                Condition::Unchanged { table, from, to, height }
            }
            ["time", "from", time] => Condition::NotBefore { time_ms: ledger_time(time) },
            ["time", "until", time] => Condition::NotAfter { time_ms: ledger_time(time) },
            _ => panic!("{}: condition '{text}'", self.location),
        }
    }

    /// Returns the hash of the wallet state that the transaction `name` produced.
    fn state_after(&mut self, wallet: &str, symbol: &str, name: &str) -> Hash {
        let row_key =
            (Table::WalletStates, RowKey::wallet_state(self.wallet(wallet), self.token(symbol)));
        let row =
            self.entry(name).rows.iter().find(|it| it.record.table_and_key() == Some(row_key));
        row.expect("it touched the wallet").hash
    }

    pub fn schedule_id(&self, text: &str) -> ScheduleId {
        let (id, operation) = self.created_by(text, |one| matches!(one, Operation::Schedule(_)));
        ScheduleId::derive(id, operation, 0)
    }

    /// Parses schedule operations, such as `schedules 5 JPY to bob at 10 every 60 s times 3 or
    /// skips`.
    fn schedule(&mut self, who: &str, text: &str) -> Operation {
        let (head, short) = text.split_once(" or ").unwrap_or((text, "skips"));
        let mut words = Words::new(head);
        let long = words.flag("with a long reference");
        let from = words.clause("from").unwrap_or(who);
        let at = words.clause("at");
        let zone = words.clause("in");
        let local = |unit, count: &str| {
            let time_zone = zone.expect("in which time zone").to_owned();
            Recurrence::Local { unit, count: count.parse().unwrap(), time_zone }
        };
        let every = words.measure("every").map(|(number, unit)| match unit {
            "days" => local(CalendarUnit::Days, number),
            "months" if zone.is_some() => local(CalendarUnit::Months, number),
            "months" => Recurrence::Months(number.parse().unwrap()),
            "s" => Recurrence::Milliseconds(seconds(number)),
            other => panic!("{other}"),
        });
        let times = words.clause("times").map(|times| times.parse().unwrap());
        let on_insufficient_funds = match short.split_whitespace().collect::<Vec<_>>()[..] {
            ["skips"] => OnInsufficientFunds::Skip,
            ["stops"] => OnInsufficientFunds::Stop,
            ["waits"] => OnInsufficientFunds::Wait { priority: 0 },
            ["waits", "with", "priority", priority] => {
                OnInsufficientFunds::Wait { priority: priority.parse().unwrap() }
            }
            ["retries", times, "after", time, "s"] => OnInsufficientFunds::Retry {
                after_ms: seconds(time),
                times: times.parse().unwrap(),
            },
            _ => panic!("{}: '{short}'", self.location),
        };
        match words.0[..] {
            ["schedules", value, symbol, "to", to] => Operation::Schedule(Schedule {
                token: self.token(symbol),
                from: self.wallet(from),
                to: self.wallet(to),
                amount: amount(value),
                first_ms: ledger_time(at.expect("at which time")),
                every,
                times,
                on_insufficient_funds,
                reference: if long { LONG.to_owned() } else { String::new() },
            }),
            ["cancels", "all", "of", payer] => {
                Operation::CancelSchedules { payer: self.user(payer) }
            }
            ["cancels", schedule] => {
                Operation::CancelSchedule { schedule: self.schedule_id(schedule) }
            }
            ["runs", schedule] => {
                Operation::RunSchedule { schedule: self.schedule_id(schedule), version: 1 }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Parses `nets a + b in JPY`, `limits netting 5 to bob in JPY` or `limits netting off in JPY`.
    fn netting(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let from = words.clause("from").unwrap_or(who);
        let to = words.clause("to");
        let symbol = words.clause("in").expect("in which token");
        match words.0[..] {
            ["limits", "netting", most] => Operation::LimitNetting {
                token: self.token(symbol),
                from: self.wallet(from),
                to: to.map(|to| self.wallet(to)),
                max_amount: (most != "off").then(|| amount(most)),
            },
            ["nets", ref names @ ..] => {
                let names = names.iter().filter(|name| **name != "+");
                let ids = names.map(|name| self.schedule_id(name));
                let mut schedules: Vec<ScheduleId> = ids.collect();
                schedules.sort_unstable();
                Operation::NetPayments { token: self.token(symbol), schedules }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Resolves a claim reference: `r1#2` is the second claim of reversal `r1`.
    pub fn claim_id(&self, text: &str) -> ClaimId {
        let (reversal, part) = text.split_once('#').unwrap_or((text, "1"));
        let makes = |one: &Operation| {
            matches!(one, Operation::Action { .. } | Operation::ApproveAction { .. })
        };
        let (id, operation) = self.created_by(reversal, makes);
        ClaimId::derive(id, operation, part.parse::<u32>().unwrap() - 1)
    }

    fn other(&mut self, text: &str) -> Operation {
        let mut words = Words::new(text);
        let value = words.clause("being").unwrap_or("x");
        match words.0[..] {
            ["commits", name, "of", user] => Operation::SetAttribute {
                user: self.user(user),
                name: name.to_owned(),
                commitment: attribute_commitment(&[1; 32], name, value),
            },
            ["erases", name, "of", user] => {
                Operation::EraseAttribute { user: self.user(user), name: name.to_owned() }
            }
            ["settles", claim] => Operation::SettleClaim { claim: self.claim_id(claim) },
            _ => panic!("{}: '{text}' is not understood", self.location),
        }
    }

    /// Returns the latest version of an auxiliary row.
    pub fn auxiliary_record(&mut self, table: Table, key: RowKey) -> Option<Record> {
        let rows = self.chain().ledger.auxiliary(table);
        rows.get(&key).map(|row| row.record.clone())
    }
}
