//! Tests of the stream on which a gateway sends its clients' submissions. The node's tests have the
//! other end.

use crate::common::{Cluster, Fault, Http, Streaming, framed, payment};
use crate::gateway::gateway;
use crate::http2::pay;
use futures_util::future::join_all;
use serde_json::json;
use std::time::Duration;

async fn until(is_done: impl Fn() -> bool) {
    while !is_done() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn new_connections_share_one_stream_and_each_gets_its_own_answer() {
    let cluster = Cluster::start(1).await;
    let (gateway, url) = gateway(&cluster, 30_000).await;
    let all: Vec<_> = std::iter::repeat_with(|| (Http::new(), payment())).take(100).collect();
    cluster.state().forbidden = Some(all[50].1.body.id());
    let answers = join_all(all.iter().map(|(http, signed)| pay(http, &url, signed))).await;
    for (index, ((_, signed), (status, body))) in all.iter().zip(answers).enumerate() {
        match index {
            50 => assert_eq!((status, &body["code"]), (403, &json!("forbidden"))),
            _ => assert_eq!((status, &body["id"]), (200, &json!(signed.body.id()))),
        }
    }
    let counts = || {
        let state = cluster.state();
        (state.streams_opened, state.bodies.len(), state.unstreamed)
    };
    assert_eq!(counts(), (1, 100, 0), "nothing was sent twice");

    let large = framed(&std::iter::repeat_with(payment).take(200).collect::<Vec<_>>());
    let path = format!("{url}/v1/transactions");
    assert_eq!(Http::new().call("POST", path, kanjo_api::BINARY_MEDIA_TYPE, large).await.0, 200);
    assert_eq!(counts(), (1, 101, 1), "payments do not queue behind a large submission");

    gateway.stop().await;
    until(|| cluster.state().streams_ended == 1).await;
}

#[tokio::test]
async fn a_submission_without_an_answer_holds_up_no_other() {
    let cluster = Cluster::start(1).await;
    let (_gateway, url) = gateway(&cluster, 600_000).await;
    cluster.inject(0, Fault::RecordAndHang);
    let own = url.clone();
    let hanging = tokio::spawn(async move { pay(&Http::new(), &own, &payment()).await });
    until(|| cluster.state().bodies.len() == 1).await;
    assert_eq!(pay(&Http::new(), &url, &payment()).await.0, 200);
    assert!(!hanging.is_finished() && cluster.state().streams_opened == 1);
}

#[tokio::test]
async fn without_a_stream_submissions_go_one_by_one_and_are_not_in_doubt() {
    for streaming in [Streaming::Unknown, Streaming::Buffered] {
        let cluster = Cluster::start(1).await;
        cluster.state().streaming = streaming;
        let (_gateway, url) = gateway(&cluster, 30_000).await;
        // The gateway would not report this refusal of a transaction in doubt.
        cluster.inject(0, Fault::Respond(422, "expired"));
        assert_eq!(pay(&Http::new(), &url, &payment()).await.0, 422, "{streaming:?}");
        cluster.state().streaming = Streaming::Served;
        let has_streamed = || {
            let state = cluster.state();
            state.bodies.len() > state.unstreamed
        };
        while !has_streamed() {
            assert_eq!(pay(&Http::new(), &url, &payment()).await.0, 200);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test]
async fn a_stream_that_falls_silent_is_replaced() {
    let cluster = Cluster::start(1).await;
    let (_gateway, url) = gateway(&cluster, 30_000).await;
    assert_eq!(pay(&Http::new(), &url, &payment()).await.0, 200);
    cluster.state().streaming = Streaming::FirstIsSilent;
    assert_eq!(pay(&Http::new(), &url, &payment()).await.0, 200);
    let state = cluster.state();
    assert_eq!((state.streams_opened, state.recorded.len()), (2, 2));
}
