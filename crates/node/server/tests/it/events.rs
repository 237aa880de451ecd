//! Events: polling and streams resume without gap or repeat, and show a client only its own.

use crate::access::Bank;
use crate::cluster_readiness::start_gateway;
use crate::common::cluster::Cluster;
use crate::common::{TestLedger, client, get, request, submit_all, with_timeout};
use kanjo_api::events::{Event, EventId, EventType};
use kanjo_auth::Scope;
use kanjo_client::{Client, EventQuery, Limits};
use kanjo_types::WalletId;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Polls all events after `after`, in pages of `limit`.
pub fn poll(
    client: &Client,
    mut after: EventId,
    wallet: Option<WalletId>,
    limit: usize,
) -> Vec<Event> {
    let mut events = Vec::new();
    loop {
        let page = client.events(&EventQuery { after, wallet, limit, wait: false }).unwrap();
        assert!(page.events.len() <= limit);
        events.extend(page.events);
        after = page.next_after;
        if !page.has_more {
            return events;
        }
    }
}

/// Opens a stream as a browser would, and returns the name and id of each of its events.
pub fn raw_stream(
    address: SocketAddr,
    path: &str,
    last_id: &str,
) -> impl Iterator<Item = String> + use<> {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    write!(socket, "GET {path} HTTP/1.0\r\nhost: {address}\r\nlast-event-id: {last_id}\r\n\r\n")
        .unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    let mut field = move |name| lines.find_map(|line| line.strip_prefix(name).map(str::to_owned));
    std::iter::from_fn(move || Some(format!("{} {}", field("event: ")?, field("id: ")?)))
}

#[test]
fn polls_and_streams_resume_after_every_id_also_within_a_transaction() {
    let ledger = TestLedger::new(4);
    let node = ledger.start();
    let (client, address) = (client(&node), node.address());
    let payroll = ledger.sign(0, [1, 2, 2].map(|to| ledger.transfer(0, to, 1)).into());
    let first = [ledger.pay(0, 1, 5), ledger.pay(3, 1, u64::MAX.into()), payroll];
    submit_all(&client, &first);
    submit_all(&client, &[ledger.pay(2, 3, 1)]);

    let all = poll(&client, EventId::START, None, 1_000);
    let is_paid = |it: &Event| it.kind == EventType::PaymentSucceeded;
    let shape = |it: &Event| (it.id.part, is_paid(it), it.entries.len(), it.continued);
    let parts = [(0, true, 2, true), (1, true, 2, true), (2, true, 2, false)];
    let expected =
        [&[(0, true, 2, false), (0, false, 0, false)], &parts[..], &[(0, true, 2, false)]];
    assert_eq!(all.iter().map(shape).collect::<Vec<_>>(), expected.concat());
    assert_eq!(all[0].entries, client.transaction(all[0].transaction_id).unwrap().entries);
    for (seen, event) in (1..).zip(&all) {
        assert_eq!(poll(&client, event.id, None, 2), all[seen..]);
        let rest = all[seen..].iter().map(|it| format!("transaction {}", it.id));
        let expected: Vec<_> = [format!("progress {}", event.id)].into_iter().chain(rest).collect();
        let stream = raw_stream(address, "/v1/stream/events?after=0", &event.id.to_string());
        assert_eq!(stream.take(expected.len()).collect::<Vec<_>>(), expected, "the header wins");
    }
    let own = poll(&client, EventId::START, Some(ledger.wallets[2]), 1);
    assert_eq!(own.iter().map(|it| it.id).collect::<Vec<_>>(), [all[3].id, all[4].id, all[5].id]);
    assert_eq!(own.iter().map(|it| it.entries.len()).collect::<Vec<_>>(), [1, 1, 1]);
    let path = format!("/v1/stream/wallets/{}", ledger.wallets[2]);
    let resumed = raw_stream(address, &path, &all[3].id.to_string()).nth(1);
    assert_eq!(resumed, Some(format!("transaction {}", all[4].id)));
    assert_eq!(raw_stream(address, "/v1/stream/blocks?from=0", "1").next().unwrap(), "block 2");

    for bad in ["x", "1-0", "-1", "99", "1-7-0", "18446744073709551615"] {
        for path in ["/v1/stream/events", "/v1/stream/blocks", &path] {
            let answer = request(address, "GET", path, &[("last-event-id", bad)], b"");
            assert_eq!((answer.status, answer.field().as_str()), (400, "Last-Event-ID"), "{bad}");
        }
        assert_eq!(get(address, &format!("/v1/events?after={bad}")).status, 400, "{bad}");
    }
    node.stop().unwrap();
}

#[test]
fn a_subscriber_without_events_resumes_across_a_restart_and_far_behind() {
    let ledger = TestLedger::new(3);
    let mut config = ledger.config();
    config.listen.set_port(kanjo_testing::free_port());
    let node = kanjo_node::start(config.clone()).unwrap();
    let (writer, reader) = (client(&node), Client::new(node.url()).unwrap());
    submit_all(&writer, &[ledger.pay(0, 1, 1)]);
    let events = reader.stream_wallet(ledger.wallets[1], None).unwrap();
    let blocks = reader.stream_blocks(None).unwrap();
    let mut quiet =
        raw_stream(node.address(), &format!("/v1/stream/wallets/{}", ledger.wallets[2]), "");
    assert_eq!(quiet.next().unwrap(), "progress 1");
    // Progress is reported at most once a second.
    std::thread::sleep(Duration::from_millis(1_100));
    let mut paid = vec![ledger.pay(0, 1, 1)];
    submit_all(&writer, &paid);
    assert_eq!(quiet.next().unwrap(), "progress 2");
    node.stop().unwrap();

    let node = kanjo_node::start(config).unwrap();
    for count in [1; 70].into_iter().chain([600]) {
        let batch: Vec<_> = (0..count).map(|_| ledger.pay(0, 1, 1)).collect();
        submit_all(&client(&node), &batch);
        paid.extend(batch);
    }
    let (ids, height): (Vec<_>, _) = (paid.iter().map(|it| it.body.id()).collect(), node.height());
    with_timeout("the streams", move || {
        assert_eq!(
            events.take(ids.len()).map(|it| it.unwrap().transaction_id).collect::<Vec<_>>(),
            ids
        );
        assert!(blocks.take(height as usize - 1).map(|it| it.unwrap().height).eq(2..=height));
    });
    node.stop().unwrap();
}

#[test]
fn a_customer_sees_only_its_own_transactions_entries_and_keys() {
    let bank = Bank::start();
    let (ledger, key) = (&bank.ledger, bank.key("one", &[Scope::ReadOwn], 1));
    let draft = ledger.draft(0).operations([ledger.transfer(0, 2, 9), ledger.transfer(0, 1, 5)]);
    let payroll = draft.idempotency_key("payroll").sign(&crate::common::key(0)).unwrap();
    let failed = ledger.pay(1, 2, u64::MAX.into());
    let sent = [payroll, ledger.pay(2, 3, 1), ledger.pay(2, 1, u64::MAX.into()), failed];
    submit_all(&bank.admin, &sent);

    let customer = bank.client(Some(&key));
    let own = poll(&customer, EventId::START, None, 1);
    assert_eq!(
        own.iter().map(|it| it.transaction_id).collect::<Vec<_>>(),
        [0, 3].map(|at| sent[at].body.id())
    );
    let entries: Vec<_> = own[0].entries.iter().map(|it| (it.wallet, it.amount.0)).collect();
    assert_eq!((entries, &own[0].idempotency_key), (vec![(Some(ledger.wallets[1]), 5)], &None));
    let streamed = customer.stream_events(Some(EventId::START)).unwrap().take(2);
    assert_eq!(streamed.collect::<Result<Vec<_>, _>>().unwrap(), own);
    assert_eq!(
        poll(&bank.admin, EventId::START, None, 9)[0].idempotency_key.as_deref(),
        Some("payroll")
    );
    for path in ["/v1/events", "/v1/stream/events"] {
        assert_eq!(
            bank.send(Some(&key), "GET", &format!("{path}?wallet={}", ledger.wallets[2])).status,
            404
        );
    }
}

#[test]
fn subscriptions_survive_the_loss_of_the_leader_directly_and_through_a_gateway() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let (_runtime, gateway) = start_gateway(&cluster);
    let nodes = [0, 1, 2].map(|n| format!("http://{}", cluster.members[(leader + n) % 3].api));
    let limits = Limits { attempts: 30, ..Limits::default() };
    let subscribe = |url: String| {
        Client::with_limits(&url, limits).unwrap().stream_events(Some(EventId::START)).unwrap()
    };
    // The gateway takes the nodes in turn, so one of its streams is at the leader.
    let streams = [nodes.join(","), gateway.url(), gateway.url(), gateway.url()].map(subscribe);
    let ahead = format!("/v1/events?after={}", cluster.tip(leader).0 + 1_000);
    assert_eq!(get(cluster.members[leader].api, &ahead).code(), "behind");
    cluster.pay_rounds(leader, 5);
    cluster.stop(leader);
    let leader = cluster.wait_leader();
    cluster.pay_rounds(leader, 5);
    let all = poll(&cluster.client(leader), EventId::START, None, 3);
    assert!(all.iter().filter(|it| !it.entries.is_empty()).count() >= 10);
    with_timeout("the streams", move || {
        for stream in streams {
            assert_eq!(stream.take(all.len()).collect::<Result<Vec<_>, _>>().unwrap(), all);
        }
    });
    cluster.stop_all();
}
