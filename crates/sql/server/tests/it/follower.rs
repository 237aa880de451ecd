//! The follower against a real node: snapshots under load, read-your-writes, and node restarts.

use crate::common::node::{FIRST_BALANCE, Node, VOTE_SECRET, key, replica_auth, store_in};
use crate::common::text;
use kanjo_api::SubmitOutcome;
use kanjo_api::feed::{BATCH_BLOCKS_MAX, PAGE_ROWS_MAX};
use kanjo_client::{Client, TransactionBuilder};
use kanjo_mvcc::Version;
use kanjo_sql_server::{FollowError, Follower, Progress};
use kanjo_types::genesis::GenesisWallet;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::Location;
use kanjo_types::transaction::Operation;
use kanjo_types::{Amount, Genesis, TokenId, WalletId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

type Rows = BTreeMap<(u8, RowKey), Version>;

/// Pays 1 JPY from alice to each wallet, in one transaction, and returns its height.
fn pay(client: &Client, genesis: &Genesis, wallets: impl Iterator<Item = WalletId>) -> u64 {
    let from = genesis.wallet_id("alice", 0).unwrap();
    let (token, amount) = (TokenId(1), Amount(1));
    let transfers =
        wallets.map(|to| Operation::Transfer { from, to, token, amount, reference: String::new() });
    let builder = TransactionBuilder::new(genesis.chain_id(), genesis.user_id("alice").unwrap());
    let payment = builder.operations(transfers).sign(&key(1)).unwrap();
    match client.submit(&payment).unwrap() {
        SubmitOutcome::Recorded { height, result, .. } if result.is_ok() => height,
        outcome => panic!("{outcome:?}"),
    }
}

fn pay_bob(node: &Node) -> u64 {
    pay(&Client::new(&node.url()).unwrap(), node.genesis(), [node.wallet("bob")].into_iter())
}

/// Starts a ledger in `data` at the address of `node`, which is stopped, with its SQL server's key.
fn start_in_place_of(
    node: &Node,
    data: &Path,
    genesis: &Genesis,
    listen: &str,
) -> kanjo_node::RunningNode {
    let key = kanjo_auth::AuthDir::create(data).unwrap().sql_key();
    replica_auth(&node.data()).api_key.unwrap().write(&key).unwrap();
    start(data, genesis, listen)
}

/// Creates a ledger in `data`, and starts its node at `listen`.
fn start(data: &Path, genesis: &Genesis, listen: &str) -> kanjo_node::RunningNode {
    kanjo_node::persist::data::create(data, genesis, VOTE_SECRET).unwrap();
    let mut config = kanjo_node::Config::new(data);
    config.listen = listen.parse().unwrap();
    kanjo_node::start(config).unwrap()
}

/// Returns the follower's height and all its rows.
fn rows_of(follower: &Follower) -> (u64, Rows) {
    let snapshot = follower.store().snapshot().unwrap();
    let mut rows = Rows::new();
    for table in Table::ALL {
        let (found, _) = snapshot.scan(table, Bound::Unbounded, RowKey::MAX, usize::MAX).unwrap();
        rows.extend(found.into_iter().map(|(key, version)| ((table as u8, key), version)));
    }
    (snapshot.height(), rows)
}

/// Computes the rows at `height` without a snapshot, by replaying the log from the genesis.
fn replay(follower: &Follower, height: u64) -> Rows {
    let mut rows = Rows::new();
    for height in 0..=height {
        let block = follower.log().block(height).unwrap();
        let written = block.entries.iter().flat_map(|entry| {
            entry.rows.iter().map(|row| (row, Location { height, position: entry.record.position }))
        });
        let genesis = block.genesis_rows.iter().map(|row| (row, Location::default()));
        for (row, at) in genesis.chain(written) {
            let (table, key) = row.record.table_and_key().unwrap();
            let version = Version::from_record(&row.record, row.hash, at).unwrap();
            rows.insert((table as u8, key), version);
        }
    }
    rows
}

fn wait_for_failure(follower: &Follower) -> FollowError {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        if let Some(failure) = follower.failure() {
            return failure;
        }
        assert!(Instant::now() < deadline, "the follower is still running");
        std::thread::sleep(Duration::from_millis(10));
    }
}

const WALLETS: u64 = 2 * PAGE_ROWS_MAX as u64;

/// Returns a genesis whose rows fill several pages of the feed.
fn large_genesis() -> Genesis {
    let mut genesis = Node::start().genesis().clone();
    genesis.wallets.extend((1..=WALLETS).map(|number| GenesisWallet {
        owner: "bob".to_owned(),
        number,
        balances: [("JPY".to_owned(), Amount(1))].into(),
    }));
    genesis
}

#[test]
fn a_snapshot_taken_under_load_equals_the_ledger() {
    let genesis = large_genesis();
    let (chain, bob) = (genesis.chain_id(), genesis.user_id("bob").unwrap());
    let dir = tempfile::tempdir().unwrap();
    let node = start(&dir.path().join("data"), &genesis, "127.0.0.1:0");
    let url = format!("http://{}", node.address());
    let auth = replica_auth(&dir.path().join("data"));
    let (client, is_done) = (Client::new(&url).unwrap(), AtomicBool::new(false));
    let (copies, last) = std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut numbers = (1..=WALLETS).cycle();
            while !is_done.load(Ordering::Relaxed) {
                let wallets = numbers.by_ref().take(8);
                pay(&client, &genesis, wallets.map(|number| WalletId::derive(chain, bob, number)));
            }
        });
        // Continue until the ledger has moved during three of the snapshots.
        let (mut copies, mut last) = (Vec::new(), None);
        for number in 0..100 {
            let (before, store) = (node.height(), store_in(dir.path().join(number.to_string())));
            let Ok(follower) = Follower::start(&url, &auth, chain, &store, &|_| {}) else { break };
            let copy = rows_of(&follower);
            copies.extend((copy.0 > before + 1).then_some(copy));
            last = Some(follower);
            if copies.len() == 3 {
                break;
            }
        }
        is_done.store(true, Ordering::Relaxed);
        (copies, last.unwrap())
    });
    assert_eq!(copies.len(), 3);
    for (height, rows) in copies {
        assert!(rows.len() > 4 * PAGE_ROWS_MAX);
        assert!(rows == replay(&last, height), "the rows differ at height {height}");
    }
    node.stop().unwrap();
}

#[test]
fn the_feed_is_bounded_whatever_a_client_asks_for() {
    let node = Node::start();
    let (limits, auth) = (kanjo_client::Limits::default(), replica_auth(&node.data()));
    let client = Client::with_auth(&node.url(), limits, &auth).unwrap();
    while pay_bob(&node) <= BATCH_BLOCKS_MAX as u64 {}
    assert_eq!(client.feed_blocks(0, usize::MAX).unwrap().blocks.len(), BATCH_BLOCKS_MAX);
    assert_eq!(client.feed_blocks(1, 2).unwrap().blocks.len(), 2);
    assert!(client.feed_blocks(u64::MAX, 1).unwrap().blocks.is_empty());
    assert!(client.feed_rows(u64::MAX).unwrap().rows.is_empty());
    for beyond_a_partition in [1 << 20, u64::from(u32::MAX) - 1, u64::from(u32::MAX)] {
        assert_eq!(client.feed_rows(beyond_a_partition).unwrap().next, None);
    }
}

#[tokio::test]
async fn a_statement_sees_every_payment_that_the_node_acknowledged_before() {
    let node = Node::start();
    let reader = node.connect("carol").await;
    for paid in 1..=50 {
        pay_bob(&node);
        assert_eq!(node.balance(&reader, "bob").await, FIRST_BALANCE + paid);
    }
}

#[tokio::test]
async fn statements_fail_while_the_node_is_down_and_the_session_survives_its_restart() {
    let mut node = Node::start();
    let session = node.connect("alice").await;
    pay_bob(&node);
    assert_eq!(node.balance(&session, "bob").await, FIRST_BALANCE + 1);

    let config = node.stop_node();
    assert_eq!(text::code(&session, "SELECT count(*) FROM wallet_states").await, "57P03");

    node.node = Some(kanjo_node::start(config).unwrap());
    pay_bob(&node);
    assert_eq!(node.balance(&session, "bob").await, FIRST_BALANCE + 2);
    assert_eq!(text::one(&session, "SELECT count(*) FROM transactions").await, "2");
    session.batch_execute("CREATE TABLE notes (id integer PRIMARY KEY)").await.unwrap();
}

#[tokio::test]
async fn a_node_of_another_ledger_stops_the_follower() {
    let mut node = Node::start();
    let session = node.connect("alice").await;
    let listen = node.stop_node().listen.to_string();
    let other = Genesis { name: "Another".to_owned(), ..node.genesis().clone() };
    let dir = tempfile::tempdir().unwrap();
    let impostor = start_in_place_of(&node, &dir.path().join("data"), &other, &listen);
    assert_eq!(text::code(&session, "SELECT count(*) FROM users").await, "57P03");
    assert!(matches!(wait_for_failure(&node.follower), FollowError::OtherChain { .. }));
    let auth = replica_auth(&node.data());
    let (url, chain) = (format!("http://{listen}"), node.genesis().chain_id());
    let refused = Follower::start(&url, &auth, chain, &store_in(dir.path().join("rows")), &|_| {});
    assert!(matches!(refused, Err(FollowError::OtherChain { .. })));
    impostor.stop().unwrap();
}

#[tokio::test]
async fn a_restore_stops_the_follower_with_the_last_common_height() {
    let mut node = Node::start();
    let session = node.connect("alice").await;
    let (height, config) = (pay_bob(&node), node.stop_node());
    kanjo_node::backup::confirm(&config.data, None).unwrap();
    let restored = kanjo_node::start(config).unwrap();
    // A statement may be the first to learn of the restore, and must not hide it.
    assert!(session.simple_query("SELECT count(*) FROM users").await.is_err());
    let FollowError::Node(error) = wait_for_failure(&node.follower) else { panic!("no refusal") };
    assert_eq!(error.resume_after().map(|id| id.height), Some(height));
    restored.stop().unwrap();
}

#[tokio::test]
async fn a_node_with_another_history_stops_the_follower() {
    let mut node = Node::start();
    let session = node.connect("alice").await;
    let height = pay_bob(&node);
    assert_eq!(node.balance(&session, "bob").await, FIRST_BALANCE + 1);
    let listen = node.stop_node().listen.to_string();
    let dir = tempfile::tempdir().unwrap();
    let restored = start_in_place_of(&node, &dir.path().join("data"), node.genesis(), &listen);
    assert_eq!(text::code(&session, "SELECT count(*) FROM users").await, "57P03");
    let client = Client::new(&format!("http://{listen}")).unwrap();
    while pay(&client, node.genesis(), [node.wallet("carol")].into_iter()) <= height {}
    assert!(matches!(wait_for_failure(&node.follower), FollowError::Diverged(at) if at == height));
    assert_eq!(text::code(&session, "SELECT count(*) FROM users").await, "57P03");
    restored.stop().unwrap();
}

/// Starts a follower of `node` on the store in `directory`, and returns whether it copied rows.
fn follow(node: &Node, directory: &Path) -> (Follower, bool) {
    let (auth, chain, steps) =
        (replica_auth(&node.data()), node.genesis().chain_id(), RefCell::new(vec![]));
    let report = |step| steps.borrow_mut().push(step);
    let follower =
        Follower::start(&node.url(), &auth, chain, &store_in(directory.into()), &report).unwrap();
    let (height, rows) = rows_of(&follower);
    assert_eq!(height, node.node.as_ref().unwrap().height());
    assert!(rows == replay(&follower, height), "the rows differ at height {height}");
    (follower, steps.take().iter().any(|step| matches!(step, Progress::Copying { .. })))
}

#[test]
fn a_start_continues_at_the_cursor_of_its_store() {
    let (node, rows) = (Node::start(), tempfile::tempdir().unwrap());
    assert!(follow(&node, rows.path()).1);
    for payments in [0, 3] {
        (0..payments).for_each(|_| _ = pay_bob(&node));
        assert!(!follow(&node, rows.path()).1);
    }
}

#[test]
fn an_interrupted_copy_continues_with_its_next_page() {
    let (genesis, dir) = (large_genesis(), tempfile::tempdir().unwrap());
    let node = start(&dir.path().join("data"), &genesis, "127.0.0.1:0");
    let (url, auth) =
        (format!("http://{}", node.address()), replica_auth(&dir.path().join("data")));
    let (store, counts) = (store_in(dir.path().join("rows")), RefCell::new(Vec::new()));
    let copy = |rows_max: u64| {
        Follower::start(&url, &auth, genesis.chain_id(), &store, &|step| {
            let Progress::Copying { done, .. } = step else { return };
            counts.borrow_mut().push(done);
            assert!(done < rows_max, "interrupted");
        })
    };
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| copy(WALLETS))).is_err());
    let copied = counts.take().pop();
    let bob = genesis.user_id("bob").unwrap();
    let wallets = (1..=8).map(|number| WalletId::derive(genesis.chain_id(), bob, number));
    let height = pay(&Client::new(&url).unwrap(), &genesis, wallets);
    let follower = copy(u64::MAX).unwrap();
    assert_eq!(counts.take().first().copied(), copied);
    assert!(rows_of(&follower) == (height, replay(&follower, height)));
    node.stop().unwrap();
}

#[test]
fn the_rows_are_copied_again_after_damage_a_restore_and_another_history() {
    let (mut node, rows) = (Node::start(), tempfile::tempdir().unwrap());
    pay_bob(&node);
    // It waits for the first follower to close the store.
    drop(follow(&node, rows.path()));
    drop(kanjo_mvcc::MvccStore::open(rows.path(), Default::default()).unwrap());
    for table in std::fs::read_dir(rows.path().join("tree/tables")).unwrap() {
        std::fs::write(table.unwrap().path(), "damaged").unwrap();
    }
    assert!(follow(&node, rows.path()).1);

    let config = node.stop_node();
    kanjo_node::backup::confirm(&config.data, None).unwrap();
    node.node = Some(kanjo_node::start(config).unwrap());
    assert!(follow(&node, rows.path()).1);

    // The same genesis, and other blocks.
    let others = [Node::start(), Node::start()];
    for (other, payments) in others.iter().zip([2, 5]) {
        (0..payments).for_each(|_| _ = pay_bob(other));
        assert!(follow(other, rows.path()).1);
    }
}
