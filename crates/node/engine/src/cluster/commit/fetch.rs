//! Serves peers' [requests for certificates](kanjo_replica::control::fetch).

use crate::cluster::error::RequestError;
use bytes::Bytes;
use kanjo_node_data::persist::blocks::BlockReader;
use kanjo_proof::light_client::SignedHeader;
pub use kanjo_replica::control::fetch::request;
use kanjo_replica::control::fetch::requested_heights;
use kanjo_types::codec;

/// Serves a request from the log. Blocks on disk I/O.
pub(crate) fn answer(log: &BlockReader, body: &[u8]) -> Result<Bytes, RequestError> {
    let signed =
        requested_heights(body, log.next_height())?.map(|height| log.signed_header(height));
    let signed: Vec<SignedHeader> = signed.collect::<Result<_, _>>()?;
    Ok(Bytes::from(codec::to_bytes(&signed)))
}
