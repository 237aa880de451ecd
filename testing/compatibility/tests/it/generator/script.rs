//! Interpreter for `history.txt`, whose first lines describe the notation.

use super::ledger::{self, Ledger, ManualClock, START_MS, public};
use super::{foreign, netting};
use kanjo_proof::evidence::Misbehaviour;
use kanjo_types::record::RowKey;
use kanjo_types::transaction::BODY_VERSION;
use kanjo_types::zone::binding::{mirror_user, mirror_wallet, zone_wallet};
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::{
    Access, Address, Hash, Header, Operation, PublicKey, SignedTransaction, Table, TransactionBody,
    UserId, WalletId, codec,
};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::chain::certify;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Converts a JSON value to the type that the context needs.
macro_rules! typed {
    ($value:expr) => {{
        let value = serde_json::json!($value);
        serde_json::from_value(value.clone()).unwrap_or_else(|error| panic!("{error}: {value}"))
    }};
}
pub(super) use typed;

pub struct Script {
    work: PathBuf,
    clock: Arc<ManualClock>,
    /// The first is the one that statements apply to.
    ledgers: [Ledger; 2],
    variables: Value,
    /// The names of all keys that were mentioned.
    keys: Vec<(PublicKey, String)>,
    salt: u64,
    /// The rest of the current statement.
    tokens: VecDeque<String>,
    line: usize,
    /// The transactions of the next request, with their lines and expected results.
    queue: Vec<(SignedTransaction, usize, String)>,
    mismatches: Vec<String>,
}

/// Runs a script in the directory `work`.
pub fn play(text: &str, work: &Path) {
    let clock = Arc::new(ManualClock(START_MS.into()));
    let start = |name, holders| Ledger::start(work, name, holders, clock.clone());
    let ledgers =
        [start("financial", &["ann", "bob", "cat", "dan"]), start("business", &["maker"])];
    let mut script = Script {
        work: work.to_owned(),
        clock,
        ledgers,
        variables: json!({}),
        keys: Vec::new(),
        salt: 0,
        tokens: VecDeque::new(),
        line: 0,
        queue: Vec::new(),
        mismatches: Vec::new(),
    };
    for (number, line) in (1..).zip(text.lines().chain([""])) {
        if !line.starts_with(' ') && !script.tokens.is_empty() {
            println!("line {}", script.line);
            script.statement();
            assert!(script.tokens.is_empty(), "{:?} is not understood", script.tokens);
        }
        if !line.starts_with('#') {
            script.line = if script.tokens.is_empty() { number } else { script.line };
            script.tokens.extend(tokenize(line));
        }
    }
    script.flush();
    assert!(script.mismatches.is_empty(), "{:#?}", script.mismatches);
    script.ledgers.into_iter().for_each(|ledger| ledger.node.stop().unwrap());
    ledger::save_operator_key(work);
}

fn tokenize(line: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    for (index, part) in line.split('"').enumerate() {
        if index % 2 == 1 {
            tokens.push(format!("\"{part}"));
            continue;
        }
        let space = |text: String, mark| text.replace(mark, &format!(" {mark} "));
        let spaced = "{}[]();".chars().fold(part.replace('=', "= "), space);
        tokens.extend(spaced.split_whitespace().map(str::to_owned));
    }
    tokens
}

fn concatenate(parts: &[Value]) -> String {
    parts.iter().map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned)).collect()
}

impl Script {
    pub fn copy(&self) -> &Chain {
        &self.ledgers[0].copy
    }

    fn now_ms(&self) -> u64 {
        self.clock.0.load(Ordering::Relaxed)
    }

    fn next(&mut self) -> String {
        self.tokens.pop_front().expect("the statement continues")
    }

    fn accept(&mut self, token: &str) -> bool {
        self.tokens.pop_front_if(|next| next == token).is_some()
    }

    fn statement(&mut self) {
        let is_queued = self.accept("&");
        let word = self.next();
        if let Some(signers) = word.strip_suffix(':') {
            return self.transaction(signers, is_queued);
        }
        self.flush();
        let arguments = self.values(None);
        let name = concatenate(&arguments[..1]);
        match word.as_str() {
            "on" if name == self.ledgers[0].name => {}
            "on" => self.ledgers.swap(0, 1),
            "let" => self.variables[name] = arguments[1].clone(),
            "wait" => self.advance(arguments[0].as_u64().unwrap() * 1_000),
            "sleep" => std::thread::sleep(std::time::Duration::from_secs(typed!(arguments[0]))),
            "settle_netting" => netting::settle(self, typed!(arguments[0])),
            "wind_down_netting" => netting::wind_down(self, typed!(arguments[0])),
            "query" => {
                let line = concatenate(&arguments) + "\n";
                self.append(&format!("queries/{}", self.ledgers[0].name), line.as_bytes());
            }
            "prove" => {
                let proof = self.get(&format!("/v1/proofs/{}", concatenate(&arguments[1..])));
                self.append(&format!("proofs/{}/{name}.proof", self.ledgers[0].name), &proof);
            }
            _ => panic!("'{word}' is no statement"),
        }
    }

    fn append(&self, file: &str, bytes: &[u8]) {
        let path = self.work.join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let mut file = std::fs::File::options().create(true).append(true).open(path).unwrap();
        file.write_all(bytes).unwrap();
    }

    fn get(&self, path: &str) -> Vec<u8> {
        self.ledgers[0].http.get(path).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    fn transaction(&mut self, signers: &str, is_queued: bool) {
        let transaction = if signers == "ethereum" {
            let rules = self.copy().genesis.rules.contracts.as_ref().unwrap();
            foreign::ethereum_transaction(self.copy().id(), rules.chain_id, &self.members())
        } else {
            let mut operations = Vec::new();
            while operations.is_empty() || self.accept(";") {
                let times = if self.accept("repeat") { typed!(self.value()) } else { 1 };
                operations
                    .extend(std::iter::repeat_n::<Operation>(typed!(self.operation()), times));
            }
            let key = self.accept("keyed").then(|| self.next());
            self.sign(signers, operations, key)
        };
        let expected = if self.accept("->") { self.next() } else { "ok".to_owned() };
        // A failure changes nothing that later statements need, so it can share their block.
        let is_queued = is_queued || expected != "ok";
        self.queue.push((transaction, self.line, expected));
        let name = self.accept("as").then(|| self.next());
        if !is_queued || name.is_some() {
            self.flush();
        }
        if let Some(name) = name {
            self.variables[name] = self.variables["last"].clone();
        }
    }

    pub fn run_ok(&mut self, signer: &str, operation: Operation) {
        let transaction = self.sign(signer, vec![operation], None);
        self.queue.push((transaction, self.line, "ok".to_owned()));
        self.flush();
    }

    fn sign(
        &mut self,
        signers: &str,
        mut operations: Vec<Operation>,
        idempotency_key: Option<String>,
    ) -> SignedTransaction {
        let mut users: Vec<UserId> = signers.split('+').map(|name| self.user(name)).collect();
        users[1..].sort_unstable();
        if users.len() > 1 {
            operations.insert(0, Operation::Parties { users: users[1..].to_vec() });
        }
        self.salt += 1;
        let body = TransactionBody {
            version: BODY_VERSION,
            chain: self.copy().id(),
            author: users[0],
            valid_until_ms: self.now_ms() + 60_000,
            salt: self.salt,
            operations,
            idempotency_key,
        };
        let (mut signatures, mut first) = (Vec::new(), 0);
        for user in users {
            let access = &self.copy().ledger.users().get(&user).expect("a user").access;
            for (position, key) in (first..).zip(access.keys()).take(access.threshold().into()) {
                let (_, name) = self.keys.iter().find(|it| it.0 == *key).expect("a known key");
                signatures.push(ledger::sign(name, position, &body.id().0));
            }
            first += u8::try_from(access.keys().len()).unwrap();
        }
        SignedTransaction { body, signatures }
    }

    /// Submits the queued transactions.
    fn flush(&mut self) {
        let queue = std::mem::take(&mut self.queue);
        let Some(last) = queue.last().map(|it| it.0.body.id()) else { return };
        let transactions: Vec<_> = queue.iter().map(|it| it.0.clone()).collect();
        for (found, (_, line, expected)) in self.ledgers[0].submit(&transactions).iter().zip(queue)
        {
            if *found != expected {
                self.mismatches.push(format!("line {line}: {found}, not {expected}"));
                println!("MISMATCH {}", self.mismatches.last().unwrap());
            }
        }
        let now_ms = self.now_ms();
        let entries = self.ledgers[0].catch_up(now_ms);
        if let Some(entry) = entries.iter().find(|entry| entry.record.id == last) {
            let height = entry.record.height;
            let header = self.copy().blocks[usize::try_from(height).unwrap()].header.hash();
            let mut outcome = json!({ "id": last, "height": height, "header": header });
            for row in entry.rows.iter().rev() {
                let (table, key) = row.record.table_and_key().unwrap();
                let mut record = json!(row.record);
                (record["row_hash"], record["row_key"]) = (json!(row.hash), json!(key));
                self.variables[table.name()] = record.clone();
                outcome[table.name()] = record;
            }
            self.variables["last"] = outcome;
        }
        self.advance(10);
    }

    fn advance(&mut self, duration_ms: u64) {
        let now_ms = self.clock.0.fetch_add(duration_ms, Ordering::Relaxed) + duration_ms;
        self.ledgers.iter_mut().for_each(|ledger| drop(ledger.catch_up(now_ms)));
    }

    fn operation(&mut self) -> Value {
        let kind = self.next();
        let mut operation = match kind.as_str() {
            "zone" | "contract" | "bridge" => json!({ "operation": self.tagged() }),
            "change_membership" => json!({ "change": self.tagged() }),
            "action" => {
                let mut action = self.tagged();
                let evidence = action.as_object_mut().unwrap().remove("evidence");
                let reason = json!({ "code": "CASE", "reference": format!("line {}", self.line) });
                let expires_ms = self.now_ms() + 600_000;
                let request =
                    json!({ "action": action, "reason": reason, "expires_ms": expires_ms });
                json!({ "request": request, "evidence": evidence.unwrap_or(json!([])) })
            }
            _ => self.members(),
        };
        operation["type"] = kind.into();
        operation
    }

    fn tagged(&mut self) -> Value {
        let (kind, mut object) = (self.next(), self.members());
        object["type"] = kind.into();
        object
    }

    fn members(&mut self) -> Value {
        let mut object = json!({});
        let is_name = |next: &mut String| next.ends_with('=') && !next.starts_with('"');
        while let Some(name) = self.tokens.pop_front_if(is_name) {
            object[name.trim_end_matches('=')] = self.value();
        }
        object
    }

    /// Parses values up to the token `end`, or to the end of the statement.
    fn values(&mut self, end: Option<&str>) -> Vec<Value> {
        let mut values = Vec::new();
        while !end.map_or(self.tokens.is_empty(), |end| self.accept(end)) {
            values.push(self.value());
        }
        values
    }

    fn value(&mut self) -> Value {
        let token = self.next();
        match token.split_at(1) {
            ("\"", text) => text.replace('\'', "\"").into(),
            ("[", _) => self.values(Some("]")).into(),
            ("{", _) => {
                let object = self.members();
                assert_eq!(self.next(), "}");
                object
            }
            ("(", _) => {
                let (name, arguments) = (self.next(), self.values(Some(")")));
                self.call(&name, &arguments)
            }
            ("~", name) => json!(self.user(name)),
            ("@", name) => json!(WalletId::derive(self.copy().id(), self.user(name), 0)),
            ("$", path) => {
                let value = self.variables.pointer(&format!("/{}", path.replace('.', "/")));
                value.unwrap_or_else(|| panic!("{token} is not defined")).clone()
            }
            _ => serde_json::from_str(&token).unwrap_or(token.into()),
        }
    }

    fn key(&mut self, name: &str) -> PublicKey {
        self.keys.push((public(name), name.to_owned()));
        public(name)
    }

    /// Returns the user in the variable `name`, or else the one that was created with that key.
    fn user(&mut self, name: &str) -> UserId {
        match self.variables.get(name) {
            Some(id) => typed!(id),
            None => UserId::derive(self.copy().id(), &Access::Single(self.key(name)), 0),
        }
    }

    fn call(&mut self, name: &str, arguments: &[Value]) -> Value {
        let first = arguments.first().unwrap_or(&Value::Null);
        if name == "key" {
            return json!(self.key(first.as_str().unwrap()));
        }
        let (own, peer) = (self.copy(), &self.ledgers[1].copy);
        match name {
            "text" => concatenate(arguments).into(),
            "get" => serde_json::from_slice(&self.get(&concatenate(arguments))).unwrap(),
            "time" => json!(self.now_ms() + first.as_u64().unwrap() * 1_000),
            "policy_digest" => json!(kanjo_types::policy::Policy::digest(&typed!(first))),
            "closing" => {
                let mut balances = kanjo_types::books::ClosingBalances::default();
                for line in first.as_array().unwrap() {
                    let text = |name: &str| line[name].as_str().unwrap_or_default();
                    let amounts = (typed!(line["debit_minor"]), typed!(line["credit_minor"]));
                    balances.add((text("account"), text("category")), amounts).unwrap();
                }
                json!(balances.lines())
            }
            "empty_digest" => {
                let empty = kanjo_types::books::ClosingBalances::default();
                json!(empty.digest(typed!(first), typed!(arguments[1])))
            }
            "users" => json!(sorted::<UserId>(typed!(arguments))),
            "keys" => json!(sorted::<PublicKey>(typed!(arguments))),
            "schedules" => json!(sorted::<kanjo_types::ScheduleId>(typed!(arguments))),
            "evidence" => json!(self.ledgers[0].client.evidence(typed!(first)).unwrap()),
            "relation" => {
                let key = RowKey::relation(typed!(first));
                json!(
                    own.ledger
                        .auxiliary(Table::Relations)
                        .get(&key)
                        .map_or(Hash::ZERO, |it| it.hash)
                )
            }
            "key_bounds" => {
                let [from, to]: [Vec<_>; 2] = [typed!(arguments[1]), typed!(arguments[2])];
                json!(kanjo_types::row::key_bounds(typed!(first), &from, &to))
            }
            "address" => json!(foreign::ethereum_key(first).address()),
            "facade" => json!(Address::of_token(typed!(first))),
            "word" => format!("{:0>64}", hex::encode(Address::of_wallet(typed!(first)).0)).into(),
            "attest" => foreign::attest(own.id(), first, &arguments[1]),
            "peer" => json!(peer.id()),
            "client" => json!(own.client_id(peer)),
            "trust" => json!(ClientTrust::new(peer.ledger.membership(), peer.head().header.height)),
            "zone_wallet" => json!(zone_wallet(own.id(), own.client_id(peer), typed!(first))),
            "mirror_user" => json!(mirror_user(peer.id(), typed!(first))),
            "mirror_wallet" => json!(mirror_wallet(peer.id(), own.id(), typed!(first))),
            "packets" => {
                let evidence = peer.evidence_for(own, &[Table::ZonePackets, Table::ZoneReceipts]);
                hex::encode(codec::to_bytes(&evidence)).into()
            }
            "misbehaviour" => {
                let first = peer.head();
                let succession = peer.succession(0, first.certificate.epoch);
                let rival = Header { producer: 1, ..first.header.clone() };
                let second = certify(rival, succession.newest(), u16::MAX);
                hex::encode(codec::to_bytes(&Misbehaviour { succession, first, second })).into()
            }
            _ => panic!("'{name}' is no function"),
        }
    }
}

fn sorted<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    items.sort_unstable();
    items
}
