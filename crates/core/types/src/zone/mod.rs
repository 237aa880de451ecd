//! Zones: ledgers that verify each other's certificates and exchange IBC v2 packets.
//!
//! [`client`] and [`packet`] are the packet layer, which knows nothing of money. [`binding`],
//! [`order`] and [`payload`] are the applications on top of it. `docs/guides/zones.md` explains
//! the rules, and `spec/format-zones.md` the bytes.

pub mod binding;
pub mod client;
pub mod order;
pub mod packet;
pub mod payload;

use crate::id::{ClientId, TokenId, UserId};
use crate::row_key::RowKey;

impl RowKey {
    /// Returns the key of a slot: of its packet under the source client, and of its receipt under
    /// the destination client. The slots of one client are adjacent and in order.
    #[must_use]
    pub fn slot(client: ClientId, slot: u32) -> Self {
        Self::padded([&client.0, &slot.to_be_bytes()])
    }

    /// Returns the client and the slot if this is a [`RowKey::slot`].
    #[must_use]
    pub fn as_slot(self) -> Option<(ClientId, u32)> {
        let (client, rest) = self.0.0.split_first_chunk()?;
        let (client, slot) = (ClientId(*client), u32::from_be_bytes(*rest.first_chunk()?));
        (self == Self::slot(client, slot)).then_some((client, slot))
    }

    /// Returns the key of a token's permit for a zone.
    #[must_use]
    pub fn zone_permit(client: ClientId, token: TokenId) -> Self {
        Self::padded([&client.0, &token.0.to_be_bytes()])
    }

    /// Returns the key of a binding. It has room for only 12 bytes of the client id, which suffice:
    /// the clients of one ledger differ in their first four.
    #[must_use]
    pub fn binding(client: ClientId, owner: UserId, token: TokenId) -> Self {
        let [prefix @ .., _, _, _, _] = client.0;
        Self::padded([&prefix, &owner.0, &token.0.to_be_bytes()])
    }
}
