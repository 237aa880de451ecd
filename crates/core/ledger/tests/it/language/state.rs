//! The state of a running scenario, and the execution of its rows.

use super::start::DeferredToken;
use super::tables::Tables;
use super::words::{ledger_time, seconds, wallet_ref};
use crate::common::{self, Chain, KeySet, START_MS};
use crate::contracts::{outcome, transfer_input};
use kanjo_ledger::{BlockContext, DryRunOutcome, VerifiedTransaction};
use kanjo_types::contract::ContractOperation;
use kanjo_types::transaction::RefusalError;
use kanjo_types::{
    Address, ChainId, Genesis, Hash, KeySignature, Operation, SignedTransaction, TokenId,
    TransactionBody, TransactionId, UserId, WalletId, codec,
};
use std::collections::{BTreeMap, BTreeSet};

/// A transaction that a scenario row has named for later use.
pub struct NamedTransaction {
    pub signed: SignedTransaction,
    pub verified: Option<VerifiedTransaction>,
}

/// The chain of a scenario and the names that it has defined.
pub struct ScenarioState {
    pub genesis: Genesis,
    pub chain: Option<Chain>,
    pub key_sets: BTreeMap<String, KeySet>,
    pub policies: BTreeMap<String, String>,
    pub deferred: Vec<DeferredToken>,
    pub people: BTreeMap<String, UserId>,
    pub named: BTreeMap<String, NamedTransaction>,
    pub time_ms: u64,
    pub salt: u64,
    pub location: String,
    pub covered_codes: BTreeSet<String>,
    pub tables: Tables,
    /// Whether payments are calls of the ERC-20 facade instead of transfers.
    pub pays_by_facade: bool,
}

impl ScenarioState {
    pub fn new() -> Self {
        Self {
            genesis: common::empty_genesis(),
            chain: None,
            key_sets: BTreeMap::new(),
            policies: BTreeMap::new(),
            deferred: Vec::new(),
            people: BTreeMap::new(),
            named: BTreeMap::new(),
            time_ms: START_MS,
            salt: 0,
            location: String::new(),
            covered_codes: BTreeSet::new(),
            tables: Tables::default(),
            pays_by_facade: false,
        }
    }

    pub fn line(&mut self, line: &str) {
        if let Some(row) = line.strip_prefix('|') {
            let cells: Vec<&str> = row.trim_end_matches('|').split('|').map(str::trim).collect();
            match cells[..] {
                ["time", "who", "does", "result"] => {}
                [time, who, does, result] => self.row(time, who, does, result),
                _ => panic!("{}: a row has four cells", self.location),
            }
            return;
        }
        let (word, rest) = line.split_once(':').unwrap_or_else(|| panic!("{}: ?", self.location));
        if word == "policy" {
            let (name, text) = rest.split_once('=').expect("policy: NAME = …");
            self.policies.insert(name.trim().to_owned(), text.trim().to_owned());
            return;
        }
        let clauses = rest.split(',').map(str::trim).filter(|clause| !clause.is_empty());
        for clause in clauses {
            let words: Vec<&str> = clause.split_whitespace().collect();
            match word {
                "rules" => self.rule(&words),
                "keys" => self.keys(&words),
                "start" => self.start(&words),
                "cluster" => self.cluster(&words),
                _ => self.check(word, &words),
            }
        }
    }

    pub fn chain_id(&mut self) -> ChainId {
        self.chain().chain()
    }

    pub fn user(&mut self, name: &str) -> UserId {
        let chain = self.chain_id();
        if name == "nobody" {
            return UserId([0xee; 16]);
        }
        let access = self.key_set(name).access;
        *self.people.entry(name.to_owned()).or_insert_with(|| UserId::derive(chain, &access, 0))
    }

    /// Returns the ids of the named users in ascending order.
    pub fn users(&mut self, names: &[&str]) -> Vec<UserId> {
        let mut users: Vec<UserId> = names.iter().map(|name| self.user(name)).collect();
        users.sort_unstable();
        users
    }

    pub fn wallet(&mut self, text: &str) -> WalletId {
        if text == "nowhere" {
            return WalletId([0xdd; 16]);
        }
        let (name, number) = wallet_ref(text);
        let owner = self.user(name);
        WalletId::derive(self.chain_id(), owner, number)
    }

    pub fn token(&mut self, symbol: &str) -> TokenId {
        if let Some(number) = symbol.strip_prefix('#') {
            return TokenId(number.parse().unwrap());
        }
        let tokens = self.chain().ledger.tokens();
        let found = tokens.rows(0).find(|row| row.record.symbol == symbol);
        found.map_or(TokenId(999), |row| row.record.id)
    }

    pub fn transaction(&self, name: &str) -> TransactionId {
        if name == "nothing" {
            return TransactionId(Hash([0xcc; 32]));
        }
        let named = self.named.get(name).unwrap_or_else(|| panic!("{}: '{name}'?", self.location));
        named.signed.body.id()
    }

    /// Returns the transaction id and operation index that created an object. `p1` is the first
    /// operation of transaction `p1` that matches `makes`, `p1.2` is its second operation, and
    /// `nothing` does not exist.
    pub fn created_by(&self, text: &str, makes: fn(&Operation) -> bool) -> (TransactionId, u32) {
        let (name, number) = text.split_once('.').unwrap_or((text, ""));
        let id = self.transaction(name);
        if name == "nothing" {
            return (id, 0);
        }
        let operations = &self.named[name].signed.body.operations;
        let parties = usize::from(matches!(operations[0], Operation::Parties { .. }));
        let position = match number.parse::<usize>() {
            Ok(number) => number - 1 + parties,
            Err(_) => operations.iter().position(makes).unwrap_or_else(|| panic!("{text}?")),
        };
        (id, u32::try_from(position).unwrap())
    }
}

impl ScenarioState {
    /// Builds and signs a row's transaction. `who` is `alice`, `alice with KEYS`, `alice with 0 2`,
    /// `alice with KEYS 0 2`, `alice + bob` or `alice + bob without bob`.
    pub fn sign(&mut self, who: &str, does: &str) -> SignedTransaction {
        let (who, without) = who.split_once(" without ").unwrap_or((who, ""));
        let (names, with) = who.split_once(" with ").unwrap_or((who, ""));
        let mut names = names.split(" + ");
        let name = names.next().unwrap();
        let parties: Vec<&str> = names.collect();
        let mut parts = does.split(", ").map(str::trim);
        let texts: Vec<&str> = parts.next().unwrap().split(';').map(str::trim).collect();
        let mut operations = Vec::new();
        if !parties.is_empty() {
            operations.push(Operation::Parties { users: self.users(&parties) });
        }
        for text in texts.iter().filter(|text| **text != "nothing") {
            let (by, text) = match text.split_once(": ") {
                Some((by, text)) if !by.contains(' ') => (by, text),
                _ => (name, *text),
            };
            operations.extend(self.operation(by, text));
        }
        self.salt += 1;
        let (chain, author) = (self.chain_id(), self.user(name));
        let mut body = common::body(chain, author, self.time_ms + 30_000, self.salt, operations);
        if self.pays_by_facade {
            self.use_facade(&mut body);
        }
        let mut altered = false;
        for part in parts {
            match part.split_whitespace().collect::<Vec<_>>()[..] {
                ["valid", "until", time] => body.valid_until_ms = START_MS + seconds(time),
                ["with", "key", key] => body.idempotency_key = Some(key.to_owned()),
                ["for", "another", "ledger"] => body.chain = ChainId::default(),
                ["in", "version", version] => body.version = version.parse().unwrap(),
                ["altered", "afterwards"] => altered = true,
                ref other => panic!("{}: '{other:?}' is not understood", self.location),
            }
        }
        let mut words: Vec<&str> = with.split_whitespace().collect();
        let is_name = words.first().is_some_and(|word| word.parse::<u8>().is_err());
        let keys = self.key_set(if is_name { words.remove(0) } else { name });
        let positions: Vec<u8> = words.iter().map(|word| word.parse().unwrap()).collect();
        let mut signed =
            if positions.is_empty() { keys.sign(body) } else { keys.sign_at(body, &positions) };
        self.add_signatures(&mut signed, &parties, without, keys.access.keys().len());
        signed.body.salt += if altered { 1_000_000 } else { 0 };
        signed
    }

    /// Replaces transfers by calls. That excludes the transactions which the ledger refuses unseen,
    /// those beyond the gas limit, labels and value dates, which need a transfer, and tokens that
    /// have no facade. A call checks the payer's signature before the receiver, so one of them must
    /// be right.
    fn use_facade(&mut self, body: &mut TransactionBody) {
        let needs_transfer =
            |it| matches!(it, &Operation::Label { .. } | &Operation::ValueDate { .. });
        let is_excluded = body.operations.len() > 100 || body.operations.iter().any(needs_transfer);
        if is_excluded || body.validate().is_err() {
            return;
        }
        for operation in &mut body.operations {
            if let Operation::Transfer { token, from, to, amount, .. } = *operation
                && self.chain().ledger.tokens().get(&token).is_some()
                && let wallets = self.chain().ledger.wallets()
                && (wallets.get(&to).is_some()
                    || wallets.get(&from).is_none_or(|it| it.owner == body.author))
            {
                // Comparing after every block would double the time of the scenarios.
                self.chain().compared_every = 8;
                let input = transfer_input(Address::of_wallet(to), amount.0);
                *operation =
                    ContractOperation::Call { from, to: Address::of_token(token), input }.into();
            }
        }
    }

    /// Adds the parties' signatures in ascending user order. Their key indexes continue after the
    /// author's.
    fn add_signatures(
        &mut self,
        signed: &mut SignedTransaction,
        parties: &[&str],
        without: &str,
        mut offset: usize,
    ) {
        let mut sorted: Vec<&str> = parties.to_vec();
        sorted.sort_by_key(|name| self.user(name));
        for name in sorted {
            let keys = self.key_set(name);
            let mine = keys.sign(signed.body.clone()).signatures.into_iter();
            let shift = u8::try_from(offset).unwrap();
            if name != without {
                signed.signatures.extend(
                    mine.map(|signature| KeySignature { key: signature.key + shift, ..signature }),
                );
            }
            offset += keys.access.keys().len();
        }
    }

    fn row(&mut self, time: &str, who: &str, does: &str, expected: &str) {
        self.chain();
        if !time.is_empty() {
            self.time_ms = ledger_time(time);
        }
        let (does, name) = match does.rsplit_once(" as ") {
            Some((does, name)) if !name.contains(' ') => (does, Some(name.to_owned())),
            _ => (does, None),
        };
        let found = match does.split_whitespace().collect::<Vec<_>>()[..] {
            ["time", "passes"] => self.pass_time(),
            [client @ ("tries:" | "previews:"), ..] => {
                let outcome = self.dry_run(who, &does[client.len()..], client == "tries:");
                outcome.as_ref().map_or_else(refused, dry_run_text)
            }
            ["sends", "noise"] => self.send_raw(vec![1; 300]),
            ["sends", "too", "much"] => self.send_raw(vec![1; (2 << 20) + 1]),
            ["sends", named, "again"] => {
                let signed = self.named[named].signed.clone();
                self.send_raw(codec::to_bytes(&signed))
            }
            ["sends", named, "with", "another", "signature", "again"] => {
                let mut signed = self.named[named].signed.clone();
                signed.signatures[0].signature[3] ^= 1;
                self.send_raw(codec::to_bytes(&signed))
            }
            ["notice:", ..] => self.apply_notices(who, does.trim_start_matches("notice:")),
            [first, "and", second, "execute"] => {
                let verified =
                    |named: &str| self.named[named].verified.clone().expect("was checked");
                let both = [verified(first), verified(second)];
                let time_ms = self.time_ms;
                let outcomes = self.chain().block(time_ms, &both);
                let codes = outcomes.into_iter().map(|one| outcome(&one.unwrap()));
                self.covered_codes.extend(codes.clone());
                codes.collect::<Vec<_>>().join("; ")
            }
            [named, "executes"] => {
                let verified = self.named[named].verified.clone().expect("was checked");
                self.execute(verified)
            }
            ["submits:", ..] => {
                let does = does.trim_start().strip_prefix("submits:").expect("submits: …");
                let signed = self.sign(who, does.trim());
                let admitted = self.chain().admit(&signed);
                let result = admitted.as_ref().map_or_else(refused, |_| "admitted".to_owned());
                let named = NamedTransaction { signed, verified: admitted.ok() };
                self.named.insert(name.clone().expect("a name"), named);
                result
            }
            _ => {
                let signed = self.sign(who, does);
                if let Some(name) = &name {
                    let named = NamedTransaction { signed: signed.clone(), verified: None };
                    self.named.insert(name.clone(), named);
                }
                self.send_raw(codec::to_bytes(&signed))
            }
        };
        assert_eq!(found, expected, "{}: {who} {does}", self.location);
        let code = found.trim_start_matches("refused: ").split(' ').next().unwrap_or_default();
        self.covered_codes.insert(code.to_owned());
    }

    /// Runs a row's transaction without effects, for a client that reads everything or, if
    /// `is_restricted`, only the signers' wallets.
    pub fn dry_run(
        &mut self,
        who: &str,
        does: &str,
        is_restricted: bool,
    ) -> Result<DryRunOutcome, RefusalError> {
        // A contract call has no dry run.
        let pays_by_facade = std::mem::take(&mut self.pays_by_facade);
        let (body, time_ms) = (self.sign(who, does.trim()).body, self.time_ms);
        self.pays_by_facade = pays_by_facade;
        let block = BlockContext { height: self.chain().height() + 1, time_ms };
        self.chain().dry_run(block, &body, is_restricted)
    }

    /// Executes a block that contains only due timers.
    fn pass_time(&mut self) -> String {
        let time_ms = self.time_ms;
        self.chain().block(time_ms, &[]);
        match self.chain().due {
            0 => "nothing due".to_owned(),
            due => format!("{due} due"),
        }
    }

    pub fn send_raw(&mut self, raw: Vec<u8>) -> String {
        match self.chain().admit_raw(raw) {
            Ok(verified) => self.execute(verified),
            Err(error) => refused(&error),
        }
    }

    fn execute(&mut self, verified: VerifiedTransaction) -> String {
        let time_ms = self.time_ms;
        let body = &verified.prepared().transaction().body;
        let parties = u32::from(!body.parties().is_empty());
        let is_single = body.operations.len() == 1 + parties as usize;
        match self.chain().block(time_ms, &[verified]).pop().unwrap() {
            Err(error) => refused(&error),
            Ok(entry) => match entry.failed_operation {
                None => entry.result.code().to_owned(),
                Some(_) if is_single => outcome(&entry),
                // Scenario tables number operations from 1 and do not count the `Parties`
                // operation.
                Some(number) => format!("{} in {}", outcome(&entry), number + 1 - parties),
            },
        }
    }
}

/// Describes a dry run by its result and its movements with their fees, as in `ok so far: 60+1`.
fn dry_run_text(outcome: &DryRunOutcome) -> String {
    let result = outcome.failure.map_or("ok", |(code, _)| code.code());
    let movements = outcome.movements.iter();
    let amounts: String =
        movements.map(|it| format!(" {}+{}", it.posting.amount, it.fee)).collect();
    format!("{result}{}:{amounts}", if outcome.has_skipped_rules { " so far" } else { "" })
}

fn refused(error: &RefusalError) -> String {
    format!("refused: {}", error.refusal.code())
}
