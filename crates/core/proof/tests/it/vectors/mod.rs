//! The proof vectors in `spec/vectors/proofs.json`: valid and forged proofs, each with a genesis,
//! the verifier's policy and the verdict. The expected verdicts are written by hand.

mod chains;
mod forged;
mod runs;
mod statements;

use crate::common::{Ledger, proofs, sample};
use kanjo_proof::{Fact, Proof, ProofFile, Statement, TrustPolicy};
use kanjo_types::Genesis;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The verdict of a proof that verifies. Every other verdict is an error code.
const ACCEPTED: &str = "accepted";

#[derive(Default)]
struct Vectors {
    /// Genesis files by chain id.
    geneses: BTreeMap<String, Genesis>,
    vectors: Vec<Value>,
}

impl Vectors {
    fn add(
        &mut self,
        name: &str,
        genesis: &Genesis,
        file: &ProofFile,
        policy: &TrustPolicy,
        verdict: &str,
    ) {
        let checked = file.check_with_policy(genesis, policy);
        let found = checked.as_ref().map_or_else(|error| error.code(), |_| ACCEPTED);
        assert_eq!(found, verdict, "{name}: {checked:?}");
        let chain = genesis.chain_id().to_string();
        let mut vector = json!({
            "name": name,
            "verdict": verdict,
            "policy": policy,
            "statement": checked.as_ref().ok().map(summary),
            "genesis": chain,
            "file": file,
        });
        if let Ok(Statement { fact: Fact::Statement(statement), .. }) = checked {
            vector["fact"] = json!(statement);
        }
        self.vectors.push(vector);
        self.geneses.insert(chain, genesis.clone());
    }

    /// Adds a proof of the genesis voters, under the default policy.
    fn add_plain(&mut self, name: &str, ledger: &Ledger, proof: Proof, verdict: &str) {
        let file = ProofFile::new(ledger.chain, proof);
        self.add(name, &ledger.genesis, &file, &TrustPolicy::default(), verdict);
    }
}

/// Returns the parts of a statement that do not repeat the proof.
fn summary(statement: &Statement) -> Value {
    json!({ "at": statement.at, "trust": statement.trust })
}

/// A transaction that is carried from another ledger has its own time, unless it has failed.
fn carried(all: &mut Vectors) {
    use kanjo_types::ResultCode::{CarryMismatch, Ok};
    for (name, is_own_time, result, verdict) in [
        ("carried transaction", true, Ok, ACCEPTED),
        ("carried transaction with the time of its block", false, Ok, "value_mismatch"),
        ("failed carried transaction", false, CarryMismatch, ACCEPTED),
        ("failed carried transaction with its own time", true, CarryMismatch, "value_mismatch"),
    ] {
        let mut ledger = Ledger::new(3, Vec::new());
        let (own_ms, block_ms) = (ledger.genesis.time_ms - 1_000, ledger.genesis.time_ms + 1);
        ledger.carry(own_ms, if is_own_time { own_ms } else { block_ms }, result);
        all.add_plain(name, &ledger, ledger.transaction_proof(1, 0), verdict);
    }
}

/// Returns the file's text, with one genesis or vector per line.
fn generate() -> String {
    let mut all = Vectors::default();
    let ledger = sample(3);
    for (name, proof) in proofs(&ledger) {
        all.add_plain(name, &ledger, proof, ACCEPTED);
    }
    forged::add(&mut all);
    chains::add(&mut all);
    statements::add(&mut all);
    carried(&mut all);
    runs::add(&mut all);
    let geneses = all.geneses.iter().map(|(chain, it)| format!("{}:{}", json!(chain), json!(it)));
    let vectors = all.vectors.iter().map(Value::to_string);
    let (geneses, vectors): (Vec<_>, Vec<_>) = (geneses.collect(), vectors.collect());
    let (geneses, vectors) = (geneses.join(",\n"), vectors.join(",\n"));
    format!("{{\"geneses\":{{\n{geneses}\n}},\"vectors\":[\n{vectors}\n]}}\n")
}

fn spec(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../spec").join(name)
}

fn published() -> String {
    std::fs::read_to_string(spec("vectors/proofs.json")).expect("spec/vectors/proofs.json")
}

#[test]
#[ignore = "writes spec/vectors/proofs.json: cargo xtask vectors"]
fn vectors() {
    std::fs::write(spec("vectors/proofs.json"), generate()).expect("written");
}

#[test]
fn the_published_file_is_current() {
    assert!(published() == generate(), "spec/vectors/proofs.json is stale: cargo xtask vectors");
}

#[test]
fn every_published_proof_gets_its_verdict() {
    let all: Value = serde_json::from_str(&published()).expect("JSON");
    for vector in all["vectors"].as_array().expect("vectors") {
        let genesis = all["geneses"][vector["genesis"].as_str().expect("a chain id")].to_string();
        let genesis: Genesis = serde_json::from_str(&genesis).expect("a genesis");
        let policy: TrustPolicy =
            serde_json::from_value(vector["policy"].clone()).expect("a policy");
        let file = ProofFile::from_json(&vector["file"].to_string()).expect("a proof file");
        let (verdict, statement) = match file.check_with_policy(&genesis, &policy) {
            Ok(statement) => (ACCEPTED, summary(&statement)),
            Err(error) => (error.code(), Value::Null),
        };
        assert_eq!(vector["verdict"], verdict, "{}", vector["name"]);
        assert_eq!(vector["statement"], statement, "{}", vector["name"]);
    }
}

#[test]
fn every_error_code_has_a_forged_proof_and_is_specified() {
    let all: Value = serde_json::from_str(&published()).expect("JSON");
    let vectors = all["vectors"].as_array().expect("vectors");
    let covered: BTreeSet<&str> = vectors.iter().filter_map(|it| it["verdict"].as_str()).collect();
    let (_, arms) = include_str!("../../../src/error.rs").split_once("fn code").expect("the codes");
    let codes: Vec<&str> = arms.split('"').skip(1).step_by(2).collect();
    assert!(codes.contains(&"weak_link"), "{codes:?}");
    let page = std::fs::read_to_string(spec("format-proofs.md")).expect("the specification");
    for code in codes.into_iter().chain(["journal_mismatch"]) {
        // Only the binary form can fail to decode.
        assert!(covered.contains(code) || code == "decode", "no vector is refused with {code}");
        assert!(page.contains(&format!("`{code}`")), "spec/format-proofs.md lacks {code}");
    }
}
