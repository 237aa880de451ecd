//! Certificate fetching: requests from a peer the certificates whose votes this node missed,
//! because a message was lost or the node was offline.
//!
//! ```text
//! request  := from: u64, count: u32
//! response := SignedHeader*
//! ```
//! Both are Borsh-encoded. Responses are not trusted: certificates are verified against the
//! membership.

use bytes::Bytes;
use kanjo_proof::light_client::SignedHeader;
use kanjo_transport::bus::{Bus, Topic};
use kanjo_types::codec::{self, DecodeError};
use std::ops::Range;
use std::time::Duration;

/// Maximum number of certificates in a response.
pub const CERTIFICATES_MAX: u32 = 512;

/// Returns the heights with which a member answers a request, if it has those below `next_final`.
///
/// # Errors
/// Fails if the request is malformed.
pub fn requested_heights(body: &[u8], next_final: u64) -> Result<Range<u64>, DecodeError> {
    let (from, count): (u64, u32) = codec::from_bytes(body)?;
    Ok(from..next_final.min(from.saturating_add(u64::from(count.min(CERTIFICATES_MAX)))))
}

/// Requests up to `count` certificates from `member`, starting at height `from`. Returns `None` if
/// none arrive.
pub async fn request(
    bus: &dyn Bus,
    member: u16,
    from: u64,
    count: u32,
    timeout: Duration,
) -> Option<Vec<SignedHeader>> {
    let body = Bytes::from(codec::to_bytes(&(from, count)));
    let answer = bus.call(member, Topic::Fetch, body, timeout).await.ok()?;
    codec::from_bytes::<Vec<SignedHeader>>(&answer).ok().filter(|signed| !signed.is_empty())
}
