//! Tests of archiving and pruning: a node starts without its old blocks, archived blocks can still
//! be read and proven, and a missing archive is reported as unavailable rather than as data loss.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::{TestLedger, client, files_in, get, load, wait_until, with_timeout};
use kanjo_api::feed::Term;
use kanjo_api::{BatchSubmitResponse, SubmitOutcome};
use kanjo_node::RetentionPolicy;
use kanjo_node::RunningNode;
use kanjo_node::persist::archive::{ArchiveLedgerError, archive, detach};
use kanjo_proof::ProofFile;
use kanjo_store::disk::RealDisk;
use kanjo_types::{Refusal, TransactionId};
use std::path::PathBuf;
use std::sync::Arc;

fn stop(node: RunningNode) {
    with_timeout("stop", move || node.stop()).expect("a clean stop");
}

/// Returns a stopped ledger with several log segments, and the id of its first payment.
fn ledger_with_history(accounts: u64) -> (TestLedger, TransactionId) {
    let ledger = TestLedger::new(accounts);
    let node = ledger.start();
    let model = load(&ledger, &node, 2, 120);
    wait_until("the node serves blocks", || {
        get(node.address(), "/v1/blocks?limit=1").status == 200
    });
    let first = model.acknowledged.first().expect("a payment").0.body.id();
    stop(node);
    assert!(files_in(&ledger.log_dir(), ".seg").len() > 4);
    (ledger, first)
}

fn proof_of(node: &RunningNode, id: TransactionId) -> common::HttpResponse {
    get(node.address(), &format!("/v1/proofs/transactions/{id}"))
}

/// Asserts that rows of the genesis, which a client reads before it signs, are served and proven.
fn assert_serves_old_rows(ledger: &TestLedger, node: &RunningNode) {
    let (user, wallet) = (ledger.users[0], ledger.wallets[0]);
    assert_eq!(client(node).user(user).expect("the user").wallets, [wallet]);
    for row in [format!("users/{user}"), format!("wallets/{wallet}"), "tokens/1".to_owned()] {
        let proof = get(node.address(), &format!("/v1/proofs/{row}")).text();
        ProofFile::from_json(&proof).expect(&proof).check(&ledger.genesis).expect("it holds");
    }
}

#[test]
fn a_payment_in_the_archive_is_shown_and_proven_as_before() {
    let (ledger, first) = ledger_with_history(5);
    let to = ledger.dir.path().join("archive");
    let old = RetentionPolicy { older_than_ms: 0, to: Some(to.clone()) };
    let before = archive(&ledger.data(), &old, 0).expect("archived");
    assert_eq!(before.segments, 0, "nothing is older than 1970");
    let done = archive(&ledger.data(), &old, u64::MAX).expect("archived");
    assert!(done.segments > 2 && done.below > 10, "{done:?}");
    assert_eq!(files_in(&to, ".seg").len(), done.segments);
    ledger.assert_audit_clean(Arc::new(RealDisk));

    let node = ledger.start();
    let file = ProofFile::from_json(&proof_of(&node, first).text()).expect("a proof");
    file.check(&ledger.genesis).expect("the proof holds");
    let balances = ledger.balances(&client(&node));
    let moved = ledger.dir.path().join("elsewhere");
    stop(node);
    std::fs::rename(&to, &moved).expect("renamed");

    let node = ledger.start();
    assert_eq!(ledger.balances(&client(&node)), balances);
    let answer = proof_of(&node, first);
    assert_eq!((answer.status, answer.code().as_str()), (503, "archive_unavailable"));
    assert_serves_old_rows(&ledger, &node);
    client(&node).submit(&ledger.pay(0, 1, 1)).expect("payments still work");
    stop(node);
    let relocated = RetentionPolicy { older_than_ms: 0, to: Some(moved) };
    archive(&ledger.data(), &relocated, u64::MAX).expect("the new archive location is recorded");
    let node = ledger.start();
    assert_eq!(proof_of(&node, first).status, 200);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_lost_archive_is_detached_and_can_be_attached_again() {
    let (ledger, first) = ledger_with_history(4);
    let [to, found] = ["archive", "found"].map(|name| ledger.dir.path().join(name));
    let run = |to: &PathBuf| {
        archive(
            &ledger.data(),
            &RetentionPolicy { older_than_ms: 0, to: Some(to.clone()) },
            u64::MAX,
        )
    };
    let done = run(&to).expect("archived");
    std::fs::rename(&to, &found).unwrap();
    assert!(run(&to).is_err() && !to.exists());
    let audit = kanjo_node::audit::verify(&ledger.data(), &mut |_| {});
    assert!(matches!(audit, Err(kanjo_node::audit::AuditError::Archive(_))), "{audit:?}");
    let node = ledger.start();
    assert_eq!(get(node.address(), "/v1/blocks?limit=1000").json()["next_before"], done.below);
    stop(node);

    std::fs::remove_dir_all(ledger.data().join("index")).unwrap();
    assert_eq!(detach(&ledger.data()).expect("detached"), done.segments);
    let node = ledger.start();
    wait_until("the index is rebuilt", || proof_of(&node, first).status == 410);
    assert_serves_old_rows(&ledger, &node);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));

    run(&found).expect("attached");
    std::fs::remove_dir_all(ledger.data().join("index")).unwrap();
    let node = ledger.start();
    wait_until("old payments are proven again", || proof_of(&node, first).status == 200);
    stop(node);
}

#[test]
fn pruning_removes_only_old_payments() {
    let (ledger, first) = ledger_with_history(4);
    let drop = RetentionPolicy { older_than_ms: 0, to: None };
    let done = archive(&ledger.data(), &drop, u64::MAX).expect("dropped");
    assert!(done.segments > 2, "{done:?}");
    let node = ledger.start();
    let answer = proof_of(&node, first);
    assert_eq!((answer.status, answer.code().as_str()), (410, "dropped"));
    for path in ["/v1/events?after=1", "/v1/stream/events?after=1", "/v1/stream/blocks?from=1"] {
        assert_eq!(get(node.address(), path).code(), "dropped", "{path}");
    }
    let paid = ledger.pay(0, 1, 1);
    client(&node).submit(&paid).expect("payments still work");
    let file = ProofFile::from_json(&proof_of(&node, paid.body.id()).text()).expect("a proof");
    file.check(&ledger.genesis).expect("new payments are proven from the genesis");
    assert_serves_old_rows(&ledger, &node);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));

    // The second snapshot is built from the first.
    prune(&ledger);
    let node = ledger.start();
    assert_serves_old_rows(&ledger, &node);
    stop(node);
    std::fs::remove_dir_all(ledger.data().join("snapshots")).unwrap();
    let refusal = kanjo_node::start(ledger.config()).err().expect("it lacks rows").to_string();
    assert!(refusal.contains("the snapshot that replaces them is missing"), "{refusal}");
}

#[test]
fn a_damaged_snapshot_is_reported_as_damage_and_not_as_pruning() {
    let ledger = TestLedger::new(4);
    prune(&ledger);
    let snapshot = files_in(&ledger.data().join("snapshots"), "").pop().expect("a snapshot");
    let manifest = snapshot.join("manifest");
    let intact = std::fs::read(&manifest).unwrap();
    let mut damaged = intact.clone();
    // The middle lies in the tree roots, so the manifest still decodes.
    damaged[intact.len() / 2] ^= 1;
    std::fs::write(&manifest, damaged).unwrap();
    let refusal = kanjo_node::start(ledger.config()).err().expect("a wrong root").to_string();
    assert!(refusal.contains("missing or damaged"), "{refusal}");

    std::fs::write(&manifest, intact).unwrap();
    let node = ledger.start();
    for segment in files_in(&snapshot.join("chunks"), ".seg") {
        std::fs::write(&segment, vec![0xff; segment.metadata().unwrap().len() as usize]).unwrap();
    }
    let response = get(node.address(), &format!("/v1/proofs/users/{}", ledger.users[0]));
    assert_eq!((response.status, response.code().as_str()), (500, "damaged_data"));
    stop(node);
}

#[test]
fn without_a_snapshot_blocks_are_moved_but_never_deleted() {
    let (ledger, _) = ledger_with_history(4);
    let obstacle = ledger.data().join("snapshots/building");
    std::fs::create_dir_all(obstacle.parent().unwrap()).unwrap();
    std::fs::write(&obstacle, "").unwrap();
    let run = |to| archive(&ledger.data(), &RetentionPolicy { older_than_ms: 0, to }, u64::MAX);
    let to = ledger.dir.path().join("archive");
    assert!(run(None).is_err() && files_in(&ledger.log_dir(), ".arc").is_empty());
    assert!(run(Some(to.clone())).is_err() && !files_in(&to, ".seg").is_empty());
    assert!(matches!(detach(&ledger.data()), Err(ArchiveLedgerError::ArchiveNeeded)));

    std::fs::remove_file(obstacle).unwrap();
    run(Some(to.clone())).expect("the snapshot is built from the archive");
    std::fs::remove_dir_all(to).unwrap();
    let node = ledger.start();
    assert_serves_old_rows(&ledger, &node);
    stop(node);
}

/// Checks that a search of a pruned ledger covers its last blocks, and says that the
/// index lacks its first ones.
fn assert_searches_name_the_gap(ledger: &TestLedger, is_descending: bool) {
    let client = common::admin(&ledger.data());
    let (tip, payer) = (client.feed_tip().unwrap().height, Term::Payer(ledger.wallets[0]).digest());
    let first = client.feed_search(&[payer], 0, tip, is_descending).unwrap();
    let (from, to) =
        if is_descending { (0, first.heights.0 - 1) } else { (first.heights.1 + 1, tip) };
    let mut pages = [first, client.feed_search(&[payer], from, to, is_descending).unwrap()];
    pages.sort_by_key(|page| page.heights);
    let ([gap, held], end) = (&pages, pages[1].heights.0);
    assert_eq!((gap.heights, &gap.locations, held.heights), ((0, end - 1), &None, (end, tip)));
    assert!(held.locations.is_some());
    let start = client.feed_height(0).unwrap();
    assert!(!start.is_exact && start.height > 0, "{start:?}");
}

#[test]
fn an_index_that_shrinks_or_is_rebuilt_after_pruning_denies_nothing_that_it_lacks() {
    let ledger = TestLedger::new(4);
    let (node, old) = (ledger.start(), ledger.pay(0, 1, 1));
    client(&node).submit(&old).expect("paid");
    stop(node);
    prune(&ledger);
    let clock = common::ManualClock::at(old.body.valid_until_ms + 600_000);
    let never = TransactionId(kanjo_types::Hash([7; 32]));
    let paths = [
        format!("/v1/transactions/{never}"),
        kanjo_api::outcomes_path(&[never]),
        "/v1/journal?reference=never".to_owned(),
        format!("/v1/wallets?owner={}", ledger.users[0]),
        "/v1/proposals".to_owned(),
    ];
    let expected = [410, 410, 410, 200, 200];
    for is_rebuilt in [false, true] {
        if is_rebuilt {
            std::fs::remove_dir_all(ledger.data().join("index")).unwrap();
        }
        let node = ledger.start_with_clock(clock.clone());
        wait_until("the index has caught up", || get(node.address(), &paths[0]).status != 503);
        assert_eq!(paths.each_ref().map(|path| get(node.address(), path).status), expected);
        assert_serves_old_rows(&ledger, &node);
        assert_searches_name_the_gap(&ledger, is_rebuilt);
        let outcome = get(node.address(), &kanjo_api::outcomes_path(&[old.body.id()]));
        assert_eq!(outcome.code(), "dropped");
        let resent =
            common::post_binary(node.address(), &common::framed(std::slice::from_ref(&old)));
        let resent = serde_json::from_slice::<BatchSubmitResponse>(&resent.body).unwrap().outcomes;
        assert!(
            matches!(resent[0], SubmitOutcome::Refused { refusal: Refusal::Overloaded, .. }),
            "it was paid, so it did not expire: {resent:?}"
        );
        stop(node);
    }
}

/// Adds several segments of payments to a stopped ledger, and deletes the blocks before them.
pub fn prune(ledger: &TestLedger) {
    let node = ledger.start();
    load(ledger, &node, 2, 123);
    stop(node);
    let drop = RetentionPolicy { older_than_ms: 0, to: None };
    assert!(archive(&ledger.data(), &drop, u64::MAX).expect("dropped").segments > 2);
}

#[test]
fn a_running_node_archives_automatically() {
    let (ledger, first) = ledger_with_history(4);
    let to: PathBuf = ledger.dir.path().join("archive");
    let mut config = ledger.config();
    config.archiving = Some(RetentionPolicy { older_than_ms: 0, to: Some(to.clone()) });
    let node = kanjo_node::start(config).expect("the node starts");
    wait_until("segments are in the archive", || to.exists() && !files_in(&to, ".seg").is_empty());
    assert_eq!(proof_of(&node, first).status, 200);
    stop(node);
    ledger.assert_audit_clean(Arc::new(RealDisk));
}
