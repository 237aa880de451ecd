//! Tests of the audit against forged logs. Every frame has a valid checksum, and the strongest
//! forger holds the vote key and signs its forgery. The audit must still identify the first wrong
//! record.
#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use crate::common;

use common::forgery::{FORGED_HEIGHT, Forger, Forgery, finding, sign};
use common::{GENESIS_BALANCE, TestLedger, VSM, client, key, submit_all, succeeded, transfer};
use kanjo_node::audit;
use kanjo_store::disk::RealDisk;
use kanjo_store::faults::FaultyDisk;
use kanjo_types::block::vote_digest;
use kanjo_types::fast_path::FastPath;
use kanjo_types::stored::{Block, decode_signed};
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{Amount, Operation, Record, ResultCode, batch_signature, codec};
use std::sync::Arc;

/// Returns a log of six blocks: the genesis, then payments, including failed ones and an issue.
fn recorded_history() -> Forgery {
    let (ledger, disk) = (TestLedger::new(5), FaultyDisk::new(0));
    // A group may take several turns of the sequencer, which must all fit into one block.
    let mut config = ledger.config();
    config.block_interval_ms = 100;
    config.closes_blocks_early = false;
    let clock = Arc::new(kanjo_node::clock::SystemClock);
    let node = kanjo_node::start_with(config, Arc::new(disk.clone()), clock).expect("it starts");
    let client = client(&node);
    let issue = Operation::Issue { token: VSM, to: ledger.wallets[0], amount: Amount(500) };
    let groups = [
        (0..4).map(|n| ledger.pay(n, n + 1, 10)).collect(),
        vec![ledger.pay(0, 1, GENESIS_BALANCE * 9), ledger.pay(1, 2, 3)],
        vec![
            ledger.pay(0, 1, 11),
            ledger.pay(1, 2, 12),
            ledger.pay(2, 3, 13),
            ledger.sign(0, vec![issue]),
            ledger.sign(3, vec![ledger.transfer(3, 0, 5), ledger.transfer(3, 1, 6)]),
            // The failure of an operator changes no row.
            ledger.pay(0, 4, GENESIS_BALANCE * 9),
        ],
        vec![ledger.pay(0, 4, 1)],
        vec![ledger.pay(1, 4, 1), ledger.pay(2, 4, 1)],
    ];
    for group in groups {
        submit_all(&client, &group);
    }
    node.stop().expect("a clean stop");
    let forgery = Forgery::of(ledger, disk);
    assert_eq!(forgery.blocks.len(), 6, "one block for each group");
    forgery
}

/// Audits the forgery by each kind of forger, and checks the finding's position and that it
/// contains one of the given words.
fn assert_findings(forge: impl Fn(&mut Forgery), expected: [(Forger, Option<u32>, &[&str]); 3]) {
    for (forger, position, words) in expected {
        let mut forgery = recorded_history();
        forge(&mut forgery);
        let finding = finding(&forgery.audit_as(forger), FORGED_HEIGHT);
        assert_eq!(finding.position, position, "{forger:?}: {finding:?}");
        let text = format!("{}: {}", finding.record, finding.problem);
        assert!(words.iter().any(|word| text.contains(word)), "{forger:?}: {text}");
    }
}

const VOTE: &[&str] = &["header or certificate"];

#[test]
fn an_unmodified_ledger_passes() {
    for forger in [Forger::Content, Forger::Voter] {
        let report = recorded_history().audit_as(forger);
        assert_eq!((report.ok, report.blocks, report.first_error), (true, 6, None));
        assert_eq!(report.transactions, 15);
    }
}

/// The use of fast paths is recorded per process, so this test runs itself again as a child that
/// does nothing but the audit.
#[test]
fn the_audit_takes_no_fast_path() {
    const DATA: &str = "KANJO_TEST_AUDIT_DATA";
    let used = || FastPath::ALL.into_iter().filter(|path| path.was_used()).collect::<Vec<_>>();
    if let Some(data) = std::env::var_os(DATA) {
        let report = audit::verify(data.as_ref(), &mut |_| {}).expect("the ledger opens");
        assert_eq!(report.first_error, None);
        return println!("{} transactions, fast paths: {:?}", report.transactions, used());
    }
    let ledger = TestLedger::new(16);
    let node = ledger.start();
    // Enough conflict-free payments for batch execution and for several verification threads.
    let mut all: Vec<_> = (0..200).map(|n| ledger.pay(2 * n % 16, (2 * n + 1) % 16, 1)).collect();
    all.push(ledger.sign(3, vec![ledger.transfer(3, 0, 5), ledger.transfer(3, 1, 6)]));
    let rotate = Operation::RotateKeys { user: ledger.users[0], access: common::access(99) };
    all.push(ledger.sign(0, vec![rotate]));
    assert!(submit_all(&client(&node), &all).iter().all(succeeded));
    node.stop().expect("a clean stop");
    assert_eq!(used(), FastPath::ALL, "a node takes every fast path");

    let child = std::process::Command::new(std::env::current_exe().expect("the test binary"))
        .args(["--exact", "audit::the_audit_takes_no_fast_path", "--nocapture"])
        .env(DATA, ledger.data())
        .output()
        .expect("the child runs");
    let output = String::from_utf8_lossy(&child.stdout);
    assert!(output.contains("202 transactions, fast paths: []"), "{child:?}");
}

#[test]
fn a_changed_balance_is_detected() {
    let forge = |forgery: &mut Forgery| {
        let row = &mut forgery.blocks[FORGED_HEIGHT].entries[1].rows[1];
        let Record::WalletState(state) = &mut row.record else { panic!("a wallet state") };
        state.balance.0 += 1_000;
        row.hash = row.record.hash();
    };
    let row: &[&str] = &["row 1"];
    assert_findings(
        forge,
        [
            (Forger::Content, Some(1), row),
            (Forger::Header, None, VOTE),
            (Forger::Voter, Some(1), row),
        ],
    );
}

#[test]
fn a_node_does_not_start_on_a_changed_balance() {
    let mut forgery = recorded_history();
    let last = forgery.blocks.last_mut().expect("a block");
    let Record::WalletState(state) = &mut last.entries[1].rows[1].record else { panic!("a state") };
    state.balance.0 += 1_000;
    forgery.write();
    let Forgery { ledger, disk, .. } = forgery;
    std::fs::remove_dir_all(ledger.data().join("state")).expect("removed");
    let error = ledger.try_start_on(&disk).map(|_| ()).expect_err("refused");
    assert!(error.to_string().contains("state root"), "{error}");
}

fn change_transaction(
    forgery: &mut Forgery,
    position: usize,
    change: impl Fn(&mut SignedTransaction),
) {
    let entry = &mut forgery.blocks[FORGED_HEIGHT].entries[position];
    let (mut signed, _) = decode_signed(&entry.raw).expect("a transaction");
    change(&mut signed);
    entry.raw = codec::to_bytes(&signed).into();
    entry.record.id = signed.body.id();
    entry.record.witness = signed.witness();
    entry.hash = Record::Transaction(entry.record.clone().into()).hash();
}

fn pay_more(signed: &mut SignedTransaction) {
    let Some(Operation::Transfer { amount, .. }) = signed.body.operations.first_mut() else {
        panic!("a payment")
    };
    amount.0 += 1;
}

#[test]
fn a_changed_amount_is_detected() {
    let words: &[&str] = &["signature"];
    assert_findings(
        |forgery| change_transaction(forgery, 2, pay_more),
        [
            (Forger::Content, Some(2), words),
            (Forger::Header, None, VOTE),
            (Forger::Voter, Some(2), words),
        ],
    );
}

#[test]
fn a_changed_signature_is_detected() {
    let words: &[&str] = &["signature"];
    let flip = |signed: &mut SignedTransaction| signed.signatures[0].signature[7] ^= 1;
    assert_findings(
        |forgery| change_transaction(forgery, 0, flip),
        [
            (Forger::Content, Some(0), words),
            (Forger::Header, None, VOTE),
            (Forger::Voter, Some(0), words),
        ],
    );
}

#[test]
fn a_batch_signature_that_has_passed_does_not_cover_a_changed_payment() {
    let (ledger, disk) = (TestLedger::new(2), FaultyDisk::new(0));
    let (mut config, clock) = (ledger.config(), Arc::new(kanjo_node::clock::SystemClock));
    (config.block_interval_ms, config.closes_blocks_early) = (100, false);
    let node = kanjo_node::start_with(config, Arc::new(disk.clone()), clock).expect("it starts");
    let mut batch = Vec::from_iter((1..4).map(|amount| {
        let mut signed = ledger.pay(0, 1, amount);
        signed.body.version = 2;
        signed
    }));
    let leaves = Vec::from_iter(batch.iter().map(|it| (it.body.id(), [9; 32])));
    let (root, paths) = batch_signature::tree(&leaves).expect("a batch");
    for (signed, path) in batch.iter_mut().zip(paths) {
        signed.signatures[0].signature = key(0).sign(&root);
        signed.signatures[0].assertion = Some(Box::new(path));
    }
    for group in [vec![ledger.pay(1, 0, 1)], vec![ledger.pay(1, 0, 2)], batch] {
        assert!(submit_all(&client(&node), &group).iter().all(succeeded));
    }
    node.stop().expect("a clean stop");
    ledger.assert_audit_clean(Arc::new(disk.clone()));

    let mut forgery = Forgery::of(ledger, disk);
    change_transaction(&mut forgery, 2, pay_more);
    let finding = finding(&forgery.audit_as(Forger::Voter), FORGED_HEIGHT);
    assert_eq!((finding.position, finding.record.as_str()), (Some(2), "signature"));
}

#[test]
fn a_payment_signed_with_another_key_is_detected() {
    let words: &[&str] = &["signature"];
    let steal = |forgery: &mut Forgery| {
        // The thief signs a payment out of a wallet of user 1 with its own key, in user 1's name.
        let (from, to) = (forgery.ledger.wallets[1], forgery.ledger.wallets[4]);
        let draft = forgery.ledger.draft(1).operation(transfer(from, to, 400));
        let stolen = draft.sign(&key(4)).expect("signed");
        change_transaction(forgery, 1, |signed| *signed = stolen.clone());
    };
    assert_findings(
        steal,
        [
            (Forger::Content, Some(1), words),
            (Forger::Header, None, VOTE),
            (Forger::Voter, Some(1), words),
        ],
    );
}

#[test]
fn a_dropped_transaction_is_detected() {
    // The later transactions move up, and the first of them now has the wrong position and links.
    let drop = |forgery: &mut Forgery| {
        let entries = &mut forgery.blocks[FORGED_HEIGHT].entries;
        entries.remove(1);
    };
    let words: &[&str] = &["transaction record", "row", "transactions_root", "spent", "block"];
    for forger in [Forger::Content, Forger::Header, Forger::Voter] {
        let mut forgery = recorded_history();
        drop(&mut forgery);
        let finding = finding(&forgery.audit_as(forger), FORGED_HEIGHT);
        let text = format!("{}: {}", finding.record, finding.problem);
        let named = words.iter().any(|word| text.contains(word));
        assert!(named || (forger == Forger::Header && text.contains(VOTE[0])), "{text}");
        if forger == Forger::Voter {
            assert_eq!(finding.position, Some(1), "{finding:?}");
        }
    }
}

#[test]
fn a_dropped_last_transaction_is_detected() {
    let mut forgery = recorded_history();
    forgery.blocks[FORGED_HEIGHT].entries.pop();
    let finding = finding(&forgery.audit_as(Forger::Content), FORGED_HEIGHT);
    assert!(finding.record.contains("header") || finding.record.contains("block"), "{finding:?}");
}

#[test]
fn history_rewritten_by_all_voters_has_different_headers() {
    // If the holder of every vote key drops a failed payment and signs everything again, the log is
    // self-consistent. It only contradicts the headers and proofs that were handed out earlier.
    let mut forgery = recorded_history();
    let dropped = forgery.blocks[FORGED_HEIGHT].entries.pop().expect("an entry");
    assert_ne!(dropped.result, ResultCode::Ok);
    let handed_out = Forgery::header_hashes(&forgery.blocks);
    forgery.seal(Forger::Voter);
    let rewritten = Forgery::header_hashes(&forgery.blocks);
    assert_eq!(handed_out[..FORGED_HEIGHT], rewritten[..FORGED_HEIGHT]);
    assert!(
        handed_out[FORGED_HEIGHT..].iter().zip(&rewritten[FORGED_HEIGHT..]).all(|(a, b)| a != b)
    );
    let report = forgery.audit();
    assert!(report.ok, "only an earlier header or receipt reveals it: {:?}", report.first_error);
}

#[test]
fn swapped_transactions_are_detected() {
    let words: &[&str] = &["transaction record", "row"];
    assert_findings(
        |forgery| forgery.blocks[FORGED_HEIGHT].entries.swap(0, 2),
        [
            (Forger::Content, Some(0), words),
            (Forger::Header, None, VOTE),
            (Forger::Voter, Some(0), words),
        ],
    );
}

#[test]
fn a_changed_result_is_detected() {
    let words: &[&str] = &["receipt.result"];
    let deny = |forgery: &mut Forgery| {
        let entry = &mut forgery.blocks[FORGED_HEIGHT].entries[5];
        assert_eq!(entry.result, ResultCode::InsufficientFunds);
        entry.result = ResultCode::UnknownTargetWallet;
    };
    assert_findings(
        deny,
        [
            (Forger::Content, Some(5), words),
            (Forger::Header, None, VOTE),
            (Forger::Voter, Some(5), words),
        ],
    );
}

#[test]
fn every_changed_header_field_is_detected() {
    type Change = fn(&mut kanjo_types::Header);
    let changes: [(&str, Change); 13] = [
        ("sub_blocks", |header| {
            let half = |first_partition| kanjo_types::sub_chain::SubBlock {
                first_partition,
                last_partition: first_partition + 31,
                parents: header.parents.clone(),
                transactions: header.transactions,
                transactions_root: header.transactions_root,
            };
            header.sub_blocks = vec![half(0), half(32)];
        }),
        ("version", |header| header.version = 9),
        ("chain", |header| header.chain.0.0[0] ^= 1),
        ("height", |header| header.height += 1),
        ("parents", |header| header.parents[0].0[0] ^= 1),
        ("time_ms", |header| header.time_ms = 5),
        ("transactions_root", |header| header.transactions_root.0[0] ^= 1),
        ("receipts_root", |header| header.receipts_root.0[0] ^= 1),
        ("state_root", |header| header.state_root.0[0] ^= 1),
        ("history_root", |header| header.history_root.0[0] ^= 1),
        ("membership_hash", |header| header.membership_hash.0[0] ^= 1),
        ("fees", |header| {
            let amount = Amount(1);
            header.fees.push(kanjo_types::block::TokenAmount { token: VSM, amount });
        }),
        ("supply", |header| header.supply.clear()),
    ];
    for (field, change) in changes {
        for signed in [false, true] {
            let mut forgery = recorded_history();
            change(&mut forgery.blocks[FORGED_HEIGHT].header);
            if signed {
                sign(&mut forgery.blocks[FORGED_HEIGHT]);
            }
            let finding = finding(&forgery.audit(), FORGED_HEIGHT);
            let text = format!("{}: {}", finding.record, finding.problem);
            let named = text.contains("header") || text.contains("transaction record");
            assert!(named, "{field}: {text}");
            // A changed time changes every record of the block; the chain id and the version are
            // checked earlier.
            if signed && !["chain", "version", "time_ms"].contains(&field) {
                assert!(text.contains(field), "{field}: {text}");
            }
        }
    }
}

#[test]
fn a_wrong_transaction_count_and_an_unknown_producer_are_detected() {
    let mut forgery = recorded_history();
    forgery.blocks[FORGED_HEIGHT].header.transactions += 1;
    sign(&mut forgery.blocks[FORGED_HEIGHT]);
    finding(&forgery.audit(), FORGED_HEIGHT);
    let mut forgery = recorded_history();
    forgery.blocks[FORGED_HEIGHT].header.producer = 7;
    sign(&mut forgery.blocks[FORGED_HEIGHT]);
    let report = forgery.audit();
    assert!(!report.ok, "there is no voter 7");
    // The error could show here or at the next block, whose parent link no longer matches.
    let finding = finding(&report, FORGED_HEIGHT);
    assert!(finding.record.contains("producer"), "{finding:?}");
}

#[test]
fn a_dropped_block_is_detected() {
    for forger in [Forger::Content, Forger::Header] {
        let mut forgery = recorded_history();
        forgery.blocks.remove(FORGED_HEIGHT);
        finding(&forgery.audit_as(forger), FORGED_HEIGHT);
    }
    // With the vote key and new heights, the records themselves contradict it.
    let mut forgery = recorded_history();
    forgery.blocks.remove(FORGED_HEIGHT);
    for (height, block) in forgery.blocks.iter_mut().enumerate() {
        block.header.height = height as u64;
    }
    let finding = finding(&forgery.audit_as(Forger::Voter), FORGED_HEIGHT);
    assert_eq!(finding.position, Some(0), "{finding:?}");
}

#[test]
fn a_forged_certificate_is_detected() {
    type Change = fn(&mut Block);
    let changes: [Change; 6] = [
        |block| block.certificate.votes[0].signature[0] ^= 1,
        |block| block.certificate.votes.clear(),
        |block| block.certificate.votes[0].voter = 1,
        |block| block.certificate.epoch = 1,
        |block| block.certificate.votes.push(block.certificate.votes[0]),
        |block| {
            let digest = vote_digest(
                0,
                block.header.height,
                &block.header.hash(),
                &block.certificate.votes[0].answer,
            );
            block.certificate.votes[0].signature = key(0).sign(&digest);
        },
    ];
    for change in changes {
        let mut forgery = recorded_history();
        change(&mut forgery.blocks[FORGED_HEIGHT]);
        let finding = finding(&forgery.audit(), FORGED_HEIGHT);
        assert!(finding.record.contains("certificate"), "{finding:?}");
    }
}

#[test]
fn inflated_supply_is_detected() {
    // In the header only.
    let mut forgery = recorded_history();
    forgery.blocks[FORGED_HEIGHT].header.supply[0].issued.0 += 1_000_000;
    let finding_ = finding(&forgery.audit_as(Forger::Voter), FORGED_HEIGHT);
    assert_eq!(finding_.record, "header.supply");
    // In the token's record and in a balance, consistently, by an issue that was never signed.
    let mut forgery = recorded_history();
    let entry = &mut forgery.blocks[FORGED_HEIGHT].entries[3];
    for row in &mut entry.rows {
        match &mut row.record {
            Record::Token(token) => token.issued.0 += 1_000_000,
            Record::WalletState(state) => state.balance.0 += 1_000_000,
            _ => {}
        }
        row.hash = row.record.hash();
    }
    forgery.blocks[FORGED_HEIGHT].header.supply[0].issued.0 += 1_000_000;
    let finding_ = finding(&forgery.audit_as(Forger::Voter), FORGED_HEIGHT);
    assert_eq!(finding_.position, Some(3));
    assert!(finding_.record.contains("row"), "{finding_:?}");
    // In the genesis block.
    let mut forgery = recorded_history();
    let row = forgery.blocks[0].genesis_rows.iter_mut().rev();
    let row = row.into_iter().find(|row| matches!(row.record, Record::WalletState(_)));
    let row = row.expect("a first balance");
    let Record::WalletState(state) = &mut row.record else { panic!("a wallet state") };
    state.balance.0 += 1;
    row.hash = row.record.hash();
    let finding_ = finding(&forgery.audit(), 0);
    assert!(finding_.record.contains("genesis"), "{finding_:?}");
}

#[test]
fn an_appended_block_without_votes_is_detected() {
    let mut forgery = recorded_history();
    let mut block = forgery.blocks[FORGED_HEIGHT].clone();
    let last = forgery.blocks.last().expect("a block").header.clone();
    block.header.height = last.height + 1;
    block.header.parents = vec![last.hash()];
    forgery.blocks.push(block);
    let height = forgery.blocks.len() - 1;
    let finding = finding(&forgery.audit(), height);
    assert!(finding.record.contains("certificate"), "{finding:?}");
}

#[test]
fn extra_rows_are_detected() {
    let words: &[&str] = &["number of rows", "block"];
    let add = |forgery: &mut Forgery| {
        let row = forgery.blocks[FORGED_HEIGHT].entries[3].rows[0].clone();
        assert!(matches!(row.record, Record::Token(_)));
        forgery.blocks[FORGED_HEIGHT].entries[4].rows.insert(0, row);
    };
    for forger in [Forger::Content, Forger::Voter] {
        let mut forgery = recorded_history();
        add(&mut forgery);
        let finding = finding(&forgery.audit_as(forger), FORGED_HEIGHT);
        let text = format!("{}: {}", finding.record, finding.problem);
        assert!(words.iter().any(|word| text.contains(word)), "{text}");
    }
}

#[test]
fn keys_that_change_within_a_block_do_not_confuse_the_audit() {
    let ledger = TestLedger::new(3);
    let mut config = ledger.config();
    // Long enough for three consecutive requests to end up in one block.
    config.block_interval_ms = 300;
    config.closes_blocks_early = false;
    let node = kanjo_node::start(config).expect("the node starts");
    let client = client(&node);
    let access = |seed| common::access(seed);
    let rotate = |to: u64| Operation::RotateKeys { user: ledger.users[1], access: access(to) };
    let signed = |seed: u64, operations: Vec<Operation>| {
        ledger.draft(1).operations(operations).sign(&key(seed)).expect("signed")
    };
    let pay = || vec![ledger.transfer(1, 2, 1)];
    let requests = [
        vec![signed(1, pay()), signed(1, vec![rotate(100)]), signed(1, pay())],
        vec![signed(100, pay()), signed(100, vec![rotate(101)])],
        vec![signed(101, pay()), signed(100, pay())],
    ];
    let done: Vec<Vec<bool>> = std::thread::scope(|scope| {
        let send = |request: Vec<SignedTransaction>| {
            let client = &client;
            let sending = scope.spawn(move || submit_all(client, &request));
            std::thread::sleep(std::time::Duration::from_millis(60));
            sending
        };
        let sending: Vec<_> = requests.into_iter().map(send).collect();
        let outcomes = sending.into_iter().map(|thread| thread.join().expect("sent"));
        outcomes.map(|outcomes| outcomes.iter().map(succeeded).collect()).collect()
    });
    assert_eq!(done, [vec![true, true, false], vec![true, true], vec![true, false]]);
    node.stop().expect("a clean stop");
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn parallel_tree_hashing_gives_the_same_roots_as_one_thread() {
    // Two balances per account, each changed or next to a changed one: enough leaves for two
    // threads.
    const ACCOUNTS: usize = 4_500;
    let ledger = TestLedger::new(ACCOUNTS as u64);
    let mut config = ledger.config();
    (config.block_interval_ms, config.block_transactions_max) = (60_000, ACCOUNTS);
    config.closes_blocks_early = false;
    config.verify_threads = 4;
    let node = kanjo_node::start(config).expect("it starts");
    let payments: Vec<_> = (0..ACCOUNTS).map(|n| ledger.pay(n, (n + 1) % ACCOUNTS, 1)).collect();
    let client = client(&node);
    assert!(submit_all(&client, &payments).iter().all(succeeded));
    assert_eq!(client.status().expect("a status").height, 1, "all are in one block");
    node.stop().expect("a clean stop");
    ledger.assert_audit_clean(Arc::new(RealDisk));
}

#[test]
fn an_audit_follows_a_running_node_until_it_stops() {
    let ledger = TestLedger::new(2);
    let node = kanjo_node::start(ledger.config()).expect("it starts");
    let (sender, checked) = std::sync::mpsc::channel();
    let data = ledger.data();
    let following = std::thread::spawn(move || {
        let mut progress = |progress: audit::Progress| sender.send(progress.transactions).unwrap();
        audit::follow(&data, &audit::Workspace::default(), &mut progress).unwrap()
    });
    for paid in 1..=2 {
        submit_all(&client(&node), &[ledger.pay(0, 1, paid.into())]);
        assert!(checked.iter().any(|transactions| transactions == paid), "the audit has ended");
    }
    submit_all(&client(&node), &[ledger.pay(1, 0, 3)]);
    node.stop().expect("a clean stop");
    let report = following.join().unwrap();
    assert_eq!((report.ok, report.transactions), (true, 3), "{report:?}");
    assert_eq!(report, audit::verify(&ledger.data(), &mut |_| {}).unwrap());
}
