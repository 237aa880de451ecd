//! Replaces a damaged snapshot by a peer's. Unlike a [transfer](super::client), it leaves the
//! member's logs and votes alone, so it needs a snapshot that those logs continue.

use super::server::{Offer, Request};
use super::tail::TailVerifier;
use bytes::Bytes;
use kanjo_node_data::persist::blocks::BlockReader;
use kanjo_node_data::persist::snapshot::format::Manifest;
use kanjo_node_data::persist::snapshot::{
    InvalidSnapshot, Snapshot, SnapshotError, SnapshotFiles, window_ms,
};
use kanjo_replica::history::{Peers, decode_page};
use kanjo_transport::bus::Topic;
use kanjo_types::{Genesis, codec};
use std::collections::BTreeMap;
use std::ops::Range;

/// The other members, as sources of snapshots.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct SnapshotSources<'a> {
    pub peers: &'a dyn Peers,
    pub members: Vec<u16>,
}

impl SnapshotSources<'_> {
    fn call(&self, to: &[u16], request: Request) -> Vec<(u16, Bytes)> {
        self.peers.call(to, Topic::Snapshot, codec::to_bytes(&request).into())
    }

    /// Returns the heights of each running member's snapshots, newest first.
    pub fn offers(&self) -> BTreeMap<u16, Vec<u64>> {
        let heights = |(peer, body): (u16, Bytes)| {
            let Offer { newest, oldest, .. } = codec::from_bytes(&body).ok()?;
            Some((peer, newest.into_iter().chain(oldest.filter(|_| oldest != newest)).collect()))
        };
        self.call(&self.members, Request::Offer).into_iter().filter_map(heights).collect()
    }

    /// Fetches a snapshot that `blocks` continue, and deletes all others. `held` are the heights
    /// that the logs hold durably.
    pub fn replace(
        &self,
        files: &SnapshotFiles,
        genesis: &Genesis,
        blocks: &BlockReader,
        held: Range<u64>,
    ) -> Option<Snapshot> {
        let tip_ms = blocks.signed_header(held.end.checked_sub(1)?).ok()?.header.time_ms;
        let offers = self.offers();
        let offers =
            offers.iter().flat_map(|(peer, heights)| heights.iter().map(|it| (*peer, *it)));
        offers.filter(|(_, height)| held.contains(height)).find_map(|(peer, height)| {
            let own = blocks.signed_header(height).ok()?.header;
            let (_, manifest) = self.call(&[peer], Request::Manifest { height }).pop()?;
            let manifest = Manifest::decode(&manifest).ok().filter(|it| {
                it.at.header == own && own.time_ms.saturating_add(window_ms(genesis)) < tip_ms
            })?;
            self.fetch(files, genesis, peer, &manifest)
                .inspect(|_| tracing::info!(height, peer, "replaced a damaged snapshot"))
                .inspect_err(
                    |error| tracing::warn!(height, peer, %error, "cannot fetch a snapshot"),
                )
                .ok()
        })
    }

    fn fetch(
        &self,
        files: &SnapshotFiles,
        genesis: &Genesis,
        peer: u16,
        manifest: &Manifest,
    ) -> Result<Snapshot, SnapshotError> {
        let (light_client, verifier) = manifest.verify(genesis)?;
        // It checks the manifest's Raft configuration.
        TailVerifier::new(manifest, light_client)?;
        files.import(manifest, &mut |from| {
            let response =
                self.call(&[peer], Request::Chunks { height: manifest.height(), from }).pop();
            let page =
                response.and_then(|(_, page)| decode_page(&page)).filter(|it| !it.is_empty());
            let page =
                page.ok_or(InvalidSnapshot::Chunk { number: from, why: "it was not sent" })?;
            (from..).zip(&page).try_for_each(|(number, chunk)| verifier.verify(number, chunk))?;
            Ok(page)
        })
    }
}
