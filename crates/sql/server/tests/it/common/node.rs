//! Test fixture: a real single-node ledger with a few users and an SQL server.

use super::super::common::text;
use kanjo_access::handshake::Authenticator;
use kanjo_auth::{AuthDir, LocalApi};
use kanjo_client::{Client, ClientAuth};
use kanjo_node::{Config, RunningNode};
use kanjo_sql_server::{
    Follower, Limits, Role, Roles, Service, SqlServer, StoreConfig, StoreLimits, serve_with_auth,
};
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::quota::{QUOTA_MAX, Quotas};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::{Access, Amount, Genesis, Policy, PublicKey, WalletId};
use std::net::TcpListener;
use std::sync::Arc;
use tokio_postgres::{Client as Postgres, NoTls};

pub const VOTE_SECRET: [u8; 32] = [77; 32];
pub const FIRST_BALANCE: u128 = 1_000_000;
pub const USERS: [&str; 3] = ["alice", "bob", "carol"];

pub fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]).unwrap()
}

fn genesis() -> Genesis {
    let vote = SecretKey::from_seed(KeyKind::Ed25519, VOTE_SECRET).unwrap().public();
    let PublicKey::Ed25519(vote) = vote else { unreachable!("an Ed25519 key") };
    let token = |symbol: &str, decimals| GenesisToken {
        symbol: symbol.to_owned(),
        name: symbol.to_owned(),
        decimals,
        issuer: "alice".to_owned(),
        policy: Policy::default(),
    };
    let seeds = (1u8..).zip(USERS);
    let users = seeds.map(|(seed, name)| GenesisUser {
        name: name.to_owned(),
        access: Access::Single(key(seed).public()),
    });
    let wallets = USERS.map(|name| GenesisWallet {
        owner: name.to_owned(),
        number: 0,
        balances: [("JPY".to_owned(), Amount(FIRST_BALANCE))].into(),
    });
    Genesis {
        version: GENESIS_VERSION,
        name: "SQL".to_owned(),
        time_ms: 1_700_000_000_000,
        rules: Rules {
            replay_window_ms: 86_400_000,
            idempotency_window_ms: 86_400_000,
            open_registration: true,
            open_tokens: true,
            contracts: None,
            operators: vec!["alice".to_owned()],
            quotas: Quotas { log_bytes: QUOTA_MAX, ..Quotas::DEFAULT },
        },
        voters: vec![Voter::standalone("node-1", vote)],
        cluster: Cluster::default(),
        users: users.collect(),
        tokens: vec![token("JPY", 0), token("EUR", 2)],
        wallets: wallets.to_vec(),
    }
}

/// Returns the genesis of another ledger, whose users have the same keys but no tokens.
fn business_genesis() -> Genesis {
    Genesis { name: "retail".to_owned(), tokens: Vec::new(), wallets: Vec::new(), ..genesis() }
}

/// Returns the credential of the SQL server of the node in `data`.
pub fn replica_auth(data: &std::path::Path) -> ClientAuth {
    let dir = AuthDir::of(data);
    LocalApi::read(&dir).unwrap().auth(&dir.sql_key()).unwrap()
}

/// Returns the settings of a store whose buffer is so small that the tests read from its files too.
pub fn store_in(directory: std::path::PathBuf) -> StoreConfig {
    StoreConfig { directory, limits: StoreLimits { buffer_bytes: 256 << 10, ..Default::default() } }
}

/// A node and its SQL server, both stopped on drop.
pub struct Node {
    _dir: Option<Arc<tempfile::TempDir>>,
    genesis: Genesis,
    pub node: Option<RunningNode>,
    pub follower: Follower,
    pub server: Option<SqlServer>,
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
        }
        if let Some(node) = self.node.take() {
            node.stop().unwrap();
        }
    }
}

impl Node {
    pub fn start() -> Self {
        Self::with(Limits::default())
    }

    pub fn with(limits: Limits) -> Self {
        Self::create(genesis(), limits)
    }

    pub fn with_replay_window(replay_window_ms: u64) -> Self {
        let rules = Rules { replay_window_ms, ..genesis().rules };
        Self::create(Genesis { rules, ..genesis() }, Limits::default())
    }

    /// Starts a ledger on which bob is an operator too.
    pub fn with_two_operators() -> Self {
        let rules = Rules { operators: vec!["alice".into(), "bob".into()], ..genesis().rules };
        Self::create(Genesis { rules, ..genesis() }, Limits::default())
    }

    /// Starts a business zone for the ledger of [`Node::start`]. The mirrors of that ledger's users
    /// have roles such as `mirror_bob`.
    pub fn business_zone() -> Self {
        Self::create(business_genesis(), Limits::default())
    }

    /// Starts a ledger with log segments of this size, which is the unit of pruning.
    pub fn with_segment_bytes(segment_bytes: u64) -> Self {
        let dir = Self::create_data(&genesis());
        let config = Config { segment_bytes, ..Config::new(dir.path().join("data")) };
        Self::open_with(config, dir, genesis(), Limits::default())
    }

    fn create_data(genesis: &Genesis) -> Arc<tempfile::TempDir> {
        let dir = Arc::new(tempfile::tempdir().unwrap());
        kanjo_node::persist::data::create(&dir.path().join("data"), genesis, VOTE_SECRET).unwrap();
        dir
    }

    fn create(genesis: Genesis, limits: Limits) -> Self {
        Self::open(Self::create_data(&genesis), genesis, limits)
    }

    fn open(dir: Arc<tempfile::TempDir>, genesis: Genesis, limits: Limits) -> Self {
        Self::open_with(Config::new(dir.path().join("data")), dir, genesis, limits)
    }

    fn open_with(
        mut config: Config,
        dir: Arc<tempfile::TempDir>,
        genesis: Genesis,
        limits: Limits,
    ) -> Self {
        config.binary_hash = Some(kanjo_types::Hash([1; 32]));
        config.listen = "127.0.0.1:0".parse().unwrap();
        let node = kanjo_node::start(config).unwrap();
        let (follower, server) = Self::serve_sql(&node, &dir, &genesis, limits);
        Self { _dir: Some(dir), genesis, node: Some(node), follower, server: Some(server) }
    }

    fn serve_sql(
        node: &RunningNode,
        dir: &tempfile::TempDir,
        genesis: &Genesis,
        limits: Limits,
    ) -> (Follower, SqlServer) {
        let url = format!("http://{}", node.address());
        let auth = replica_auth(&dir.path().join("data"));
        let client = Client::with_auth(&url, kanjo_client::Limits::default(), &auth).unwrap();
        // The follower of an earlier server may not have closed its store yet.
        let store = store_in(tempfile::tempdir_in(dir.path()).unwrap().keep());
        let follower = Follower::start(&url, &auth, node.chain(), &store, &|_| {}).unwrap();
        let mut roles = Roles::default();
        for (seed, name) in (1u8..).zip(USERS) {
            let role = |user| Role { user, key: Some(Arc::new(key(seed).into())) };
            roles.add(name, role(genesis.user_id(name).unwrap()));
            if *genesis == business_genesis() {
                let financial = self::genesis();
                let mirror = mirror_user(financial.chain_id(), financial.user_id(name).unwrap());
                roles.add(format!("mirror_{name}"), role(mirror));
            }
        }
        let service = Service {
            store: follower.store(),
            log: follower.log(),
            chain: node.chain(),
            client: Some(Arc::new(client)),
            roles,
            limits,
        };
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let operators = genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name));
        let authenticator = Authenticator::default().with_operators(operators);
        (follower, serve_with_auth(listener, service, Arc::new(authenticator)).unwrap())
    }

    /// Starts another SQL server on the same node.
    pub fn second_server(&self) -> Self {
        let (node, dir) = (self.node.as_ref().unwrap(), self._dir.as_ref().unwrap());
        let (follower, server) = Self::serve_sql(node, dir, &self.genesis, Limits::default());
        Self {
            _dir: None,
            genesis: self.genesis.clone(),
            node: None,
            follower,
            server: Some(server),
        }
    }

    /// Restarts the node on the same data directory.
    pub fn restart(self) -> Self {
        self.restart_with(|_| {})
    }

    /// Restarts the node, and calls `change` with its data directory while it is stopped.
    pub fn restart_with(mut self, change: impl FnOnce(&std::path::Path)) -> Self {
        let dir = self._dir.take().unwrap();
        let genesis = self.genesis.clone();
        drop(self);
        change(&dir.path().join("data"));
        Self::open(dir, genesis, Limits::default())
    }

    /// Stops only the node, and returns the configuration that starts it at the same address.
    pub fn stop_node(&mut self) -> Config {
        let node = self.node.take().unwrap();
        let mut config = Config::new(self._dir.as_ref().unwrap().path().join("data"));
        config.binary_hash = Some(kanjo_types::Hash([1; 32]));
        config.listen = node.address();
        node.stop().unwrap();
        config
    }

    /// Returns the node's data directory.
    pub fn data(&self) -> std::path::PathBuf {
        self._dir.as_ref().unwrap().path().join("data")
    }

    /// Returns the URL of the node's API.
    pub fn url(&self) -> String {
        format!("http://{}", self.node.as_ref().unwrap().address())
    }

    pub fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Stops the node and re-executes the whole ledger from genesis, as `kanjo verify` does.
    pub fn audit(mut self) -> kanjo_node::audit::Report {
        let dir = self._dir.take().unwrap();
        drop(self);
        kanjo_node::audit::verify(&dir.path().join("data"), &mut |_| {}).unwrap()
    }

    pub async fn connect(&self, role: &str) -> Postgres {
        let port = self.server.as_ref().unwrap().address().port();
        let config = format!("host=127.0.0.1 port={port} user={role} dbname=kanjo");
        let (client, connection) = tokio_postgres::connect(&config, NoTls).await.unwrap();
        tokio::spawn(connection);
        client
    }

    pub fn wallet(&self, name: &str) -> WalletId {
        self.genesis.wallet_id(name, 0).unwrap()
    }

    pub fn user(&self, name: &str) -> String {
        self.genesis.user_id(name).unwrap().to_string()
    }

    /// Returns the JPY balance of a user's wallet.
    pub async fn balance(&self, client: &Postgres, name: &str) -> u128 {
        let wallet = self.wallet(name);
        let sql = format!(
            "SELECT balance_minor FROM wallet_states WHERE wallet = '{wallet}' AND token = 1"
        );
        text::one(client, &sql).await.parse().unwrap()
    }
}
