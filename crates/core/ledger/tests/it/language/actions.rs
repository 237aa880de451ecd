//! Scenario syntax for administrative actions and reversal proofs.

use super::state::ScenarioState;
use super::words::{Words, amount, date, ledger_time, seconds};
use crate::common::evidence_of;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Reason, ReversalEvidence, Role,
};
use kanjo_types::{ActionId, Amount, Hash, Operation, ResultCode, TransactionId};

fn role(text: &str) -> Role {
    match text {
        "issuer" => Role::Issuer,
        "freezer" => Role::Freezer,
        "reverser" => Role::Reverser,
        "approver" => Role::Approver,
        "auditor" => Role::Auditor,
        "governor" => Role::Governor,
        "accountant" => Role::Accountant,
        "guardian" => Role::Guardian,
        other => panic!("role '{other}'"),
    }
}

impl ScenarioState {
    fn grant(&mut self, role: Role, names: &[&str], threshold: Option<&str>) -> Grant {
        let threshold = threshold.map_or(1, |text| text.parse().unwrap());
        let mut holders = self.users(names);
        // Duplicates such as `zed + zed` are deliberate: the ledger must reject them.
        holders.retain(|user| *user != kanjo_types::UserId([0; 16]));
        Grant { role, holders, threshold }
    }

    /// Parses `granting freezer to fred + fiona threshold 2 and approver to ann`.
    pub fn grants(&mut self, words: &mut Words<'_>) -> Vec<Grant> {
        let Some(at) = words.0.iter().position(|word| *word == "granting") else {
            return Vec::new();
        };
        let rest = words.0.split_off(at);
        let grants = rest[1..].split(|word| *word == "and");
        grants
            .map(|grant| {
                let mut words = Words(grant.to_vec());
                let threshold = words.clause("threshold");
                let names = words.names("to").expect("to whom");
                self.grant(role(words.0[0]), &names, threshold)
            })
            .collect()
    }

    pub fn action_id(&self, text: &str) -> ActionId {
        let (id, operation) = self.created_by(text, |one| matches!(one, Operation::Action { .. }));
        ActionId::derive(id, operation, 0)
    }

    /// Parses an operation that orders an action or responds to one.
    pub fn action_operation(&mut self, who: &str, text: &str) -> Operation {
        let mut words = Words::new(text);
        let code = words.clause("because").unwrap_or("TEST").to_owned();
        let expires = words.clause("agreeing by").map(ledger_time);
        match words.0[..] {
            ["approves", action] => {
                Operation::ApproveAction { action: self.action_id(action), evidence: vec![] }
            }
            ["approves", action, "with", "evidence"] => {
                let record = self.action_record(action).expect("a recorded action");
                let reversed = record.action.reversed_transactions();
                let evidence = reversed.iter().map(|id| self.evidence(*id));
                Operation::ApproveAction {
                    evidence: evidence.collect(),
                    action: self.action_id(action),
                }
            }
            ["rejects", action] => Operation::RejectAction { action: self.action_id(action) },
            ["finishes", action] => Operation::FinishAction { action: self.action_id(action) },
            ["names", "guardians", ..] => {
                let (delay, _) = words.measure("after").expect("after which delay");
                let threshold = words.clause("threshold");
                let role = role(words.clause("of").unwrap_or("guardian"));
                let names = words.names("guardians").expect("guardians");
                let grant = self.grant(role, &names, threshold);
                Operation::SetGuardians { grant, delay_ms: seconds(delay) }
            }
            _ => {
                let (action, evidence) = self.action(who, text, &mut words);
                let reason = Reason { code, reference: String::new() };
                let expires_ms = expires.unwrap_or(self.time_ms + 60_000);
                Operation::Action {
                    request: Box::new(ActionRequest { action, reason, expires_ms }),
                    evidence,
                }
            }
        }
    }

    fn action(
        &mut self,
        who: &str,
        text: &str,
        words: &mut Words<'_>,
    ) -> (AdminAction, Vec<ReversalEvidence>) {
        let action = match words.0[0] {
            "reverses" if words.0.contains(&"through") => return self.partial_reversal(words),
            "reverses" => return self.reversal(words),
            "freezes" | "unfreezes" => self.freeze(words),
            "sets" => self.terms(words),
            "books" => AdminAction::Book {
                value_date: words.clause("on").map(date),
                from: self.wallet(words.clause("from").unwrap_or(who)),
                to: self.wallet(words.clause("to").expect("to which wallet")),
                amount: amount(words.0[1]),
                token: self.token(words.0[2]),
            },
            "closes" => AdminAction::ClosePeriod {
                height: self.computed_height(words),
                through: date(words.clause("through").expect("through which date")),
                token: self.token(words.0[1]),
                trial_balance: Hash([0x7b; 32]),
            },
            "makes" => {
                let threshold = words.clause("threshold");
                let names = words.names("makes").expect("whom");
                let [name, "of", symbol] = words.0[..] else { panic!("{}", self.location) };
                AdminAction::SetRole {
                    token: self.token(symbol),
                    grant: self.grant(role(name), &names, threshold),
                }
            }
            _ => match words.0[..] {
                ["orders", value, symbol, "issued", "to", to] => AdminAction::Issue {
                    token: self.token(symbol),
                    to: self.wallet(to),
                    amount: amount(value),
                },
                ["orders", value, symbol, "redeemed"] => AdminAction::Redeem {
                    token: self.token(symbol),
                    from: self.wallet(who),
                    amount: amount(value),
                },
                ["orders", value, symbol, "redeemed", "from", from] => AdminAction::Redeem {
                    token: self.token(symbol),
                    from: self.wallet(from),
                    amount: amount(value),
                },
                ["seizes", value, symbol, "from", from, "for", to] => AdminAction::Seize {
                    token: self.token(symbol),
                    from: self.wallet(from),
                    to: self.wallet(to),
                    amount: amount(value),
                },
                ["puts", symbol, "under", policy] => AdminAction::SetPolicy {
                    token: self.token(symbol),
                    policy: Box::new(self.policy(policy)),
                },
                ["recovers", user, "with", set] => AdminAction::Recover {
                    user: self.user(user),
                    access: Box::new(self.key_set(set).access),
                },
                ["audits", "block", height, "for", symbol] => AdminAction::Audit {
                    token: self.token(symbol),
                    height: height.parse().unwrap(),
                    header: Hash([1; 32]),
                },
                _ => panic!("{}: '{text}' is not understood", self.location),
            },
        };
        (action, Vec::new())
    }

    /// Parses `freezes wallet bob in JPY both until 50`, `unfreezes user bob in JPY` or `freezes
    /// all in JPY`.
    fn freeze(&mut self, words: &mut Words<'_>) -> AdminAction {
        let until_ms = words.clause("until").map(ledger_time);
        let token = words.clause("in").expect("in which token");
        let target = match words.0[1..] {
            ["wallet", wallet, ..] => FreezeTarget::Wallet(self.wallet(wallet)),
            ["user", user, ..] => FreezeTarget::User(self.user(user)),
            ["all", ..] => FreezeTarget::Token,
            _ => panic!("{}: what is frozen?", self.location),
        };
        let direction = match words.0.last() {
            Some(&"incoming") => Direction::Incoming,
            Some(&"outgoing") => Direction::Outgoing,
            _ => Direction::Both,
        };
        let token = self.token(token);
        if words.0[0] == "freezes" {
            AdminAction::Freeze { token, target, direction, until_ms }
        } else {
            AdminAction::Unfreeze { token, target }
        }
    }

    /// Parses `sets alice in JPY approved class 1 credit 50`.
    fn terms(&mut self, words: &mut Words<'_>) -> AdminAction {
        let token = words.clause("in").expect("in which token");
        let class = words.clause("class").map_or(0, |text| text.parse().unwrap());
        let value = |text: Option<&str>| text.map_or(Amount::ZERO, amount);
        let credit = value(words.clause("credit"));
        let floor = value(words.clause("floor"));
        let approved = words.flag("approved");
        let ["sets", wallet] = words.0[..] else { panic!("{}: {:?}", self.location, words.0) };
        let (token, wallet) = (self.token(token), self.wallet(wallet));
        AdminAction::SetTerms { token, wallet, approved, class, credit, floor }
    }

    pub fn evidence(&mut self, id: TransactionId) -> ReversalEvidence {
        evidence_of(self.chain(), id).expect("it was recorded")
    }

    /// Parses `reverses 5 JPY of t1 + t2 through alice + bob + carol`, and `at 1` for a posting.
    fn partial_reversal(&mut self, words: &mut Words<'_>) -> (AdminAction, Vec<ReversalEvidence>) {
        let without = words.flag("without evidence");
        let posting = words.names("at").map(|it| it[0].parse().expect("a posting"));
        let wallets = words.names("through").expect("through which wallets");
        let transactions = words.names("of").expect("of which transactions");
        let ["reverses", value, symbol] = words.0[..] else { panic!("{}", self.location) };
        let transactions: Vec<_> = transactions.iter().map(|name| self.transaction(name)).collect();
        let shown = transactions.iter().filter(|_| !without);
        let evidence = shown.map(|id| self.evidence(*id)).collect();
        let wallets = wallets.iter().map(|name| self.wallet(name)).collect();
        let (token, amount) = (self.token(symbol), amount(value));
        (AdminAction::ReversePart { token, transactions, wallets, amount, posting }, evidence)
    }

    /// Parses `reverses t2 + t1 in JPY following t3`. Attaches each transaction's proof unless a
    /// clause says otherwise.
    fn reversal(&mut self, words: &mut Words<'_>) -> (AdminAction, Vec<ReversalEvidence>) {
        let without = words.flag("without evidence");
        let shown = words.names("showing");
        let altered = words.clause("altering its");
        let token = words.clause("in").expect("in which token");
        let token = self.token(token);
        let many = words.flag("many times");
        let trail = words.names("following").unwrap_or_default();
        let originals = words.names("reverses").unwrap_or_default();
        let mut shown = shown.unwrap_or_else(|| [&originals[..], &trail[..]].concat());
        shown.retain(|name| *name != "nothing" && *name != "none");
        let id = |name: &&str| self.transaction(name);
        let mut originals: Vec<_> =
            originals.iter().filter(|name| **name != "none").map(id).collect();
        let trail: Vec<_> = trail.iter().map(id).collect();
        let shown: Vec<_> = shown.iter().map(id).collect();
        let mut evidence: Vec<_> = if without { &[][..] } else { &shown[..] }
            .iter()
            .map(|id| self.evidence(*id))
            .collect();
        if let Some(part) = altered {
            alter(&mut evidence[0], part);
        }
        if many {
            originals = (0..257u16).map(numbered).collect();
        }
        (AdminAction::Reverse { token, originals, trail }, evidence)
    }
}

fn numbered(number: u16) -> TransactionId {
    let mut id = [0u8; 32];
    id[..2].copy_from_slice(&number.to_be_bytes());
    TransactionId(Hash(id))
}

/// Tampers with one part of a reversal proof.
fn alter(evidence: &mut ReversalEvidence, part: &str) {
    let flip = |hash: &mut Hash| hash.0[5] ^= 1;
    match part {
        "header" => evidence.header.time_ms += 1,
        "height" => evidence.header.height += 1_000,
        "record" => evidence.record.time_ms += 1,
        "position" => evidence.record.position += 1,
        "result" => evidence.receipt.result = ResultCode::PolicyForbids,
        "receipt" => flip(&mut evidence.receipt.rows_root),
        "count" => evidence.receipt.rows += 1,
        "path" => evidence.path.push(Hash::ZERO),
        "rows" => {
            evidence.rows.pop();
        }
        "order" => evidence.rows.reverse(),
        "balance" => {
            let Some(kanjo_types::Record::WalletState(state)) = evidence.rows.last_mut() else {
                panic!("a wallet state last")
            };
            state.balance.0 += 1;
        }
        "past" => {
            let Some(kanjo_types::Record::WalletState(state)) = evidence.before.first_mut() else {
                panic!("a wallet state first")
            };
            state.balance.0 += 1;
        }
        "lack" => {
            evidence.before.pop();
        }
        "surplus" => {
            let again = evidence.before[0].clone();
            evidence.before.push(again);
        }
        other => panic!("alter '{other}'"),
    }
}
