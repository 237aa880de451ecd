//! The [settings](kanjo_auth::shared_settings) that the processes of a Wallets Manager share.

use crate::client::Client;
use crate::error::ClientError;
use crate::transport::{Accept, RequestBody, TransportError};
use kanjo_api::BINARY_MEDIA_TYPE;
use kanjo_auth::shared_settings::{PATH, Page, Position, Update};
use kanjo_types::{UserId, codec};

impl Client {
    /// Stores an `update`, if there is one. Then fetches a page of those entries of `owner` whose
    /// names start with `prefix`, and that have changed since `positions`.
    ///
    /// # Errors
    /// Any [`ClientError`]. The update may have been stored all the same.
    pub fn shared_settings(
        &self,
        owner: UserId,
        prefix: &str,
        positions: &[Position],
        update: Option<&Update>,
    ) -> Result<Page, ClientError> {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("user", &owner.to_string());
        if !prefix.is_empty() {
            query.append_pair("prefix", prefix);
        }
        if !positions.is_empty() {
            let positions = Vec::from_iter(positions.iter().map(Position::to_string));
            query.append_pair("positions", &positions.join(","));
        }
        let path = format!("{PATH}?{}", query.finish());
        let Some(update) = update else { return self.transport.get_borsh(&path) };
        let body = RequestBody { media_type: BINARY_MEDIA_TYPE, bytes: &codec::to_bytes(update) };
        let page = self.transport.post_once(&path, body, Accept::Binary);
        let page = codec::from_bytes(&page.map_err(TransportError::into_error)?);
        page.map_err(|error| self.transport.bad_response(&error.to_string()))
    }
}
