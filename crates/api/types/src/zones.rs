//! Zones: the ledgers that this one exchanges packets with, their bindings, and orders.
//!
//! ```text
//!  business zone    accepted ─────────────────────▶ delivered or returned
//!                      └─▶ settled or refused ─────────┘
//!  financial zone
//! ```
//! Each ledger reports only its own line. Users are always named by their ids in the financial
//! zone; tokens and wallets by their ids in the responding ledger.

use crate::schema;
use kanjo_types::contract::Address;
use kanjo_types::money::Leg;
use kanjo_types::outcome::ResultCode;
use kanjo_types::zone::client::{ClientStatus, ClientTrust};
use kanjo_types::zone::order::Payee;
use kanjo_types::zone::packet::Packet;
use kanjo_types::zone::payload::{OrderOutcome, OrderPayload, ZonePayload};
use kanjo_types::{
    Amount, ChainId, ClientId, OrderId, PaymentId, Record, TokenId, TransactionId, UserId, WalletId,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Another zone, as this ledger's light client knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ZoneView {
    /// Id of the light client, which operations take as `client`.
    #[schema(value_type = schema::ClientId)]
    pub id: ClientId,
    /// This ledger's name for the zone.
    #[schema(example = "retail")]
    pub name: String,
    /// Chain id of the zone.
    #[schema(value_type = schema::ChainId)]
    pub peer: ChainId,
    /// Whether packets can be sent and received now.
    #[schema(value_type = schema::ClientStatus)]
    pub status: ClientStatus,
    /// The trusted membership, and what each certificate must meet.
    #[schema(value_type = schema::ClientTrust)]
    pub trust: ClientTrust,
    /// Height of the zone's newest verified header.
    pub height: u64,
    /// Start of the trusting period, in milliseconds since 1970-01-01 UTC.
    pub updated_ms: u64,
    /// The time after which the client expires unless a relayer brings a newer header.
    pub expires_ms: u64,
    /// The height at which the zone certified two headers, if the client is frozen.
    pub frozen_height: Option<u64>,
    /// Maximum number of packets in flight to the zone.
    pub slots: u32,
    /// Number of packets ever sent to the zone.
    pub sent: u64,
    /// Number of those that are neither acknowledged nor timed out.
    pub in_flight: u32,
    /// Number of packets ever received from the zone.
    pub received: u64,
    /// The tokens that both ledgers share; at most 256 of each role.
    pub tokens: Vec<ZoneToken>,
}

/// A token of this ledger that is used with a zone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ZoneToken {
    /// Token id in this ledger.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// How it is used.
    pub role: ZoneTokenRole,
    /// Token id in the financial zone.
    #[schema(value_type = schema::TokenId)]
    pub origin: TokenId,
    /// In the financial zone: the home wallet of the zone's contracts, if they can hold the token.
    #[schema(value_type = Option<schema::WalletId>)]
    pub custodian: Option<WalletId>,
    /// In the financial zone: how many more contracts can get a zone wallet in the token.
    pub contracts_left: u32,
}

/// How a token is used with a zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ZoneTokenRole {
    /// Its issuer allows it in that business zone.
    Allowed,
    /// Its issuer no longer does, so holders can only recall.
    Disallowed,
    /// It mirrors a token of that financial zone.
    Mirror,
}

/// All zones that a ledger has registered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ZoneList {
    /// The zones, in order of their names.
    pub zones: Vec<ZoneView>,
}

/// A packet in flight.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PacketView {
    /// The packet's number among those sent to the zone.
    pub sequence: u64,
    /// The slot that holds it.
    pub slot: u32,
    /// The receiving application: `kanjo.order` or `kanjo.sync`.
    #[schema(example = "kanjo.order")]
    pub port: String,
    /// The order, if the packet is one.
    #[schema(value_type = Option<schema::OrderId>)]
    pub order: Option<OrderId>,
    /// Height of the block that sent it.
    pub sent_height: u64,
    /// Time of that block, in milliseconds since 1970-01-01 UTC.
    pub sent_ms: u64,
    /// The zone's ledger time from which it no longer takes the packet.
    pub timeout_ms: u64,
}

/// A page of packets in flight, in order of their slots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PacketPage {
    /// The packets.
    pub packets: Vec<PacketView>,
    /// Pass as `cursor` to get the next page; absent on the last page.
    pub next_cursor: Option<String>,
}

/// A user's money for one zone and token: a zone wallet in the financial zone, or its mirror in the
/// business zone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BindingView {
    /// The owner's id in the financial zone.
    #[schema(value_type = schema::UserId)]
    pub owner: UserId,
    /// The owner's id in this ledger.
    #[schema(value_type = schema::UserId)]
    pub user: UserId,
    /// The zone wallet or mirror wallet.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// In the financial zone: the wallet that charges come from and recalls go to.
    #[schema(value_type = Option<schema::WalletId>)]
    pub home: Option<WalletId>,
    /// Token id in this ledger.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Token symbol.
    pub symbol: String,
    /// Decimal places of the token.
    pub decimals: u8,
    /// Balance in the token's smallest unit.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "balance_minor")]
    pub balance: Amount,
    /// In a business zone: the amount held for accepted orders; not included in the balance.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "reserved_minor")]
    pub reserved: Amount,
    /// In a business zone: what was recalled but could not be taken from the balance.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "shortfall_minor")]
    pub shortfall: Amount,
    /// False if the owner has unbound it. Orders then neither pay from it nor to it.
    pub is_bound: bool,
    /// In the financial zone: whether the business zone has confirmed the latest change.
    pub synced: Option<bool>,
    /// In the financial zone: why the last attempt to inform the business zone failed.
    #[schema(value_type = Option<schema::ResultCode>)]
    pub sync_error: Option<ResultCode>,
    /// In the financial zone: the address of the business zone's contract whose money this is.
    #[schema(value_type = Option<String>)]
    pub contract: Option<Address>,
}

/// A page of bindings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BindingPage {
    /// The bindings.
    pub bindings: Vec<BindingView>,
    /// Pass as `cursor` to get the next page; absent on the last page.
    pub next_cursor: Option<String>,
}

/// How far an order has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OrderStatus {
    /// The business zone has put the money and the goods on hold. The bank may still refuse.
    Accepted,
    /// The financial zone has paid. This is final, and the goods will be delivered.
    Settled,
    /// The financial zone has not paid and never will. Everything will be returned.
    Refused,
    /// The business zone has moved the mirror money and the goods.
    Delivered,
    /// The order was refused or timed out, and the business zone has given everything back.
    Returned,
}

impl OrderStatus {
    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Settled => "settled",
            Self::Refused => "refused",
            Self::Delivered => "delivered",
            Self::Returned => "returned",
        }
    }

    /// Returns whether the financial zone has paid, or `None` while that is open.
    #[must_use]
    pub fn is_paid(self) -> Option<bool> {
        (self != Self::Accepted).then_some(matches!(self, Self::Settled | Self::Delivered))
    }
}

/// An order as one version of a row shows it: of its packet in the business zone, or of its receipt
/// in the financial zone. It follows from that version alone, so a proof of it proves every field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Order {
    /// Order id.
    #[schema(value_type = schema::OrderId)]
    pub id: OrderId,
    /// This ledger's light client of the other zone.
    #[schema(value_type = schema::ClientId)]
    pub client: ClientId,
    /// The sequence of the order's packet.
    pub sequence: u64,
    /// The status in this ledger.
    pub status: OrderStatus,
    /// `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known.
    #[schema(value_type = Option<schema::ResultCode>)]
    pub result: Option<ResultCode>,
    /// The financial zone's ledger time from which it no longer takes the order.
    pub timeout_ms: u64,
    /// The payer's id in the financial zone.
    #[schema(value_type = schema::UserId)]
    pub payer: UserId,
    /// Whether the payer stands for a contract.
    pub is_from_contract: bool,
    /// The receiver, by its id in the financial zone.
    #[schema(value_type = schema::Payee)]
    pub payee: Payee,
    /// Token id in this ledger.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// The token of the payee's bank, if that is another one, by its id in the financial zone.
    #[schema(value_type = Option<schema::TokenId>)]
    pub payee_token: Option<TokenId>,
    /// Amount in the token's smallest unit. The fee of a contract's order is deducted from it once
    /// that is known.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The greatest fee that the payer accepts.
    #[schema(value_type = schema::Amount)]
    #[serde(rename = "max_fee_minor")]
    pub max_fee: Amount,
    /// The fee that the financial zone charged, once it is known to have paid.
    #[schema(value_type = Option<schema::Amount>)]
    #[serde(rename = "fee_minor")]
    pub fee: Option<Amount>,
    /// Payment reference.
    pub reference: String,
    /// In the business zone: the payments in its own tokens that depend on this one.
    #[schema(value_type = Vec<schema::Leg>)]
    pub goods: Vec<Leg>,
    /// In the business zone: when it accepted the order, in milliseconds since 1970-01-01 UTC.
    pub accepted_ms: Option<u64>,
}

/// Returns the order that a packet carries, if it is one.
#[must_use]
pub fn order_payload(packet: &Packet) -> Option<OrderPayload> {
    match ZonePayload::decode(&packet.payload)? {
        ZonePayload::Order(order) => Some(order),
        ZonePayload::Sync(_) => None,
    }
}

impl Order {
    /// Returns the order in a version of a row, if it holds one.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        use OrderStatus::{Delivered, Refused, Returned, Settled};
        match record {
            Record::ZonePacket(row) => {
                let (packet, order, held) =
                    (&row.packet, order_payload(&row.packet)?, row.reservation()?);
                let outcome = order.outcome(&row.status);
                Some(Self {
                    token: held.token,
                    goods: held.goods.into_iter().map(|it| it.leg).collect(),
                    accepted_ms: Some(row.sent_ms),
                    ..Self::new(packet, packet.source_client, order, outcome, [Delivered, Returned])
                })
            }
            Record::ZoneReceipt(row) => {
                let (packet, order) = (&row.packet, order_payload(&row.packet)?);
                let outcome = Some(order.answered(&row.acknowledgement));
                Some(Self::new(
                    packet,
                    packet.destination_client,
                    order,
                    outcome,
                    [Settled, Refused],
                ))
            }
            _ => None,
        }
    }

    fn new(
        packet: &Packet,
        client: ClientId,
        order: OrderPayload,
        outcome: Option<OrderOutcome>,
        [paid, unpaid]: [OrderStatus; 2],
    ) -> Self {
        let (status, result, fee) = match outcome {
            None => (OrderStatus::Accepted, None, None),
            Some(OrderOutcome::Settled { fee }) => (paid, Some(ResultCode::Ok), Some(fee)),
            Some(OrderOutcome::Refused(code)) => (unpaid, Some(code), None),
        };
        let amount = order.received(fee.unwrap_or_default());
        let OrderPayload { id, token, payer, payee, max_fee, reference, payee_token, .. } = order;
        Self {
            id,
            client,
            sequence: packet.sequence,
            status,
            result,
            timeout_ms: packet.timeout_s.saturating_mul(1_000),
            payer,
            is_from_contract: order.is_from_contract,
            payee,
            token,
            payee_token,
            amount,
            max_fee,
            fee,
            reference,
            goods: Vec::new(),
            accepted_ms: None,
        }
    }
}

/// An order, and the transaction that gave it its status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrderView {
    /// The order.
    #[serde(flatten)]
    pub order: Order,
    /// This ledger's name for the other zone.
    #[schema(example = "financial")]
    pub zone: String,
    /// Token symbol; absent if a corrupt zone named a token that does not exist.
    pub symbol: Option<String>,
    /// Decimal places of the token.
    pub decimals: u8,
    /// The symbol that `payee_token` has in this ledger; absent if it has no mirror here.
    pub payee_symbol: Option<String>,
    /// In the financial zone: the payment that settled the order, by which it is refunded or
    /// reversed. Between banks, it is the leg in the payee's token.
    #[schema(value_type = Option<schema::PaymentId>)]
    pub payment: Option<PaymentId>,
    /// In the financial zone: the sum of that payment's refunds so far.
    #[schema(value_type = Option<schema::Amount>)]
    #[serde(rename = "refunded_minor")]
    pub refunded: Option<Amount>,
    /// In the financial zone: the sum of that payment's reversals so far.
    #[schema(value_type = Option<schema::Amount>)]
    #[serde(rename = "reversed_minor")]
    pub reversed: Option<Amount>,
    /// Id of the transaction.
    #[schema(value_type = schema::TransactionId)]
    pub transaction_id: TransactionId,
    /// Height of its block.
    pub height: u64,
    /// Time of that block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// A page of the orders exchanged with a zone, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrderPage {
    /// The orders, each with its current status.
    pub orders: Vec<OrderView>,
    /// Pass as `cursor` to get the next page; absent on the last page.
    pub next_cursor: Option<String>,
}

/// A change of an order's status, as an event reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OrderUpdate {
    /// Order id.
    #[schema(value_type = schema::OrderId)]
    pub id: OrderId,
    /// This ledger's light client of the other zone.
    #[schema(value_type = schema::ClientId)]
    pub client: ClientId,
    /// The new status.
    pub status: OrderStatus,
    /// `ok`, why the financial zone refused, or `packet_timed_out`. Absent until it is known.
    #[schema(value_type = Option<schema::ResultCode>)]
    pub result: Option<ResultCode>,
    /// Payment reference.
    pub reference: String,
}

impl From<Order> for OrderUpdate {
    fn from(Order { id, client, status, result, reference, .. }: Order) -> Self {
        Self { id, client, status, result, reference }
    }
}
