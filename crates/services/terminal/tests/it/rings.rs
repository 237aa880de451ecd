//! Rings among running terminals, over real connections.

use crate::banks::{Banks, NAMES};
use kanjo_terminal::control::{Request, Response};
use kanjo_terminal::rings::{JoinPolicy, RingRequest, RingStatus};
use kanjo_terminal::service::RunningTerminal;
use std::time::{Duration, Instant};

/// Starts three banks with positions of −400, +200 and +200.
async fn banks() -> (Banks, Vec<RunningTerminal>) {
    let banks = Banks::new();
    let mut running = Vec::new();
    for name in NAMES {
        running.push(banks.run(name).await);
    }
    for (from, to, amount) in [("Asa", "Botan", 500), ("Botan", "Cha", 300), ("Cha", "Asa", 100)] {
        assert_eq!(banks.owe(from, to, amount, "x"), Response::Done(1));
    }
    for name in NAMES {
        banks.wait_until_signed(name).await;
    }
    (banks, running)
}

fn begin(banks: &Banks, name: &str, request: &Request) -> u64 {
    match banks.request(name, request) {
        Response::Done(id) => id,
        other => panic!("{other:?}"),
    }
}

async fn ring_status(banks: &Banks, name: &str, is: impl Fn(&RingStatus) -> bool) -> RingStatus {
    let start = Instant::now();
    loop {
        let Response::Ring(ring_status) = banks.request(name, &Request::RingStatus) else {
            panic!("expected a ring status")
        };
        match ring_status {
            Some(ring_status) if is(&ring_status) => return *ring_status,
            ring_status => assert!(start.elapsed() < Duration::from_secs(60), "{ring_status:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn call(order: &[&str], is_masked: bool) -> Request {
    let order = order.iter().map(|name| (*name).to_owned()).collect();
    Request::Ring(RingRequest::Start { order, is_masked })
}

const ORDER: [&str; 3] = ["Cha", "asa", "Botan"];

#[tokio::test(flavor = "multi_thread")]
async fn a_ring_fails_if_a_bank_has_not_opted_in() {
    let (banks, running) = banks().await;
    let refused = |id, why: &'static str| {
        let is = move |ring_status: &RingStatus| {
            ring_status.id == id
                && ring_status.error.as_ref().is_some_and(|ring_status| ring_status.contains(why))
        };
        ring_status(&banks, "Asa", is)
    };
    let id = begin(&banks, "Asa", &call(&[], true));
    refused(id, "does not join rings").await;
    running.iter().for_each(|one| one.service.join_rings(JoinPolicy::Masked));
    let id = begin(&banks, "Asa", &call(&ORDER, false));
    refused(id, "joins only masked rings").await;
}

// Uses its own banks, since an invitation that one bank rejected may still be in flight to another.
#[tokio::test(flavor = "multi_thread")]
async fn a_ring_goes_around_where_all_banks_take_part() {
    let (banks, running) = banks().await;
    running.iter().for_each(|one| one.service.join_rings(JoinPolicy::Any));
    let closed = |id| {
        move |ring_status: &RingStatus| {
            ring_status.id == id && ring_status.imbalance.as_deref() == Some("0")
        }
    };
    let id = begin(&banks, "Asa", &call(&ORDER, false));
    let asa = ring_status(&banks, "Asa", closed(id)).await;
    assert_eq!((asa.order.join(" "), asa.is_masked), ("Cha Asa Botan".to_owned(), false));
    assert_eq!((asa.received.as_deref(), asa.sent.as_deref()), (Some("-200"), Some("200")));
    for name in NAMES {
        ring_status(&banks, name, closed(id)).await;
    }

    let id = begin(&banks, "Botan", &call(&[], true));
    let drawn = ring_status(&banks, "Cha", closed(id)).await;
    assert_eq!(drawn.order, ring_status(&banks, "Asa", closed(id)).await.order);
    for (order, why) in
        [(vec!["Asa", "Botan"], "every bank"), (vec!["Asa", "Botan", "X"], "no bank 'X'")]
    {
        match banks.request("Asa", &call(&order, true)) {
            Response::Refused(message) => assert!(message.contains(why), "{message}"),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ring_can_be_configured_with_successors_only() {
    let (banks, _running) = banks().await;
    for (name, next, begins) in
        [("Botan", "Cha", false), ("Cha", "Asa", false), ("Asa", "Botan", true)]
    {
        let next = Some(next.to_owned());
        let order = RingRequest::Manual { id: 7, next, begins, is_masked: true };
        assert_eq!(begin(&banks, name, &Request::Ring(order)), 7);
    }
    for name in NAMES {
        let ring_status =
            ring_status(&banks, name, |ring_status| ring_status.imbalance.is_some()).await;
        assert_eq!((ring_status.id, ring_status.imbalance.as_deref()), (7, Some("0")));
        assert!(ring_status.order.is_empty() && ring_status.error.is_none());
    }
}
