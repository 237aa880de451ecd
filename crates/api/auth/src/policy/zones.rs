//! The authorisation rule for zones: what a zone's relayers read.

use super::{Rows, Viewer, leading_id};
use kanjo_types::record::{Record, RowKey, Table};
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
}
