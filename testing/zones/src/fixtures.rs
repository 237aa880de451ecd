//! Keys and genesis files that follow from names.

use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter, VoterEndpoint,
};
use kanjo_types::hash::{TAG_ITEM, digest};
use kanjo_types::quota::Quotas;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Access, Amount, Genesis, Policy, PublicKey};

/// The time of every genesis, which is a whole second.
pub const START_MS: u64 = 1_700_000_000_000;
/// The operator and only governor of every genesis, and the issuer of its token.
pub const GOVERNOR: &str = "bank";
/// A user of every genesis who has no role.
pub const RELAYER: &str = "relayer";

/// Returns the key with this name.
#[must_use]
pub fn key(name: &str) -> SecretKey {
    SecretKey::from_seed(KeyKind::Ed25519, digest(TAG_ITEM, &[name.as_bytes()]).0).expect("a seed")
}

/// Returns voter `number` of the zone `zone`. Its vote key is the [`key`] of its name.
#[must_use]
pub fn voter(zone: &str, number: u16) -> Voter {
    let name = format!("{zone}-{number}");
    let PublicKey::Ed25519(vote_key) = key(&name).public() else { panic!("an Ed25519 key") };
    let endpoint = VoterEndpoint {
        key: digest(TAG_ITEM, &[b"transport", name.as_bytes()]).0,
        address: format!("{name}:1"),
        api: format!("http://{name}"),
        attestor: None,
    };
    Voter { endpoint: Some(endpoint), ..Voter::standalone(&name, vote_key) }
}

/// Returns a genesis with `voters` executors and one token, `symbol`. Besides [`GOVERNOR`] and
/// [`RELAYER`] it has the `holders`, each with its balance. Every user has wallet 0.
#[must_use]
pub fn genesis(name: &str, voters: u16, symbol: &str, holders: &[(&str, u128)]) -> Genesis {
    let users = || [(GOVERNOR, 0), (RELAYER, 0)].into_iter().chain(holders.iter().copied());
    let user = |(name, _): (&str, u128)| GenesisUser {
        name: name.to_owned(),
        access: Access::Single(key(name).public()),
    };
    let wallet = |(owner, balance): (&str, u128)| GenesisWallet {
        owner: owner.to_owned(),
        number: 0,
        balances: (balance > 0).then(|| (symbol.to_owned(), Amount(balance))).into_iter().collect(),
    };
    Genesis {
        version: GENESIS_VERSION,
        name: name.to_owned(),
        time_ms: START_MS,
        rules: Rules {
            replay_window_ms: 60_000,
            idempotency_window_ms: 86_400_000,
            open_registration: false,
            open_tokens: false,
            contracts: Some(kanjo_types::contract::ContractRules::open(7_001)),
            operators: vec![GOVERNOR.to_owned()],
            quotas: Quotas::DEFAULT,
        },
        voters: (0..voters).map(|number| voter(name, number)).collect(),
        cluster: Cluster {
            governors: vec![GOVERNOR.to_owned()],
            threshold: 1,
            ..Cluster::default()
        },
        users: users().map(user).collect(),
        tokens: vec![GenesisToken {
            symbol: symbol.to_owned(),
            name: symbol.to_owned(),
            decimals: 0,
            issuer: GOVERNOR.to_owned(),
            policy: Policy::default(),
        }],
        wallets: users().map(wallet).collect(),
    }
}
