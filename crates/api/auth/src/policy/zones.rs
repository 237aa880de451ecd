//! The authorisation rule for zones: what a zone's relayers read, and who is party to an order.

use super::{Rows, Viewer, leading_id};
use kanjo_types::money::Leg;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::zone::packet::{Packet, PacketRecord};
use kanjo_types::zone::payload::ZonePayload;
use kanjo_types::{ClientId, TokenId, UserId, WalletId};

/// The length of the client's prefix in the key of a binding, which the owner's id follows.
const BINDING_CLIENT_BYTES: usize = 12;

/// Returns the owner in the key of a binding.
fn binding_owner(key: RowKey) -> UserId {
    UserId(
        key.0
            .0
            .get(BINDING_CLIENT_BYTES..)
            .and_then(<[u8]>::first_chunk)
            .copied()
            .unwrap_or_default(),
    )
}

impl Viewer<'_> {
    fn clients(self, rows: &dyn Rows) -> impl Iterator<Item = ClientId> {
        self.zones.iter().filter_map(|name| rows.zone(name))
    }

    /// Returns whether the client may read a zone's packets, receipts, bindings and mirrors, and
    /// the balances that they bind. The zone itself learns all of that from its packets.
    #[must_use]
    pub fn may_read_zone(self, rows: &dyn Rows, client: ClientId) -> bool {
        self.reads_ledger() || self.clients(rows).any(|own| own == client)
    }

    /// Returns whether a range of bindings lies within one of the client's zones or users.
    pub(super) fn may_read_bindings(self, rows: &dyn Rows, from: RowKey, to: RowKey) -> bool {
        let is_within = |client, [first, last]: [UserId; 2]| {
            RowKey::binding(client, first, TokenId(0)) <= from
                && to <= RowKey::binding(client, last, TokenId(u32::MAX))
        };
        let owner = binding_owner(from);
        self.is(owner) && is_within(ClientId(leading_id(from)), [owner; 2])
            || self
                .clients(rows)
                .any(|it| is_within(it, [0, u8::MAX].map(|byte| UserId([byte; 16]))))
    }

    /// Returns whether `key` is that of a balance which is bound to one of the client's zones.
    pub(super) fn is_zone_balance(self, rows: &dyn Rows, key: RowKey) -> bool {
        let wallet = WalletId(leading_id(key));
        let Some(owner) = rows.owner(wallet).filter(|_| !self.zones.is_empty()) else {
            return false;
        };
        let number = key.0.0.get(wallet.0.len()..).and_then(<[u8]>::first_chunk).copied();
        let token = TokenId(u32::from_be_bytes(number.unwrap_or_default()));
        let mirror = rows.record(Table::Mirrors, RowKey::user(owner));
        self.clients(rows).any(|client| {
            let binding = rows.record(Table::Bindings, RowKey::binding(client, owner, token));
            matches!(binding.as_deref(), Some(Record::Binding(it)) if it.wallet == wallet)
                || matches!(mirror.as_deref(), Some(Record::Mirror(it))
                    if (it.client, it.wallet) == (client, wallet) && it.balance(token).is_some())
        })
    }

    /// Returns whether a row belongs to one of the client's zones.
    pub(super) fn is_of_own_zone(self, rows: &dyn Rows, record: &Record) -> bool {
        let client = match record {
            Record::ZonePacket(it) => it.packet.source_client,
            Record::ZoneReceipt(it) => it.packet.destination_client,
            Record::Binding(it) => it.client,
            Record::Mirror(it) => it.client,
            _ => return false,
        };
        self.may_read_zone(rows, client)
    }

    fn is_party_to_leg(self, rows: &dyn Rows, leg: &Leg) -> bool {
        self.owns(rows, leg.from) || self.owns(rows, leg.to)
    }

    /// Returns whether the client pays or receives money or goods in an order of this ledger.
    pub(super) fn is_party_to_sent(self, rows: &dyn Rows, row: &PacketRecord) -> bool {
        row.reservation().is_some_and(|held| {
            self.is(held.payer)
                || held.payee.is_some_and(|payee| self.is(payee))
                || held.goods.iter().any(|it| self.is_party_to_leg(rows, &it.leg))
        })
    }

    /// Returns whether the client is the payer or the payee of an order from a business zone.
    pub(super) fn is_party_to_received(self, rows: &dyn Rows, packet: &Packet) -> bool {
        let Some(ZonePayload::Order(order)) = ZonePayload::decode(&packet.payload) else {
            return false;
        };
        self.is(order.payer)
            || match order.payee {
                Payee::User(user) => self.is(user),
                Payee::Wallet(wallet) => self.owns(rows, wallet),
            }
    }

    /// Returns whether an operation is an order that pays the client, or delivers goods to it.
    pub(super) fn is_named_in_order(self, rows: &dyn Rows, operation: &ZoneOperation) -> bool {
        let ZoneOperation::Order { token, payee, goods, .. } = operation else { return false };
        let is_payee = || {
            let (Payee::User(payee), Record::MirrorToken(mirror)) =
                (payee, &*rows.record(Table::MirrorTokens, RowKey::token(*token))?)
            else {
                return None;
            };
            match &*rows.record(Table::ZoneClients, RowKey::item(mirror.client.0))? {
                Record::ZoneClient(client) => Some(self.is(mirror_user(client.peer, *payee))),
                _ => None,
            }
        };
        is_payee() == Some(true) || goods.iter().any(|leg| self.is_party_to_leg(rows, leg))
    }
}
