//! The genesis: the human-readable file that is the root of trust of a ledger.
//!
//! Its digest is the chain id. The digest covers the canonical encoding, so the formatting of the
//! file does not matter.

use crate::access::{Access, AccessError, PublicKey};
use crate::amount::Amount;
use crate::codec::{self, read_ascending};
use crate::contract::ContractRules;
use crate::field::check_token;
use crate::hash::{self, TAG_GENESIS};
use crate::id::{ChainId, UserId, WalletId};
use crate::idempotency::IDEMPOTENCY_WINDOW_DEFAULT_MS;
use crate::membership::{
    Attestor, MEASUREMENTS_MAX, MEMBERS_MAX, Measurement, Member, MemberKind, MemberStatus,
    Membership, NodeCertificate,
};
use crate::policy::Policy;
use crate::protocol;
use crate::quorum::{FinalityMode, Quorum, QuorumRules};
use crate::quota::{QUOTA_MAX, Quotas, Resource};
use crate::row_key::Links;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The genesis version of a new ledger, which starts at the newest protocol version.
///
/// Every data directory, backup and proof belongs to a genesis, so data that this build cannot read
/// is refused before anything can mistake it for damage.
pub const GENESIS_VERSION: u8 = GENESIS_VERSION_FIRST + (protocol::NEWEST - protocol::FIRST);
/// The oldest genesis version that this build reads. Its ledgers start at [`protocol::FIRST`].
pub const GENESIS_VERSION_FIRST: u8 = 8;

/// A ledger's genesis has a version that this build does not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this ledger was created by {} build of Kanjo: its genesis has version {version}, and this \
        build reads versions {GENESIS_VERSION_FIRST} to {GENESIS_VERSION}",
    if *version < GENESIS_VERSION { "an earlier" } else { "a later" }
)]
pub struct UnsupportedGenesis {
    /// The version in the genesis.
    pub version: u8,
}

/// Returns the protocol version at which a ledger with this genesis version starts.
///
/// # Errors
/// Returns [`UnsupportedGenesis`] if this build does not read that version.
pub fn starting_protocol(version: u8) -> Result<u8, UnsupportedGenesis> {
    match version {
        GENESIS_VERSION_FIRST..=GENESIS_VERSION => {
            Ok(protocol::FIRST + (version - GENESIS_VERSION_FIRST))
        }
        _ => Err(UnsupportedGenesis { version }),
    }
}

/// Checks the version of a genesis in JSON, whatever its other fields are. Call it before parsing,
/// because the genesis of another build may not parse.
///
/// # Errors
/// Returns [`UnsupportedGenesis`]. Text without a version passes, and is left to the parser.
pub fn check_version(json: &[u8]) -> Result<(), UnsupportedGenesis> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u8,
    }
    match serde_json::from_slice(json) {
        Ok(Versioned { version }) => starting_protocol(version).map(drop),
        Err(_) => Ok(()),
    }
}

/// Rules that are fixed for the lifetime of the ledger.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rules {
    /// Replay window: how far `valid_until_ms` may lie in the future, and therefore how long
    /// transaction ids are remembered.
    pub replay_window_ms: u64,
    /// Idempotency window: for how long after a transaction with an idempotency key a repeat of it
    /// can be signed and is still recognised, in milliseconds.
    #[serde(default = "default_idempotency_window_ms")]
    pub idempotency_window_ms: u64,
    /// Whether anyone may register a user and open wallets for it. Otherwise only operators may
    /// register users.
    pub open_registration: bool,
    /// Whether any user may create tokens. Otherwise only operators may.
    pub open_tokens: bool,
    /// Names of the genesis users who may always register users and create tokens. They have no
    /// quotas, set those of others, and may suspend users.
    pub operators: Vec<String>,
    /// The limits of each user for whom no operator has set others.
    pub quotas: Quotas,
    /// The rules of smart contracts; absent if the ledger runs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contracts: Option<ContractRules>,
}

fn default_idempotency_window_ms() -> u64 {
    IDEMPOTENCY_WINDOW_DEFAULT_MS
}

/// A voter of the genesis membership.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Voter {
    /// Human-readable name.
    pub name: String,
    /// Ed25519 vote key, 64 hexadecimal digits.
    #[serde(with = "hex::serde")]
    pub key: [u8; 32],
    /// Executor or witness.
    #[serde(default, skip_serializing_if = "is_executor")]
    pub kind: MemberKind,
    /// The voter's network endpoint; absent in a single-node ledger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<VoterEndpoint>,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde passes a reference.
fn is_executor(kind: &MemberKind) -> bool {
    *kind == MemberKind::Executor
}

/// The addresses and transport key of a voter, and the attestor of its sentinel.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VoterEndpoint {
    /// X25519 transport key, 64 hexadecimal digits.
    #[serde(with = "hex::serde")]
    pub key: [u8; 32],
    /// `host:port` for other nodes.
    pub address: String,
    /// URL for clients.
    pub api: String,
    /// The attestor of the voter's sentinel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attestor: Option<Attestor>,
}

impl Voter {
    /// Creates the executor of a single-node ledger, which has no endpoint.
    #[must_use]
    pub fn standalone(name: &str, key: [u8; 32]) -> Self {
        Self { name: name.to_owned(), key, kind: MemberKind::Executor, endpoint: None }
    }

    /// Returns the voter's node certificate.
    #[must_use]
    pub fn certificate(&self) -> NodeCertificate {
        let link = self.endpoint.as_ref();
        NodeCertificate {
            name: self.name.clone(),
            kind: self.kind,
            vote_key: self.key,
            transport_key: link.map_or([0; 32], |link| link.key),
            address: link.map_or_else(String::new, |link| link.address.clone()),
            api: link.map_or_else(String::new, |link| link.api.clone()),
            attestor: link.and_then(|link| link.attestor.clone()),
        }
    }
}

/// The governance settings of the cluster.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Names of the genesis users who may change the membership.
    #[serde(default)]
    pub governors: Vec<String>,
    /// Number of governors who must sign a change: from 1 to the number of governors.
    #[serde(default)]
    pub threshold: u8,
    /// The binaries that nodes may run. If empty, binaries are not checked.
    #[serde(default)]
    pub measurements: Vec<Measurement>,
    /// The fault model of certificates.
    #[serde(default)]
    pub finality: FinalityMode,
    /// The [quorum floor](crate::quorum), if it is not the default for the finality mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<Quorum>,
    /// The number of members that hold each old block: at least half of them, and more if the
    /// cluster grows. Without it, every member holds every block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u16>,
}

impl Cluster {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A user created by the genesis.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisUser {
    /// Name by which this file refers to the user.
    pub name: String,
    /// The user's keys.
    pub access: Access,
}

/// A token created by the genesis. Tokens are numbered from 1 in file order.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisToken {
    /// Short unique name.
    pub symbol: String,
    /// Long name.
    pub name: String,
    /// Decimal places.
    pub decimals: u8,
    /// Name of the issuing user.
    pub issuer: String,
    /// The token's charter. It cannot have a fee, because the receiver's wallet id would depend on
    /// the chain id, which depends on this file.
    #[serde(default, skip_serializing_if = "Policy::is_plain")]
    pub policy: Policy,
}

/// A wallet created by the genesis, with its initial balances.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisWallet {
    /// Name of the owning user.
    pub owner: String,
    /// Wallet number among the owner's wallets.
    #[serde(default, with = "crate::wide_integer")]
    pub number: u64,
    /// Amounts in smallest units by token symbol.
    #[serde(rename = "balances_minor", default)]
    #[borsh(deserialize_with = "read_ascending")]
    pub balances: BTreeMap<String, Amount>,
}

/// The initial state of a ledger and its rules.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct Genesis {
    /// The version of this format, which also selects the protocol version of block 0.
    pub version: u8,
    /// Human-readable name of the ledger.
    pub name: String,
    /// Time of the genesis block, milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The ledger's fixed rules.
    pub rules: Rules,
    /// The initial voters.
    pub voters: Vec<Voter>,
    /// Governance settings of the cluster.
    #[serde(default, skip_serializing_if = "Cluster::is_default")]
    pub cluster: Cluster,
    /// Initial users.
    pub users: Vec<GenesisUser>,
    /// Initial tokens.
    pub tokens: Vec<GenesisToken>,
    /// Initial wallets.
    pub wallets: Vec<GenesisWallet>,
}

crate::compiled_once!(Genesis);

/// An error in validating a genesis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GenesisError {
    /// The genesis version is not supported.
    #[error(transparent)]
    Version(#[from] UnsupportedGenesis),
    /// The replay window is outside 1 s … 7 days.
    #[error("rules.replay_window_ms is {0}; it must be 1,000 (1 s) to 604,800,000 (7 days)")]
    ReplayWindow(u64),
    /// The idempotency window is outside 1 s … 30 days.
    #[error(
        "rules.idempotency_window_ms is {0}; it must be 1,000 (1 s) to 2,592,000,000 (30 days)"
    )]
    IdempotencyWindow(u64),
    /// A default quota is too large.
    #[error("rules.quotas.{0} must be at most 9007199254740991, which in effect means no limit")]
    Quota(&'static str),
    /// The rules of contracts are out of range.
    #[error(
        "rules.contracts needs a chain_id of 1 to 253,402,300,799,999, a gas_limit of 100,000 to \
            16,777,216, and at most 1,024 deployers that are addresses of Ethereum keys"
    )]
    Contracts,
    /// There are no voters, or too many.
    #[error("the genesis has {0} voters; it must have 1 to 1,024")]
    VoterCount(usize),
    /// A name or key is duplicated, or a name is empty or too long.
    #[error("{0} '{1}' is used twice, empty, or longer than 64 bytes")]
    Name(&'static str, String),
    /// A wallet has a number that is reserved for zone wallets.
    #[error("wallet number {0} is reserved for zone wallets; choose another")]
    ZoneWallet(u64),
    /// A field of a voter is not valid for a node certificate.
    #[error(
        "voter '{0}': invalid {1}; text fields must have 1 to 128 bytes without control \
            characters, and keys must be valid and not of small order"
    )]
    Voter(String, &'static str),
    /// There are several voters, and one of them has no endpoint.
    #[error("voter '{0}' has no 'link' section; every voter needs one if there are several")]
    NoEndpoint(String),
    /// All voters are witnesses.
    #[error("all voters are witnesses; at least one must be an executor")]
    NoExecutor,
    /// The governors' threshold is unreachable, or zero although there are governors.
    #[error(
        "cluster.threshold is {threshold} with {governors} governors; it must be from 1 to \
            the number of governors, or 0 if there are none"
    )]
    Governors {
        /// The threshold.
        threshold: u8,
        /// Number of governors.
        governors: usize,
    },
    /// There are too many measurements, a duplicate, or an invalid note.
    #[error(
        "cluster.measurements must have at most 16 distinct entries, with notes of at most 128 \
        bytes"
    )]
    Measurements,
    /// The number of copies does not suit the voters.
    #[error(
        "cluster.copies is {copies}; it must be at least {least}, so that any minority can be \
        lost, and at most the number of voters, {voters}"
    )]
    Copies {
        /// The number in the genesis.
        copies: u16,
        /// Half of the voters, rounded up, and at least 2.
        least: usize,
        /// The number of voters.
        voters: usize,
    },
    /// The floor is out of the voters' reach, or too low for the finality mode.
    #[error(
        "cluster.floor is {floor}; it must be at least {least} and at most {most}, with no more \
            executors than signers"
    )]
    Floor {
        /// The floor.
        floor: Quorum,
        /// The lowest floor that the finality mode permits.
        least: Quorum,
        /// The number of voters.
        most: Quorum,
    },
    /// A vote key is invalid or weak, so that anyone could sign for it.
    #[error("the key of voter '{0}' is not a valid Ed25519 key, or is a weak (small-order) key")]
    VoterKey(String),
    /// A reference to a user or token that the file does not define.
    #[error("{0} refers to '{1}', which this genesis does not define")]
    Unknown(&'static str, String),
    /// A user's keys are invalid.
    #[error("user '{0}': {1}")]
    Access(String, AccessError),
    /// A token is invalid.
    #[error("token '{0}': {1}")]
    Token(String, String),
    /// The balances of a token sum to more than 2¹²⁸ − 1.
    #[error("the initial balances of token '{0}' add up to more than 2^128 - 1")]
    Supply(String),
}

/// Maximum length of a name in a genesis, in bytes.
const NAME_MAX: usize = 64;

fn register_name<'a>(
    seen: &mut BTreeSet<&'a str>,
    what: &'static str,
    name: &'a str,
) -> Result<(), GenesisError> {
    if name.is_empty() || name.len() > NAME_MAX || !seen.insert(name) {
        return Err(GenesisError::Name(what, name.to_owned()));
    }
    Ok(())
}

/// Checks the number of [copies](Cluster::copies) for a genesis with this many voters.
///
/// # Errors
/// Returns [`GenesisError::Copies`].
pub fn check_copies(copies: u16, voters: usize) -> Result<(), GenesisError> {
    let least = voters.div_ceil(2).max(2);
    let is_valid = (least..=voters).contains(&copies.into());
    is_valid.then_some(()).ok_or(GenesisError::Copies { copies, least, voters })
}

impl Genesis {
    /// Returns the chain id: the digest of the canonical encoding of this genesis.
    #[must_use]
    pub fn chain_id(&self) -> ChainId {
        ChainId(hash::digest(TAG_GENESIS, &[&codec::to_bytes(self)]))
    }

    /// Returns the id of the genesis user with this name.
    #[must_use]
    pub fn user_id(&self, name: &str) -> Option<UserId> {
        let user = self.users.iter().find(|user| user.name == name)?;
        Some(UserId::derive(self.chain_id(), &user.access, 0))
    }

    /// Returns the id of wallet `number` of the genesis user named `owner`.
    #[must_use]
    pub fn wallet_id(&self, owner: &str, number: u64) -> Option<WalletId> {
        Some(WalletId::derive(self.chain_id(), self.user_id(owner)?, number))
    }

    /// Validates the genesis against all rules of this module.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check(&self) -> Result<(), GenesisError> {
        starting_protocol(self.version)?;
        if !(1_000..=604_800_000).contains(&self.rules.replay_window_ms) {
            return Err(GenesisError::ReplayWindow(self.rules.replay_window_ms));
        }
        if !(1_000..=2_592_000_000).contains(&self.rules.idempotency_window_ms) {
            return Err(GenesisError::IdempotencyWindow(self.rules.idempotency_window_ms));
        }
        let is_too_large = |resource: &Resource| self.rules.quotas.get(*resource) > QUOTA_MAX;
        if let Some(resource) = Resource::ALL.into_iter().find(is_too_large) {
            return Err(GenesisError::Quota(resource.name()));
        }
        if self.rules.contracts.as_ref().is_some_and(|rules| !rules.is_valid()) {
            return Err(GenesisError::Contracts);
        }
        if !(1..=MEMBERS_MAX).contains(&self.voters.len()) {
            return Err(GenesisError::VoterCount(self.voters.len()));
        }
        let mut names = BTreeSet::new();
        register_name(&mut names, "ledger name", &self.name)?;
        self.check_voters()?;
        self.check_cluster()?;
        self.check_floor()?;
        self.check_users_and_tokens()
    }

    fn check_voters(&self) -> Result<(), GenesisError> {
        let (mut names, mut keys, mut transport_keys) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for voter in &self.voters {
            register_name(&mut names, "voter", &voter.name)?;
            if !crate::signature::is_key(&PublicKey::Ed25519(voter.key)) {
                return Err(GenesisError::VoterKey(voter.name.clone()));
            }
            if !keys.insert(voter.key) {
                return Err(GenesisError::Name("voter key", hex::encode(voter.key)));
            }
            let Some(link) = &voter.endpoint else {
                if self.voters.len() > 1 {
                    return Err(GenesisError::NoEndpoint(voter.name.clone()));
                }
                continue;
            };
            let invalid = |(_, field)| GenesisError::Voter(voter.name.clone(), field);
            voter.certificate().check().map_err(invalid)?;
            if !transport_keys.insert(link.key) {
                return Err(GenesisError::Name("transport key", hex::encode(link.key)));
            }
        }
        let executes = |voter: &Voter| voter.kind == MemberKind::Executor;
        if self.voters.iter().any(executes) { Ok(()) } else { Err(GenesisError::NoExecutor) }
    }

    fn check_floor(&self) -> Result<(), GenesisError> {
        let membership = Membership::from_genesis(self);
        let (rules, most) = (membership.rules, membership.size());
        if rules.is_permitted() && most.meets(rules.floor) {
            return Ok(());
        }
        let least = match rules.finality {
            FinalityMode::Majority => Quorum::ONE,
            FinalityMode::Byzantine => rules.finality.default_floor(most),
        };
        Err(GenesisError::Floor { floor: rules.floor, least, most })
    }

    fn check_cluster(&self) -> Result<(), GenesisError> {
        let Cluster { governors, threshold, measurements, .. } = &self.cluster;
        let mut names = BTreeSet::new();
        for governor in governors {
            register_name(&mut names, "governor", governor)?;
            if !self.users.iter().any(|user| user.name == *governor) {
                let what = "cluster.governors";
                return Err(GenesisError::Unknown(what, governor.clone()));
            }
        }
        let (threshold, least) = (*threshold, usize::from(!governors.is_empty()));
        if !(least..=governors.len()).contains(&usize::from(threshold)) {
            return Err(GenesisError::Governors { threshold, governors: governors.len() });
        }
        let mut binaries = BTreeSet::new();
        let is_valid = |measurement: &Measurement| {
            measurement.check().is_ok() && binaries.insert(measurement.binary_hash)
        };
        if measurements.len() > MEASUREMENTS_MAX || !measurements.iter().all(is_valid) {
            return Err(GenesisError::Measurements);
        }
        self.cluster.copies.map(|copies| check_copies(copies, self.voters.len())).transpose()?;
        Ok(())
    }

    fn check_users_and_tokens(&self) -> Result<(), GenesisError> {
        let mut users = BTreeSet::new();
        let mut accesses = BTreeSet::new();
        for user in &self.users {
            register_name(&mut users, "user", &user.name)?;
            user.access.check().map_err(|error| GenesisError::Access(user.name.clone(), error))?;
            if !accesses.insert(codec::to_bytes(&user.access)) {
                return Err(GenesisError::Name("keys of user", user.name.clone()));
            }
        }
        let require_user = |what, name: &String| {
            if users.contains(name.as_str()) {
                Ok(())
            } else {
                Err(GenesisError::Unknown(what, name.clone()))
            }
        };
        self.rules.operators.iter().try_for_each(|name| require_user("rules.operators", name))?;
        let mut supplies = BTreeMap::new();
        for token in &self.tokens {
            check_token(&token.symbol, &token.name, token.decimals).map_err(|(refusal, _)| {
                GenesisError::Token(token.symbol.clone(), refusal.message().to_owned())
            })?;
            require_user("a token's issuer", &token.issuer)?;
            let bad_policy = match token.policy.check() {
                Ok(()) => token
                    .policy
                    .fee
                    .map(|_| "fee: not allowed in a genesis; create the token later"),
                Err(field) => Some(field),
            };
            if let Some(field) = bad_policy {
                return Err(GenesisError::Token(token.symbol.clone(), format!("policy.{field}")));
            }
            if supplies.insert(token.symbol.as_str(), Amount::ZERO).is_some() {
                return Err(GenesisError::Name("token", token.symbol.clone()));
            }
        }
        let mut wallets = BTreeSet::new();
        for wallet in &self.wallets {
            require_user("a wallet's owner", &wallet.owner)?;
            if crate::zone::binding::is_zone_wallet_number(wallet.number) {
                return Err(GenesisError::ZoneWallet(wallet.number));
            }
            if !wallets.insert((wallet.owner.as_str(), wallet.number)) {
                return Err(GenesisError::Name("wallet of", wallet.owner.clone()));
            }
            for (symbol, amount) in &wallet.balances {
                let supply = supplies
                    .get_mut(symbol.as_str())
                    .ok_or_else(|| GenesisError::Unknown("a balance", symbol.clone()))?;
                *supply = supply
                    .checked_add(*amount)
                    .ok_or_else(|| GenesisError::Supply(symbol.clone()))?;
            }
        }
        Ok(())
    }
}

impl Membership {
    /// Returns the membership of epoch 0, which the genesis defines.
    #[must_use]
    pub fn from_genesis(genesis: &Genesis) -> Self {
        // No build supports version 0, so nothing executes under a genesis that was not checked.
        let protocol = starting_protocol(genesis.version).unwrap_or(0);
        let members = genesis.voters.iter().map(|voter| Member {
            certificate: voter.certificate(),
            status: MemberStatus::Voting,
            since_epoch: 0,
            reason: String::new(),
            protocol,
        });
        let members: Vec<Member> = members.collect();
        let (finality, size) = (genesis.cluster.finality, Quorum::of(&members));
        let floor = genesis.cluster.floor.unwrap_or_else(|| finality.default_floor(size));
        Self {
            epoch: 0,
            links: Links::default(),
            height: 0,
            members,
            measurements: genesis.cluster.measurements.clone(),
            rules: QuorumRules::new(finality, floor, size),
            protocol,
            upgrade: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signature::{KeyKind, SecretKey};

    fn genesis(key: [u8; 32]) -> Genesis {
        let rules = Rules {
            replay_window_ms: 1_000,
            idempotency_window_ms: 1_000,
            open_registration: false,
            open_tokens: false,
            contracts: None,
            operators: Vec::new(),
            quotas: Quotas::DEFAULT,
        };
        Genesis {
            version: GENESIS_VERSION,
            name: "test".to_owned(),
            time_ms: 0,
            rules,
            voters: vec![Voter::standalone("node-1", key)],
            cluster: Cluster::default(),
            users: Vec::new(),
            tokens: Vec::new(),
            wallets: Vec::new(),
        }
    }

    fn public(seed: u8) -> [u8; 32] {
        let public = SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]).expect("a key").public();
        let PublicKey::Ed25519(key) = public else { panic!("an Ed25519 key") };
        key
    }

    fn voter_with_endpoint(number: u8, kind: MemberKind) -> Voter {
        let text = |what: &str| format!("{what}-{number}");
        let link = VoterEndpoint {
            key: [number; 32],
            address: text("host"),
            api: text("http"),
            attestor: None,
        };
        Voter { kind, endpoint: Some(link), ..Voter::standalone(&text("node"), public(number)) }
    }

    #[test]
    fn the_version_selects_the_protocol_at_which_a_ledger_starts() {
        for (version, protocol) in [(8, 1), (9, 2), (GENESIS_VERSION, protocol::NEWEST)] {
            let genesis = Genesis { version, ..genesis(public(1)) };
            assert_eq!(genesis.check(), Ok(()));
            let membership = Membership::from_genesis(&genesis);
            assert_eq!((membership.protocol, membership.common_protocol()), (protocol, protocol));
        }
        for version in [0, 1, 7, GENESIS_VERSION + 1] {
            let refusal = UnsupportedGenesis { version };
            assert_eq!(Genesis { version, ..genesis(public(1)) }.check(), Err(refusal.into()));
            let json = format!(r#"{{"version": {version}, "other": 0}}"#);
            assert_eq!(check_version(json.as_bytes()), Err(refusal));
        }
    }

    #[test]
    fn several_voters_need_endpoints_and_an_executor() {
        let checked = |change: &dyn Fn(&mut Vec<Voter>)| {
            let mut genesis = genesis(public(1));
            genesis.voters =
                (1..=3).map(|n| voter_with_endpoint(n, MemberKind::Executor)).collect();
            change(&mut genesis.voters);
            genesis.check()
        };
        let link = |voters: &mut Vec<Voter>, change: &dyn Fn(&mut VoterEndpoint)| {
            change(voters[1].endpoint.as_mut().expect("a link"));
        };
        let invalid = |field| Err(GenesisError::Voter("node-2".to_owned(), field));
        assert_eq!(checked(&|_| ()), Ok(()));
        assert_eq!(
            checked(&|all| all[1].endpoint = None),
            Err(GenesisError::NoEndpoint("node-2".into()))
        );
        assert_eq!(checked(&|all| link(all, &|link| link.address.clear())), invalid("address"));
        assert_eq!(checked(&|all| link(all, &|link| link.api.push('\n'))), invalid("api"));
        assert_eq!(checked(&|all| link(all, &|link| link.key = [0; 32])), invalid("transport_key"));
        let twice = checked(&|all| link(all, &|link| link.key = [1; 32]));
        assert!(matches!(twice, Err(GenesisError::Name("transport key", _))));
        assert_eq!(checked(&|all| all[0].kind = MemberKind::Witness), Ok(()));
        let witnesses =
            checked(&|all| all.iter_mut().for_each(|voter| voter.kind = MemberKind::Witness));
        assert_eq!(witnesses, Err(GenesisError::NoExecutor));
    }

    #[test]
    fn governors_must_be_users_with_a_reachable_threshold() {
        let checked = |governors: &[&str], threshold, measurements: &[u8]| {
            let mut genesis = genesis(public(1));
            let user = |(name, seed): (&str, u8)| GenesisUser {
                name: name.to_owned(),
                access: Access::Single(PublicKey::Ed25519(public(seed))),
            };
            genesis.users = [("ann", 2), ("bob", 3)].map(user).to_vec();
            let measurement = |byte: &u8| Measurement {
                binary_hash: crate::hash::Hash([*byte; 32]),
                note: String::new(),
            };
            genesis.cluster = Cluster {
                governors: governors.iter().map(|name| (*name).to_owned()).collect(),
                threshold,
                measurements: measurements.iter().map(measurement).collect(),
                ..Cluster::default()
            };
            genesis.check()
        };
        let bad_threshold =
            |threshold, governors| Err(GenesisError::Governors { threshold, governors });
        assert_eq!(checked(&[], 0, &[]), Ok(()));
        assert_eq!(checked(&[], 1, &[]), bad_threshold(1, 0));
        assert_eq!(checked(&["ann", "bob"], 2, &[1, 2]), Ok(()));
        assert_eq!(checked(&["ann", "bob"], 0, &[]), bad_threshold(0, 2));
        assert_eq!(checked(&["ann", "bob"], 3, &[]), bad_threshold(3, 2));
        assert!(matches!(checked(&["ann", "ann"], 1, &[]), Err(GenesisError::Name(..))));
        assert!(matches!(checked(&["eve"], 1, &[]), Err(GenesisError::Unknown(..))));
        assert_eq!(checked(&[], 0, &[7, 7]), Err(GenesisError::Measurements));
        let many: Vec<u8> = (0..17).collect();
        assert_eq!(checked(&[], 0, &many), Err(GenesisError::Measurements));
    }

    #[test]
    fn the_floor_must_be_reachable_and_fit_the_finality_mode() {
        let is_valid = |finality, signers, executors| {
            let mut genesis = genesis(public(1));
            let kind = |n| if n <= 4 { MemberKind::Executor } else { MemberKind::Witness };
            genesis.voters = (1..=5).map(|n| voter_with_endpoint(n, kind(n))).collect();
            genesis.cluster.finality = finality;
            genesis.cluster.floor = Some(Quorum { signers, executors });
            !matches!(genesis.check(), Err(GenesisError::Floor { .. }))
        };
        let (majority, byzantine) = (FinalityMode::Majority, FinalityMode::Byzantine);
        assert!(is_valid(majority, 1, 1) && is_valid(majority, 5, 4) && is_valid(byzantine, 3, 3));
        for (signers, executors) in [(0, 0), (1, 0), (1, 2), (6, 1), (5, 5)] {
            assert!(!is_valid(majority, signers, executors), "{signers}, {executors}");
        }
        assert!(!is_valid(byzantine, 5, 2), "witnesses do not replace executors");
    }

    #[test]
    fn a_weak_vote_key_is_rejected() {
        assert_eq!(genesis(public(1)).check(), Ok(()));
        let mut identity = [0; 32];
        identity[0] = 1;
        let refused = Err(GenesisError::VoterKey("node-1".to_owned()));
        assert_eq!(genesis(identity).check(), refused);
        assert_eq!(genesis([2; 32]).check(), refused);
    }
}
