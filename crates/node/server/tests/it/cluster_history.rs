//! Tests of backfill, sharded history, repair and slow disks on in-process clusters.

use crate::cluster_readiness::start_gateway;
use crate::cluster_snapshots::{
    TIMEOUT, assert_joins, assert_proves, frequent_snapshots, newest_snapshot, pay, pruning,
    skip_days, status_of, submit, wait, wipe,
};
use crate::common::cluster::Cluster;
use crate::common::{VSM, files_in, get, key};
use crate::events::poll;
use kanjo_api::SubmitOutcome;
use kanjo_api::cluster::HistoryStatus;
use kanjo_api::events::EventId;
use kanjo_client::Client;
use kanjo_node::{Config, audit};
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Operation, TransactionId};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

/// A final payment: its id and its height.
type Payment = (TransactionId, u64);

fn payments(cluster: &mut Cluster, at: usize, count: usize) -> Vec<Payment> {
    let pay = |n| match submit(cluster, at, &cluster.transaction(n % 4, (n + 1) % 4, 1)) {
        SubmitOutcome::Recorded { id, height, .. } => (id, height),
        refused => panic!("{refused:?}"),
    };
    (0..count).map(pay).collect()
}

/// Returns a cluster of three in which all have a snapshot, and the payments before that.
fn with_old_blocks(copies: Option<u16>, configure: fn(&mut Config)) -> (Cluster, Vec<Payment>) {
    let mut cluster = Cluster::with(3, 0, 4, |genesis| genesis.cluster.copies = copies);
    cluster.configure = configure;
    cluster.start_all();
    let old = payments(&mut cluster, 0, 45);
    skip_days(&mut cluster, 0, 3);
    wait(&mut cluster, "all have a snapshot", |it| {
        (0..3).all(|n| newest_snapshot(it, n).is_some())
    });
    (cluster, old)
}

/// Waits until every running member's count satisfies `test`.
pub fn wait_history(cluster: &mut Cluster, what: &str, test: impl Fn(&HistoryStatus) -> bool) {
    wait(cluster, what, |cluster| {
        let history =
            |n| cluster.client(n).cluster().ok().filter(|it| it.recovery.is_none())?.history;
        cluster.running().into_iter().all(|n| history(n).is_some_and(|it| test(&it)))
    });
}

fn wait_healed(cluster: &mut Cluster, copies: u16) {
    cluster.assert_agree(TIMEOUT);
    wait_history(cluster, "all copies are intact", |it| {
        it.scrubs > 0 && it.copies_min >= copies && it.damaged + it.to_fetch + it.to_index == 0
    });
}

fn assert_serves(cluster: &mut Cluster, n: usize, payments: &[Payment]) {
    for (id, _) in payments {
        wait(cluster, "it finds an old payment", |cluster| {
            let proof = get(cluster.members[n].api, &format!("/v1/proofs/transactions/{id}"));
            assert!([200, 503].contains(&proof.status), "{}", proof.text());
            (proof.status == 200).then(|| assert_proves(cluster, &proof.text())).is_some()
        });
    }
}

fn has_first_segment(cluster: &Cluster, n: usize, log: &str) -> bool {
    cluster.members[n].dir.join(format!("{log}/{:020}.seg", 0)).exists()
}

fn flip(path: &Path, offset: usize) {
    let byte = std::fs::read(path).unwrap()[offset] ^ 4;
    std::fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&[byte], offset as u64)
        .unwrap();
}

/// Returns the offset of a byte near the middle of what has been written to a file.
fn middle(path: &Path) -> usize {
    let bytes = std::fs::read(path).unwrap();
    let half = bytes.iter().rposition(|byte| *byte != 0).unwrap() / 2;
    half + bytes[half..].iter().position(|byte| *byte != 0).unwrap()
}

/// Flips a bit in the frame of a member's Raft log that holds the block at `height`.
fn damage_block(cluster: &Cluster, n: usize, height: u64) {
    let holds = |sector: &[u8]| {
        let frame = kanjo_store::log::FrameHeader::decode(sector);
        frame.is_ok_and(|it| {
            (it.first_height..it.first_height + u64::from(it.block_count)).contains(&height)
        })
    };
    let find =
        |path: PathBuf| Some((std::fs::read(&path).unwrap().chunks(512).rposition(holds)?, path));
    let (sector, path) =
        files_in(&cluster.members[n].dir.join("log"), ".seg").into_iter().find_map(find).unwrap();
    flip(&path, sector * 512 + 200);
}

/// Stops all members, and asserts that `kanjo verify` finds no damage on any.
fn assert_no_damage(cluster: &mut Cluster) {
    cluster.stop_all();
    for member in &cluster.members {
        let report = audit::verify(&member.dir, &mut |_| {}).unwrap();
        assert!(report.ok, "{}: {:?}", member.dir.display(), report.first_error);
    }
}

#[test]
fn the_history_survives_the_replacement_of_every_disk() {
    let (mut cluster, old) = with_old_blocks(None, frequent_snapshots);
    for n in 0..3 {
        wipe(&mut cluster, n);
        cluster.start(n);
        assert_joins(&mut cluster, n);
        wait_healed(&mut cluster, 3);
    }
    assert_serves(&mut cluster, 2, &old);
    let unknown = format!("/v1/transactions/{}", cluster.transaction(0, 1, 1).body.id());
    wait(&mut cluster, "it denies an unknown id", |it| status_of(it, 2, &unknown).0 == 404);
    cluster.stop_all();
    let report = audit::verify(&cluster.members[2].dir, &mut |_| {}).unwrap();
    assert!(report.ok && report.snapshot.is_none(), "it is verified from the genesis: {report:?}");
}

/// Waits until the running members hold exactly their shares, and returns the sizes of those.
fn settled_shares(cluster: &mut Cluster) -> Vec<u64> {
    let mut shares = Vec::new();
    wait(cluster, "the shards are in place", |cluster| {
        cluster.running().into_iter().all(|n| {
            let shards =
                cluster.client(n).cluster().unwrap().shards.filter(|it| it.settled && it.below > 0);
            shares = shards.iter().flat_map(|it| &it.holders).map(|it| it.bytes).collect();
            shares.len() == cluster.running().len()
        })
    });
    shares
}

fn sharded() -> (Cluster, Vec<Payment>) {
    let (mut cluster, old) = with_old_blocks(Some(2), frequent_snapshots);
    wait(&mut cluster, "the logs and certificates are released", |cluster| {
        pay(cluster, 0, 1);
        (0..3).all(|n| !has_first_segment(cluster, n, "certificates"))
    });
    (cluster, old)
}

#[test]
fn three_members_hold_two_thirds_each_and_the_survivors_restore_the_copies() {
    let (mut cluster, old) = sharded();
    let mut shares = Vec::new();
    // A placement is rebalanced after it has settled. With only 40 old blocks, one of them is 2.5
    // %.
    wait(&mut cluster, "the shares are even", |cluster| {
        shares = settled_shares(cluster);
        shares.iter().all(|it| it * 100 <= shares.iter().sum::<u64>() / 2 * 75)
    });
    assert_serves(&mut cluster, 1, &old);
    let (_runtime, gateway) = start_gateway(&cluster);
    let client = Client::new(&gateway.url()).unwrap();
    let events = poll(&client, EventId::START, None, 20);
    let paid = events.iter().filter(|it| !it.entries.is_empty()).take(old.len());
    assert_eq!(paid.map(|it| (it.transaction_id, it.height)).collect::<Vec<_>>(), old);
    let evidence = old.iter().map(|(id, _)| format!("/v1/transactions/{id}/reversal-evidence"));
    for path in evidence.chain([format!("/v1/proofs/wallets/{}/statement", cluster.wallets[0])]) {
        assert_eq!(status_of(&cluster, 1, &path), (200, String::new()), "{path}");
    }

    wipe(&mut cluster, 0);
    pay(&mut cluster, 1, 1);
    assert!(settled_shares(&mut cluster).iter().all(|it| Some(it) > shares.iter().max()));
    cluster.stop(1);
    assert_serves(&mut cluster, 2, &old);
    cluster.start(1);
    cluster.start(0);
    assert_joins(&mut cluster, 0);
    settled_shares(&mut cluster);
    assert_serves(&mut cluster, 0, &old);

    cluster.stop(1);
    cluster.stop(2);
    let codes: Vec<_> =
        (1..15).map(|it| status_of(&cluster, 0, &format!("/v1/blocks/{it}")).0).collect();
    assert!(codes.iter().all(|it| [200, 503].contains(it)), "unreachable is not absent: {codes:?}");
    assert_no_damage(&mut cluster);
}

#[test]
fn a_member_with_a_partial_log_repairs_any_one_of_its_files() {
    let (mut cluster, old) = sharded();
    settled_shares(&mut cluster);
    let snapshot = format!("snapshots/{:020}/chunks", newest_snapshot(&cluster, 2).unwrap().0);
    for (part, ending, is_flip) in [
        ("log", ".seg", true),
        ("log", ".seg", false),
        ("log", ".arc", true),
        ("certificates", ".seg", false),
        ("certificates", ".arc", false),
        ("genesis-log", ".seg", true),
        ("history", ".blk", true),
        (&snapshot, ".seg", true),
        ("engine", "leader.slot", false),
        ("engine", "voters.slot", false),
        ("watermark", "record", true),
    ] {
        cluster.stop(2);
        let path = files_in(&cluster.members[2].dir.join(part), ending).pop().unwrap();
        eprintln!("damaging {}", path.display());
        match is_flip {
            true => flip(&path, middle(&path)),
            false => {
                std::fs::write(&path, &std::fs::read(&path).unwrap()[..middle(&path)]).unwrap()
            }
        }
        let damaged = std::fs::read(&path).ok();
        cluster.start(2);
        wait_healed(&mut cluster, 2);
        wait(&mut cluster, "the damage is gone", |_| std::fs::read(&path).ok() != damaged);
        pay(&mut cluster, 2, 1);
    }
    assert_serves(&mut cluster, 2, &old);
    assert_no_damage(&mut cluster);
}

#[test]
fn a_member_without_any_certificate_keeps_its_log() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let paid = payments(&mut cluster, 0, 3);
    cluster.assert_agree(TIMEOUT);
    cluster.stop(2);
    let dir = cluster.members[2].dir.clone();
    std::fs::write(dir.join(format!("certificates/{:020}.seg", 0)), []).unwrap();
    cluster.start(2);
    assert!(!dir.join("before-repair-1").exists());
    wait_healed(&mut cluster, 3);
    assert_serves(&mut cluster, 2, &paid);
    assert_no_damage(&mut cluster);
}

#[test]
fn a_member_with_a_damaged_vote_waits_for_both_peers() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    pay(&mut cluster, 0, 1);
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();
    let vote = cluster.members[0].dir.join("engine/leader.slot");
    flip(&vote, middle(&vote));
    cluster.start(0);
    cluster.start(1);
    wait(&mut cluster, "it names the missing voter", |cluster| {
        let recovery = cluster.client(0).cluster().unwrap().recovery.expect("it is held back");
        recovery.reason.contains("damaged") && recovery.waiting_for.starts_with("1 more")
    });
    cluster.start(2);
    pay(&mut cluster, 0, 1);
    cluster.stop_all();
}

#[test]
fn members_that_are_all_damaged_repair_each_other_and_name_what_is_lost() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let mut paid = Vec::new();
    for _ in 0..9 {
        paid.extend(payments(&mut cluster, 0, 1));
        // Each block then has a frame of its own.
        cluster.assert_agree(TIMEOUT);
    }
    let (from, expires_ms) = (cluster.wallets[0], cluster.now_ms() + 86_400_000);
    let hold = Operation::Reserve(Reserve {
        token: VSM,
        from,
        to: cluster.wallets[1],
        amount: Amount(7),
        expires_ms,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    });
    let hold = cluster.draft(0).operation(hold).sign(&key(0)).unwrap();
    let SubmitOutcome::Recorded { height: lost, .. } = submit(&mut cluster, 0, &hold) else {
        panic!()
    };
    cluster.assert_agree(TIMEOUT);
    pay(&mut cluster, 0, 2);
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();
    std::fs::remove_dir_all(cluster.members[2].dir.join("index")).unwrap();
    for n in 0..3 {
        [paid[2 * n + 1].1, lost].into_iter().for_each(|height| damage_block(&cluster, n, height));
    }
    (0..3).for_each(|n| cluster.start(n));
    wait_history(&mut cluster, "only one block is missing", |it| {
        it.damaged == 1 && it.lost.iter().map(|it| (it.first, it.last)).eq([(lost, lost)])
    });
    assert_eq!(
        status_of(&cluster, 1, &format!("/v1/blocks/{lost}")),
        (410, "block_lost".to_owned())
    );
    pay(&mut cluster, 0, 3);
    (0..3).for_each(|n| assert_serves(&mut cluster, n, &paid));
    // An index that never saw the block must not leave out the hold either.
    let holds = format!("/v1/records/pending_payments?of={from}");
    wait(&mut cluster, "it has indexed", |it| status_of(it, 2, &holds).0 != 503);
    assert_eq!(status_of(&cluster, 2, &holds), (410, "block_lost".to_owned()));
    cluster.stop_all();
}

#[test]
fn a_leader_repairs_the_old_block_that_a_follower_needs() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = |config| config.segment_bytes = 16 << 10;
    cluster.start_all();
    pay(&mut cluster, 0, 1);
    cluster.assert_agree(TIMEOUT);
    cluster.stop(2);
    let missed = payments(&mut cluster, 0, 30);
    // A restart empties the cache of entries.
    cluster.stop_all();
    (0..2).for_each(|n| cluster.start(n));
    let leader = cluster.wait_leader();
    wait_history(&mut cluster, "the first scrub is over", |it| it.scrubs > 0);
    damage_block(&cluster, leader, missed[10].1);
    cluster.start(2);
    wait_healed(&mut cluster, 3);
    assert_no_damage(&mut cluster);
}

#[test]
fn pruning_waits_for_a_backup_and_for_a_member_that_keeps_everything() {
    let (mut cluster, old) = with_old_blocks(None, |config| {
        pruning(config);
        config.backup = config.data.ends_with("node-3").then(kanjo_node::BackupStatus::default);
    });
    // Enough for several flushes, after which pruning would begin.
    for _ in 0..25 {
        pay(&mut cluster, 0, 1);
        std::thread::sleep(std::time::Duration::from_millis(200));
    }
    assert!((0..2).all(|n| has_first_segment(&cluster, n, "log")));
    wipe(&mut cluster, 2);
    cluster.configure = frequent_snapshots;
    cluster.start(2);
    // It has no backup any more, and none of the old blocks yet.
    assert_joins(&mut cluster, 2);
    wait(&mut cluster, "the others have pruned", |cluster| {
        pay(cluster, 0, 1);
        (0..2).all(|n| !has_first_segment(cluster, n, "log"))
    });
    assert_serves(&mut cluster, 0, &old);
    assert_no_damage(&mut cluster);
}

#[test]
fn a_leader_whose_log_hangs_finds_its_payment_stores_no_certificate_and_steps_down() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.start_all();
    let leader = cluster.wait_leader();
    let dir = cluster.members[leader].dir.clone();
    cluster.members[leader].is_log_hung.store(true, Ordering::Release);
    // Only the first payment is certain to be final before the leader steps down.
    let paid = payments(&mut cluster, leader, 1);
    for (id, height) in &paid {
        assert_eq!(status_of(&cluster, leader, &format!("/v1/blocks/{height}")).0, 200);
        let (status, code) = status_of(&cluster, leader, &format!("/v1/transactions/{id}"));
        assert!(status == 200 || code == "index_behind", "{code}");
    }
    wait(&mut cluster, "it steps down", |cluster| !cluster.leads(leader));
    assert_ne!(cluster.wait_leader(), leader, "another member takes payments");
    // There is no file if the log hung before the first certificate was stored.
    for file in files_in(&dir.join("certificates"), ".seg") {
        let certificates = std::fs::read(file).unwrap();
        let mut frames = certificates.chunks(512).flat_map(kanjo_store::log::FrameHeader::decode);
        assert!(frames.all(|it| it.first_height + u64::from(it.block_count) <= paid[0].1));
    }
    cluster.members[leader].is_log_hung.store(false, Ordering::Release);
    assert_serves(&mut cluster, leader, &paid);
    assert_no_damage(&mut cluster);
}
