//! A cluster splits its chain under load, and joins it again after a failover and when idle.

use crate::common::cluster::Cluster;
use crate::common::{submit_all, succeeded};
use kanjo_types::Header;
use kanjo_types::sub_chain::SubBlock;
use std::time::{Duration, Instant};

const ACCOUNTS: usize = 140;

fn header(cluster: &Cluster, at: usize, height: u64) -> Header {
    cluster.client(at).block(height).unwrap().header
}

fn newest(cluster: &Cluster, at: usize) -> Header {
    header(cluster, at, cluster.tip(at).0)
}

/// Sends requests in which each payee passes on what it has just received, until the chain splits.
fn load_until_split(cluster: &Cluster, at: usize) -> Header {
    let deadline = Instant::now() + Duration::from_secs(120);
    let pairs = || (0..ACCOUNTS / 2).map(|payer| (payer, payer + ACCOUNTS / 2));
    let there = || pairs().map(|(a, b)| cluster.transaction(a, b, 7));
    let back = || pairs().map(|(a, b)| cluster.transaction(b, a, 7));
    let mut split_rounds = 0;
    while split_rounds < 2 {
        assert!(Instant::now() < deadline, "the chain does not split");
        let payments: Vec<_> = there().chain(back()).collect();
        assert!(submit_all(&cluster.client(at), &payments).iter().all(succeeded));
        split_rounds += usize::from(!newest(cluster, at).sub_blocks.is_empty());
    }
    newest(cluster, at)
}

fn assert_joined(cluster: &Cluster, at: usize, split: &Header) {
    let join = header(cluster, at, split.height + 1);
    let parents = [split.hash()].into_iter().chain(split.sub_blocks.iter().map(SubBlock::hash));
    assert!(join.parents.len() > 2 && parents.eq(join.parents));
}

#[test]
fn the_chain_splits_under_load_and_joins_after_a_failover_and_when_idle() {
    let mut cluster = Cluster::new(3, 0, ACCOUNTS as u64);
    cluster.configure = |config| (config.sub_chains_max, config.split_rate) = (3, 5);
    cluster.start_all();
    let first = cluster.wait_leader();
    let split = load_until_split(&cluster, first);
    assert_eq!(split.sub_blocks.iter().map(|it| it.transactions).sum::<u32>(), split.transactions);
    cluster.stop(first);
    let second = cluster.wait_leader();
    assert_joined(&cluster, second, &split);

    let split = load_until_split(&cluster, second);
    let deadline = Instant::now() + Duration::from_secs(120);
    while cluster.tip(second).0 == split.height {
        assert!(Instant::now() < deadline, "the idle chain does not join");
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_joined(&cluster, second, &split);

    cluster.start(first);
    cluster.assert_agree(Duration::from_secs(60));
    for member in 0..3 {
        let metrics = cluster.client(member).metrics().unwrap();
        let mut lines = metrics.lines();
        let parallel = lines.find_map(|it| it.strip_prefix("kanjo_parallel_transactions_total "));
        assert!(parallel.is_some_and(|count| count != "0"), "member {member} used its threads");
    }
    cluster.stop_all();
    cluster.assert_audits_clean();
}
