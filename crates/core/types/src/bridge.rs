//! Bridges to EVM chains: their operations and rows.
//!
//! `docs/guides/bridge.md` explains the rules, and `spec/format-bridge.md` the messages.
//! *Outbound* is from this ledger to the foreign chain, and *inbound* the other way.

use crate::amount::Amount;
use crate::contract::Address;
use crate::field::{NUMBER_MAX, ValidationError, ValidationResult, check_positive, check_token};
use crate::hash::{self, Hash, TAG_ITEM};
use crate::id::{BridgeId, ChainId, TokenId, UserId, WalletId, first_16};
use crate::money::Grant;
use crate::outcome::{Refusal, ResultCode};
use crate::policy::Policy;
use crate::row_key::{KeyPart, Links, RowKey};
use crate::zone::client::is_zone_name;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of bridges of one ledger.
pub const BRIDGES_MAX: usize = 64;
/// Maximum number of guest tokens of one bridge.
pub const GUESTS_MAX: usize = 256;
/// Maximum number of signers of one bridge.
pub const SIGNERS_MAX: usize = 16;
/// Length of a signer's signature, in bytes.
pub const SIGNATURE_BYTES: usize = 65;
/// Maximum size of an encoded batch, in bytes.
pub const BATCH_BYTES_MAX: usize = 64 << 10;
/// The longest timeout of a transfer: 7 days, in seconds.
pub const TIMEOUT_MAX_S: u32 = 7 * 86_400;
/// Maximum number of transfers in each direction that one `rewind` undoes.
pub const REWIND_MAX: u64 = 128;
/// Maximum number of erased deposits that a bridge remembers for one token.
pub const ERASED_MAX: usize = 512;

const DAY_MS: u128 = 86_400_000;

impl BridgeId {
    /// Derives the id of the bridge with this name.
    #[must_use]
    pub fn derive(chain: ChainId, name: &str) -> Self {
        Self(first_16(hash::digest(TAG_ITEM, &[&chain.0.0, b"bridge", name.as_bytes()])))
    }
}

/// Those whom a bridge trusts to say what happened on the other side.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BridgeSigners {
    /// The Ethereum addresses of 1 to 16 keys, in ascending order.
    pub addresses: Vec<Address>,
    /// How many must sign: more than half.
    pub threshold: u8,
}

impl BridgeSigners {
    /// Returns whether the addresses and the threshold are as their fields require.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let count = self.addresses.len();
        count <= SIGNERS_MAX
            && (count / 2 + 1..=count).contains(&usize::from(self.threshold))
            && self.addresses.is_sorted_by(|a, b| a < b)
            && !self.addresses.contains(&Address::ZERO)
    }
}

/// The limits of one token on one bridge.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct BridgeLimits {
    /// What may cross in each direction at once, and then per day. Zero pauses the token.
    #[serde(rename = "daily_minor")]
    pub daily: Amount,
    /// The smallest outbound transfer. Each one costs a relayer gas.
    #[serde(rename = "minimum_minor", default)]
    pub minimum: Amount,
}

/// An operation on a bridge.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum BridgeOperation {
    /// Creates a bridge. Signed by as many governors as the genesis requires, or by an operator if
    /// there are no governors.
    Register {
        /// A unique name of 1 to 32 characters of `a`-`z`, `0`-`9` and `-`, starting with a letter.
        name: String,
        /// The EIP-155 id of the foreign chain.
        chain_id: u64,
        /// The bridge contract there.
        contract: Address,
        /// The signers.
        signers: BridgeSigners,
    },
    /// Replaces the signers. Signed like `register`.
    SetSigners {
        /// The bridge.
        bridge: BridgeId,
        /// The new signers.
        signers: BridgeSigners,
    },
    /// Lets a token cross, or changes its limits. Signed by its issuer; for a guest token, like
    /// `register`.
    Allow {
        /// The bridge.
        bridge: BridgeId,
        /// The token.
        token: TokenId,
        /// The limits.
        limits: BridgeLimits,
    },
    /// Creates the token that stands for a foreign ERC-20 or ERC-223 token. Only the bridge issues
    /// and redeems it. Signed like `register`.
    ListGuest {
        /// The bridge.
        bridge: BridgeId,
        /// The token's contract on the foreign chain.
        contract: Address,
        /// Short name that is unique in this ledger.
        symbol: String,
        /// Long name.
        name: String,
        /// Decimal places, which must be those of the original.
        decimals: u8,
        /// The limits.
        limits: BridgeLimits,
        /// The token's charter, which is permanent. It can have neither credit nor a supply cap.
        policy: Box<Policy>,
        /// The holders of roles other than issuer, in ascending order of role. Nobody holds a role
        /// that is not granted.
        #[serde(default)]
        grants: Vec<Grant>,
    },
    /// Moves money into the escrow and sends it to the foreign chain. Signed by the owner of the
    /// wallet.
    Send {
        /// The bridge.
        bridge: BridgeId,
        /// The token.
        token: TokenId,
        /// Paying wallet, which also gets any refund.
        from: WalletId,
        /// The receiver on the foreign chain.
        to: Address,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// The transfer is refunded unless it arrives within this many seconds: 1 … 604,800.
        timeout_s: u32,
    },
    /// Records a final block of the foreign chain, and handles its packets and acknowledgements.
    /// Anyone may submit this, as the only operation of a transaction.
    Relay {
        /// The bridge.
        bridge: BridgeId,
        /// The ABI-encoded batch. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        batch: Vec<u8>,
        /// The signers' attestations, concatenated. JSON form: hexadecimal digits.
        #[serde(with = "crate::row::hexadecimal")]
        signatures: Vec<u8>,
    },
    /// Stops all transfers, as a fork of the foreign chain does. Signed like `register`.
    Halt {
        /// The bridge.
        bridge: BridgeId,
    },
    /// Lowers the counters of a halted bridge to the history that both sides share, by at most 128
    /// each. Later deposits count as erased, and later acknowledgements are awaited again. Signed
    /// like `register`.
    Rewind {
        /// The bridge.
        bridge: BridgeId,
        /// The number of inbound packets that stay received.
        received: u64,
        /// The number of outbound packets that stay finished.
        finished: u64,
    },
    /// Ends a halt. Signed like `register`.
    Resume {
        /// The bridge.
        bridge: BridgeId,
        /// The final block of the foreign chain from which all later ones must descend.
        head: ForeignBlock,
    },
    /// Makes good a shortfall: pays into the escrow, or redeems a guest token. Signed by the owner
    /// of the wallet, who gets nothing in return.
    Cover {
        /// The bridge.
        bridge: BridgeId,
        /// The token.
        token: TokenId,
        /// Paying wallet.
        from: WalletId,
        /// The amount, which is at most the shortfall.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Pays the unclaimed refund of an outbound transfer to its sender. Anyone may submit this.
    Claim {
        /// The bridge.
        bridge: BridgeId,
        /// The number of the transfer.
        sequence: u64,
    },
}

crate::compiled_once!(BridgeOperation);

impl BridgeOperation {
    /// Returns the money that its signer pays.
    pub(crate) fn spends(&self) -> Option<(TokenId, Amount)> {
        match *self {
            Self::Send { token, amount, .. } | Self::Cover { token, amount, .. } => {
                Some((token, amount))
            }
            _ => None,
        }
    }

    pub(crate) fn validate(&self) -> ValidationResult {
        let field = match self {
            Self::Register { name, .. } if !is_zone_name(name) => "name",
            Self::Register { chain_id, .. } if !(1..=NUMBER_MAX).contains(chain_id) => "chain_id",
            Self::Register { contract: Address::ZERO, .. }
            | Self::ListGuest { contract: Address::ZERO, .. } => "contract",
            Self::Register { signers, .. } | Self::SetSigners { signers, .. }
                if !signers.is_valid() =>
            {
                "signers"
            }
            Self::ListGuest { limits, .. } | Self::Allow { limits, .. }
                if (1..limits.minimum.0).contains(&limits.daily.0) =>
            {
                "limits"
            }
            Self::ListGuest { symbol, name, decimals, .. } => {
                return Ok(check_token(symbol, name, *decimals)?);
            }
            // Nobody on the foreign chain has the key of a wallet's address.
            Self::Send { to, .. } if to.is_reserved() => "to",
            Self::Send { timeout_s, .. } if !(1..=TIMEOUT_MAX_S).contains(timeout_s) => "timeout_s",
            Self::Send { amount, .. } | Self::Cover { amount, .. } => {
                return Ok(check_positive(amount)?);
            }
            Self::Rewind { received, .. } if *received > NUMBER_MAX => "received",
            Self::Rewind { finished, .. } if *finished > NUMBER_MAX => "finished",
            Self::Claim { sequence, .. } if *sequence > NUMBER_MAX => "sequence",
            Self::Resume { head, .. } if !head.is_valid() => "head",
            Self::Relay { batch, .. } if batch.len() > BATCH_BYTES_MAX => "batch",
            Self::Relay { signatures, .. } if signatures.len() > SIGNERS_MAX * SIGNATURE_BYTES => {
                "signatures"
            }
            Self::Register { .. }
            | Self::SetSigners { .. }
            | Self::Allow { .. }
            | Self::Relay { .. }
            | Self::Halt { .. }
            | Self::Rewind { .. }
            | Self::Resume { .. }
            | Self::Claim { .. } => return Ok(()),
        };
        Err(ValidationError::new(Refusal::InvalidBridge, field))
    }
}

/// A final block of a foreign chain.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct ForeignBlock {
    /// The block number.
    pub number: u64,
    /// The block hash.
    pub hash: Hash,
    /// The state root.
    pub state_root: Hash,
    /// The block's time, in seconds since 1970-01-01 UTC.
    pub time_s: u64,
}

impl ForeignBlock {
    /// Returns whether every client can represent its number and its time in milliseconds.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.number.max(self.time_s) <= NUMBER_MAX / 1_000
    }
}

/// Why a bridge has halted.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum BridgeHaltReason {
    /// The foreign chain no longer has a block that was attested as final.
    ForeignFork,
    /// The foreign chain has acknowledged another packet than the one that was sent.
    WrongPacket,
    /// The governors have halted it.
    Governors,
}

impl BridgeHaltReason {
    /// Returns a description for operators.
    #[must_use]
    pub fn message(self) -> &'static str {
        match self {
            Self::ForeignFork => "the foreign chain has replaced a block that was final",
            Self::WrongPacket => "the foreign chain has received a packet that was not sent",
            Self::Governors => "the governors have stopped it",
        }
    }
}

/// The halt of a bridge. Nothing crosses until the governors resume it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct BridgeHalt {
    /// The reason.
    pub reason: BridgeHaltReason,
    /// Ledger time at which it began.
    pub since_ms: u64,
}

/// How far one side of a bridge has got. Packets are handled in order.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
pub struct BridgeCounters {
    /// Number of packets sent.
    pub sent: u64,
    /// Number of the other side's packets that were received.
    pub received: u64,
    /// Number of sent packets whose acknowledgement has arrived.
    pub finished: u64,
}

/// A bridge. Its versions are the attested history of the foreign chain.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BridgeRecord {
    /// The bridge id.
    pub id: BridgeId,
    /// Version and hash links.
    pub links: Links,
    /// The unique name.
    pub name: String,
    /// The EIP-155 id of the foreign chain.
    pub chain_id: u64,
    /// The bridge contract there.
    pub contract: Address,
    /// The wallet whose held funds are the escrow. Nobody has its key.
    pub escrow: WalletId,
    /// The current signers.
    pub signers: BridgeSigners,
    /// The newest block that they have attested.
    pub head: Option<ForeignBlock>,
    /// This side's counters.
    pub counters: BridgeCounters,
    /// The guest tokens, in order of listing.
    pub guests: Vec<TokenId>,
    /// The number of halts and resumptions. An attestation is valid for one epoch.
    pub epoch: u64,
    /// Present while the bridge is halted, which is when the epoch is odd.
    pub halt: Option<BridgeHalt>,
}

/// Returns the owner of the escrow of the bridge to `contract` on the foreign chain `chain_id`.
#[must_use]
pub fn escrow_owner(chain: ChainId, chain_id: u64, contract: Address) -> UserId {
    UserId::derive(chain, &contract.access(), chain_id)
}

/// The used part of a token bucket that refills by its daily limit per day.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
pub struct BridgeUsage {
    /// The amount that counted against the limit at `at_ms`.
    #[serde(rename = "used_minor")]
    pub used: Amount,
    /// Ledger time of the last transfer.
    pub at_ms: u64,
}

impl BridgeUsage {
    /// Returns the usage after a transfer at `time_ms`, or `None` if that exceeds the limit.
    #[must_use]
    pub fn after(self, amount: Amount, daily: Amount, time_ms: u64) -> Option<Self> {
        let elapsed = u128::from(time_ms.saturating_sub(self.at_ms)).min(DAY_MS);
        let refill = daily.0 / DAY_MS * elapsed + daily.0 % DAY_MS * elapsed / DAY_MS;
        // The limit may have been lowered below what was used.
        let used = Amount(self.used.min(daily).0.saturating_sub(refill)).checked_add(amount)?;
        (used <= daily).then_some(Self { used, at_ms: time_ms })
    }
}

/// A deposit that the ledger has paid and a fork has erased. If the new branch repeats it, it is
/// not paid again.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct ErasedDeposit {
    /// The digest of its sender, receiver, amount and timeout.
    pub hash: Hash,
    /// Its timeout, in seconds since 1970-01-01 UTC.
    pub timeout_s: u64,
}

/// A token that may cross a bridge.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BridgeTokenRecord {
    /// The bridge.
    pub bridge: BridgeId,
    /// The token.
    pub token: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// For a guest token, its contract on the foreign chain.
    pub guest: Option<Address>,
    /// The limits.
    pub limits: BridgeLimits,
    /// The use of the outbound limit.
    pub outbound: BridgeUsage,
    /// The use of the inbound limit.
    pub inbound: BridgeUsage,
    /// The part of the escrow that belongs to outbound transfers in flight, and to their unclaimed
    /// refunds.
    #[serde(rename = "in_flight_minor")]
    pub in_flight: Amount,
    /// The sum of the unclaimed refunds.
    #[serde(rename = "unclaimed_minor")]
    pub unclaimed: Amount,
    /// What forks have left without backing, and nobody has covered.
    #[serde(rename = "shortfall_minor")]
    pub shortfall: Amount,
    /// The newest erased deposits, oldest first.
    pub erased: Vec<ErasedDeposit>,
}

/// The direction of a transfer.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum BridgeDirection {
    /// From this ledger to the foreign chain.
    Outbound,
    /// From the foreign chain to this ledger.
    Inbound,
}

impl BridgeDirection {
    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        if self == Self::Outbound { "outbound" } else { "inbound" }
    }
}

/// A transfer over a bridge. Of a refused inbound packet, it keeps what could be understood.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct BridgeTransferRecord {
    /// The bridge.
    pub bridge: BridgeId,
    /// The direction.
    pub direction: BridgeDirection,
    /// The packet's number in its direction, starting at 1.
    pub sequence: u64,
    /// Version and hash links.
    pub links: Links,
    /// The packet's ICS-20 denomination.
    pub denom: String,
    /// The token.
    pub token: Option<TokenId>,
    /// The sender or receiver on this ledger.
    pub wallet: Option<WalletId>,
    /// The receiver or sender on the foreign chain.
    pub address: Address,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The receiving chain's time from which it is refused, in seconds since 1970-01-01 UTC.
    pub timeout_s: u64,
    /// Absent while in flight; then `ok`, or the reason why the sender is refunded. A deposit that
    /// was paid and then erased has `foreign_fork`, until another packet takes its number.
    pub result: Option<ResultCode>,
    /// Whether its refund could not be paid, and waits in the escrow for a `claim`.
    pub unclaimed: bool,
    /// The Keccak-256 hash of the packet, which its acknowledgement repeats.
    pub packet_hash: Hash,
    /// The foreign block with which the packet or its acknowledgement was attested.
    pub head: Option<ForeignBlock>,
}

impl BridgeTransferRecord {
    /// Returns what identifies a deposit whatever its number.
    #[must_use]
    pub fn as_erased(&self) -> ErasedDeposit {
        let content = (self.address, self.wallet, self.amount, self.timeout_s);
        let hash = hash::digest(TAG_ITEM, &[b"deposit", &crate::codec::to_bytes(&content)]);
        ErasedDeposit { hash, timeout_s: self.timeout_s }
    }
}

impl KeyPart for BridgeDirection {
    fn key_bytes(&self) -> impl AsRef<[u8]> {
        [*self as u8]
    }
}

impl RowKey {
    /// Returns the key of a token of a bridge.
    #[must_use]
    pub fn bridge_token(bridge: BridgeId, token: TokenId) -> Self {
        Self::padded([&bridge.0, &token.0.to_be_bytes()])
    }

    /// Returns the key of a transfer. Those of one bridge and direction are adjacent and in order.
    #[must_use]
    pub fn bridge_transfer(bridge: BridgeId, direction: BridgeDirection, sequence: u64) -> Self {
        Self::padded([&bridge.0, &[direction as u8], &sequence.to_be_bytes()])
    }
}
