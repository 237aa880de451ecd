//! Netting rounds between running terminals on a real ledger node.

use crate::banks::{Banks, NAMES};
use kanjo_client::{Client, TransactionBuilder};
use kanjo_node::{Config, RunningNode};
use kanjo_terminal::config::LedgerConfig;
use kanjo_terminal::control::{self, Request, Response};
use kanjo_terminal::limits::PreferenceChange;
use kanjo_terminal::service::RunningTerminal;
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::netting::NettingTimeouts;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{
    Access, Amount, Genesis, KeySignature, NettingId, Operation, Policy, PublicKey, TokenId,
    WalletId,
};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tempfile::TempDir;

pub const EUR: TokenId = TokenId(1);
/// No round reaches its timeout, so each must make way for the next by ending.
const TIMES: NettingTimeouts =
    NettingTimeouts { gathering_ms: 3_000, proving_ms: 3_000, round_ms: 3_600_000 };

fn issuer() -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [1; 32]).expect("any seed is a key")
}

fn second_operator() -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [3; 32]).expect("any seed is a key")
}

/// Starts a single-node ledger with open registration.
fn node(dir: &TempDir) -> (Genesis, RunningNode) {
    let vote = SecretKey::from_seed(KeyKind::Ed25519, [2; 32]).expect("any seed is a key");
    let PublicKey::Ed25519(vote) = vote.public() else { panic!("an Ed25519 key") };
    let issuer = GenesisUser { name: "bank".to_owned(), access: Access::Single(issuer().public()) };
    let access = Access::Single(second_operator().public());
    let clerk = GenesisUser { name: "clerk".to_owned(), access };
    let token = GenesisToken {
        symbol: "EUR".to_owned(),
        name: "euro".to_owned(),
        decimals: 2,
        issuer: "bank".to_owned(),
        policy: Policy { freezable: true, ..Policy::default() },
    };
    let genesis = Genesis {
        version: GENESIS_VERSION,
        name: "test".to_owned(),
        time_ms: 1_700_000_000_000,
        rules: Rules {
            // Shorter than the default validity period, which the terminals must then shorten.
            replay_window_ms: 100_000,
            idempotency_window_ms: 86_400_000,
            open_registration: true,
            open_tokens: false,
            contracts: None,
            operators: vec!["bank".to_owned(), "clerk".to_owned()],
            quotas: kanjo_types::quota::Quotas::DEFAULT,
        },
        voters: vec![Voter::standalone("node-1", vote)],
        cluster: Cluster::default(),
        users: vec![issuer, clerk],
        tokens: vec![token],
        wallets: vec![GenesisWallet {
            owner: "bank".to_owned(),
            number: 0,
            balances: BTreeMap::new(),
        }],
    };
    let data = dir.path().join("node");
    kanjo_node::persist::data::create(&data, &genesis, [2; 32]).expect("a new ledger");
    let mut config = Config::new(data);
    config.binary_hash = Some(kanjo_types::Hash([1; 32]));
    config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
    config.segment_bytes = 4 << 20;
    (genesis, kanjo_node::start(config).expect("the node starts"))
}

pub fn on_ledger(banks: &Banks, name: &str) -> control::LedgerStatus {
    match banks.request(name, &Request::Status) {
        Response::Status { ledger: Some(ledger), .. } => *ledger,
        other => panic!("{other:?}"),
    }
}

pub async fn until(what: &str, is: impl Fn() -> bool) {
    let start = Instant::now();
    while !is() {
        assert!(start.elapsed() < Duration::from_secs(120), "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until this bank reports that `round` ended with an outcome containing `how`.
pub async fn ended(banks: &Banks, name: &str, round: u64, how: &str) {
    let is = || {
        let last = on_ledger(banks, name).last_round.unwrap_or_default();
        last.starts_with(&format!("round {round} ")) && last.contains(how)
    };
    let start = Instant::now();
    while !is() {
        assert!(start.elapsed() < Duration::from_secs(120), "{:?}", on_ledger(banks, name));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

pub fn done(banks: &Banks, name: &str, request: &Request) {
    assert_eq!(banks.request(name, request), Response::Done(1), "{name}: {request:?}");
}

pub fn balance(client: &Client, wallet: WalletId) -> u128 {
    let view = client.wallet(wallet).expect("a wallet");
    view.balances.iter().find(|held| held.token == EUR).map_or(0, |held| held.balance.gain())
}

/// A ledger with a netting of three banks, whose terminals run and whose wallets hold 1,000 each.
pub struct Network {
    pub banks: Banks,
    pub running: Vec<RunningTerminal>,
    pub client: Client,
    pub wallets: [WalletId; 3],
    pub node: RunningNode,
    pub genesis: Genesis,
    pub dir: TempDir,
}

impl Network {
    /// Starts a network in which no phase times out, so a round must not wait for anybody.
    pub async fn start() -> Self {
        Self::with(NettingTimeouts { gathering_ms: 600_000, proving_ms: 600_000, ..TIMES }).await
    }

    async fn with(timeouts: NettingTimeouts) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let (genesis, node) = node(&dir);
        let client = Client::new(&format!("http://{}", node.address())).expect("an address");
        let mut banks = Banks::new();
        banks.node = Some(client.clone());
        banks.all.ledger = Some(LedgerConfig { chain: genesis.chain_id(), token: EUR, timeouts });
        banks.arrange(&banks.all);
        let mut running = Vec::new();
        for name in NAMES {
            running.push(banks.run(name).await);
        }
        let wallets = NAMES.map(|name| on_ledger(&banks, name).wallet);
        until("all register", || wallets.iter().all(|wallet| client.wallet(*wallet).is_ok())).await;
        let (context, members) = (banks.all.context(), banks.all.members());
        let network = Self { banks, running, client, wallets, node, genesis, dir };
        for to in wallets {
            network.as_issuer(Operation::Issue { token: EUR, to, amount: Amount(1_000) });
        }
        network.as_issuer(Operation::CreateNetting { token: EUR, context, members, timeouts });
        network
    }

    /// Submits an operation of the issuer, who is also an operator, and asserts that it succeeds.
    /// The second operator signs too, as the suspension of a member requires.
    pub fn as_issuer(&self, operation: Operation) {
        let [author, clerk] = ["bank", "clerk"].map(|it| self.genesis.user_id(it).expect("a user"));
        let mut signed = TransactionBuilder::new(self.genesis.chain_id(), author)
            .operations([Operation::Parties { users: vec![clerk] }, operation])
            .valid_for(std::time::Duration::from_secs(60))
            .sign(&issuer())
            .expect("a transaction");
        signed.signatures.push(KeySignature::new(1, second_operator().sign(&signed.body.id().0)));
        let outcome = self.client.submit(&signed).expect("taken");
        assert!(format!("{outcome:?}").contains("Ok"), "{outcome:?}");
    }
}

pub async fn owe(banks: &Banks, owed: &[(&str, &str, u64)]) {
    for (from, to, amount) in owed {
        let reference = format!("{from} {to} {amount}");
        assert_eq!(banks.owe(from, to, *amount, &reference), Response::Done(1));
    }
    for name in NAMES {
        banks.wait_until_signed(name).await;
    }
}

/// Continues after round 3, in which Asa deferred 3 to Botan and Cha deferred 10 to Asa.
async fn a_short_bank_is_told_and_settles_at_once_after_paying_in(banks: &Banks) {
    let rounds = || {
        let mut all: Vec<_> =
            banks.list("Asa").iter().map(|it| (it.amount, it.settled_in)).collect();
        all.sort_unstable();
        all
    };
    let earlier = [(60, Some(2)), (100, Some(1)), (500, Some(1))];
    assert_eq!(rounds(), [[(3, None), (4, Some(3)), (10, None)], earlier].concat());
    done(banks, "Asa", &Request::SetPreference(PreferenceChange::Limit(None, Some(0)), true));
    done(banks, "Botan", &Request::OpenRound);
    ended(banks, "Cha", 4, "nothing; this bank was short of funds and deferred payments to Asa")
        .await;
    ended(banks, "Asa", 4, "Cha was short").await;
    done(banks, "Cha", &Request::PayIn(10, false));
    done(banks, "Cha", &Request::OpenRound);
    ended(banks, "Asa", 5, "settled 2 debts").await;
    assert_eq!(rounds(), [[(3, Some(5)), (4, Some(3)), (10, Some(5))], earlier].concat());
}

#[tokio::test(flavor = "multi_thread")]
async fn banks_settle_on_the_ledger_even_if_one_is_offline() {
    let Network { banks, mut running, client, wallets, node, dir, .. } = Network::with(TIMES).await;
    done(&banks, "Asa", &Request::PayIn(500, false));
    done(&banks, "Botan", &Request::PayIn(200, false));
    owe(&banks, &[("Asa", "Botan", 500), ("Botan", "Cha", 600), ("Cha", "Asa", 100)]).await;
    let has = |name| on_ledger(&banks, name).balance;
    until("the deposits are applied", || has("Asa") == 500 && has("Botan") == 200).await;
    done(&banks, "Cha", &Request::OpenRound);
    for name in NAMES {
        ended(&banks, name, 1, "settled 3 debts between banks").await;
    }
    assert_eq!(NAMES.map(has), [100, 100, 500]);
    assert!(NAMES.iter().all(|name| banks.status(name).0 == 0), "nothing is owed any more");
    assert!(matches!(banks.request("Cha", &Request::PayOut(501, false)), Response::Refused(_)));
    done(&banks, "Cha", &Request::PayOut(500, false));
    assert_eq!(wallets.map(|wallet| balance(&client, wallet)), [500, 800, 1_500]);

    // Cha goes offline and the others settle without it. It catches up after restarting.
    owe(&banks, &[("Asa", "Botan", 60), ("Cha", "Asa", 10)]).await;
    running.pop().expect("Cha").stop().await;
    let netting = NettingId::derive(banks.all.roster().id(), EUR);
    done(&banks, "Asa", &Request::OpenRound);
    for name in ["Asa", "Botan"] {
        ended(&banks, name, 2, "participant 3 missed the deadline").await;
    }
    assert_eq!(["Asa", "Botan"].map(has), [40, 160]);
    running.push(banks.run("Cha").await);
    until("Cha knows the netting", || on_ledger(&banks, "Cha").rounds == Some(2)).await;
    assert_eq!((has("Cha"), banks.status("Cha").0, banks.status("Asa").0), (0, -10, 10));
    assert_eq!(on_ledger(&banks, "Cha").netting, netting);

    // A restarted terminal keeps its balance and its limits.
    done(&banks, "Asa", &Request::SetPreference(PreferenceChange::Limit(None, Some(5)), true));
    running.remove(0).stop().await;
    running.push(banks.run("Asa").await);
    assert_eq!(has("Asa"), 40);
    assert_eq!(on_ledger(&banks, "Asa").preferences.multilateral, Some(5));
    owe(&banks, &[("Asa", "Botan", 4)]).await;
    owe(&banks, &[("Asa", "Botan", 3)]).await;
    done(&banks, "Asa", &Request::OpenRound);
    for name in ["Asa", "Botan"] {
        ended(&banks, name, 3, "settled 1 debt between banks").await;
    }
    assert_eq!((has("Asa"), has("Botan"), banks.status("Asa").0), (36, 164, 7));
    a_short_bank_is_told_and_settles_at_once_after_paying_in(&banks).await;
    for one in running {
        one.stop().await;
    }
    node.stop().expect("it stops");
    let report = kanjo_node::audit::verify(&dir.path().join("node"), &mut |_| {}).expect("audited");
    assert!(report.ok, "{:?}", report.first_error);
}
