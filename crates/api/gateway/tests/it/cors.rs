//! Tests of the CORS headers. Nodes use the same accept loop.

use crate::common::Cluster;
use kanjo_gateway::{Config, start};
use std::io::{Read as _, Write as _};

const PAGE: &str = "https://app.example";

/// Sends a request of a page at `origin` to a gateway that allows `allowed`. Returns the response
/// in lowercase.
async fn respond(allowed: &[&str], line: &str, origin: &str) -> String {
    let cluster = Cluster::start(1).await;
    let mut config = Config::new(cluster.urls());
    config.listen = "127.0.0.1:0".parse().unwrap();
    config.access.origins = allowed.iter().map(ToString::to_string).collect();
    let gateway = start(config).await.unwrap();
    let headers = "host: localhost\r\nconnection: close\r\naccess-control-request-method: POST";
    let mut stream = std::net::TcpStream::connect(gateway.address()).unwrap();
    write!(stream, "{line} HTTP/1.1\r\norigin: {origin}\r\n{headers}\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.to_lowercase()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_allowed_page_passes_the_preflight_and_can_read_errors() {
    let allowed = format!("access-control-allow-origin: {PAGE}\r\n");
    let preflight = respond(&[PAGE], "OPTIONS /v1/transactions", PAGE).await;
    for part in ["http/1.1 200", &allowed, "authorization", "kanjo-at-least", "last-event-id"] {
        assert!(preflight.contains(part), "{part}: {preflight}");
    }
    assert!(!preflight.contains("allow-credentials"), "{preflight}");
    let error = respond(&[PAGE], "GET /v1/nothing", PAGE).await;
    for part in ["unknown_path", &allowed, "expose-headers: retry-after", "vary: origin"] {
        assert!(error.contains(part), "{part}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_pages_are_refused() {
    for allowed in [&[][..], &["https://other.example"]] {
        let preflight = respond(allowed, "OPTIONS /v1/transactions", PAGE).await;
        let request = respond(allowed, "POST /v1/transactions", PAGE).await;
        assert!(request.contains("cross_site"), "{request}");
        assert!(!(preflight + &request).contains("access-control-allow-origin"));
    }
}
