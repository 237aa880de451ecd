//! Tests of HTTP/2, and of the coalescing of the concurrent submissions that it makes cheap.

use crate::common::{Cluster, Http, payment};
use crate::gateway::gateway;
use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::BodyExt as _;
use kanjo_gateway::{Config, start};
use kanjo_types::transaction::SignedTransaction;
use serde_json::{Value, json};

const PAYMENTS: usize = 100;

async fn pay(http: &Http, url: &str, signed: &SignedTransaction) -> (u16, Value) {
    let body = Bytes::from(serde_json::to_vec(signed).unwrap());
    let path = format!("{url}/v1/transactions");
    let (status, body) = http.call("POST", path, "application/json", body).await;
    (status, serde_json::from_slice(&body).unwrap())
}

/// On one thread, the gateway reads a burst of requests before it forwards any.
#[tokio::test]
async fn concurrent_payments_share_requests_and_each_gets_its_own_answer() {
    let cluster = Cluster::start(1).await;
    let (_gateway, url) = gateway(&cluster, 30_000).await;
    let http = Http::http2();
    for forbidden in [None, Some(PAYMENTS / 2)] {
        // Only a connection that has sent a valid signature takes part.
        assert_eq!(pay(&http, &url, &payment()).await.0, 200);
        let all: Vec<_> = std::iter::repeat_with(payment).take(PAYMENTS).collect();
        cluster.state().forbidden = forbidden.map(|index| all[index].body.id());
        cluster.state().bodies.clear();
        let answers = join_all(all.iter().map(|signed| pay(&http, &url, signed))).await;
        for (index, (signed, (status, body))) in all.iter().zip(answers).enumerate() {
            match Some(index) == forbidden {
                true => assert_eq!((status, &body["code"]), (403, &json!("forbidden"))),
                false => assert_eq!((status, &body["id"]), (200, &json!(signed.body.id()))),
            }
        }
        assert!(forbidden.is_some() || cluster.state().bodies.len() < PAYMENTS);
    }
    assert_eq!(cluster.state().recorded.len(), 2 + 2 * PAYMENTS - 1);
}

#[tokio::test]
async fn a_connection_without_a_record_is_not_coalesced() {
    let cluster = Cluster::start(1).await;
    let (_gateway, url) = gateway(&cluster, 30_000).await;
    let all: Vec<_> = std::iter::repeat_with(|| (Http::http2(), payment())).take(20).collect();
    join_all(all.iter().map(|(http, signed)| pay(http, &url, signed))).await;
    assert_eq!(cluster.state().bodies.len(), 20);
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
