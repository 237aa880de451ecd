//! Tests of step-down, readiness and stale reads in a cluster that is partitioned or lacks a
//! quorum.

use crate::common::cluster::Cluster;
use crate::common::*;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

fn wait(cluster: &mut Cluster, what: &str, mut condition: impl FnMut(&Cluster) -> bool) {
    let deadline = Instant::now() + Duration::from_secs(90);
    while !condition(cluster) {
        assert!(Instant::now() < deadline, "timed out: {what}");
        cluster.supervise();
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Waits until the body of `/health/ready` starts with `code` on all of `members`.
fn wait_for_readiness(cluster: &mut Cluster, members: &[usize], code: &str) {
    wait(cluster, &format!("{members:?} are {code}"), |cluster| {
        members.iter().all(|n| {
            let answer = get(cluster.members[*n].api, "/health/ready");
            assert_eq!(answer.status == 200, answer.text() == "ready\n");
            answer.text().starts_with(code)
        })
    });
}

/// Copies bytes between two sockets, and holds them back while `is_deaf` is set.
fn relay(mut from: TcpStream, mut to: TcpStream, is_deaf: Arc<AtomicBool>) {
    std::thread::spawn(move || {
        let (_, mut buffer) = (to.set_nodelay(true), vec![0; 64 << 10]);
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            while is_deaf.load(Ordering::Acquire) {
                std::thread::sleep(Duration::from_millis(20));
            }
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(std::net::Shutdown::Both);
    });
}

/// Starts all members behind proxies. Returns the switches that make each member hear nothing.
fn start_with_proxies(cluster: &mut Cluster) -> Vec<Arc<AtomicBool>> {
    let is_deaf: Vec<Arc<AtomicBool>> = cluster.members.iter().map(|_| Arc::default()).collect();
    for from in 0..is_deaf.len() {
        for (to, voter) in cluster.genesis.voters.iter().enumerate() {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let via = listener.local_addr().unwrap().to_string();
            cluster.options.peer_via.insert(voter.name.clone(), via);
            let target = voter.certificate().address;
            let (caller, callee) = (is_deaf[from].clone(), is_deaf[to].clone());
            std::thread::spawn(move || {
                for near in listener.incoming().flatten() {
                    let Ok(far) = TcpStream::connect(&target) else { continue };
                    relay(near.try_clone().unwrap(), far.try_clone().unwrap(), callee.clone());
                    relay(far, near, caller.clone());
                }
            });
        }
        cluster.start(from);
    }
    cluster.found();
    is_deaf
}

pub fn start_gateway(cluster: &Cluster) -> (tokio::runtime::Runtime, kanjo_gateway::GatewayHandle) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let nodes = cluster.members.iter().map(|member| format!("http://{}", member.api));
    let mut config = kanjo_gateway::Config::new(nodes.collect());
    config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    (runtime, gateway)
}

#[test]
fn a_leader_that_hears_nothing_steps_down_and_leaves_no_request_waiting() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.options.eject_after = Duration::from_secs(3_600);
    let is_deaf = start_with_proxies(&mut cluster);
    let (_runtime, gateway) = start_gateway(&cluster);
    cluster.wait_leader();
    wait_for_readiness(&mut cluster, &[0, 1, 2], "ready");
    let leader = cluster.wait_leader();
    let (api, wallet) = (cluster.members[leader].api, cluster.wallets[3]);
    let mut stream = cluster.client(leader).stream_blocks(None).unwrap();
    let [payment, repeat] = [(); 2].map(|()| {
        let body = cluster.transaction(2, 3, 7).body;
        kanjo_types::TransactionBody { idempotency_key: Some("k".into()), ..body }.sign(&key(2))
    });
    let (frame, height) = (framed(std::slice::from_ref(&payment)), cluster.tip(leader).0);

    is_deaf[leader].store(true, Ordering::Release);
    let paying = std::thread::spawn(move || post_binary(api, &frame));
    wait_until("the payment is in flight", || {
        paying.is_finished() || get(api, "/metrics").text().contains("kanjo_in_flight 1")
    });
    let repeating = std::thread::spawn(move || client_at(api).submit(&repeat));
    let reads = [format!("/v1/proofs/wallets/{wallet}"), format!("/v1/wallets/{wallet}")];
    let reading = reads.clone().map(|path| std::thread::spawn(move || get(api, &path)));
    wait_for_readiness(&mut cluster, &[leader], "no_leader");
    assert!(!cluster.leads(leader));
    money::assert_code(&paying.join().unwrap(), 503, "outcome_unknown");
    assert!(repeating.join().unwrap().is_err(), "a repeat gets no outcome that is not final");
    for (waiting, path) in reading.into_iter().zip(&reads) {
        let answer = waiting.join().unwrap();
        // A read that came just before the payment's execution had nothing to wait for.
        assert!(answer.status == 200 || answer.code() == "not_ready", "{}", answer.text());
        money::assert_code(&get(api, path), 503, "not_ready");
    }
    assert_eq!(get(api, &format!("/v1/blocks/{height}")).status, 200);
    money::assert_code(&get(api, &format!("/v1/blocks/{}", height + 9)), 503, "not_ready");
    with_timeout("the stream ends", move || while let Some(Ok(_)) = stream.next() {});

    // The others go on, and the gateway with them. The payment is recorded exactly once.
    let through_gateway = client_at(gateway.address());
    wait(&mut cluster, "the gateway records the payment", |_| {
        through_gateway.submit(&payment).is_ok_and(|outcome| succeeded(&outcome))
    });
    for _ in 0..6 {
        assert_eq!(balance(&through_gateway, wallet, VSM), GENESIS_BALANCE + 7);
    }
    is_deaf[leader].store(false, Ordering::Release);
    cluster.assert_agree(Duration::from_secs(60));
    wait_for_readiness(&mut cluster, &[0, 1, 2], "ready");
    cluster.stop_all();
}

#[test]
fn an_idle_cluster_is_ready_only_while_a_block_could_become_final() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.options.eject_after = Duration::from_secs(3_600);
    cluster.start(0);
    let (_runtime, gateway) = start_gateway(&cluster);
    let gateway_is = |status| get(gateway.address(), "/health/ready").status == status;
    wait_for_readiness(&mut cluster, &[0], "unfounded");
    cluster.start(1);
    cluster.start(2);
    cluster.found();
    let leader = cluster.wait_leader();
    wait_for_readiness(&mut cluster, &[0, 1, 2], "ready");
    wait(&mut cluster, "the gateway is ready", |_| gateway_is(200));

    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let set_sentinels_offline = |cluster: &Cluster, is_offline| {
        for n in followers {
            cluster.members[n].is_sentinel_offline.store(is_offline, Ordering::Release);
        }
    };
    set_sentinels_offline(&cluster, true);
    wait_for_readiness(&mut cluster, &[0, 1, 2], "no_certificate_quorum");
    wait(&mut cluster, "the gateway is not ready", |_| gateway_is(503));
    set_sentinels_offline(&cluster, false);
    wait_for_readiness(&mut cluster, &[0, 1, 2], "ready");

    followers.into_iter().for_each(|n| cluster.stop(n));
    wait_for_readiness(&mut cluster, &[leader], "no_leader");
    wait(&mut cluster, "the gateway is not ready", |_| gateway_is(503));
    let api = cluster.members[leader].api;
    let refused = raw_get(api, "/v1/tokens", "");
    assert!(refused.starts_with("HTTP/1.1 503") && refused.contains("retry-after: 1"), "{refused}");
    let stale = raw_get(api, "/v1/tokens", "kanjo-allow-stale: 1\r\n");
    assert!(
        stale.starts_with("HTTP/1.1 200") && stale.contains("kanjo-stale: no_leader"),
        "{stale}"
    );
    money::assert_code(
        &post_binary(api, &framed(&[cluster.transaction(0, 1, 1)])),
        503,
        "no_leader",
    );
    cluster.start(followers[0]);
    cluster.wait_leader();
    cluster.stop_all();
}

/// Returns the whole response to a GET request with these extra header lines.
fn raw_get(address: SocketAddr, path: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n{headers}\r\n")
        .unwrap();
    std::io::read_to_string(stream).unwrap()
}
