//! Tests of the state store and its cache: the size of the cache changes no answer, and a damaged
//! store is rebuilt without an operator.

use crate::archive::prune;
use crate::cluster_snapshots::{
    TIMEOUT, assert_joins, assert_proves, frequent_snapshots, newest_snapshot, pay, place_holds,
    post_holds, skip_days, wait, wipe,
};
use crate::common::cluster::Cluster;
use crate::common::money::{LATER, read, reserve, schedule, signed, submit_ok};
use crate::common::*;
use kanjo_api::SubmitOutcome;
use kanjo_api::books::TrialBalance;
use kanjo_api::journal::AccountKind;
use kanjo_client::{Client, ClientError};
use kanjo_node::audit::{self, Workspace};
use kanjo_node::persist::data::mark_original;
use kanjo_node::{Config, RunningNode, StopReason};
use kanjo_store::disk::RealDisk;
use kanjo_store::log::{BlockLog, LogOptions};
use kanjo_store::state::stored_height;
use kanjo_testing::{copy_dir, damage_files};
use kanjo_types::genesis::GenesisToken;
use kanjo_types::label::{LabelKind, LabelTarget};
use kanjo_types::record::RowKey;
use kanjo_types::{
    Amount, Operation, PendingId, SignedTransaction, TransactionId, UserId, WalletId,
};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const TABLES: &str = "state/tree/tables";

fn uncached(ledger: &TestLedger) -> Config {
    Config { cache_bytes: 0, ..ledger.config() }
}

fn metric(node: &RunningNode, name: &str) -> u64 {
    let (text, name) = (get(node.address(), "/metrics").text(), format!("kanjo_{name} "));
    text.lines().find_map(|line| line.strip_prefix(&name)).expect(&name).parse().unwrap()
}

fn wait_flushed(node: &RunningNode) {
    wait_until("all is flushed", || metric(node, "flushed_height") == node.height());
}

/// Returns transactions that write many kinds of rows, and the paths that read those.
fn mixed_load(ledger: &TestLedger) -> (Vec<SignedTransaction>, Vec<String>) {
    let (mut all, mut paths) = (Vec::new(), Vec::new());
    for round in 0..6 {
        let (payer, access) = (round % 4, access(100 + round as u64));
        let (user, order) = (UserId::derive(ledger.chain, &access, 0), format!("order-{round}"));
        let wallet = WalletId::derive(ledger.chain, user, 0);
        let operations = [
            transfer(ledger.wallets[payer], wallet, 10),
            Operation::Label {
                target: LabelTarget::Operation(0),
                external_id: Some(order.clone()),
                category: None,
                metadata: [].into(),
            },
        ];
        let paid = ledger.draft(payer).at(NOON).operations(operations).idempotency_key(&order);
        let paid = paid.sign(&key(payer as u64)).unwrap();
        let timers = vec![
            reserve(ledger, VSM, payer, 4, 7, NOON + 1_000),
            reserve(ledger, VSM, payer, 4, 9, LATER),
            schedule(ledger, VSM, payer, 4, NOON + 1_000, 1),
        ];
        let timers = signed(ledger, payer, timers);
        let (author, hold) = (ledger.users[payer], PendingId::derive(timers.body.id(), 0, 0));
        let order_key = RowKey::external_id(LabelKind::Payment, &order, author).0;
        paths.extend([
            format!("users/{user}"),
            format!("users/{author}/idempotency-keys/{order}"),
            format!("wallets/{wallet}"),
            format!("proofs/wallets/{wallet}"),
            format!("proofs/transactions/{}", paid.body.id()),
            format!("proofs/records/external_ids/{order_key}"),
            format!("proofs/records/pending_payments/{hold}"),
            format!("proofs/records/pending_payments/{}", PendingId([round as u8 + 1; 16])),
            format!("records/pending_payments?of={}", ledger.wallets[payer]),
        ]);
        let register = vec![
            Operation::CreateUser { access, number: 0 },
            Operation::CreateWallet { owner: user, number: 0 },
        ];
        all.extend([signed(ledger, 0, register), paid, timers]);
    }
    let totals = ["trial-balance", "trial-balance?height=7", "tokens/1/holders", "tokens/1"];
    paths.extend(totals.map(str::to_owned));
    (all, paths)
}

fn assert_same_answers(node: &RunningNode, expected: &RunningNode, paths: &[String]) {
    let answer = |node: &RunningNode, path: &str| {
        wait_until("the index has caught up", || metric(node, "index_lag_blocks") == 0);
        read::<serde_json::Value>(node.address(), &format!("/v1/{path}"))
    };
    paths.iter().for_each(|path| assert_eq!(answer(node, path), answer(expected, path), "{path}"));
}

#[test]
fn a_node_without_a_cache_answers_like_one_that_holds_everything() {
    let ([ledger, other], clock) = ([5, 5].map(TestLedger::new), ManualClock::at(NOON));
    let start = |config| kanjo_node::start_with(config, Arc::new(RealDisk), clock.clone()).unwrap();
    let plenty = Config { cache_bytes: 1 << 30, flush_interval_s: 86_400, ..other.config() };
    let (node, cached) = (start(uncached(&ledger)), start(plenty.clone()));
    let ((transactions, paths), copy) = (mixed_load(&ledger), ledger.dir.path().join("copy"));
    for (number, transaction) in transactions.iter().enumerate() {
        submit_ok(&client(&node), transaction);
        submit_ok(&client(&cached), transaction);
        if number == transactions.len() / 2 {
            copy_dir(&ledger.data().join("state"), &copy.join("state"));
        }
    }
    clock.set(NOON + 2_000);
    for node in [&node, &cached] {
        wait_until("the timers have fired", || node.height() > transactions.len() as u64);
        assert_eq!(balance(&client(node), ledger.wallets[4], VSM), GENESIS_BALANCE + 60);
    }
    assert_same_answers(&node, &cached, &paths);
    assert!(metric(&node, "state_reads_total") > 10 * metric(&cached, "state_reads_total"));
    assert_eq!(metric(&cached, "state_flushes_total"), 0);

    // The copy's store is older than its log.
    copy_dir(&ledger.log_dir(), &copy.join("log"));
    for file in ["genesis.json", "vote.key"] {
        fs::copy(ledger.data().join(file), copy.join(file)).unwrap();
    }
    mark_original(&copy).unwrap();
    let copied = start(Config { data: copy, ..uncached(&ledger) });
    assert_same_answers(&copied, &cached, &paths);
    copied.stop().unwrap();

    let height = node.height();
    node.stop().and(cached.stop()).unwrap();
    for ledger in [&ledger, &other] {
        assert_eq!(stored_height(&ledger.data().join("state")), Some(height), "nothing to redo");
    }
    let (node, cached) = (start(uncached(&ledger)), start(plenty));
    assert_eq!(metric(&node, "state_flushes_total"), 0, "nothing was rebuilt");
    assert_same_answers(&node, &cached, &paths);
    let repeats = submit_all(&client(&node), &transactions);
    assert!(repeats.iter().all(|it| succeeded(it) && *it == as_replayed(it)), "{repeats:?}");
    node.stop().and(cached.stop()).unwrap();

    let workspace = Workspace { cache_bytes: 0, scratch: ledger.dir.path().join("scratch") };
    let report = audit::verify_in(&ledger.data(), &workspace, &mut |_| {}).unwrap();
    assert_eq!(report, other.assert_audit_clean(Arc::new(RealDisk)));
    assert_eq!(files_in(&workspace.scratch, "").len(), 1, "it has used a temporary store");
    drop(report);
    assert!(files_in(&workspace.scratch, "").is_empty());
}

#[test]
fn a_trial_balance_takes_several_passes_if_the_changed_wallets_do_not_fit() {
    // Their balances are three chunks of rows, and each chunk ends a pass.
    const ACCOUNTS: u64 = 600;
    let ledger = TestLedger::new(ACCOUNTS);
    let node = kanjo_node::start(uncached(&ledger)).unwrap();
    for amount in [1, 2] {
        let issue =
            |to: &WalletId| Operation::Issue { token: VSM, to: *to, amount: Amount(amount) };
        submit_ok(&client(&node), &ledger.sign(0, ledger.wallets.iter().map(issue).collect()));
    }
    for (height, issued) in [(0, 0), (1, 1), (2, 3)] {
        let trial: TrialBalance =
            read(node.address(), &format!("/v1/trial-balance?height={height}"));
        let total = Amount(u128::from(ACCOUNTS) * (GENESIS_BALANCE + issued));
        assert_eq!((trial.total_debit, trial.total_credit), (total, total));
        let wallets = trial.lines.iter().find(|line| line.account == AccountKind::Balance).unwrap();
        assert_eq!((wallets.accounts, wallets.credit), (ACCOUNTS, total));
    }
    node.stop().unwrap();
}

#[test]
fn a_kill_between_any_two_parts_of_a_flush_loses_nothing() {
    const PARTS: [&str; 5] = ["ids", "keys", "external-ids", "slots", "digests"];
    let (ledger, clock) = (TestLedger::new(5), ManualClock::at(NOON));
    let start = |config| kanjo_node::start_with(config, Arc::new(RealDisk), clock.clone()).unwrap();
    let (transactions, paths) = mixed_load(&ledger);
    let [old, new] = ["old", "new"].map(|name| ledger.dir.path().join(name));
    for (transactions, copy) in [(&transactions[..3], &old), (&transactions[3..], &new)] {
        let node = start(ledger.config());
        transactions.iter().for_each(|transaction| _ = submit_ok(&client(&node), transaction));
        node.stop().unwrap();
        copy_dir(&ledger.data().join("state"), copy);
    }
    let expected = start(ledger.config());
    for written in 1..=PARTS.len() {
        let copy = ledger.dir.path().join(format!("killed-{written}"));
        copy_dir(&old, &copy.join("state"));
        for part in &PARTS[..written] {
            fs::remove_dir_all(copy.join("state").join(part)).unwrap();
            copy_dir(&new.join(part), &copy.join("state").join(part));
        }
        copy_dir(&ledger.log_dir(), &copy.join("log"));
        for file in ["genesis.json", "vote.key"] {
            fs::copy(ledger.data().join(file), copy.join(file)).unwrap();
        }
        mark_original(&copy).unwrap();
        // Without a cache, the redo flushes rows that are still behind the other parts.
        let cache_bytes = if written % 2 == 0 { 0 } else { 1 << 30 };
        let config =
            Config { data: copy, cache_bytes, flush_interval_s: 86_400, ..ledger.config() };
        let node = start(config);
        assert!(cache_bytes == 0 || metric(&node, "flushed_height") == 3, "it was not rebuilt");
        assert_same_answers(&node, &expected, &paths);
        for transaction in &transactions {
            let _ = client(&node).submit(transaction);
        }
        assert_eq!(node.height(), expected.height(), "no transaction is recorded twice");
        node.stop().unwrap();
    }
    expected.stop().unwrap();
}

/// Ways to damage the state store of a data directory.
const DAMAGES: [fn(&Path); 5] = [
    |data| damage_files(&data.join(TABLES)),
    |data| damage_files(&data.join("state/tree")),
    |data| files_in(&data.join(TABLES), "").iter().for_each(|it| drop(fs::remove_file(it))),
    |data| fs::rename(data.join("state"), data.join("deleted")).unwrap(),
    |data| fs::remove_dir_all(data.join("state/ids")).unwrap(),
];

#[test]
fn a_store_that_is_damaged_while_the_node_is_stopped_is_rebuilt() {
    let (ledger, mut model) = (TestLedger::new(4), Model::default());
    let mut node = ledger.start();
    for damage in DAMAGES {
        model.merge(load(&ledger, &node, 2, 4));
        node.stop().unwrap();
        damage(&ledger.data());
        node = ledger.start();
        model.check(&ledger, &client(&node));
    }
    node.stop().unwrap();
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn a_store_that_is_damaged_while_the_node_runs_denies_no_row_and_is_rebuilt() {
    let (ledger, mut model) = (TestLedger::new(4), Model::default());
    let config = Config {
        // The restart binds it again, so no outgoing connection must get it meanwhile.
        listen: ([127, 0, 0, 1], kanjo_testing::free_port()).into(),
        ..uncached(&ledger)
    };
    let mut node = kanjo_node::start(config).unwrap();
    for damage in [DAMAGES[0], DAMAGES[3]] {
        model.merge(load(&ledger, &node, 2, 4));
        wait_flushed(&node);
        let deadline = std::time::Instant::now() + TIMEOUT;
        while !node.has_stopped() {
            assert!(std::time::Instant::now() < deadline, "the damage is never found");
            // A compaction may have replaced the damaged files by intact ones.
            if ledger.data().join("state").exists() {
                damage(&ledger.data());
            }
            let (user, wallet) = (ledger.users[2], ledger.wallets[3]);
            for path in [format!("users/{user}"), format!("proofs/wallets/{wallet}")] {
                let answer = get(node.address(), &format!("/v1/{path}"));
                assert!([200, 503].contains(&answer.status), "{}", answer.text());
            }
            let outcome = model.submit(&client(&node), ledger.pay(0, 1, 1));
            assert!(outcome.as_ref().map_or_else(|it| it.is_temporary(), succeeded), "{outcome:?}");
        }
        let reason = node.wait_stopped();
        assert!(matches!(reason, StopReason::Rollback { .. }), "{reason}");
        let is_leaked = node.leak_probe();
        node = node.restart().expect("it is standalone").expect("it starts");
        model.check(&ledger, &client(&node));
        wait_until("the old node is gone", || !is_leaked());
    }
    node.stop().unwrap();
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn the_ids_of_an_index_that_are_damaged_while_the_node_runs_are_rebuilt() {
    assert_index_is_rebuilt("index/transactions", |reader, _, ids| {
        ids.iter().find_map(|id| reader.transaction(*id).err())
    });
}

#[test]
fn the_tree_of_an_index_that_is_damaged_while_the_node_runs_is_rebuilt() {
    assert_index_is_rebuilt("index/tree/tables", |reader, users, _| {
        users.iter().find_map(|user| reader.user(*user).err())
    });
}

/// Damages the files in `dir` under a running node. `first_error` reads until it meets them.
fn assert_index_is_rebuilt(
    dir: &str,
    first_error: fn(&Client, &[UserId], &[TransactionId]) -> Option<ClientError>,
) {
    let ledger = TestLedger::new(4);
    let listen = ([127, 0, 0, 1], kanjo_testing::free_port()).into();
    let start = || kanjo_node::start(Config { listen, ..uncached(&ledger) }).unwrap();
    let node = start();
    let mut model = load(&ledger, &node, 2, 400);
    // Stopping writes the index to disk, and the next start reads only its first block.
    node.stop().unwrap();
    let node = start();
    for file in fs::read_dir(ledger.data().join(dir)).unwrap() {
        let path = file.unwrap().path();
        let inverted: Vec<u8> = fs::read(&path).unwrap().iter().map(|byte| !byte).collect();
        fs::write(path, inverted).unwrap();
    }
    let ids = Vec::from_iter(model.acknowledged.iter().map(|(it, _)| it.body.id()));
    let error = first_error(&client(&node), &ledger.users, &ids).expect("a read meets the damage");
    assert_eq!(error.code(), Some("index_error"));
    wait_until("the node stops for a restart", || node.has_stopped());
    let node = node.restart().expect("it is standalone").expect("it starts");
    model.check(&ledger, &client(&node));
    node.stop().unwrap();
}

#[test]
fn a_store_that_is_rebuilt_after_pruning_remembers_recent_transactions_and_keys() {
    let ledger = TestLedger::new(4);
    let draft = || {
        ledger.draft(1).operation(ledger.transfer(1, 2, 5)).valid_for(Duration::from_secs(3_600))
    };
    let keyed = || draft().idempotency_key("order-1").sign(&key(1)).unwrap();
    let (node, plain) = (ledger.start(), draft().sign(&key(1)).unwrap());
    assert!(submit_all(&client(&node), &[plain.clone(), keyed()]).iter().all(succeeded));
    node.stop().unwrap();
    // Returns the outcomes of the repeats, which must not be recorded again.
    let repeats = [plain, keyed()];
    let repeat = || {
        let node = ledger.start();
        wait_until("the index has caught up", || metric(&node, "index_lag_blocks") == 0);
        let (height, answer) = (node.height(), post_binary(node.address(), &framed(&repeats)));
        let answer: kanjo_api::BatchSubmitResponse = serde_json::from_value(answer.json()).unwrap();
        assert_eq!(node.height(), height, "{answer:?}");
        node.stop().unwrap();
        answer.outcomes
    };
    let state = ledger.data().join("state");
    // The second list is built from the first.
    for _ in 0..2 {
        prune(&ledger);
        let expected: Vec<SubmitOutcome> = repeat();
        fs::remove_dir_all(&state).unwrap();
        assert_eq!(repeat(), expected);
    }

    let window = files_in(&ledger.data().join("snapshots"), "").pop().unwrap().join("window");
    let intact = ledger.dir.path().join("window");
    copy_dir(&window, &intact);
    for damage in [damage_files, |window: &Path| fs::remove_dir_all(window).unwrap()] {
        damage(&window);
        repeat();
        assert!(!kanjo_node::audit::verify(&ledger.data(), &mut |_| {}).unwrap().ok);
        fs::remove_dir_all(&state).unwrap();
        let refusal = kanjo_node::start(ledger.config()).err().expect("refused").to_string();
        assert!(refusal.contains("could be paid twice"), "{refusal}");
        copy_dir(&intact, &window);
        repeat();
    }
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

/// Asserts that all members take part again, and that member `n` has the balances of the next.
fn assert_recovers(cluster: &mut Cluster, n: usize) {
    pay(cluster, n, 2);
    cluster.wait_voters(3);
    cluster.assert_agree(TIMEOUT);
    assert_eq!(cluster.balances(n), cluster.balances((n + 1) % 3));
}

#[test]
fn members_rebuild_a_store_that_is_damaged_while_they_run_or_are_stopped() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = |config| config.cache_bytes = 0;
    cluster.start_all();
    for after_leader in [1, 0] {
        let n = (cluster.wait_leader() + after_leader) % 3;
        wait(&mut cluster, "it finds the damage", |cluster| {
            damage_files(&cluster.members[n].dir.join(TABLES));
            let answer = get(cluster.members[n].api, &format!("/v1/users/{}", cluster.users[2]));
            assert!([200, 503].contains(&answer.status), "{}", answer.text());
            // The harness would otherwise restart it unobserved.
            let node = cluster.members[n].node.as_ref().unwrap();
            answer.status == 503
                && (0..100).any(|_| {
                    std::thread::sleep(Duration::from_millis(10));
                    node.has_stopped()
                })
        });
        cluster.supervise();
        assert_recovers(&mut cluster, n);
    }
    cluster.stop(0);
    damage_files(&cluster.members[0].dir.join(TABLES));
    cluster.start(0);
    assert_recovers(&mut cluster, 0);
    cluster.stop_all();
    cluster.assert_audits_clean();
}

/// Makes all members build at least `count` more snapshots, and returns the height of the last.
fn build_snapshots(cluster: &mut Cluster, count: usize) -> u64 {
    let height_of = |cluster: &Cluster, n| newest_snapshot(cluster, n).map_or(0, |it| it.0);
    let mut before = 0;
    for _ in 0..count {
        cluster.assert_agree(TIMEOUT);
        before = cluster.tip(0).0;
        // A snapshot takes at least as many transactions as the last one has rows.
        let payments = Vec::from_iter((0..120).map(|n| cluster.transaction(n % 4, (n + 1) % 4, 1)));
        wait(cluster, "the payments are recorded", |cluster| {
            let answer = cluster.client(0).submit_frames(&framed(&payments));
            answer.is_ok_and(|it| it.outcomes.iter().all(succeeded))
        });
    }
    skip_days(cluster, 0, 3);
    wait(cluster, "all have the same new snapshot", |it| {
        (0..3).all(|n| height_of(it, n) > before && height_of(it, n) == height_of(it, 0))
    });
    height_of(cluster, 0)
}

#[test]
fn a_member_that_joined_from_a_snapshot_rebuilds_its_store_and_keeps_old_header_hashes() {
    let mut cluster = Cluster::new(3, 0, 4);
    cluster.configure = frequent_snapshots;
    cluster.start_all();
    let leader = cluster.wait_leader();
    let (joiner, first) = ((leader + 1) % 3, cluster.client(leader).block(1).unwrap().hash);
    build_snapshots(&mut cluster, 1);
    wipe(&mut cluster, joiner);
    cluster.start(joiner);
    assert_joins(&mut cluster, joiner);
    let (dir, (_, fetched)) =
        (cluster.members[joiner].dir.clone(), newest_snapshot(&cluster, joiner).unwrap());
    let assert_knows_old_headers = |cluster: &Cluster| {
        let (client, tip) = (cluster.client(joiner), cluster.tip(joiner).0);
        assert_proves(cluster, &client.proof_of_extension(1, tip).unwrap());
        assert_eq!(client.block(1).unwrap().hash, first);
    };
    // The third takes the old hashes from the second, after the fetched one was deleted.
    build_snapshots(&mut cluster, 3);
    assert!(!fetched.exists());
    assert_knows_old_headers(&cluster);

    for is_snapshot_damaged in [false, true] {
        cluster.stop(joiner);
        damage_files(&dir.join(TABLES));
        if is_snapshot_damaged {
            damage_files(&newest_snapshot(&cluster, joiner).unwrap().1.join("chunks"));
        }
        cluster.start(joiner);
        assert_recovers(&mut cluster, joiner);
        assert_knows_old_headers(&cluster);
    }
    cluster.stop_all();
    cluster.assert_audits_clean();
}

#[test]
fn a_snapshot_has_the_same_chunks_whatever_memory_built_it() {
    const HOLDS: usize = 40;
    let mut cluster = Cluster::with(3, 0, 4, |genesis| {
        // These rows share a tree that never changes.
        for symbol in (0..16).map(|number| format!("T{number}")) {
            genesis.tokens.push(GenesisToken { symbol, ..genesis.tokens[0].clone() });
        }
    });
    cluster.configure = |config| {
        frequent_snapshots(config);
        // That leaves a snapshot the memory for a few rows.
        config.cache_bytes = if config.data.ends_with("node-1") { 128 << 10 } else { 1 << 30 };
    };
    cluster.start_all();
    let chunks = |cluster: &Cluster, n: usize, height: u64| {
        let copy = tempfile::tempdir().unwrap();
        let snapshot = cluster.members[n].dir.join(format!("snapshots/{height:020}"));
        // The member holds the lock of the original.
        copy_dir(&snapshot.join("chunks"), copy.path());
        let (chain, options) = (cluster.genesis.chain_id().0.0, LogOptions::default());
        let (log, _) = BlockLog::open(Arc::new(RealDisk), copy.path(), chain, options).unwrap();
        log.iter_from(0).map(|chunk| chunk.unwrap().bytes).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        let holds = place_holds(&mut cluster, 0, HOLDS);
        post_holds(&mut cluster, 0, &holds);
        let height = build_snapshots(&mut cluster, 1);
        let spilled = chunks(&cluster, 0, height);
        assert!(spilled.len() > 10 && spilled == chunks(&cluster, 1, height));
    }
    let rows = cluster.client(0).status().unwrap().rows.auxiliary["pending_payments"];
    assert!(rows < 2 * HOLDS as u64, "new holds have taken the slots of retired ones");
    cluster.stop_all();
}

#[test]
fn probes_are_answered_while_a_start_takes_long() {
    let ledger = TestLedger::new(2);
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _probe = kanjo_node_http::starting::StartProbe::begin(&ledger.config(), &listener).unwrap();
    assert_eq!(get(address, "/health/live").status, 200);
    let ready = get(address, "/health/ready");
    assert!(ready.status == 503 && ready.text().starts_with("starting: "), "{}", ready.text());
    assert_eq!(get(address, "/v1/status").code(), "not_ready");
}
