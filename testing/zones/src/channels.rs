//! What an operator and a relayer would do for a [`Chain`] that shares a token with others.

use crate::chain::Chain;
use crate::fixtures::{GOVERNOR, RELAYER};
use kanjo_proof::evidence::PacketEvidence;
use kanjo_types::crossing::{ChannelRecord, Currency};
use kanjo_types::record::RowKey;
use kanjo_types::stored::Entry;
use kanjo_types::{Amount, Operation, Record, ResultCode, Table, TokenId, codec, protocol};

impl Chain {
    /// Returns this ledger's sides of all its channels.
    pub fn channels(&self) -> impl Iterator<Item = &ChannelRecord> {
        let (first, last) = RowKey::all_channels();
        let rows = self.ledger.auxiliary(Table::Channels).range(&first, &last);
        rows.filter_map(|row| match &row.record {
            Record::Channel(channel) => Some(channel.as_ref()),
            _ => None,
        })
    }

    /// Returns this ledger's side of its channel to `peer`.
    #[must_use]
    pub fn channel(&self, peer: &Self, currency: Currency) -> &ChannelRecord {
        let mut channels = self.channels();
        channels.find(|it| (it.peer, it.currency) == (peer.id(), currency)).expect("a channel")
    }

    /// Opens a channel to `peer`, or changes its limit.
    pub fn open_channel(&mut self, peer: &Self, token: TokenId, daily_limit: u128) {
        let (ledger, daily_limit) = (self.client_id(peer), Amount(daily_limit));
        self.run_ok(GOVERNOR, Operation::OpenChannel { token, ledger, daily_limit });
    }

    /// Joins a token of `home` under `symbol`, and returns its number here.
    pub fn join(&mut self, home: &Self, token: TokenId, symbol: &str, limit: u128) -> TokenId {
        let (ledger, symbol, name) = (self.client_id(home), symbol.to_owned(), symbol.to_owned());
        let daily_limit = Amount(limit);
        let join = Operation::JoinToken { ledger, token, symbol, name, decimals: 0, daily_limit };
        self.run_ok(GOVERNOR, join);
        self.channel(home, Currency { home: home.id(), token }).token
    }

    /// Returns the evidence of the channel to `peer`, with the packets that end within the next
    /// `count` messages that `peer` has not applied.
    #[must_use]
    pub fn channel_evidence(&self, peer: &Self, currency: Currency, count: u64) -> PacketEvidence {
        let ChannelRecord { token, client, .. } = *self.channel(peer, currency);
        let applied = peer.channel(self, currency).received.messages;
        let channel = RowKey::channel(token, client);
        let packet = |last| RowKey::channel_packet(client, token, last);
        let proof = self.prove(&[
            (Table::Channels, channel, channel),
            (Table::ChannelPackets, packet(applied + 1), packet(applied + count)),
        ]);
        self.with_succession(peer, proof)
    }

    /// Has [`RELAYER`] submit evidence of a channel in a block of its own, unless it is refused.
    pub fn deliver(&mut self, peer: &Self, evidence: &PacketEvidence) -> Option<Entry> {
        let (client, evidence) = (self.client_id(peer), codec::to_bytes(evidence));
        let relayer = (self.user(RELAYER), RELAYER);
        let operations = vec![Operation::RelayPackets { client, evidence }];
        let transaction = self.sign_version(protocol::SECOND, &[relayer], operations);
        self.block(&[transaction]).pop()?.ok()
    }

    /// Applies what the last header of `peer` shows of their channel, which must succeed.
    #[track_caller]
    pub fn carry_from(&mut self, peer: &Self, currency: Currency) -> Entry {
        let evidence = peer.channel_evidence(self, currency, 2_048);
        let entry = self.deliver(peer, &evidence).expect("not refused");
        assert_eq!(entry.result, ResultCode::Ok);
        entry
    }
}
