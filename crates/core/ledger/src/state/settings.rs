//! The settings that the genesis fixes for the life of a ledger.

use kanjo_types::contract::ContractRules;
use kanjo_types::membership::Membership;
use kanjo_types::quota::Quotas;
use kanjo_types::{ChainId, Genesis, UserId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The rules of the genesis, with user names resolved to ids.
pub(crate) struct Settings {
    pub chain: ChainId,
    pub replay_window_ms: u64,
    pub idempotency_window_ms: u64,
    pub open_registration: bool,
    pub open_tokens: bool,
    operators: BTreeSet<UserId>,
    /// The users of the genesis if registration is open; otherwise none.
    pub genesis_users: BTreeSet<UserId>,
    pub genesis_user_count: usize,
    pub default_quotas: Quotas,
    pub contracts: Option<ContractRules>,
    /// The users who may change the membership. `governors_needed` of them must sign together.
    pub governors: BTreeSet<UserId>,
    pub governors_needed: usize,
    pub genesis_membership: Arc<Membership>,
}

impl Settings {
    pub(super) fn new(genesis: &Genesis) -> Self {
        let ids =
            |names: &[String]| names.iter().filter_map(|name| genesis.user_id(name)).collect();
        let chain = genesis.chain_id();
        let users = genesis.users.iter().filter(|_| genesis.rules.open_registration);
        Self {
            chain,
            genesis_users: users.map(|user| UserId::derive(chain, &user.access, 0)).collect(),
            genesis_user_count: genesis.users.len(),
            replay_window_ms: genesis.rules.replay_window_ms,
            idempotency_window_ms: genesis.rules.idempotency_window_ms,
            open_registration: genesis.rules.open_registration,
            open_tokens: genesis.rules.open_tokens,
            operators: ids(&genesis.rules.operators),
            default_quotas: genesis.rules.quotas,
            contracts: genesis.rules.contracts.clone(),
            governors: ids(&genesis.cluster.governors),
            governors_needed: usize::from(genesis.cluster.threshold),
            genesis_membership: Arc::new(Membership::from_genesis(genesis)),
        }
    }

    /// Returns the last time at which an idempotency key that is recorded at `time_ms` counts.
    pub(crate) fn key_expiry_ms(&self, time_ms: u64) -> u64 {
        time_ms + self.idempotency_window_ms + self.replay_window_ms
    }

    pub(crate) fn operators(&self) -> impl Iterator<Item = UserId> {
        self.operators.iter().copied()
    }

    pub(crate) fn is_operator(&self, user: &UserId) -> bool {
        self.operators.contains(user)
    }
}
