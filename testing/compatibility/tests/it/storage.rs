//! Blocks that a release has moved out of the log: archived segments and a sharded history.

use kanjo_compatibility::{Fixture, RunningLedger, admin_client, assert_contains};
use serde_json::json;

/// Asserts that the first payments have proofs that hold from the genesis. Their blocks have left
/// the log, and a member of the sharded cluster holds only some of them.
fn assert_proves_old_payments(fixture: &Fixture, running: &RunningLedger, ledger: &str) {
    for record in &fixture.records(&format!("recorded/{ledger}.answers.jsonl"))[..8] {
        let id = record["answer"]["id"].as_str().unwrap();
        running
            .cli(&format!("proof tx {id} --out old.proof --genesis proofs/{ledger}/genesis.json"));
    }
}

#[test]
fn archived_segments_are_read_and_the_ledger_continues() {
    for fixture in Fixture::all_of("storage") {
        let running = fixture.start("archived");
        running.assert_recorded_answers();
        assert_proves_old_payments(&fixture, &running, "archived");
        running.assert_continues();
    }
}

#[test]
fn every_member_reads_a_sharded_history_and_the_cluster_continues() {
    for fixture in Fixture::all_of("storage") {
        let running = fixture.start("sharded");
        for node in fixture.nodes("sharded") {
            let client = admin_client(&node);
            fixture.assert_recorded_answers("sharded", &client);
            // A member would replace a file that it cannot read with the copy of a peer.
            let intact =
                json!({ "history": { "copies": 2, "lost": [], "damaged": 0, "repairs": 0 } });
            assert_contains(&client.get_json("/v1/cluster").unwrap(), &intact, "the cluster");
        }
        assert_proves_old_payments(&fixture, &running, "sharded");
        running.assert_continues();
    }
}
