//! The outbox: the current block's messages for other ledgers, until its last transaction puts them
//! into packets. It is empty between two blocks, so nothing stores or restores it.

use crate::state::State;
use crate::state::table::Row as _;
use kanjo_types::crossing::{ChannelRecord, Credit, Message};
use kanjo_types::journal::Posting;
use kanjo_types::record::{RowKey, Table, TransactionRecord};
use kanjo_types::stored::Location;
use kanjo_types::{ClientId, PaymentId, SignedAmount, TokenId};

/// A message, and the channel that is to carry it.
#[derive(Clone)]
pub(crate) struct Outgoing {
    pub token: TokenId,
    pub client: ClientId,
    pub message: Message,
}

impl State {
    /// Adds a credit for each of a transaction's postings that leaves the ledger, and then its
    /// `other` messages.
    pub(crate) fn add_to_outbox(
        &mut self,
        transaction: &TransactionRecord,
        postings: &[Posting],
        other: &[Outgoing],
    ) {
        let credits = (0u32..).zip(postings).filter_map(|(number, posting)| {
            let id = PaymentId { transaction: transaction.id, posting: number };
            let (client, credit) = Credit::of(id, posting, postings.get(number as usize + 1))?;
            Some(Outgoing { token: posting.token, client, message: Message::Credit(credit) })
        });
        let all = credits.chain(other.iter().cloned());
        self.changes.outbox.extend(all.map(|it| (transaction.position, it)));
    }

    /// Returns the position of each channel of `token`, and the last transaction that it reflects.
    /// Within a block, that includes the credits which are not in a packet yet.
    #[must_use]
    pub fn positions(&self, token: TokenId) -> Vec<(ClientId, SignedAmount, Location)> {
        let position = |channel: &ChannelRecord| {
            let row = self.committed().row(Table::Channels, RowKey::channel(token, channel.client));
            let (mut sum, mut at) = (channel.position(), row?.location());
            for (position, outgoing) in &self.changes.outbox {
                let is_own = (outgoing.token, outgoing.client) == (token, channel.client);
                if let Some(credit) = outgoing.message.as_credit().filter(|_| is_own) {
                    sum = sum.checked_add(credit.amount.into())?;
                    at = at.max(Location { height: self.executed_height, position: *position });
                }
            }
            Some((channel.client, sum, at))
        };
        self.committed().channels_of(token).filter_map(position).collect()
    }

    /// Empties the outbox. Sub-chains fill it in any order, so it is sorted by transaction.
    pub(crate) fn take_outbox(&mut self) -> impl Iterator<Item = Outgoing> + use<> {
        let mut outbox = std::mem::take(&mut self.changes.outbox);
        if !outbox.is_sorted_by_key(|(position, _)| *position) {
            outbox.sort_by_cached_key(|(position, _)| *position);
        }
        outbox.into_iter().map(|(_, outgoing)| outgoing)
    }
}
