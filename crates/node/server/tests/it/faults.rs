//! Disk fault injection. Every fault must end in recovery or in a clear error, never in a wrong
//! balance or the loss of anything acknowledged. The disks are in memory and fail deterministically
//! for a seed.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::{
    Model, TestLedger, VOTE_SECRET, client, genesis, get, load, load_at, load_until, look_up,
    succeeded, wait_until, with_timeout,
};
use kanjo_cache::{Kind, StateStore as _};
use kanjo_client::ClientError;
use kanjo_node::{RunningNode, StartError, audit};
use kanjo_store::disk::Disk;
use kanjo_store::faults::{Fault, FaultyDisk, SeededRng};
use kanjo_store::state::DiskStore;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const ACCOUNTS: u64 = 6;
const SECTOR: u64 = 512;

fn code(error: &ClientError) -> &str {
    error.code().unwrap_or("no code")
}

/// Starts on `disk`, checks the model, stops and audits.
fn check_after(ledger: &TestLedger, disk: &FaultyDisk, model: &mut Model) {
    let node = ledger.start_on(disk);
    model.check(ledger, &client(&node));
    let more = load(ledger, &node, 2, 5);
    assert!(more.unknown.is_empty(), "the node accepts payments again");
    model.merge(more);
    model.check(ledger, &client(&node));
    with_timeout("stop", move || node.stop()).expect("a clean stop");
    ledger.assert_audit_clean(Arc::new(disk.clone()));
}

/// Asserts that a failed node reports its failure everywhere and accepts nothing more.
fn assert_stopped(ledger: &TestLedger, node: &RunningNode, why: &str) {
    let reason = node.wait_stopped().to_string();
    assert!(reason.contains(why), "{reason}");
    let ready = get(node.address(), "/health/ready");
    assert_eq!(ready.status, 503);
    assert!(ready.text().contains("stopped") && ready.text().contains(why), "{}", ready.text());
    assert_eq!(get(node.address(), "/health/live").status, 200);
    let client = client(node);
    assert_eq!(client.status().expect("a status").state, "stopped");
    let refused = client.submit(&ledger.pay(0, 1, 1)).expect_err("nothing is accepted");
    assert_eq!(code(&refused), "stopping");
}

/// Applies load until the fault hits. Everything acknowledged precedes it; the remaining outcomes
/// are unknown.
fn load_until_failure(
    ledger: &TestLedger,
    disk: &FaultyDisk,
    seed: u64,
    fault: Fault,
    why: &str,
) -> (Model, u64) {
    let node = ledger.start_on(disk);
    let mut model = load(ledger, &node, 3, 8);
    assert!(model.unknown.is_empty());
    disk.inject_on(fault, ".seg", seed % 5);
    let failed = load(ledger, &node, 4, 60);
    assert!(!failed.unknown.is_empty(), "some requests were in flight");
    model.merge(failed);
    assert_stopped(ledger, &node, why);
    let unknown = model.unknown.len() as u64;
    // Final data stays readable after the failure.
    let (payment, outcome) = model.acknowledged.first().cloned().expect("an early payment");
    assert_eq!(look_up(&client(&node), payment.body.id()), Some(outcome));
    with_timeout("stop after a failure", move || node.stop()).expect_err("it had failed");
    (model, unknown)
}

#[test]
fn a_failed_sync_stops_the_node_and_loses_nothing_acknowledged() {
    for seed in 0..6 {
        let ledger = TestLedger::new(ACCOUNTS);
        let disk = FaultyDisk::new(seed);
        let (mut model, _) = load_until_failure(&ledger, &disk, seed, Fault::FailSync, "sync");
        // Recovery must work after both a power failure and a process kill.
        let after = if seed % 2 == 0 { disk.crash(seed) } else { disk.kill_process() };
        check_after(&ledger, &after, &mut model);
    }
}

#[test]
fn a_failed_write_stops_the_node_and_loses_nothing_acknowledged() {
    for seed in 10..16 {
        let ledger = TestLedger::new(ACCOUNTS);
        let disk = FaultyDisk::new(seed);
        let (mut model, _) = load_until_failure(&ledger, &disk, seed, Fault::FailWrite, "write");
        let after = if seed % 2 == 0 { disk.crash(seed) } else { disk.kill_process() };
        check_after(&ledger, &after, &mut model);
    }
}

#[test]
fn a_failed_sync_reports_an_unknown_outcome_to_waiting_clients() {
    let ledger = TestLedger::new(ACCOUNTS);
    let disk = FaultyDisk::new(3);
    let node = ledger.start_on(&disk);
    let client = client(&node);
    client.submit(&ledger.pay(0, 1, 5)).expect("final");
    disk.inject_on(Fault::FailSync, ".seg", 0);
    let error = client.submit(&ledger.pay(1, 2, 7)).expect_err("not final");
    assert_eq!(code(&error), "outcome_unknown", "{error}");
    assert_stopped(&ledger, &node, "sync");
    // Reading a wallet whose newest version never became final must not return a balance.
    let error = client.wallet(ledger.wallets[1]).expect_err("not final");
    assert_eq!(code(&error), "outcome_unknown");
    with_timeout("stop", move || node.stop()).expect_err("it had failed");
}

#[test]
fn short_writes_are_completed_transparently() {
    for seed in 20..24 {
        let ledger = TestLedger::new(ACCOUNTS);
        let disk = FaultyDisk::new(seed);
        let node = ledger.start_on(&disk);
        (0..10).for_each(|skip| disk.inject_on(Fault::ShortWrite, ".seg", skip));
        let mut model = load(&ledger, &node, 3, 20);
        assert!(model.unknown.is_empty(), "short writes are no failure");
        model.check(&ledger, &client(&node));
        with_timeout("stop", move || node.stop()).expect("a clean stop");
        check_after(&ledger, &disk.crash(seed), &mut model);
    }
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers() {
    for seed in 30..33 {
        let ledger = TestLedger::new(ACCOUNTS);
        let disk = FaultyDisk::new(seed);
        let node = ledger.start_on(&disk);
        let mut model = load(&ledger, &node, 2, 5);
        let quiet = model.acknowledged.first().cloned().expect("an early payment");
        disk.set_space(Some(200_000 + seed * 10_000));
        let (address, stop_flag) = (node.address(), AtomicBool::new(false));
        std::thread::scope(|scope| {
            let loading = scope.spawn(|| load_until(&ledger, &node, 3, 10_000, &stop_flag));
            wait_until("the disk is full", || {
                let status = client(&node).status().expect("a status");
                status.state == "storage_full"
            });
            let error = client(&node).submit(&ledger.pay(0, 1, 1)).expect_err("the disk is full");
            assert_eq!(code(&error), "storage_full", "{error}");
            let ready = get(address, "/health/ready");
            assert_eq!(
                (ready.status, ready.text().trim()),
                (503, "storage_full: the disk is full")
            );
            assert_eq!(look_up(&client(&node), quiet.0.body.id()), Some(quiet.1.clone()));
            assert!(!client(&node).blocks(Default::default()).expect("blocks").blocks.is_empty());
            stop_flag.store(true, Ordering::Relaxed);
            disk.set_space(None);
            wait_until("disk space is available again", || {
                get(address, "/health/ready").status == 200
            });
            model.merge(loading.join().expect("load"));
        });
        assert!(model.unknown.is_empty(), "in-flight requests waited and were answered");
        model.merge(load(&ledger, &node, 2, 10));
        model.check(&ledger, &client(&node));
        with_timeout("stop", move || node.stop()).expect("a clean stop");
        check_after(&ledger, &disk.crash(seed), &mut model);
    }
}

#[test]
fn a_stop_while_the_disk_is_full_ends_and_loses_nothing() {
    let ledger = TestLedger::new(ACCOUNTS);
    let disk = FaultyDisk::new(34);
    let node = ledger.start_on(&disk);
    let mut model = load(&ledger, &node, 2, 5);
    disk.set_space(Some(150_000));
    let (address, full) = (node.address(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let loading = scope.spawn(|| load_at(&ledger, address, 2, 10_000, &full));
        wait_until("the disk is full", || get(address, "/health/ready").status == 503);
        full.store(true, Ordering::Relaxed);
        // The stop may fail but must not hang. In-flight payments were not acknowledged.
        let _ = with_timeout("stop on a full disk", move || node.stop());
        model.merge(loading.join().expect("load"));
    });
    disk.set_space(None);
    check_after(&ledger, &disk.kill_process(), &mut model);
}

#[test]
fn a_power_failure_at_any_write_loses_nothing_acknowledged() {
    let ledger = TestLedger::new(ACCOUNTS);
    let mut disk = FaultyDisk::new(40);
    let mut model = Model::default();
    let mut rng = SeededRng::new(40);
    for round in 0..if cfg!(debug_assertions) { 10 } else { 25u64 } {
        // Some power failures hit during startup, some long after it.
        disk.crash_after(1 + rng.below(if round % 3 == 0 { 30 } else { 250 }));
        if let Ok(node) = ledger.try_start_on(&disk) {
            model.merge(load(&ledger, &node, 3, 25));
            let _ = with_timeout("stop after a power cut", move || node.stop());
        }
        disk = disk.crash(round);
        let node = ledger.start_on(&disk);
        model.check(&ledger, &client(&node));
        with_timeout("stop", move || node.stop()).expect("a clean stop");
    }
    ledger.assert_audit_clean(Arc::new(disk.clone()));
}

/// Returns a ledger with several segments, after a clean stop.
fn ledger_with_history(seed: u64) -> (TestLedger, FaultyDisk, Model) {
    let ledger = TestLedger::new(ACCOUNTS);
    let disk = FaultyDisk::new(seed);
    let node = ledger.start_on(&disk);
    let model = load(&ledger, &node, 3, 60);
    assert!(model.unknown.is_empty() && model.acknowledged.iter().any(|(_, o)| succeeded(o)));
    with_timeout("stop", move || node.stop()).expect("a clean stop");
    (ledger, disk, model)
}

fn files(disk: &FaultyDisk, ending: &str) -> Vec<PathBuf> {
    disk.files().into_iter().filter(|path| path.to_string_lossy().ends_with(ending)).collect()
}

/// Starts on damaged data and asserts that every read is either correct or an error. Returns the
/// error if the node refuses to start.
fn assert_correct_or_error(
    ledger: &TestLedger,
    disk: &FaultyDisk,
    model: &Model,
) -> Result<(), StartError> {
    let node = ledger.try_start_on(disk)?;
    let client = client(&node);
    assert_eq!(ledger.balances(&client), model.balances(ledger), "never a wrong balance");
    for (transaction, outcome) in &model.acknowledged {
        match client.transaction(transaction.body.id()) {
            Ok(view) => {
                assert_eq!(view.transaction, *transaction);
                assert_eq!(
                    look_up(&client, transaction.body.id()).as_ref(),
                    Some(outcome),
                    "the returned outcome is correct"
                );
            }
            // The index could not be rebuilt beyond the damage, and reports that it is behind.
            Err(error) if code(&error) == "index_behind" => break,
            Err(error) => assert_eq!(code(&error), "damaged_data", "{error}"),
        }
    }
    with_timeout("stop", move || node.stop()).expect("a clean stop");
    Ok(())
}

#[test]
fn a_flipped_bit_in_the_log_is_detected() {
    let (mut refused, mut named, mut harmless) = (0, 0, 0);
    for seed in 50..53 {
        let (ledger, disk, model) = ledger_with_history(seed);
        let mut rng = SeededRng::new(seed);
        for _ in 0..5 {
            let damaged = disk.snapshot();
            let segments = files(&damaged, ".seg");
            let path = &segments[rng.below(segments.len() as u64) as usize];
            let content = damaged.get(path).expect("a segment");
            let used = content.iter().rposition(|byte| *byte != 0).expect("not empty") as u64;
            let offset = rng.below(used + 1);
            damaged.flip(path, offset, 1 << rng.below(8)).expect("flipped");
            let report =
                audit::verify_on(&ledger.data(), Arc::new(damaged.snapshot()), &mut |_| {})
                    .expect("audited");
            if let Some(finding) = &report.first_error {
                assert!(finding.problem.contains(".seg"), "it names the file: {finding:?}");
                assert!(finding.problem.contains("height"), "and the height: {finding:?}");
                named += 1;
            } else {
                // Padding, or the unwritten rest of the last frame.
                harmless += 1;
            }
            // Remove the index, as after a refused start.
            let _ = std::fs::remove_dir_all(ledger.data().join("index"));
            match assert_correct_or_error(&ledger, &damaged, &model) {
                Err(StartError::Open(error)) => {
                    let text = error.to_string();
                    assert!(text.contains(".seg") && text.contains("height"), "{text}");
                    assert!(!report.ok, "the audit sees what the start sees: {text}");
                    refused += 1;
                }
                outcome => outcome.expect("no other refusal"),
            }
        }
    }
    println!("{refused} refused at startup, {named} detected by the audit, {harmless} harmless");
    assert!(named > harmless, "most bits of a log are covered");
}

#[test]
fn a_well_formed_state_store_with_wrong_trees_is_rebuilt() {
    let (ledger, disk, mut model) = ledger_with_history(70);
    let open = || DiskStore::open(&ledger.data().join("state"), 0).expect("a store").0;
    let is_stale = |key: &[u8]| [Kind::TreesHead as u8, Kind::Rows as u8].contains(&key[0]);
    let mut stale = open().scan(&[], usize::MAX).expect("read");
    stale.retain(|(key, _)| is_stale(key));
    check_after(&ledger, &disk, &mut model);
    // The rows and the roots of an earlier block, with valid checksums.
    let written = open().write(kanjo_cache::Part::Rows, None, &mut |sink| {
        stale.iter().try_for_each(|(key, value)| sink(key, Some(value)))
    });
    written.expect("written");
    assert_correct_or_error(&ledger, &disk, &model)
        .expect("the state root reveals it; the log is used instead");
}

#[test]
fn the_state_store_of_another_ledger_is_rebuilt() {
    let (ledger, disk, model) = ledger_with_history(75);
    // It is shorter: a height above the end of the log would be reported as lost blocks.
    let other = TestLedger::named("Another ledger", ACCOUNTS);
    let node = other.start();
    load(&other, &node, 1, 5);
    with_timeout("stop", move || node.stop()).expect("a clean stop");
    std::fs::remove_dir_all(ledger.data().join("state")).expect("removed");
    std::fs::rename(other.data().join("state"), ledger.data().join("state")).expect("moved");
    assert_correct_or_error(&ledger, &disk, &model).expect("it starts from the log");
}

#[test]
fn a_lost_or_damaged_index_and_lost_sidecars_are_rebuilt() {
    for seed in 80..83 {
        let (ledger, disk, model) = ledger_with_history(seed);
        let index = ledger.data().join("index");
        std::fs::remove_dir_all(&index).expect("removed");
        assert_correct_or_error(&ledger, &disk, &model).expect("without an index");
        let client_sees_all = |ledger: &TestLedger, disk: &FaultyDisk| {
            let node = ledger.start_on(disk);
            for (transaction, outcome) in &model.acknowledged {
                let found = look_up(&client(&node), transaction.body.id());
                assert_eq!(found.as_ref(), Some(outcome));
            }
            with_timeout("stop", move || node.stop()).expect("a clean stop");
        };
        damage_files(&index, seed);
        client_sees_all(&ledger, &disk);
        std::fs::remove_dir_all(&index).expect("removed");
        std::fs::write(&index, b"not a directory").expect("written");
        if ledger.try_start_on(&disk).map(|node| with_timeout("stop", move || node.stop())).is_ok()
        {
            client_sees_all(&ledger, &disk);
        } else {
            std::fs::remove_file(&index).expect("removed");
        }
        for path in files(&disk, ".idx") {
            disk.remove(&path).expect("removed");
        }
        client_sees_all(&ledger, &disk);
        ledger.assert_audit_clean(Arc::new(disk.clone()));
    }
}

/// Overwrites the start of some files of a directory on the real disk.
fn damage_files(dir: &Path, seed: u64) {
    let mut rng = SeededRng::new(seed);
    let mut waiting = vec![dir.to_owned()];
    while let Some(dir) = waiting.pop() {
        for entry in std::fs::read_dir(&dir).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                waiting.push(path);
            } else if rng.below(2) == 0 {
                let mut content = std::fs::read(&path).expect("a file");
                content.iter_mut().take(64).for_each(|byte| *byte ^= 0xa5);
                std::fs::write(&path, content).expect("written");
            }
        }
    }
}

#[test]
fn a_log_that_lost_its_end_is_refused() {
    let (ledger, disk, model) = ledger_with_history(85);
    let last = files(&disk, ".seg").pop().expect("a segment");
    let damaged = disk.snapshot();
    damaged.remove(&last).expect("removed");
    let error = assert_correct_or_error(&ledger, &damaged, &model).expect_err("blocks are missing");
    assert!(error.to_string().len() > 30, "{error}");
    // The index alone also reveals the loss.
    std::fs::remove_dir_all(ledger.data().join("state")).expect("removed");
    let error = assert_correct_or_error(&ledger, &damaged, &model).expect_err("blocks are missing");
    assert!(error.to_string().len() > 30, "{error}");
    assert_correct_or_error(&ledger, &disk, &model).expect("the whole log is served");
}

#[test]
fn a_lost_segment_is_reported_with_its_file_name() {
    let (ledger, disk, model) = ledger_with_history(90);
    let segments = files(&disk, ".seg");
    assert!(segments.len() >= 3, "{} segments", segments.len());
    let damaged = disk.snapshot();
    damaged.remove(&segments[1]).expect("removed");
    let error = assert_correct_or_error(&ledger, &damaged, &model).expect_err("a hole in the log");
    assert!(error.to_string().contains(".seg"), "{error}");
    // Truncating acknowledged data at the end of a sealed segment is damage too.
    let damaged = disk.snapshot();
    let content = damaged.get(&segments[0]).expect("a segment");
    let used = content.iter().rposition(|byte| *byte != 0).expect("not empty") as u64;
    let cut = (used / SECTOR) * SECTOR;
    let mut cut_content = content[..cut as usize].to_vec();
    cut_content.resize(content.len(), 0);
    damaged.put(&segments[0], &cut_content).expect("put");
    let report = audit::verify_on(&ledger.data(), Arc::new(damaged.snapshot()), &mut |_| {});
    assert!(!report.expect("audited").ok, "the audit detects it");
    let _ = assert_correct_or_error(&ledger, &damaged, &model);
}

#[test]
fn a_swapped_genesis_or_vote_key_is_refused() {
    let (ledger, disk, model) = ledger_with_history(95);
    let genesis_path = ledger.data().join("genesis.json");
    let good = std::fs::read(&genesis_path).expect("a genesis");
    let refusal = |what: &str| {
        let error = assert_correct_or_error(&ledger, &disk, &model).expect_err("refused");
        assert!(error.to_string().len() > 20, "{what}: {error}");
        error.to_string()
    };
    // Another ledger with the same voter.
    let other = genesis("Another ledger", ACCOUNTS, VOTE_SECRET);
    std::fs::write(&genesis_path, serde_json::to_vec(&other).expect("json")).expect("written");
    let text = refusal("another genesis");
    assert!(text.contains("chain"), "{text}");
    // One balance made larger.
    let text = String::from_utf8(good.clone()).expect("text").replacen("1000000", "9000000", 1);
    std::fs::write(&genesis_path, text).expect("written");
    let text = refusal("a genesis with another balance");
    assert!(text.contains("chain"), "{text}");
    std::fs::write(&genesis_path, b"{ \"version\": 1 }").expect("written");
    assert!(refusal("half a genesis").contains("genesis.json"));
    std::fs::remove_file(&genesis_path).expect("removed");
    assert!(refusal("no genesis").contains("genesis.json"));
    std::fs::write(&genesis_path, &good).expect("written");

    let key_path = ledger.data().join("vote.key");
    std::fs::write(&key_path, "22".repeat(32)).expect("written");
    assert!(refusal("another vote key").contains("vote key"));
    std::fs::write(&key_path, "xyz").expect("written");
    assert!(refusal("no vote key").contains("vote.key"));
    std::fs::remove_file(&key_path).expect("removed");
    assert!(refusal("missing vote key").contains("vote.key"));
    let secret: String = VOTE_SECRET.iter().map(|byte| format!("{byte:02x}")).collect();
    std::fs::write(&key_path, secret).expect("written");
    assert_correct_or_error(&ledger, &disk, &model).expect("all is as it was");
}

#[test]
fn two_nodes_never_share_a_directory() {
    let (ledger, disk, model) = ledger_with_history(97);
    let node = ledger.start_on(&disk);
    let error = ledger.try_start_on(&disk).map(|_| ()).expect_err("refused");
    assert!(error.to_string().contains("locked"), "{error}");
    let mut model = model;
    model.merge(load(&ledger, &node, 2, 5));
    model.check(&ledger, &client(&node));
    with_timeout("stop", move || node.stop()).expect("a clean stop");
}
