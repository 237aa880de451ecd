//! The serving side of a snapshot transfer, and its messages, which are Borsh-encoded.

use crate::cluster::error::RequestError;
use crate::persist::snapshot::Snapshot;
use crate::persist::store::BlockStore;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use kanjo_types::codec;
use std::sync::Arc;

/// Size that a response exceeds only if it holds a single item.
const RESPONSE_BYTES_TARGET: usize = 2 << 20;
/// Maximum number of items in a response.
pub(super) const RESPONSE_ITEMS_MAX: usize = 1_024;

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

/// Encodes as many items as fit in a response, and at least one if there is any.
fn page(items: impl Iterator<Item = Result<Vec<u8>, RequestError>>) -> Result<Bytes, RequestError> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for item in items.take(RESPONSE_ITEMS_MAX) {
        let item = item?;
        bytes += item.len();
        if bytes > RESPONSE_BYTES_TARGET && !page.is_empty() {
            break;
        }
        let is_full = bytes + item.len() > RESPONSE_BYTES_TARGET;
        page.push(item);
        if is_full {
            break;
        }
    }
    Ok(codec::to_bytes(&page).into())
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
            let offer = Offer {
                first_held: store.snapshots.first_held(),
                tip: store.tip().height,
                newest: snapshots.last().map(height),
                oldest: snapshots.first().map(height),
            };
            Ok(codec::to_bytes(&offer).into())
        }
        Request::Manifest { height } => Ok(codec::to_bytes(&find(height)?.manifest).into()),
        Request::Chunks { height, from } => {
            let snapshot = find(height)?;
            page((from..snapshot.manifest.chunks()).map(|number| Ok(snapshot.chunk(number)?)))
        }
        Request::Blocks { from } => page((from..store.log.next_height()).map(|height| {
            let mut item = codec::to_bytes(&store.log.signed_header(height)?);
            item.extend_from_slice(store.log.entry(height)?.stored());
            Ok(item)
        })),
    }
}
