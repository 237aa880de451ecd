//! Standard Webhooks: one signed `POST` per event. Only a 2xx status acknowledges it, and a
//! redirect is never followed.

use crate::RelayError;
use crate::error::Failure;
use crate::message::Message;
use crate::secrets::Signer;
use bytes::Bytes;
use http::{HeaderMap, Request, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kanjo_broker::Address;
use standardwebhooks::{HEADER_WEBHOOK_ID, HEADER_WEBHOOK_SIGNATURE, HEADER_WEBHOOK_TIMESTAMP};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// A response's body is read only to keep its connection, and only up to this size and time.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_millis(200);
/// Time that an idle connection is kept: less than that of common servers, which would close it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct Webhook {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    url: Uri,
    signer: Signer,
    pub id_prefix: String,
}

impl Webhook {
    pub(super) fn new(address: &Address, secret_file: PathBuf) -> Result<Self, RelayError> {
        let signer = Signer::open(secret_file)?;
        let url = address.url.as_str().parse();
        let url = url.map_err(|_| RelayError::Setting("the URL has an invalid character"))?;
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.enforce_http(false);
        let tls = HttpsConnectorBuilder::new().with_tls_config(address.tls.clone());
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build(tls.https_or_http().enable_http1().wrap_connector(connector));
        Ok(Self { client, url, signer, id_prefix: String::new() })
    }

    pub(super) async fn send(&self, messages: &[Message]) -> Result<(), Failure> {
        for message in messages {
            let (head, body) = self.client.request(self.request(message)?).await?.into_parts();
            let _ =
                tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect())
                    .await;
            if !head.status.is_success() {
                let reason = format!("the receiver answered {}", head.status);
                // These statuses are about the receiver or a proxy, and not about the event.
                let is_rejection = !matches!(head.status.as_u16(), 429 | 502..=504);
                let retry_after = retry_after(&head.headers, SystemTime::now());
                let retry_after = retry_after.filter(|_| !is_rejection);
                return Err(Failure { reason, retry_after, is_rejection });
            }
        }
        Ok(())
    }

    /// Builds one attempt. Each has a new timestamp, because receivers refuse old ones.
    fn request(&self, message: &Message) -> Result<Request<Full<Bytes>>, Failure> {
        let id = format!("{}{}", self.id_prefix, message.id());
        let time_s = jiff::Timestamp::now().as_second();
        let signature = self.signer.sign(&id, time_s, &message.body)?;
        let request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, concat!("kanjo-events/", env!("CARGO_PKG_VERSION")))
            .header(HEADER_WEBHOOK_ID, id)
            .header(HEADER_WEBHOOK_TIMESTAMP, time_s)
            .header(HEADER_WEBHOOK_SIGNATURE, signature);
        Ok(request.body(Full::new(message.body.clone()))?)
    }
}

/// Returns the wait in a `Retry-After` header, which holds seconds or a date.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    kanjo_runtime::backoff::retry_after(headers.get(header::RETRY_AFTER)?.to_str().ok()?, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let wait = |text: &str| {
            let headers = HeaderMap::from_iter([(header::RETRY_AFTER, text.parse().unwrap())]);
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10);
            retry_after(&headers, now).map(|wait| wait.as_secs())
        };
        let dates = ["Thu, 01 Jan 1970 00:01:00 GMT", "Thu, 01 Jan 1970 00:00:01 GMT"];
        assert_eq!(["7", dates[0], dates[1], "-1"].map(wait), [Some(7), Some(50), None, None]);
    }
}
