//! Sharded clusters: any node answers for any wallet, and payments survive losses and restarts.

use crate::common::cluster::Cluster;
use crate::common::money::read;
use crate::common::{GENESIS_BALANCE, VSM, access, admin, framed, get, key, succeeded, transfer};
use kanjo_api::cluster::ShardsView;
use kanjo_api::statistics::HolderPage;
use kanjo_proof::ProofFile;
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, Operation, ResultCode, SignedTransaction, UserId, WalletId};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const ACCOUNTS: usize = 24;
const TIMEOUT: Duration = Duration::from_secs(120);

fn sharded(executors: usize) -> Cluster {
    Cluster::with(executors, 0, ACCOUNTS as u64, |genesis| genesis.cluster.copies = Some(2))
}

fn eventually<T>(cluster: &mut Cluster, what: &str, test: impl Fn(&Cluster) -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        cluster.supervise();
        if let Some(done) = test(cluster) {
            return done;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until every running member sees the partitions spread over all of them.
fn settle(cluster: &mut Cluster) -> ShardsView {
    eventually(cluster, "the placement", |cluster| {
        let running = cluster.running();
        let is_spread = |it: &ShardsView| {
            it.settled
                && it.holders.iter().filter(|it| !it.held.is_empty()).count() == running.len()
        };
        let views =
            running.iter().map(|at| cluster.client(*at).cluster().ok()?.shards.filter(is_spread));
        views.collect::<Option<Vec<_>>>()?.pop()
    })
}

fn record(cluster: &mut Cluster, signed: &SignedTransaction) -> ResultCode {
    eventually(cluster, "a receipt", |cluster| cluster.record(cluster.running()[0], signed))
}

/// Has account n pay n + 1 to the next one, and updates the `expected` balances.
fn pay_round(cluster: &mut Cluster, expected: &mut [u128]) {
    let mut payments = Vec::new();
    for (from, amount) in (0..ACCOUNTS).zip(1..) {
        payments.push(cluster.transaction(from, (from + 1) % ACCOUNTS, amount));
        expected[from] -= amount;
        expected[(from + 1) % ACCOUNTS] += amount;
    }
    assert_eq!(record(cluster, &payments[0]), ResultCode::Ok);
    eventually(cluster, "payments", |it| {
        // An election leaves the outcomes unknown.
        let response = it.client(it.running()[0]).submit_frames(&framed(&payments)).ok()?;
        response.outcomes.iter().all(succeeded).then_some(())
    });
}

/// Registers a user with money, fails a payment, and lets a hold expire.
fn transact_across_shards(cluster: &mut Cluster) -> WalletId {
    let (chain, wallets) = (cluster.genesis.chain_id(), cluster.wallets.clone());
    let owner = UserId::derive(chain, &access(99), 0);
    let wallet = WalletId::derive(chain, owner, 0);
    let (expires_ms, reference) = (cluster.now_ms() + 3_600_000, String::new());
    let operations = vec![
        Operation::CreateUser { access: access(99), number: 0 },
        Operation::CreateWallet { owner, number: 0 },
        Operation::Issue { token: VSM, to: wallet, amount: Amount(5) },
        Operation::Reserve {
            token: VSM,
            from: wallets[0],
            to: wallets[1],
            amount: Amount(9),
            expires_ms,
            agent: None,
            linked: false,
            reference,
        },
    ];
    let before = cluster.balances(0)[0];
    let signed = cluster.draft(0).operations(operations).sign(&key(0)).unwrap();
    assert_eq!(record(cluster, &signed), ResultCode::Ok);
    for first_byte in [1, 120, 250] {
        let to_nobody =
            cluster.draft(2).operation(transfer(wallets[2], WalletId([first_byte; 16]), 1));
        assert_eq!(
            record(cluster, &to_nobody.sign(&key(2)).unwrap()),
            ResultCode::UnknownTargetWallet
        );
    }
    assert_eq!(cluster.balances(0)[0], before - 9);
    cluster.advance_clock(3_700_000);
    let balance =
        |it: &Cluster| it.client(0).wallet(wallets[0]).ok().map(|it| it.balances[0].balance.0);
    eventually(cluster, "the expiry", |it| (balance(it) == Some(before)).then_some(()));
    wallet
}

/// The members stop one by one, and the last ones may still add blocks of their own.
fn stop_and_audit(mut cluster: Cluster) {
    cluster.assert_agree(TIMEOUT);
    let agreed = cluster.running().into_iter().map(|at| cluster.tip(at).0).min();
    cluster.stop_all();
    let mut tips = cluster.audited_tips();
    tips.sort();
    tips.dedup();
    assert!(tips[0].0 >= agreed && tips.is_sorted_by(|a, b| a.0 < b.0), "{agreed:?}, {tips:?}");
}

fn assert_proves(cluster: &Cluster, at: usize, path: &str) {
    let response = get(cluster.members[at].api, path);
    assert_eq!(response.status, 200, "{path} at {at}: {}", response.json());
    let file: ProofFile = serde_json::from_value(response.json()).unwrap();
    file.check(&cluster.genesis).unwrap_or_else(|error| panic!("{path} at {at}: {error}"));
}

#[test]
fn three_nodes_hold_two_thirds_each_and_all_answer_for_everything() {
    let (mut cluster, mut expected) = (sharded(3), vec![GENESIS_BALANCE; ACCOUNTS]);
    cluster.start_all();
    let view = settle(&mut cluster);
    assert!(
        view.copies_min == 2 && view.holders.iter().all(|it| (42..=43).contains(&it.held.len())),
        "{view:?}"
    );
    pay_round(&mut cluster, &mut expected);
    let new = transact_across_shards(&mut cluster);
    cluster.assert_agree(TIMEOUT);

    let mut paths: Vec<String> =
        ["users", "wallets?limit=7", "trial-balance?token=VSM", "tokens/1/holders"]
            .map(str::to_owned)
            .into();
    for (user, wallet) in cluster.users.iter().zip(&cluster.wallets).take(4) {
        paths.extend(
            ["", "/states/1", "/history", "/journal?token=VSM"]
                .map(|it| format!("wallets/{wallet}{it}")),
        );
        paths.extend([format!("users/{user}"), format!("wallets?owner={user}")]);
    }
    for path in paths {
        let [a, b, c] = [0, 1, 2].map(|at| get(cluster.members[at].api, &format!("/v1/{path}")));
        assert_eq!([a.status, b.status, c.status], [200; 3], "{path}");
        assert!(a.body == b.body && b.body == c.body, "{path}");
    }
    let [a, b, c] = [0, 1, 2].map(|at| admin(&cluster.members[at].dir).feed_rows(0).unwrap());
    assert!(a.rows.len() > 4 * ACCOUNTS && a == b && b == c);
    let key = |wallet: &WalletId| RowKey::wallet_state(*wallet, VSM).0;
    let mut keys: Vec<_> = cluster.wallets.iter().map(key).collect();
    keys.sort_unstable();
    let ranges: Vec<_> = keys.iter().map(|key| format!("wallet_states.{key}.{key}")).collect();
    let ranges = format!("/v1/proofs/ranges?of={}", ranges.join(","));
    for at in 0..3 {
        assert_eq!(cluster.balances(at), expected);
        assert_eq!(cluster.client(at).status().unwrap().rows.users, ACCOUNTS as u64 + 1);
        assert_eq!(
            get(cluster.members[at].api, "/v1/users").json()["users"].as_array().unwrap().len(),
            ACCOUNTS + 1
        );
        let absent = WalletId([7; 16]);
        assert!(cluster.client(at).wallet(absent).is_err_and(|error| error.is_not_found()));
        for wallet in [new, absent] {
            assert_proves(&cluster, at, &format!("/v1/proofs/wallets/{wallet}"));
        }
        assert_proves(&cluster, at, &ranges);
    }
    // No node holds all ranges, so under load their holders must meet at one height.
    let payments: Vec<_> =
        (0..200).map(|n| cluster.transaction(n % ACCOUNTS, (n + 7) % ACCOUNTS, 1)).collect();
    let (client, is_done) = (cluster.client(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            payments
                .iter()
                .take_while(|_| !is_done.load(Ordering::Relaxed))
                .for_each(|it| drop(client.submit(it)))
        });
        (0..3).for_each(|at| assert_proves(&cluster, at, &ranges));
        for member in cluster.members.iter().cycle().take(30) {
            let page: HolderPage = read(member.api, "/v1/tokens/1/holders");
            let sum: u128 = page.holders.iter().map(|it| it.amount.0).sum();
            assert_eq!(sum, ACCOUNTS as u128 * GENESIS_BALANCE + 5);
        }
        is_done.store(true, Ordering::Relaxed);
    });
    stop_and_audit(cluster);
}

#[test]
fn partitions_that_lose_all_holders_are_rebuilt_from_a_snapshot_and_the_log() {
    let (mut cluster, mut expected) = (sharded(5), vec![GENESIS_BALANCE; ACCOUNTS]);
    cluster.configure =
        |config| config.snapshots.interval_transactions = NonZeroU64::new(20).unwrap();
    cluster.start_all();
    let view = settle(&mut cluster);
    pay_round(&mut cluster, &mut expected);
    pay_round(&mut cluster, &mut expected);
    let partition = RowKey::wallet(cluster.wallets[0]).partition();
    let holders = view.holders.iter().filter(|it| it.held.contains(&partition));
    let lost: Vec<usize> = holders.map(|it| it.node.into()).take(2).collect();
    for member in &lost {
        let is_held = cluster.members[*member].node.as_ref().unwrap().leak_probe();
        cluster.stop(*member);
        assert!(!is_held());
    }
    for at in cluster.running() {
        let status =
            get(cluster.members[at].api, &format!("/v1/wallets/{}", cluster.wallets[0])).status;
        assert!([200, 503].contains(&status), "not held must not read as {status}");
    }
    pay_round(&mut cluster, &mut expected);
    assert!(settle(&mut cluster).copies_min >= 2);

    cluster.stop_all();
    cluster.start_all();
    settle(&mut cluster);
    pay_round(&mut cluster, &mut expected);
    cluster.assert_agree(TIMEOUT);
    assert_eq!(cluster.balances(lost[0]), expected);
    stop_and_audit(cluster);
}
