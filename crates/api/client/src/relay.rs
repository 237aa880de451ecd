//! Requests of the [relayer's feed](kanjo_api::relay).

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::Limits;
use kanjo_api::channels::{CROSSINGS_MAX, ChannelList};
use kanjo_api::payments::{MovementPage, MovementView};
use kanjo_api::relay::{Backlog, Channels, SlotRuns, SlotVersions};
use kanjo_proof::evidence::PacketEvidence;
use kanjo_types::{ClientId, PaymentId, TokenId};
use std::sync::Arc;

/// The rows that evidence shows.
#[derive(Debug, Clone, Copy)]
pub enum EvidenceOf<'a> {
    /// None: it only advances a client.
    Header,
    /// The packets in these slots.
    Packets(&'a SlotRuns),
    /// The receipts in these slots, or their absence.
    Receipts(&'a SlotRuns),
    /// A token's channel, and its next packets.
    Channel {
        /// The token.
        token: TokenId,
        /// The number of messages that the other ledger has applied.
        applied: u64,
    },
}

impl Client {
    /// Returns a clone with other limits. The timeout for connecting stays as it is.
    #[must_use]
    pub fn limited(&self, limits: Limits) -> Self {
        let mut client = self.clone();
        client.transport.limits = limits;
        client
    }

    /// Returns a client for each of this client's addresses alone.
    #[must_use]
    pub fn each_node(&self) -> Vec<Self> {
        self.transport
            .split()
            .map(|transport| Self { transport, coalescer: Arc::default() })
            .collect()
    }

    /// Fetches the packets in flight and the syncs that are due for the zone of `client`. With
    /// `after`, the node waits up to a second for a change above that height. All later reads of
    /// this client reflect at least the result.
    ///
    /// # Errors
    /// Any [`ClientError`]; `unknown_zone` if there is no such client.
    pub fn backlog(&self, client: ClientId, after: Option<u64>) -> Result<Backlog, ClientError> {
        let query = after.map_or_else(String::new, |after| format!("?after={after}"));
        let backlog: Backlog =
            self.transport.get_borsh(&format!("/v1/relay/{client}/backlog{query}"))?;
        self.transport.note_height(backlog.height);
        Ok(backlog)
    }

    /// Fetches the channels to the ledger of `client`. It waits like [`Client::backlog`].
    ///
    /// # Errors
    /// Any [`ClientError`]; `unknown_zone` if there is no such client.
    pub fn channels_to(
        &self,
        client: ClientId,
        after: Option<u64>,
    ) -> Result<Channels, ClientError> {
        let query = after.map_or_else(String::new, |after| format!("?after={after}"));
        let channels: Channels =
            self.transport.get_borsh(&format!("/v1/relay/{client}/channels{query}"))?;
        self.transport.note_height(channels.height);
        Ok(channels)
    }

    /// Fetches this ledger's sides of all its channels. With `after`, the node waits up to a second
    /// for a change above that height.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn channels(&self, after: Option<u64>) -> Result<ChannelList, ClientError> {
        let query = after.map_or_else(String::new, |after| format!("?after={after}"));
        let list: ChannelList = self.transport.get_json(&format!("/v1/channels{query}"))?;
        self.transport.note_height(list.height);
        Ok(list)
    }

    /// Fetches those of the movements with these ids that have left for another ledger.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn debits(&self, ids: &[PaymentId]) -> Result<Vec<MovementView>, ClientError> {
        self.crossings("debits", ids)
    }

    /// Fetches the credits of those of another ledger's debits that have arrived.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn credits(&self, ids: &[PaymentId]) -> Result<Vec<MovementView>, ClientError> {
        self.crossings("credits", ids)
    }

    fn crossings(&self, side: &str, ids: &[PaymentId]) -> Result<Vec<MovementView>, ClientError> {
        let mut found = Vec::new();
        for ids in ids.chunks(CROSSINGS_MAX) {
            let ids = Vec::from_iter(ids.iter().map(PaymentId::to_string)).join(",");
            let page: MovementPage = self.transport.get_json(&format!("/v1/{side}?ids={ids}"))?;
            found.extend(page.movements);
        }
        Ok(found)
    }

    /// Fetches evidence about the slots of `client` at the newest header, for a peer whose own
    /// client has reached `epoch`. It is not verified.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn packet_evidence(
        &self,
        client: ClientId,
        epoch: u64,
        rows: EvidenceOf<'_>,
    ) -> Result<PacketEvidence, ClientError> {
        let rows = match rows {
            EvidenceOf::Header => String::new(),
            EvidenceOf::Packets(slots) => format!("&packets={slots}"),
            EvidenceOf::Receipts(slots) => format!("&receipts={slots}"),
            EvidenceOf::Channel { token, applied } => format!("&channel={token}&applied={applied}"),
        };
        self.transport.get_borsh(&format!("/v1/relay/{client}/evidence?epoch={epoch}{rows}"))
    }

    /// Fetches the versions of the slots of `client` from the block at height `last` downwards, to
    /// height `first` or the end of a page. They are not verified.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub fn slot_versions(
        &self,
        client: ClientId,
        first: u64,
        last: u64,
    ) -> Result<SlotVersions, ClientError> {
        let path = format!("/v1/relay/{client}/versions?first={first}&last={last}");
        self.transport.get_borsh(&path)
    }
}
