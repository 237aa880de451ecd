//! After a restore, no cursor or header of the lost history passes for one of the new.

use crate::cluster_readiness::start_gateway;
use crate::cluster_snapshots::{TIMEOUT, pay, wait};
use crate::common::cluster::Cluster;
use crate::common::{TestLedger, client, get, request, succeeded};
use crate::events::{poll, raw_stream};
use kanjo_api::events::EventId;
use kanjo_client::Client;
use kanjo_node::member::{self, OperatorRequest};
use kanjo_node::{Config, RunningNode};
use std::path::Path;

fn shell(dir: &Path, script: &str) {
    let status = std::process::Command::new("sh").args(["-ec", script]).current_dir(dir).status();
    assert!(status.unwrap().success(), "{script}");
}

#[test]
fn every_kind_of_cursor_is_refused_exactly_if_its_block_is_lost() {
    let ledger = TestLedger::new(2);
    let node = ledger.start();
    let (address, payer, consumer) = (node.address(), client(&node), client(&node));
    let restart = |node: RunningNode, script: &str| {
        node.stop().unwrap();
        shell(ledger.dir.path(), script);
        if script.starts_with("rm") {
            kanjo_node::backup::confirm(&ledger.data(), None).unwrap();
        }
        kanjo_node::start(Config { listen: address, ..ledger.config() }).unwrap()
    };
    let pay = |count| {
        (0..count).for_each(|_| assert!(succeeded(&payer.submit(&ledger.pay(0, 1, 1)).unwrap())))
    };
    let common_height = |path: &str, headers: &[(&str, &str)]| {
        let refused = request(address, "GET", path, headers, &[]);
        assert_eq!((refused.status, &*refused.code()), (409, "ledger_restored"), "{path}");
        refused.json()["common_height"].as_u64().unwrap()
    };
    pay(2);
    let node = restart(node, "cp -a data first");
    pay(3);
    let old = poll(&consumer, EventId::START, None, 9);
    let journal = format!("/v1/wallets/{}/journal?limit=4", ledger.wallets[0]);
    let next_page = || {
        format!(
            "{journal}&cursor={}",
            get(address, &journal).json()["next_cursor"].as_str().unwrap()
        )
    };
    let old_page = next_page();

    let node = restart(node, "rm -r data; cp -a first data");
    assert_eq!(payer.status().unwrap_err().resume_after(), Some(EventId::end_of_block(2)));
    let timeline = payer.status().expect("a client is told once").timeline;
    // Both while the ledger is below the cursors, and once it has passed them.
    for count in [0, 5] {
        pay(count);
        for path in ["/v1/events?after=3-0-0", "/v1/stream/events?after=5", &old_page] {
            assert_eq!(common_height(path, &[]), 2);
        }
        assert_eq!(common_height("/v1/stream/blocks", &[("last-event-id", "3")]), 2);
        assert_eq!(common_height("/v1/feed/tip", &[("kanjo-timeline", "0")]), 2);
    }
    let new = poll(&consumer, old[0].id, None, 2);
    assert_eq!((new.len(), &new[0]), (6, &old[1]), "kept events keep their ids");
    assert_eq!(new[1].id, old[2].id.in_timeline(timeline));
    let blocks: Vec<_> = raw_stream(address, "/v1/stream/blocks", "1").take(2).collect();
    assert_eq!(blocks, ["block 2".to_owned(), format!("block 3@{timeline}")]);
    assert_eq!(get(address, &next_page()).status, 200);

    let node = restart(node, "cp -a data second");
    pay(1);
    let node = restart(node, "rm -r data; cp -a second data");
    let kept = EventId::end_of_block(7).in_timeline(timeline);
    assert_eq!(payer.status().unwrap_err().resume_after(), Some(kept));
    assert_eq!(common_height("/v1/events?after=5", &[]), 2);
    // The first copy knows nothing of the timelines that began after it.
    let node = restart(node, "rm -r data; cp -a first data");
    assert_eq!(common_height(&format!("/v1/events?after={kept}"), &[]), 0);
    node.stop().unwrap();
}

#[test]
fn the_members_and_a_running_gateway_agree_on_the_timeline_of_a_restored_site() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let (_runtime, gateway) = start_gateway(&cluster);
    pay(&mut cluster, 0, 2);
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();
    let kept = cluster.audited_tips().iter().filter_map(|it| it.0).max().unwrap();
    shell(cluster.temp_dir.path(), "mkdir copy; cp -a node-? copy");
    cluster.start_all();
    cluster.wait_leader();
    let payer = Client::new(&gateway.url()).unwrap();
    (0..20).for_each(|_| assert!(succeeded(&payer.submit(&cluster.transaction(0, 1, 1)).unwrap())));
    cluster.stop_all();
    shell(cluster.temp_dir.path(), "cp -a node-3 lost; rm -r node-?; mv copy/* .");
    (0..3).for_each(|n| cluster.start(n));
    for it in &cluster.members[..2] {
        member::request(&it.dir, OperatorRequest::AcceptLoss, TIMEOUT).unwrap();
    }
    pay(&mut cluster, 0, 1);

    wait(&mut cluster, "the gateway serves reads", |_| {
        Client::new(&gateway.url()).unwrap().status().is_ok()
    });
    let after = payer.status().unwrap_err().resume_after().unwrap();
    assert_eq!(after, EventId::end_of_block(kept));
    let restores = payer.status().unwrap().restores;
    assert_eq!(restores.len(), 1);
    cluster.stop(2);
    std::fs::write(cluster.members[2].dir.join("timelines.json"), "damaged").unwrap();
    cluster.start(2);
    for n in 0..3 {
        wait(&mut cluster, "it refuses a lost id", |it| {
            let status = get(it.members[n].api, &format!("/v1/events?after={}", kept + 1)).status;
            assert_ne!(status, 200);
            status == 409
        });
        assert_eq!(cluster.client(n).status().unwrap().restores, restores);
    }

    cluster.stop(2);
    shell(cluster.temp_dir.path(), "rm -r node-3; mv lost node-3");
    cluster.start(2);
    let stale = cluster.members[2].node.take().unwrap();
    wait(&mut cluster, "the copy of the lost history stops", |_| stale.stop_reason().is_some());
    let reason = stale.stop().unwrap_err().to_string();
    assert!(reason.contains(&format!("--height {kept},")), "{reason}");
    pay(&mut cluster, 0, 2);
    cluster.stop_all();
}
