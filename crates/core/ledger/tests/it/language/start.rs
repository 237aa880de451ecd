//! Scenario setup: rules, keys, policies and the genesis.

use super::quotas::resource;
use super::state::ScenarioState;
use super::words::{amount, kind, seconds, wallet_ref};
use crate::common::{self, Chain, KeySet, START_MS};
use kanjo_types::genesis::GenesisWallet;
use kanjo_types::money::{ActionRequest, AdminAction, Reason};
use kanjo_types::policy::{Amendments, ClassLimits, ClawbackPolicy, Fee, Policy, ReversalRule};
use kanjo_types::signature::KeyKind;
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, Operation, codec};

/// A token that is created after the genesis, because a genesis token cannot have a fee.
pub struct DeferredToken {
    issuer: String,
    symbol: String,
    policy: String,
    holdings: Vec<(String, Amount)>,
}

impl ScenarioState {
    pub fn rule(&mut self, words: &[&str]) {
        let rules = &mut self.genesis.rules;
        match words {
            ["registration", "open"] => rules.open_registration = true,
            ["tokens", "open"] => rules.open_tokens = true,
            ["registration" | "tokens", "closed"] => {}
            ["quota", name, limit] => {
                *rules.quotas.get_mut(resource(name)) = limit.parse().unwrap()
            }
            ["keys", time, "s"] => rules.idempotency_window_ms = seconds(time),
            ["window", seconds, "s"] => {
                rules.replay_window_ms = seconds.parse::<u64>().unwrap() * 1_000;
            }
            other => panic!("{}: rule {other:?}", self.location),
        }
    }

    /// Parses `keys: firm = 2 of ed25519 p256 secp256k1`.
    pub fn keys(&mut self, words: &[&str]) {
        let [name, "=", threshold, "of", kinds @ ..] = words else { panic!("{}", self.location) };
        let kinds: Vec<KeyKind> = kinds.iter().map(|text| kind(text)).collect();
        let set = KeySet::new(name, threshold.parse().unwrap(), &kinds);
        self.key_sets.insert((*name).to_owned(), set);
    }

    pub fn key_set(&self, name: &str) -> KeySet {
        self.key_sets.get(name).cloned().unwrap_or_else(|| KeySet::single(name))
    }

    /// Adds a user to the genesis on its first mention.
    fn ensure_genesis_user(&mut self, name: &str) {
        if !self.genesis.users.iter().any(|user| user.name == name) {
            let user = common::genesis_user(name, &self.key_set(name));
            self.genesis.users.push(user);
        }
    }

    pub fn start(&mut self, words: &[&str]) {
        let (name, number) = wallet_ref(words[0]);
        self.ensure_genesis_user(name);
        match &words[1..] {
            ["operates"] => self.genesis.rules.operators.push(name.to_owned()),
            ["issues", symbol] => self.genesis.tokens.push(common::genesis_token(symbol, name)),
            ["issues", symbol, "under", policy] => self.start_token(name, symbol, policy),
            ["has", "no", "wallet"] => {}
            ["holds", "nothing"] => self.start_wallet(name, number, None),
            ["holds", value, symbol] => {
                let held = amount(value);
                match self.deferred.iter_mut().find(|deferred| deferred.symbol == *symbol) {
                    Some(deferred) => {
                        deferred.holdings.push((words[0].to_owned(), held));
                        self.start_wallet(name, number, None);
                    }
                    None => self.start_wallet(name, number, Some((symbol, held))),
                }
            }
            other => panic!("{}: start {other:?}", self.location),
        }
    }

    fn start_token(&mut self, issuer: &str, symbol: &str, name: &str) {
        let text = self.policies.get(name).unwrap_or_else(|| panic!("policy '{name}'"));
        if text.contains("fee") {
            let (issuer, symbol, policy) = (issuer.into(), symbol.into(), name.into());
            self.deferred.push(DeferredToken { issuer, symbol, policy, holdings: Vec::new() });
            return;
        }
        let policy = self.policy(name);
        let token = common::genesis_token(symbol, issuer);
        self.genesis.tokens.push(kanjo_types::genesis::GenesisToken { policy, ..token });
    }

    fn start_wallet(&mut self, owner: &str, number: u64, held: Option<(&str, Amount)>) {
        let same = |wallet: &GenesisWallet| wallet.owner == owner && wallet.number == number;
        let position = self.genesis.wallets.iter().position(same).unwrap_or_else(|| {
            self.genesis.wallets.push(common::genesis_wallet(owner, number, &[]));
            self.genesis.wallets.len() - 1
        });
        if let Some((symbol, held)) = held {
            self.genesis.wallets[position].balances.insert(symbol.to_owned(), held);
        }
    }

    pub fn chain(&mut self) -> &mut Chain {
        if self.chain.is_none() {
            let chain = Chain::new(self.genesis.clone());
            for user in &self.genesis.users {
                self.people.insert(user.name.clone(), self.genesis.user_id(&user.name).unwrap());
            }
            self.chain = Some(chain);
            for deferred in std::mem::take(&mut self.deferred) {
                self.create_deferred_token(&deferred);
            }
        }
        self.chain.as_mut().unwrap()
    }

    fn create_deferred_token(&mut self, deferred: &DeferredToken) {
        let policy = self.policy(&deferred.policy);
        let approving = policy.allow_list;
        let token =
            kanjo_types::TokenId(u32::try_from(self.chain().ledger.tokens().len()).unwrap() + 1);
        let mut operations = vec![Operation::CreateToken(CreateToken {
            symbol: deferred.symbol.clone(),
            name: "x".to_owned(),
            decimals: 0,
            issuer: self.user(&deferred.issuer),
            policy: Box::new(policy),
            grants: Vec::new(),
        })];
        for (wallet, amount) in &deferred.holdings {
            let wallet = self.wallet(wallet);
            if approving {
                let action = AdminAction::SetTerms {
                    token,
                    wallet,
                    approved: true,
                    class: 0,
                    credit: Amount::ZERO,
                    floor: Amount::ZERO,
                };
                let reason = Reason { code: "START".to_owned(), reference: String::new() };
                let request = Box::new(ActionRequest { action, reason, expires_ms: START_MS });
                operations.push(Operation::Action { request, evidence: Vec::new() });
            }
            operations.push(Operation::Issue { token, to: wallet, amount: *amount });
        }
        self.salt += 1;
        let (chain, author) = (self.chain_id(), self.user(&deferred.issuer));
        let body = common::body(chain, author, START_MS + 1, self.salt, operations);
        let signed = self.key_set(&deferred.issuer).sign(body);
        assert_eq!(self.send_raw(codec::to_bytes(&signed)), "ok", "{}: start", self.location);
    }

    /// Parses `policy: NAME = freezable, reversal 60 s claim, …`. This is deferred until use,
    /// because a fee refers to a wallet.
    pub fn policy(&mut self, name: &str) -> Policy {
        let text = self.policies.get(name).cloned();
        let text = text.unwrap_or_else(|| panic!("{}: policy '{name}'", self.location));
        let mut policy = Policy::default();
        for clause in text.split(',').map(str::trim) {
            match clause.split_whitespace().collect::<Vec<_>>()[..] {
                ["plain"] => {}
                ["freezable"] => policy.freezable = true,
                ["seizable"] => policy.seizable = true,
                ["limits", "per", "user"] => policy.limits_per_user = true,
                ["amends", "controls"] => policy.amendments = Amendments::Controls,
                ["amends", "nothing"] => policy.amendments = Amendments::Nothing,
                ["allow-list"] => policy.allow_list = true,
                ["credit"] => policy.credit = true,
                ["floors"] => policy.floors = true,
                ["interest", percent, "%"] => {
                    policy.max_interest_ppm = Some(10_000 * percent.parse::<u32>().unwrap());
                }
                ["cap", value] => policy.supply_cap = Some(amount(value)),
                ["notice", time, "s"] => policy.notice_ms = seconds(time),
                ["reversal", time, "s", clawback] => {
                    let clawback = match clawback {
                        "refuse" => ClawbackPolicy::Refuse,
                        "claim" => ClawbackPolicy::Claim,
                        "follow" => ClawbackPolicy::Follow,
                        other => panic!("{}: {other}", self.location),
                    };
                    policy.reversal = Some(ReversalRule { window_ms: seconds(time), clawback });
                }
                ["fee", flat, "+", points, "bp", "to", receiver] => {
                    policy.fee = Some(Fee::new(
                        amount(flat),
                        points.parse().unwrap(),
                        self.wallet(receiver),
                    ));
                }
                ["treasury", wallet] => {
                    let treasury = Some(self.wallet(wallet));
                    policy.fee.as_mut().expect("the fee comes first").treasury = treasury;
                }
                ["contracts", rule] => {
                    let rule = serde_json::from_value(rule.into()).unwrap();
                    policy.fee.as_mut().expect("the fee comes first").contracts = rule;
                }
                ["classes", ref classes @ ..] => {
                    policy.classes = classes.iter().map(|class| limits(class)).collect();
                }
                ref other => panic!("{}: policy {other:?}", self.location),
            }
        }
        policy
    }
}

/// Parses `100/50/60`: the limits on the balance, one payment and one day. `-` means no limit.
fn limits(text: &str) -> ClassLimits {
    let limit = |part: &str| (part != "-").then(|| amount(part));
    let [max_balance, max_payment, max_day] = text.split('/').map(limit).collect::<Vec<_>>()[..]
    else {
        panic!("class '{text}'")
    };
    ClassLimits { max_balance, max_payment, max_day }
}
