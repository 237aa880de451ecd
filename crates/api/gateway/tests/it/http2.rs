//! Tests of HTTP/2.

use crate::common::{Cluster, Http, payment};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use kanjo_gateway::{Config, start};
use kanjo_types::transaction::SignedTransaction;
use serde_json::Value;

pub async fn pay(http: &Http, url: &str, signed: &SignedTransaction) -> (u16, Value) {
    let body = Bytes::from(serde_json::to_vec(signed).unwrap());
    let path = format!("{url}/v1/transactions");
    let (status, body) = http.call("POST", path, "application/json", body).await;
    (status, serde_json::from_slice(&body).unwrap())
}

#[tokio::test]
async fn streams_on_one_connection_count_against_the_limit_until_they_end() {
    let cluster = Cluster::start(1).await;
    let mut config = Config::new(cluster.urls());
    config.listen = "127.0.0.1:0".parse().unwrap();
    config.limits.client_streams = 2;
    let (gateway, http) = (start(config).await.unwrap(), Http::http2());
    let url = format!("{}/v1/stream/blocks", gateway.url());
    let open = async || http.open("GET", url.clone(), "text/plain", Bytes::new()).await;
    let (mut first, second) = (open().await, open().await);
    cluster.state().events[0].try_send("data: 1\n\n".into()).unwrap();
    assert_eq!(first.frame().await.unwrap().unwrap().into_data().unwrap(), "data: 1\n\n");
    assert_eq!((second.status().as_u16(), open().await.status().as_u16()), (200, 429));
    assert_eq!(pay(&http, &gateway.url(), &payment()).await.0, 200);
    drop(second);
    for tries in 0.. {
        if open().await.status() == 200 {
            break;
        }
        assert!(tries < 100, "the stream's place is never freed");
    }
}
