//! S3 client: `object_store` on the hyper and rustls that the other crates use.

use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::TokioExecutor;
use kanjo_runtime::backoff::{Backoff, jitter, retry_after};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions, RetryConfig};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after which an upload that the server does not acknowledge fails.
#[cfg(target_os = "linux")]
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of retries of a request that gets no response, as with a mistyped address.
const RETRIES_MAX: usize = 5;
/// The statuses with which a server asks for patience, such as S3's `SlowDown`.
const BUSY_STATUSES: [u16; 5] = [429, 500, 502, 503, 504];
/// How long a request is repeated while the server is busy. It is less than an operation's timeout,
/// so that the error has the server's answer.
const BUSY_TIME_MAX: Duration = Duration::from_secs(240);
const BUSY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// Returns a client of `bucket`, configured by the `AWS_*` environment variables.
pub(crate) fn bucket(bucket: &str) -> object_store::Result<AmazonS3> {
    let mut builder = AmazonS3Builder::from_env();
    // A bucket with object lock refuses an upload without a checksum.
    if builder.get_config_value(&AmazonS3ConfigKey::Checksum).is_none() {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    builder
        .with_bucket_name(bucket)
        .with_http_connector(Connector)
        .with_retry(RetryConfig { max_retries: RETRIES_MAX, ..RetryConfig::default() })
        .build()
}

#[derive(Debug)]
struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some(STALL_TIMEOUT));
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let schemes = HttpsConnectorBuilder::new().with_tls_config(tls);
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let schemes = match allows_http.as_deref() {
            Some("true") => schemes.https_or_http(),
            _ => schemes.https_only(),
        };
        let connector = schemes.enable_http1().wrap_connector(tcp);
        Ok(HttpClient::new(Service(Client::builder(TokioExecutor::new()).build(connector))))
    }
}

#[derive(Debug)]
struct Service(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (start, mut backoff) = (Instant::now(), BUSY_BACKOFF);
        loop {
            let response = self.send(request.clone()).await?;
            let asked = response.headers().get("retry-after").and_then(|it| it.to_str().ok());
            let asked = asked.and_then(|text| retry_after(text, SystemTime::now()));
            let delay = jitter(backoff.next_delay()).max(asked.unwrap_or_default());
            let is_late = start.elapsed().saturating_add(delay) > BUSY_TIME_MAX;
            if is_late || !BUSY_STATUSES.contains(&response.status().as_u16()) {
                return Ok(response);
            }
            drop(response);
            tokio::time::sleep(delay).await;
        }
    }
}

impl Service {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // Every request may be retried: it either reads or creates an object if it is absent.
        let response = self.0.request(request).await.map_err(|error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            let text = format!("{error}: {}", cause.unwrap_or_default());
            HttpError::new_boxed(HttpErrorKind::Request, text.into())
        })?;
        Ok(response.map(|body| {
            let body = body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error));
            HttpResponseBody::new(body)
        }))
    }
}
