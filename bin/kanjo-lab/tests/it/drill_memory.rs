//! Checks the memory of a node under full load against the bound in
//! `docs/operating/node.md#size-a-machine`.

use crate::bench::bench;

#[test]
#[ignore = "slow: cargo xtask e2e drills"]
fn a_node_under_load_keeps_to_the_bound_for_its_cache() {
    for cache_mib in [32, 256] {
        let dir = tempfile::tempdir().expect("a directory");
        let args = format!("growth --accounts 300000 --payments 100000 --cache-mib {cache_mib}");
        let json = bench(dir.path(), &args.split(' ').collect::<Vec<_>>());
        let peak_mib = json["sizes"][0]["peak_memory_bytes"].as_u64().expect("a peak") >> 20;
        assert!(peak_mib <= cache_mib + cache_mib / 2 + 160, "{cache_mib} MiB: {json:#}");
    }
}
