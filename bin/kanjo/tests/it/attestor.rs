//! Remote attestation in a multi-process cluster in which one sentinel uses a TPM. Its votes count,
//! the other members appraise its quotes, and a changed PCR is reported as a suspected fault.

use kanjo_harness::{Harness, signal};
use kanjo_integrity::tpm::Tpm;
use kanjo_testing::Swtpm;
use kanjo_types::Hash;
use serde_json::Value;

/// Waits until the status of node `at` satisfies `condition`.
fn wait(harness: &Harness, at: usize, what: &str, condition: impl Fn(&Value) -> bool) {
    kanjo_harness::wait(what, || condition(&harness.status(at)));
}

fn attestation(status: &Value, of: usize) -> &Value {
    &status["nodes"][of]["attestation"]
}

#[test]
fn a_member_with_a_tpm_votes_and_its_quotes_are_appraised() {
    let temporary = tempfile::tempdir().expect("a directory");
    let state = temporary.path().join("tpm");
    std::fs::create_dir(&state).expect("a directory");
    let tpm = Swtpm::start(&state).expect("a TPM");
    let mut harness = Harness::new(temporary.path());
    // PCR 16 is the debug register: it can be extended without affecting the boot measurements.
    let options = [
        "--attestor",
        "node-2=tpm2",
        "--tpm",
        &format!("node-2={}", tpm.address),
        "--pcrs",
        "7,16",
    ];
    let running = harness.dev(&options);
    assert_eq!(harness.apis.len(), 3);

    let genesis = std::fs::read_to_string(harness.dir.join("node-1/genesis.json")).expect("a file");
    let genesis: Value = serde_json::from_str(&genesis).expect("JSON");
    let kinds: Vec<&str> = (0..3)
        .map(|n| genesis["voters"][n]["endpoint"]["attestor"]["kind"].as_str().expect("pinned"))
        .collect();
    assert_eq!(kinds, ["software", "tpm2", "software"]);

    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    harness.cli(0, &["pay", "operator", "alice", "1.5", "--token", "VSM"]);
    wait(&harness, 0, "both quotes and signatures are appraised", |status| {
        let is_appraised = |of: usize, attestor: &str| {
            let found = attestation(status, of);
            found["state"] == "appraised"
                && found["attestor"] == attestor
                && found["pinned"] == true
        };
        is_appraised(1, "tpm2") && is_appraised(2, "software")
    });
    // With the third member paused, finality requires the vote of the member with the TPM.
    let third = running.announcement["nodes"][2]["pid"].as_u64().expect("a process");
    signal("-STOP", third);
    harness.pay(0, "1");
    signal("-CONT", third);
    wait(&harness, 1, "the TPM member's sentinel responds", |status| {
        status["sentinel"]["attestor"] == "tpm2" && status["sentinel"]["state"] == "available"
    });
    running.stop();

    // Simulate booting different software by changing a PCR.
    let mut client = Tpm::open(&tpm.address.parse().expect("an address")).expect("the TPM");
    client.extend(16, &Hash([9; 32])).expect("extended");
    drop(client);
    let running = harness.dev(&[]);
    wait(&harness, 0, "its attestation is rejected and reported as a suspected fault", |status| {
        let found = attestation(status, 1);
        let suspicions = status["suspicions"].as_array().expect("suspicions");
        found["state"] == "refused"
            && found["reason"].as_str().is_some_and(|why| why.contains("registers"))
            && suspicions.iter().any(|suspicion| suspicion["member"] == 1)
            && attestation(status, 2)["state"] == "appraised"
    });
    running.stop();
    drop(tpm);
}
