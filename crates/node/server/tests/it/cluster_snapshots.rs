//! Tests of snapshot transfer and pruning on in-process clusters. The members' clocks jump ahead,
//! so that old blocks leave the idempotency window.

use crate::cluster_history::wait_history;
use crate::common::cluster::Cluster;
use crate::common::{GENESIS_BALANCE, JPY, VSM, as_replayed, files_in, get, key, transfer};
use crate::retirement::{MANY, assert_retired};
use kanjo_api::SubmitOutcome;
use kanjo_client::Page;
use kanjo_node::{Config, RetentionPolicy, audit};
use kanjo_proof::ProofFile;
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_types::genesis::GenesisToken;
use kanjo_types::quorum::Quorum;
use kanjo_types::transaction::Reserve;
use kanjo_types::{Amount, Genesis, Operation, PendingId, ResultCode, SignedTransaction};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const DAY_MS: u64 = 86_400_000;
pub const TIMEOUT: Duration = Duration::from_secs(120);

pub fn frequent_snapshots(config: &mut Config) {
    // With less, every snapshot would go through temporary stores, which is slow.
    config.cache_bytes = 4 << 20;
    config.segment_bytes = 16 << 10;
    config.snapshots.interval_transactions = NonZeroU64::new(80).unwrap();
}

pub fn pruning(config: &mut Config) {
    frequent_snapshots(config);
    config.archiving = Some(RetentionPolicy { older_than_ms: 0, to: None });
}

fn archiving(config: &mut Config) {
    frequent_snapshots(config);
    let to = Some(config.data.join("archive"));
    config.archiving = Some(RetentionPolicy { older_than_ms: 0, to });
}

/// Runs `step` until it returns `true`, and restarts the members that ask for it.
pub fn wait(cluster: &mut Cluster, what: &str, mut step: impl FnMut(&mut Cluster) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !step(cluster) {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        cluster.supervise();
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Submits a transaction until it is recorded, which must be with success.
pub fn submit(cluster: &mut Cluster, at: usize, signed: &SignedTransaction) -> SubmitOutcome {
    let mut outcome = None;
    wait(cluster, "a transaction is recorded", |cluster| {
        outcome = cluster.client(at).submit(signed).ok();
        matches!(outcome, Some(SubmitOutcome::Recorded { .. }))
    });
    assert!(matches!(outcome, Some(SubmitOutcome::Recorded { result: ResultCode::Ok, .. })));
    outcome.unwrap()
}

pub fn pay(cluster: &mut Cluster, at: usize, count: usize) {
    for round in 0..count {
        let signed = cluster.transaction(round % 4, (round + 1) % 4, 5);
        submit(cluster, at, &signed);
    }
}

pub fn skip_days(cluster: &mut Cluster, at: usize, days: u64) {
    cluster.advance_clock(days * DAY_MS);
    pay(cluster, at, 1);
}

/// Returns the height and the directory of a member's newest snapshot.
pub fn newest_snapshot(cluster: &Cluster, n: usize) -> Option<(u64, PathBuf)> {
    let entries = std::fs::read_dir(cluster.members[n].dir.join("snapshots")).ok()?.flatten();
    entries.filter_map(|it| Some((it.file_name().to_str()?.parse().ok()?, it.path()))).max()
}

pub fn status_of(cluster: &Cluster, n: usize, path: &str) -> (u16, String) {
    let response = get(cluster.members[n].api, path);
    (response.status, if response.status == 200 { String::new() } else { response.code() })
}

fn lacks_block(cluster: &Cluster, n: usize, height: u64) -> bool {
    status_of(cluster, n, &format!("/v1/blocks/{height}")) == (410, "dropped".to_owned())
}

/// Stops a member and deletes everything but its keys and its sentinel's state.
pub fn wipe(cluster: &mut Cluster, n: usize) {
    cluster.stop(n);
    for entry in std::fs::read_dir(&cluster.members[n].dir).unwrap().flatten() {
        if entry.path().is_dir() && entry.file_name() != "sentinel" {
            std::fs::remove_dir_all(entry.path()).unwrap();
        }
    }
}

/// Waits until member `n` has caught up and is intact, and asserts that it executed no history.
pub fn assert_joins(cluster: &mut Cluster, n: usize) {
    cluster.assert_agree(TIMEOUT);
    wait(cluster, "it has recovered, and has the old blocks", |cluster| {
        let status = cluster.client(n).cluster().unwrap();
        status.not_ready.is_none()
            && status.history.is_some_and(|it| it.to_fetch + it.to_index == 0)
    });
    let first = cluster.members[n].dir.join(format!("log/{:020}", 0));
    assert!(["seg", "arc"].iter().all(|extension| !first.with_extension(extension).exists()));
}

pub fn assert_proves(cluster: &Cluster, proof: &str) {
    ProofFile::from_json(proof).unwrap().check(&cluster.genesis).expect("the proof holds");
}

/// Gives wallet 5 so many balances that its tree, and that of the tokens, take several chunks.
fn add_tokens(genesis: &mut Genesis) {
    for number in 0..600 {
        let symbol = format!("T{number}");
        genesis.wallets[5].balances.insert(symbol.clone(), Amount(1));
        genesis.tokens.push(GenesisToken { symbol, ..genesis.tokens[0].clone() });
    }
}

/// Checks what member `n`, which joined after `old` paid wallet 4 and was pruned, says about it.
fn assert_answers_truthfully(cluster: &Cluster, n: usize, old: &SignedTransaction) {
    let (client, wallet) = (cluster.client(n), cluster.wallets[4]);
    assert_proves(cluster, &client.proof_of_state(wallet, VSM, None).unwrap());
    assert_proves(cluster, &client.proof_of_state(wallet, JPY, None).unwrap());
    assert_proves(cluster, &client.proof_of_extension(0, cluster.tip(n).0).unwrap());
    assert_eq!(client.user(cluster.users[4]).unwrap().wallets, [wallet]);
    let holds = get(cluster.members[n].api, &format!("/v1/records/pending_payments?of={wallet}"));
    assert_eq!(holds.json()["records"].as_array().map(Vec::len), Some(1), "{}", holds.text());
    let retired =
        holds.json()["next_cursor"].as_str().expect("retired holds may follow").to_owned();
    let newest = (1..=cluster.tip(n).0).rev().map(|height| client.block(height).unwrap());
    let held = newest.flat_map(|block| block.transactions).next().unwrap();
    assert_eq!(client.outcomes(&[held, held]).unwrap().len(), 1);

    let blocks = client.blocks(Page { before: None, limit: Some(500) }).unwrap();
    let earlier = format!("/v1/blocks?before={}", blocks.next_before.expect("earlier blocks"));
    let history = client.history(wallet, VSM, Page::default()).unwrap();
    let ids: Vec<_> = history.versions.iter().map(|version| version.transaction_id).collect();
    assert_eq!(ids, [old.body.id()]);
    let cursor = history.next_cursor.expect("there are earlier versions");
    for path in [
        format!("/v1/wallets/{wallet}/history?token=1&cursor={cursor}"),
        format!("/v1/records/pending_payments?of={wallet}&cursor={retired}"),
        kanjo_api::outcomes_path(&[held, old.body.id()]),
        format!("/v1/orders/{}", kanjo_types::OrderId::derive(old.body.id(), 0, 0)),
        format!("/v1/transactions/{}", old.body.id()),
        format!("/v1/proofs/transactions/{}", old.body.id()),
        "/v1/journal?reference=rent".to_owned(),
        earlier,
    ] {
        assert_eq!(status_of(cluster, n, &path), (410, "dropped".to_owned()), "{path}");
    }
}

#[test]
fn wiped_members_join_from_a_snapshot_and_one_of_them_leads() {
    let mut cluster = Cluster::with(2, 1, 6, add_tokens);
    cluster.configure = pruning;
    cluster.start_all();
    let leader = cluster.wait_leader();
    let (joiner, witness) = (1 - leader, 2);
    cluster.set_floor(leader, Some(Quorum { signers: 2, executors: 1 }));
    let hold = Operation::Reserve(Reserve {
        token: VSM,
        from: cluster.wallets[5],
        to: cluster.wallets[4],
        amount: Amount(70),
        expires_ms: cluster.now_ms() + 5 * DAY_MS,
        agent: None,
        linked: false,
        reference: "rent".to_owned(),
        tolerance: Amount::ZERO,
    });
    let hold = cluster.draft(5).operation(hold).sign(&key(5)).unwrap();
    submit(&mut cluster, leader, &hold);
    let old = cluster.transaction(0, 4, 9);
    submit(&mut cluster, leader, &old);
    pay(&mut cluster, leader, 60);
    skip_days(&mut cluster, leader, 3);
    let payment = transfer(cluster.wallets[1], cluster.wallets[2], 3);
    let keyed = cluster.draft(1).operation(payment.clone()).idempotency_key("order-1");
    let first_keyed = submit(&mut cluster, leader, &keyed.sign(&key(1)).unwrap());
    let recent = cluster.draft(1).operation(payment.clone()).valid_for(Duration::from_secs(3_600));
    let recent = recent.sign(&key(1)).unwrap();
    let first_recent = submit(&mut cluster, leader, &recent);
    wait(&mut cluster, "all have a snapshot", |it| {
        (0..3).all(|n| newest_snapshot(it, n).is_some())
    });
    wait(&mut cluster, "the old payment is pruned", |cluster| {
        pay(cluster, leader, 1);
        status_of(cluster, leader, &format!("/v1/transactions/{}", old.body.id())).0 == 410
    });
    // The witness has pruned past its last flush.
    cluster.stop(witness);
    cluster.start(witness);
    cluster.assert_agree(TIMEOUT);

    for n in [joiner, witness] {
        wipe(&mut cluster, n);
        cluster.start(n);
        assert_joins(&mut cluster, n);
        cluster.wait_voters(3);
    }
    assert_answers_truthfully(&cluster, joiner, &old);
    // It rewrites a row from the snapshot, and must point at the same previous version.
    let signed = cluster.transaction(4, 0, 1);
    submit(&mut cluster, leader, &signed);
    cluster.assert_agree(TIMEOUT);

    cluster.stop(leader);
    assert_eq!(cluster.wait_leader(), joiner);
    let repeat = cluster.draft(1).operation(payment).idempotency_key("order-1");
    let repeat = repeat.sign(&key(1)).unwrap();
    assert_eq!(submit(&mut cluster, joiner, &repeat), as_replayed(&first_keyed));
    assert_eq!(submit(&mut cluster, joiner, &recent), as_replayed(&first_recent));
    let resent = format!("{:?}", cluster.client(joiner).submit(&old));
    assert!(!resent.contains("Expired"), "it was paid, so it did not expire: {resent}");
    assert_eq!(cluster.balances(joiner)[5], GENESIS_BALANCE - 70);
    cluster.start(leader);
    cluster.assert_agree(TIMEOUT);
    skip_days(&mut cluster, joiner, 3);
    assert_eq!(cluster.balances(joiner)[5], GENESIS_BALANCE, "the hold's timer fired");
    cluster.wait_voters(3);
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();
    for (n, member) in cluster.members.iter().enumerate().take(3) {
        let report = audit::verify(&member.dir, &mut |_| {}).unwrap();
        assert!(report.ok, "member {n}: {:?}", report.first_error);
        assert!(report.snapshot.is_some());
    }
}

/// Has user 0 place holds of 7 for wallet 1, and returns their ids.
pub fn place_holds(cluster: &mut Cluster, at: usize, count: usize) -> Vec<PendingId> {
    let hold = Operation::Reserve(Reserve {
        token: VSM,
        from: cluster.wallets[0],
        to: cluster.wallets[1],
        amount: Amount(7),
        expires_ms: cluster.now_ms() + 30 * DAY_MS,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    });
    let signed = cluster.draft(0).operations(vec![hold; count]).sign(&key(0)).unwrap();
    submit(cluster, at, &signed);
    let id = signed.body.id();
    (0..).take(count).map(|operation| PendingId::derive(id, operation, 0)).collect()
}

pub fn post_holds(cluster: &mut Cluster, at: usize, holds: &[PendingId]) {
    let posts =
        holds.iter().map(|hold| Operation::Post { pending: *hold, amount: None, keep_rest: false });
    let signed = cluster.draft(1).operations(posts).sign(&key(1)).unwrap();
    submit(cluster, at, &signed);
}

#[test]
fn a_member_joins_from_a_snapshot_with_reused_slots_and_retires_the_same_rows() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = frequent_snapshots;
    cluster.start_all();
    let leader = cluster.wait_leader();
    let joiner = (leader + 1) % 3;
    let first = place_holds(&mut cluster, leader, 1);
    post_holds(&mut cluster, leader, &first);
    skip_days(&mut cluster, leader, 3);
    let second = place_holds(&mut cluster, leader, MANY);
    post_holds(&mut cluster, leader, &second);
    let finished = cluster.tip(leader).0;
    pay(&mut cluster, leader, 60);
    skip_days(&mut cluster, leader, 3);
    wait(&mut cluster, "all have a snapshot", |it| {
        (0..3).all(|n| newest_snapshot(it, n).is_some_and(|(height, _)| height > finished))
    });
    wipe(&mut cluster, joiner);
    cluster.start(joiner);
    assert_joins(&mut cluster, joiner);
    cluster.wait_voters(3);

    // The joiner knows only from the snapshot when the rows that these replace were finished.
    place_holds(&mut cluster, leader, 64);
    cluster.assert_agree(TIMEOUT);
    let rows = cluster.client(joiner).status().unwrap().rows.auxiliary["pending_payments"];
    assert_eq!(rows, MANY as u64);
    assert_retired(&cluster.genesis, &cluster.client(leader), first[0]);
    assert_retired(&cluster.genesis, &cluster.client(joiner), first[0]);
    cluster.stop_all();
    for member in &cluster.members {
        let report = audit::verify(&member.dir, &mut |_| {}).unwrap();
        assert!(report.ok, "{:?}", report.first_error);
    }
}

/// Returns a cluster whose member 2 is stopped, and behind the first block of the other two.
fn pruned_past_member_2() -> Cluster {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = pruning;
    // The leader then needs several requests for what a snapshot covers, and skips them.
    cluster.options.raft.entries_per_append = 2;
    cluster.start_all();
    // A member that has never answered is taken to keep everything, and nobody prunes past it.
    wait_history(&mut cluster, "all know each other", |it| it.copies_min == 3);
    let leader = cluster.wait_leader();
    pay(&mut cluster, leader, 2);
    cluster.assert_agree(TIMEOUT);
    let behind = cluster.tip(2).0;
    cluster.stop(2);
    let leader = cluster.wait_leader();
    pay(&mut cluster, leader, 60);
    skip_days(&mut cluster, leader, 3);
    wait(&mut cluster, "both have pruned", |cluster| {
        pay(cluster, leader, 1);
        (0..2).all(|n| lacks_block(cluster, n, behind + 5))
    });
    cluster
}

/// Asserts that member 2 takes the only copies from the logs that a snapshot has replaced.
fn assert_keeps_its_first_blocks(cluster: &mut Cluster) {
    let (height, _) = newest_snapshot(cluster, 2).unwrap();
    let replaced = cluster.members[2].dir.join(format!("before-snapshot-{height}"));
    wait(cluster, "it has deleted the replaced logs", |_| !replaced.exists());
    assert_eq!(status_of(cluster, 2, "/v1/blocks/1").0, 200);
}

#[test]
fn a_pruned_leader_brings_up_a_follower_that_is_behind_its_first_block() {
    let mut cluster = pruned_past_member_2();
    cluster.configure = frequent_snapshots;
    cluster.start(2);
    assert_joins(&mut cluster, 2);
    assert_keeps_its_first_blocks(&mut cluster);
    pay(&mut cluster, 2, 3);
    // The index of a joiner has a gap at once. The others prune theirs in the background.
    let unknown = format!("/v1/transactions/{}", cluster.transaction(0, 1, 1).body.id());
    assert_eq!(status_of(&cluster, 2, &unknown).0, 410);
    cluster.assert_agree(TIMEOUT);
    let balances = cluster.balances(0);
    cluster.stop_all();
    // The snapshot stands in for whatever can be rebuilt from a complete log.
    for derived in ["state", "index"] {
        std::fs::remove_dir_all(cluster.members[0].dir.join(derived)).unwrap();
    }
    cluster.start_all();
    assert_eq!(cluster.balances(0), balances);
    let leader = cluster.wait_leader();
    pay(&mut cluster, leader, 3);
    cluster.wait_voters(3);
    cluster.assert_agree(TIMEOUT);
    assert_eq!(cluster.client(0).user(cluster.users[1]).unwrap().wallets, [cluster.wallets[1]]);
    cluster.stop_all();
    cluster.assert_audits_clean();
}

#[test]
fn members_keep_the_blocks_of_open_books_past_their_retention_time() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = pruning;
    cluster.start_all();
    wait_history(&mut cluster, "all know each other", |it| it.copies_min == 3);
    let leader = cluster.wait_leader();
    pay(&mut cluster, leader, 60);
    let time_zone = "UTC0".to_owned();
    let open = Operation::OpenBooks { token: JPY, time_zone, default_category: "all".to_owned() };
    let signed = cluster.draft(0).operations(vec![open]).sign(&key(0)).unwrap();
    submit(&mut cluster, leader, &signed);
    // Members look for new books once per retention time, which is longer in practice.
    cluster.stop_all();
    cluster.start_all();
    let leader = cluster.wait_leader();
    let opened = cluster.tip(leader).0;
    pay(&mut cluster, leader, 120);
    skip_days(&mut cluster, leader, 3);
    wait(&mut cluster, "a snapshot covers blocks of the books, and all have pruned", |cluster| {
        pay(cluster, leader, 1);
        let covers = |n| newest_snapshot(cluster, n).is_some_and(|it| it.0 > opened + 80);
        (0..3).all(|n| covers(n) && lacks_block(cluster, n, 5))
    });
    for n in 0..3 {
        assert_eq!(status_of(&cluster, n, &format!("/v1/blocks/{opened}")).0, 200);
    }
    cluster.stop_all();
}

/// Rewrites a stopped member's log with valid checksums, as a hostile operator could.
fn forge(cluster: &Cluster, dir: &Path, mut change: impl FnMut(u64, &mut Vec<u8>)) {
    let open = |first_height| {
        let options = LogOptions { segment_bytes: 1 << 20, first_height };
        BlockLog::open(Arc::new(RealDisk), dir, cluster.genesis.chain_id().0.0, options).unwrap().0
    };
    let reader = open(0).reader();
    let blocks = reader.iter_from(reader.first_local_height());
    let mut blocks: Vec<_> = blocks.map(Result::unwrap).collect();
    blocks.iter_mut().for_each(|block| change(block.height, &mut block.bytes));
    std::fs::remove_dir_all(dir).unwrap();
    let forged: Vec<_> = blocks.iter().map(kanjo_store::Block::as_ref).collect();
    open(blocks[0].height).append(&forged).unwrap();
}

/// Changes the first byte of the chain id in a manifest's header.
fn toggle_chain(snapshot: &Path) {
    let mut manifest = std::fs::read(snapshot.join("manifest")).unwrap();
    manifest[2] ^= 1;
    std::fs::write(snapshot.join("manifest"), manifest).unwrap();
}

/// Starts all members, and stops them once member 2 has refused each peer for the given reason.
fn assert_refused(cluster: &mut Cluster, reasons: [&str; 2]) {
    (0..3).for_each(|n| cluster.start(n));
    wait(cluster, &format!("it reports {reasons:?}"), |cluster| {
        let status = cluster.client(2).cluster().unwrap();
        let reports = |(peer, reason): (u16, &str)| {
            status.suspicions.iter().any(|it| it.member == peer && it.reason.contains(reason))
        };
        (0..).zip(reasons).all(reports) && status.recovery.is_some()
    });
    cluster.stop_all();
    assert!(newest_snapshot(cluster, 2).is_none());
}

#[test]
fn forged_chunks_and_blocks_and_a_foreign_snapshot_are_refused_and_the_transfer_resumes() {
    let mut cluster = pruned_past_member_2();
    cluster.stop_all();
    let [(height, first), (_, second)] = [0, 1].map(|n| newest_snapshot(&cluster, n).unwrap());
    // Member 0 raises a balance in one chunk, and member 1 serves another ledger's header.
    let (balance, mut forged) = (GENESIS_BALANCE.to_le_bytes(), None);
    forge(&cluster, &first.join("chunks"), |number, chunk| {
        let found = chunk.windows(16).position(|bytes| bytes == balance);
        if let Some(at) = found.filter(|_| forged.is_none()) {
            chunk[at] += 1;
            forged = Some(number);
        }
    });
    let forged = forged.expect("a chunk holds a balance");
    assert!(forged > 0);
    toggle_chain(&second);
    let wrong_rows = format!("chunk {forged} is wrong: its rows do not match the certified state");
    assert_refused(&mut cluster, [&wrong_rows, "not certified by this ledger's voters"]);
    let report = audit::verify(&cluster.members[0].dir, &mut |_| {}).unwrap();
    assert!(report.first_error.is_some_and(|it| it.problem.contains(&wrong_rows)));

    // Member 1 can no longer serve the chunks that member 0 got right, so only a transfer that
    // resumes reaches the block that it has changed.
    toggle_chain(&second);
    forge(&cluster, &second.join("chunks"), |number, chunk| {
        chunk.truncate(if (1..forged).contains(&number) { 1 } else { usize::MAX });
    });
    toggle_chain(&first);
    let mut changed = None;
    forge(&cluster, &cluster.members[1].dir.join("log"), |at, entry| {
        if let Some(signature) = entry.len().checked_sub(100).filter(|_| at == height + 1) {
            entry[signature] ^= 1;
            changed = Some(at);
        }
    });
    let wrong_block = format!("block {} is wrong", changed.expect("the block has a payment"));
    assert_refused(&mut cluster, ["not certified", &wrong_block]);

    // Member 0 still has the forged chunk, but only its blocks are needed now.
    toggle_chain(&first);
    (0..3).for_each(|n| cluster.start(n));
    assert_joins(&mut cluster, 2);
    assert_eq!(cluster.balances(2), cluster.balances(0));
    cluster.stop_all();
    assert!(audit::verify(&cluster.members[2].dir, &mut |_| {}).unwrap().ok);
}

/// Runs member 2 until it has fetched a snapshot, and stops it before it installs that. Returns the
/// peers that it suspects.
fn fetch_without_installing(cluster: &mut Cluster) -> Vec<u16> {
    cluster.start(2);
    let (node, deadline) = (cluster.members[2].node.take().unwrap(), Instant::now() + TIMEOUT);
    while node.stop_reason().is_none() {
        assert!(Instant::now() < deadline, "timed out waiting for the transfer");
        std::thread::sleep(Duration::from_millis(20));
    }
    let suspicions = cluster.client(2).cluster().unwrap().suspicions;
    node.stop().unwrap();
    assert!(cluster.members[2].dir.join("snapshot-incoming/complete").exists());
    suspicions.iter().map(|it| it.member).collect()
}

#[test]
fn a_transfer_survives_wrong_staged_blocks_and_a_crash_at_every_step_of_its_installation() {
    let mut cluster = pruned_past_member_2();
    cluster.configure = frequent_snapshots;
    let staging = cluster.members[2].dir.join("snapshot-incoming");
    fetch_without_installing(&mut cluster);
    // No honest block follows these, as if a hostile peer had sent them and then hung up.
    std::fs::remove_file(staging.join("complete")).unwrap();
    forge(&cluster, &staging.join("certificates"), |_, signed| signed[2] ^= 1);
    let leader = cluster.wait_leader();
    cluster.assert_agree(TIMEOUT);
    assert_eq!(
        fetch_without_installing(&mut cluster),
        [0u16; 0],
        "the honest peers are not blamed"
    );

    // Each start gets one rename further than the one before.
    let mut crashes = 0;
    while staging.exists() {
        if cluster.try_start(2, 1).is_ok() {
            assert!(!staging.exists(), "only the start that completes the installation succeeds");
            // Its disk has no renames left, so it may have failed.
            let _ = cluster.members[2].node.take().unwrap().stop();
        }
        assert!(crashes < 20);
        crashes += 1;
    }
    assert!(crashes >= 6, "it crashed {crashes} times");
    cluster.start(2);
    assert_joins(&mut cluster, 2);
    assert_keeps_its_first_blocks(&mut cluster);
    pay(&mut cluster, leader, 1);
    cluster.assert_agree(TIMEOUT);
    assert_eq!(cluster.balances(2), cluster.balances(leader));
    cluster.stop_all();
    assert!(audit::verify(&cluster.members[2].dir, &mut |_| {}).unwrap().ok);
}

#[test]
fn a_large_state_gets_its_next_snapshot_after_four_weeks() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = frequent_snapshots;
    cluster.start_all();
    let leader = cluster.wait_leader();
    place_holds(&mut cluster, leader, 2_000);
    pay(&mut cluster, leader, 80);
    skip_days(&mut cluster, leader, 3);
    // These are far fewer transactions than the state has rows.
    pay(&mut cluster, leader, 80);
    skip_days(&mut cluster, leader, 24);
    let end_of_week_4 = cluster.tip(leader).0;
    skip_days(&mut cluster, leader, 2);
    skip_days(&mut cluster, leader, 3);
    wait(&mut cluster, "all have a snapshot from the fifth week", |it| {
        (0..3).all(|n| newest_snapshot(it, n).is_some_and(|(height, _)| height > end_of_week_4))
    });
}

#[test]
fn a_snapshot_holds_the_record_of_a_large_batch_once() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = frequent_snapshots;
    cluster.start_all();
    let leader = cluster.wait_leader();
    let holds = place_holds(&mut cluster, leader, 2_000);
    let placed = cluster.tip(leader).0;
    pay(&mut cluster, leader, 80);
    skip_days(&mut cluster, leader, 3);
    wait(&mut cluster, "all have a snapshot", |it| {
        (0..3).all(|n| newest_snapshot(it, n).is_some_and(|(height, _)| height > placed))
    });
    let joiner = (leader + 1) % 3;
    wipe(&mut cluster, joiner);
    cluster.start(joiner);
    assert_joins(&mut cluster, joiner);
    post_holds(&mut cluster, leader, &holds[..10]);
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();

    let bytes = |dir: &Path| {
        let options = LogOptions { segment_bytes: 1 << 20, first_height: 0 };
        let chain = cluster.genesis.chain_id().0.0;
        let log = BlockLog::open(Arc::new(RealDisk), dir, chain, options).unwrap().0;
        log.reader().iter_from(0).map(|it| it.unwrap().bytes.len()).sum::<usize>()
    };
    let snapshot = bytes(&newest_snapshot(&cluster, leader).unwrap().1.join("chunks"));
    let log = bytes(&cluster.members[leader].dir.join("log"));
    assert!(snapshot < 3 * log, "a snapshot of {snapshot} bytes for a log of {log}");
    assert!(audit::verify(&cluster.members[joiner].dir, &mut |_| {}).unwrap().ok);
}

/// Starts a proxy to `target` that passes 5 Mbit/s in each direction of each connection.
fn narrow_proxy(target: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let copy = |mut from: TcpStream, mut to: TcpStream| {
        std::thread::spawn(move || {
            let mut buffer = [0; 8 << 10];
            while let Ok(count @ 1..) = from.read(&mut buffer)
                && to.write_all(&buffer[..count]).is_ok()
            {
                std::thread::sleep(Duration::from_micros(8 * count as u64 / 5));
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(&target) else { continue };
            copy(near.try_clone().unwrap(), far.try_clone().unwrap());
            copy(far, near);
        }
    });
    address
}

#[test]
fn large_transactions_become_final_and_a_follower_catches_up_on_narrow_links() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.options.eject_after = Duration::from_secs(3_600);
    for peer in cluster.genesis.voters.iter().map(|voter| voter.certificate()) {
        cluster.options.peer_via.insert(peer.name, narrow_proxy(peer.address));
    }
    cluster.start_all();
    let absent = (cluster.wait_leader() + 1) % 3;
    cluster.stop(absent);
    let leader = cluster.wait_leader();
    for _ in 0..2 {
        place_holds(&mut cluster, leader, 5_000);
    }
    cluster.start(absent);
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();
}

/// Starts a proxy to `target` that passes small responses, and trickles from the first large one
/// on. Returns its address, and whether it has begun to trickle.
fn slow_proxy(target: String) -> (String, Arc<AtomicBool>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, is_slow) = (listener.local_addr().unwrap(), Arc::<AtomicBool>::default());
    let copy = |mut from: TcpStream, mut to: TcpStream, is_slow: Option<Arc<AtomicBool>>| {
        std::thread::spawn(move || {
            let (mut buffer, mut trickles) = (vec![0; 64 << 10], false);
            while let Ok(count @ 1..) =
                from.read(&mut buffer[..if trickles { 64 } else { 64 << 10 }])
            {
                if let Some(is_slow) = is_slow.as_ref().filter(|_| trickles || count > 8 << 10) {
                    is_slow.store(true, Ordering::Release);
                    trickles = true;
                    std::thread::sleep(Duration::from_millis(100));
                }
                if to.write_all(&buffer[..count]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    };
    let shared = is_slow.clone();
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(&target) else { continue };
            copy(near.try_clone().unwrap(), far.try_clone().unwrap(), None);
            copy(far, near, Some(shared.clone()));
        }
    });
    (address.to_string(), is_slow)
}

#[test]
fn a_joiner_leaves_a_peer_that_trickles_for_another() {
    let mut cluster = Cluster::with(3, 0, 6, add_tokens);
    cluster.configure = frequent_snapshots;
    cluster.start_all();
    let mut leader = cluster.wait_leader();
    if leader == 0 {
        // As a follower, member 0 is asked first, whether or not the joiner knows the leader yet.
        cluster.stop(0);
        leader = cluster.wait_leader();
        cluster.start(0);
    }
    pay(&mut cluster, leader, 60);
    skip_days(&mut cluster, leader, 3);
    wait(&mut cluster, "all have a snapshot", |it| {
        (0..3).all(|n| newest_snapshot(it, n).is_some())
    });
    let (joiner, peer) = (3 - leader, cluster.genesis.voters[0].certificate());
    let (address, is_slow) = slow_proxy(peer.address);
    cluster.options.peer_via.insert(peer.name, address);
    wipe(&mut cluster, joiner);
    cluster.start(joiner);
    assert_joins(&mut cluster, joiner);
    assert!(is_slow.load(Ordering::Acquire), "it asked the slow peer");
    cluster.stop_all();
}

#[test]
fn shards_restart_and_survive_a_loss_while_the_archive_is_unavailable() {
    let mut cluster = Cluster::with(3, 0, 6, |genesis| genesis.cluster.copies = Some(2));
    cluster.configure = archiving;
    cluster.start_all();
    let old = cluster.transaction(4, 5, 1);
    submit(&mut cluster, 0, &old);
    pay(&mut cluster, 0, 45);
    skip_days(&mut cluster, 0, 3);
    let dirs: Vec<PathBuf> = cluster.members.iter().map(|it| it.dir.clone()).collect();
    wait(&mut cluster, "the first segment is archived", |cluster| {
        pay(cluster, 0, 1);
        dirs.iter().all(|dir| !dir.join(format!("log/{:020}.seg", 0)).exists())
    });
    assert_eq!(status_of(&cluster, 0, "/v1/proofs/blocks/1").0, 200);
    for dir in &dirs {
        let count = |part, ending| files_in(&dir.join(part), ending).len();
        assert!(
            count("archive", ".blk") > 0
                && count("archive", ".seg") + count("history", ".blk") == 0
        );
    }
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();

    dirs.iter().for_each(|dir| std::fs::rename(dir.join("archive"), dir.join("gone")).unwrap());
    cluster.configure = frequent_snapshots;
    cluster.start_all();
    pay(&mut cluster, 0, 1);
    cluster.stop(2);
    pay(&mut cluster, 0, 4);
    assert_eq!(cluster.balances(0).iter().sum::<u128>(), 6 * GENESIS_BALANCE);
    let path = format!("/v1/proofs/wallets/{}", cluster.wallets[5]);
    assert_proves(&cluster, &get(cluster.members[0].api, &path).text());
    cluster.stop_all();
}

#[test]
fn a_leader_goes_on_while_a_follower_needs_blocks_from_an_unavailable_archive() {
    let mut cluster = Cluster::new(3, 0, 6);
    cluster.configure = archiving;
    cluster.start_all();
    pay(&mut cluster, 0, 1);
    cluster.assert_agree(TIMEOUT);
    cluster.stop(2);
    let archives = [0, 1].map(|n| cluster.members[n].dir.join("archive"));
    wait(&mut cluster, "many segments are archived", |cluster| {
        pay(cluster, 0, 5);
        archives.iter().all(|it| it.exists() && files_in(it, ".seg").len() > 30)
    });
    // A restart empties the caches of entries and of open segments.
    cluster.stop_all();
    cluster.configure = frequent_snapshots;
    cluster.start(0);
    cluster.start(1);
    pay(&mut cluster, 0, 1);
    let missed = cluster.tip(0).0;

    archives.iter().for_each(|it| std::fs::rename(it, it.with_extension("gone")).unwrap());
    cluster.start(2);
    wait(&mut cluster, "it follows", |it| it.client(2).cluster().unwrap().leader.is_some());
    pay(&mut cluster, 0, 100);
    assert!(cluster.tip(2).0 < missed, "the test must make the leader read the archive");
    archives.iter().for_each(|it| std::fs::rename(it.with_extension("gone"), it).unwrap());
    cluster.assert_agree(TIMEOUT);
    cluster.stop_all();
}
