//! The serving side of a snapshot transfer, and its messages, which are Borsh-encoded.

use crate::cluster::error::RequestError;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use kanjo_node_data::persist::snapshot::Snapshot;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_replica::history::{CertifiedEntry, encode_page};
use kanjo_types::codec;
use std::sync::Arc;

/// A request on the snapshot topic.
#[derive(Debug, Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(super) enum Request {
    /// Asks for an [`Offer`].
    Offer,
    /// Asks for the manifest of the snapshot at this height.
    Manifest { height: u64 },
    /// Asks for the bytes of consecutive chunks.
    Chunks { height: u64, from: u64 },
    /// Asks for consecutive final blocks. Each item is a signed header and then a Raft entry.
    Blocks { from: u64 },
}

/// What a peer says it can serve. None of it is trusted.
#[derive(Debug, Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(super) struct Offer {
    /// The height from which it holds every block.
    pub first_held: u64,
    /// Its newest final height.
    pub tip: u64,
    /// The height of its newest snapshot.
    pub newest: Option<u64>,
    /// The height of its oldest snapshot.
    pub oldest: Option<u64>,
}

/// Serves a request. Blocks on disk I/O.
pub(crate) fn answer(store: &BlockStore, body: &[u8]) -> Result<Bytes, RequestError> {
    let snapshots = store.snapshots.all();
    let find = |height| {
        let found = snapshots.iter().find(|snapshot| snapshot.height() == height);
        found.ok_or(RequestError::NoSnapshot(height))
    };
    match codec::from_bytes(body)? {
        Request::Offer => {
            let height = |snapshot: &Arc<Snapshot>| snapshot.height();
            // Report the log as starting above any block that this member can neither read nor
            // repair. A follower that needs such a block then fetches a snapshot instead.
            let census = store.log.history().map(|history| history.census()).unwrap_or_default();
            let lost = census.damaged.intersection(&census.lost.union(&census.unreachable)).end();
            let offer = Offer {
                first_held: store.snapshots.first_held().max(lost),
                tip: store.tip().height,
                newest: snapshots.last().map(height),
                oldest: snapshots.first().map(height),
            };
            Ok(codec::to_bytes(&offer).into())
        }
        Request::Manifest { height } => Ok(codec::to_bytes(&find(height)?.manifest).into()),
        Request::Chunks { height, from } => {
            let snapshot = find(height)?;
            encode_page(
                (from..snapshot.manifest.chunks()).map(|number| Ok(snapshot.chunk(number)?)),
            )
        }
        Request::Blocks { from } => encode_page((from..store.log.next_height()).map(|height| {
            let log = store.log.logs_only();
            Ok(CertifiedEntry { signed: log.signed_header(height)?, entry: log.entry(height)? }
                .encode())
        })),
    }
}
