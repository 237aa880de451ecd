//! The payloads that zones exchange, in their canonical binary encoding.
//!
//! A peer may be corrupt, so the receiver validates every field.

use crate::access::Access;
use crate::amount::Amount;
use crate::codec;
use crate::contract::Address;
use crate::hash::{self, Hash, TAG_ORDER_KEYS};
use crate::id::{OrderId, TokenId, UserId};
use crate::outcome::ResultCode;
use crate::zone::binding::ZoneTotals;
use crate::zone::order::{OrderReservation, Payee};
use crate::zone::packet::{Acknowledgement, PacketRecord, PacketStatus, Payload};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The port of [`SyncPayload`].
pub const SYNC_PORT: &str = "kanjo.sync";
/// The port of [`OrderPayload`].
pub const ORDER_PORT: &str = "kanjo.order";
/// The version of both applications.
pub const VERSION: &str = "1";
/// The encoding of both payloads.
pub const ENCODING: &str = "application/x-borsh";
/// The successful acknowledgement of a sync.
pub const SYNC_ACKNOWLEDGEMENT: [u8; 1] = [1];
/// The lifetime of a sync, in seconds.
pub const SYNC_TIMEOUT_SECONDS: u64 = 3_600;
/// The lifetime of an order, in seconds.
pub const ORDER_TIMEOUT_SECONDS: u64 = 60;

/// The state of a binding, from the financial zone to the business zone. It replaces all earlier
/// ones, so losing or reordering syncs does no harm.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct SyncPayload {
    /// The owner of the zone wallet.
    pub owner: UserId,
    /// The owner's keys.
    pub access: Access,
    /// Whether the owner is suspended.
    pub suspended: bool,
    /// The token's id in the financial zone.
    pub token: TokenId,
    /// The token's decimal places, which the mirror token must share.
    pub decimals: u8,
    /// The binding's totals.
    pub totals: ZoneTotals,
    /// How often the owner has revoked its standing authority. Its mirror user follows.
    pub revocations: u64,
    /// False if the owner has unbound the zone wallet.
    pub is_bound: bool,
}

/// A payment order, from the business zone to the financial zone. All ids but its own are those of
/// the financial zone.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct OrderPayload {
    /// The order. The business zone chooses it, so it is unique only within an honest zone.
    pub id: OrderId,
    /// The token.
    pub token: TokenId,
    /// The user whose zone wallet pays.
    pub payer: UserId,
    /// The [`keys_digest`] of the payer's keys that signed. The order is refused if they have been
    /// replaced, so a thief gains nothing by delaying the sync.
    pub payer_keys: Hash,
    /// The receiver.
    pub payee: Payee,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The greatest fee that the payer accepts.
    #[serde(rename = "max_fee_minor")]
    pub max_fee: Amount,
    /// Payment reference of at most 64 bytes.
    pub reference: String,
    /// The user who ordered the payment under the payer's allowance, if the financial zone knows
    /// that user. The order is refused while it is frozen or suspended.
    pub spender: Option<UserId>,
    /// The token that a payee in the zone has bound, if that is another bank's. An ordinary wallet
    /// is paid at the bank that the financial zone knows for it.
    pub payee_token: Option<TokenId>,
    /// Whether the payer is a contract. The fee is then part of the amount.
    pub is_from_contract: bool,
    /// The contract for which the payee stands, and which may need a zone wallet.
    pub payee_contract: Option<Address>,
    /// The user who stands for the contract that used the allowance. It is checked like `spender`,
    /// which is then that contract's caller.
    pub spender_contract: Option<UserId>,
}

/// Returns the digest of a user's keys, as an order carries it.
#[must_use]
pub fn keys_digest(access: &Access) -> Hash {
    hash::digest_of(TAG_ORDER_KEYS, access)
}

/// The successful acknowledgement of an order.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct OrderSettlement {
    /// The fee that was charged.
    #[serde(rename = "fee_minor")]
    pub fee: Amount,
}

/// The content of a packet between zones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ZonePayload {
    /// A sync.
    Sync(SyncPayload),
    /// An order.
    Order(OrderPayload),
}

impl ZonePayload {
    /// Returns the IBC payload.
    #[must_use]
    pub fn encode(&self) -> Payload {
        let (port, value) = match self {
            Self::Sync(sync) => (SYNC_PORT, codec::to_bytes(sync)),
            Self::Order(order) => (ORDER_PORT, codec::to_bytes(order)),
        };
        Payload {
            source_port: port.to_owned(),
            destination_port: port.to_owned(),
            version: VERSION.to_owned(),
            encoding: ENCODING.to_owned(),
            value,
        }
    }

    /// Returns `None` unless `payload` is exactly what [`ZonePayload::encode`] can return.
    #[must_use]
    pub fn decode(payload: &Payload) -> Option<Self> {
        let Payload { source_port, destination_port, version, encoding, value } = payload;
        if source_port != destination_port || version != VERSION || encoding != ENCODING {
            return None;
        }
        match destination_port.as_str() {
            SYNC_PORT => codec::from_bytes(value).ok().map(Self::Sync),
            ORDER_PORT => codec::from_bytes(value).ok().map(Self::Order),
            _ => None,
        }
    }
}

/// How an order ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderOutcome {
    /// The financial zone paid it.
    Settled {
        /// The fee, which is at most the order's maximum.
        fee: Amount,
    },
    /// The financial zone did not pay it and never will, for this reason.
    Refused(ResultCode),
}

impl OrderPayload {
    /// Interprets the financial zone's answer. A success is binding whatever else it says, so a fee
    /// that is unreadable or too high counts as the maximum.
    #[must_use]
    pub fn answered(&self, acknowledgement: &Acknowledgement) -> OrderOutcome {
        match acknowledgement.answer().map(codec::from_bytes::<OrderSettlement>) {
            Ok(settlement) => {
                let fee = settlement.map_or(self.max_fee, |it| it.fee.min(self.max_fee));
                OrderOutcome::Settled { fee }
            }
            Err(code) => OrderOutcome::Refused(code),
        }
    }

    /// Returns the outcome of the order whose packet has this status, or `None` if it is in flight.
    #[must_use]
    pub fn outcome(&self, status: &PacketStatus) -> Option<OrderOutcome> {
        match status {
            PacketStatus::Acknowledged(acknowledgement) => Some(self.answered(acknowledgement)),
            PacketStatus::InFlight | PacketStatus::TimedOut => {
                status.error().map(OrderOutcome::Refused)
            }
        }
    }
}

impl PacketStatus {
    /// Returns why the packet had no effect, if that is known.
    #[must_use]
    pub fn error(&self) -> Option<ResultCode> {
        match self {
            Self::InFlight => None,
            Self::Acknowledged(acknowledgement) => acknowledgement.answer().err(),
            Self::TimedOut => Some(ResultCode::PacketTimedOut),
        }
    }
}

impl PacketRecord {
    /// Returns what the packet holds, or held, if it is an order.
    #[must_use]
    pub fn reservation(&self) -> Option<OrderReservation> {
        codec::from_bytes(&self.context).ok()
    }
}
