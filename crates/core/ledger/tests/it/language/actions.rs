//! Scenario syntax for administrative actions and reversal proofs.

use super::state::ScenarioState;
use super::words::{Words, amount, date, ledger_time, seconds};
use crate::common::evidence_of;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Grant, Loss, PaymentPart, Reason,
    ReversalEvidence, Role,
};
use kanjo_types::record::RowKey;
use kanjo_types::{
    ActionId, Amount, Hash, Operation, PaymentId, ResultCode, TokenId, TransactionId,
};
use kanjo_types::{Record, Table};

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
        let (id, operation) = self.created_by(text, |one| {
            matches!(one, Operation::Action { .. } | Operation::SetGuardians { .. })
        });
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
            ["dismisses", "guardians"] => {
                Operation::SetGuardians { grant: Grant::no_guardians(), delay_ms: 0 }
            }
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
            "reverses" | "reinstates" => return self.reversal(words),
            "seizes" => return self.seizure(words),
            "freezes" | "unfreezes" => self.freeze(words),
            "sets" => self.terms(words),
            "books" => AdminAction::Book {
                value_date: words.clause("on").map(date),
                from: self.wallet(words.clause("from").unwrap_or(who)),
                to: self.wallet(words.clause("to").expect("to which wallet")),
                amount: amount(words.0[1]),
                token: self.token(words.0[2]),
            },
            "closes" => self.close(words),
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
                ["waives", claim, "in", symbol] => AdminAction::CancelClaim {
                    token: self.token(symbol),
                    claim: self.claim_id(claim),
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

    /// Parses `closes JPY through DATE [with DEBIT/CREDIT]`, the totals of its trial balance.
    fn close(&mut self, words: &mut Words<'_>) -> AdminAction {
        let totals = words.clause("with").unwrap_or("5/5");
        let (debit, credit) = totals.split_once('/').expect("two totals");
        let mut balances = kanjo_types::books::ClosingBalances::default();
        let zero = kanjo_types::Amount::ZERO;
        balances.add(("issuance", ""), (amount(debit), zero)).unwrap();
        balances.add(("balance", "liabilities"), (zero, amount(credit))).unwrap();
        let height = self.computed_height(words);
        let through = date(words.clause("through").expect("through which date"));
        let token = self.token(words.0[1]);
        let trial_balance = balances.digest(token, through);
        AdminAction::ClosePeriod { token, through, height, trial_balance, lines: balances.lines() }
    }

    /// Parses `freezes wallet bob in JPY both until 50`, `unfreezes user bob in JPY` or `freezes
    /// all in JPY`. `lifting f` names a freeze, which is otherwise the target's oldest.
    fn freeze(&mut self, words: &mut Words<'_>) -> AdminAction {
        let until_ms = words.clause("until").map(ledger_time);
        let named = words.clause("lifting").map(|name| self.action_id(name));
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
            let oldest = match self.auxiliary_record(Table::Freezes, RowKey::freeze(token, target))
            {
                Some(Record::Freeze(record)) => record.freezes.first().map(|it| it.action),
                _ => None,
            };
            AdminAction::Unfreeze { token, target, freeze: named.or(oldest).unwrap_or_default() }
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

    /// Parses `seizes 5 JPY from bob for alice`, and `against payment t1` or `against claim r`.
    fn seizure(&mut self, words: &mut Words<'_>) -> (AdminAction, Vec<ReversalEvidence>) {
        let without = words.flag("without evidence");
        let value_date = words.clause("dated").map(date);
        let payment = words.clause("against payment").map(|it| self.payment_id(it));
        let claim = words.clause("against claim").map(|it| Loss::Claim(self.claim_id(it)));
        let ["seizes", value, symbol, "from", from, "for", to] = words.0[..] else {
            panic!("{}: {:?}", self.location, words.0)
        };
        let (token, from, to) = (self.token(symbol), self.wallet(from), self.wallet(to));
        let evidence = payment.filter(|_| !without).map(|id| self.evidence(id.transaction));
        let loss = payment.map(Loss::Payment).or(claim);
        let action =
            AdminAction::Seize { token, from, to, amount: amount(value), loss, value_date };
        (action, evidence.into_iter().collect())
    }

    /// Returns the parts that names stand for: `t#2` is one posting, and so is `t` with an amount.
    /// Otherwise `t` is all that is reversible of it or, if nothing is, its first posting.
    fn parts(
        &mut self,
        names: &[&str],
        token: TokenId,
        amount: Option<Amount>,
    ) -> Vec<PaymentPart> {
        let mut payments = Vec::new();
        for name in names.iter().filter(|name| **name != "none") {
            let first = self.payment_id(name);
            let is_whole = amount.is_none() && !name.contains('#');
            let evidence = evidence_of(self.chain(), first.transaction).filter(|_| is_whole);
            let whole: Vec<_> =
                evidence.iter().flat_map(|it| it.reversible(token)).map(|it| it.0).collect();
            payments.extend(if whole.is_empty() { vec![first] } else { whole });
        }
        payments.into_iter().map(|payment| PaymentPart { payment, amount }).collect()
    }

    /// Parses `reverses t2 + t1 in JPY following t3` or `reverses 5 JPY of t1 following t2`, and
    /// the same with `reinstates`. Attaches the proofs, unless a clause says otherwise.
    fn reversal(&mut self, words: &mut Words<'_>) -> (AdminAction, Vec<ReversalEvidence>) {
        let verb = words.0[0];
        let without = words.flag("without evidence");
        let shown = words.names("showing");
        let altered = words.clause("altering its");
        let many = words.flag("many times");
        let value_date = words.clause("dated").map(date);
        let overdraw = words.names("overdrawing").unwrap_or_default();
        let overdraw = overdraw.iter().map(|name| self.wallet(name)).collect();
        let trail = words.names("following").unwrap_or_default();
        let (symbol, amount, originals) = match words.names("of") {
            Some(originals) => (words.0[2], Some(amount(words.0[1])), originals),
            None => (words.clause("in").expect("in which token"), None, words.names(verb).unwrap()),
        };
        let token = self.token(symbol);
        let (mut payments, trail) =
            (self.parts(&originals, token, amount), self.parts(&trail, token, amount));
        if many {
            payments = (0..257)
                .map(|it| PaymentId { transaction: numbered(it), posting: 0 }.into())
                .collect();
        }
        let action = match verb {
            "reverses" => AdminAction::Reverse { token, payments, trail, value_date, overdraw },
            _ => AdminAction::Reinstate { token, payments, value_date, overdraw },
        };
        let shown = match shown {
            _ if without => Vec::new(),
            Some(names) => names.iter().map(|name| self.transaction(name)).collect(),
            None => action.reversed_transactions(),
        };
        let mut evidence: Vec<_> =
            shown.into_iter().filter_map(|id| evidence_of(self.chain(), id)).collect();
        if let Some(part) = altered {
            alter(&mut evidence[0], part);
        }
        (action, evidence)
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
        "states" => evidence.states.clear(),
        "index" => evidence.states[0].index += 1,
        "balance" => evidence.states[0].state.balance.0 += 1,
        "amount" => evidence.states[0].postings[0].posting.amount.0 += 1,
        "number" => evidence.states[0].postings[0].number += 1,
        other => panic!("alter '{other}'"),
    }
}
