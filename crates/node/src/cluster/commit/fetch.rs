//! Certificate fetching: requests from a peer the certificates whose votes this node missed,
//! because a message was lost or the node was offline.
//!
//! ```text
//! request  := from: u64, count: u32
//! response := SignedHeader*
//! ```
//! Both are Borsh-encoded. Responses are not trusted: certificates are verified against the
//! membership. Log entries always come through Raft, even for an empty node, because replication is
//! faster than execution.

use crate::cluster::ClusterState;
use crate::cluster::error::RequestError;
use crate::persist::blocks::BlockReader;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use kanjo_proof::light_client::SignedHeader;
use kanjo_transport::bus::Topic;
use kanjo_types::codec;
use std::time::Duration;

/// Maximum number of certificates in a response.
pub(crate) const CERTIFICATES_MAX: u32 = 512;

/// The range of certificates requested.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Request {
    pub from: u64,
    pub count: u32,
}

/// Serves a request from the log. Blocks on disk I/O.
pub(crate) fn answer(log: &BlockReader, body: &[u8]) -> Result<Bytes, RequestError> {
    let Request { from, count } = codec::from_bytes(body)?;
    let next = log.next_height();
    let to = next.min(from.saturating_add(u64::from(count.min(CERTIFICATES_MAX))));
    let signed = (from..to).map(|height| log.signed_header(height));
    let signed: Vec<SignedHeader> = signed.collect::<Result<_, _>>()?;
    Ok(Bytes::from(codec::to_bytes(&signed)))
}

/// Requests up to `count` certificates from `member`, starting at height `from`. Returns `None` if
/// none arrive.
pub(crate) async fn request(
    cluster: &ClusterState,
    member: u16,
    from: u64,
    count: u32,
    timeout: Duration,
) -> Option<Vec<SignedHeader>> {
    let body = Bytes::from(codec::to_bytes(&Request { from, count }));
    let answer = cluster.bus.call(member, Topic::Fetch, body, timeout).await.ok()?;
    codec::from_bytes::<Vec<SignedHeader>>(&answer).ok().filter(|signed| !signed.is_empty())
}
