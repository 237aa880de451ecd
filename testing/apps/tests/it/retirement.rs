//! A hold that has been retired from the state, as the command line and each SDK see it.

use crate::{java, python, typescript};
use jiff::Timestamp;
use kanjo_apps::{DevLedger, get, output};
use kanjo_harness::{RunningProcess, program, wait};
use std::process::Command;

const CONNECT_TS: &str = r#"
import { readFileSync } from "node:fs";
import { idKey, Kanjo, Key } from "@kanjo/sdk";
const genesis = readFileSync("kanjo-dev/genesis.json", "utf8");
const kanjo = await Kanjo.connect({ nodes: ["NODE"], genesis, trust: { maxAgeMs: 3_600_000 } });
const operator = kanjo.account(await Key.fromFile(readFileSync("kanjo-dev/home/keys/operator.json", "utf8")));
"#;

/// Places so many holds that every partition gets one, and then reads the old one.
const TYPESCRIPT: &str = r#"
const { wallet: to } = await operator.createUser({ key: Key.generate() });
const holds = operator.transaction();
for (let n = 0; n < 900; n++) holds.hold({ to, amount: "1", token: "VSM", expiresAt: Date.now() + 3_600_000 });
await holds.submit();
console.log(await kanjo.proveRow("pending_payments", idKey("HOLD")).catch((error) => error.code));
const { fact } = await kanjo.proveItem("pending_payments", idKey("HOLD"));
console.log(fact.kind === "version" && fact.record.table === "pending" && fact.record.status);
"#;

const PYTHON: &str = r#"
from kanjo import Kanjo
kanjo = Kanjo(["NODE"], genesis="kanjo-dev/genesis.json", max_proof_age_s=3600)
print(kanjo.prove_hold("HOLD").status)
"#;

const JAVA: &str = r#"
try (Kanjo kanjo = Kanjo.builder().nodes("NODE").genesis(Path.of("kanjo-dev/genesis.json"))
    .maxProofAge(Duration.ofHours(1)).connect()) {
  System.out.println(kanjo.prove().hold(PendingId.parse("HOLD")).value().status());
}
"#;

/// Returns a ledger with a hold that was voided five days ago, and the id of that hold.
fn ledger_with_an_old_hold() -> (DevLedger, String) {
    let dir = tempfile::tempdir().unwrap();
    let (offset, new_offset) = (dir.path().join("offset"), dir.path().join("offset.new"));
    std::fs::write(&offset, "-5d").unwrap();
    let library =
        kanjo_testing::faketime::library().expect("`cargo xtask tools` installs faketime");
    let kanjo = |args: &str| {
        let mut command = Command::new(program());
        command.arg("--json").args(args.split(' ')).current_dir(dir.path());
        command.env("LD_PRELOAD", &library).env("FAKETIME_TIMESTAMP_FILE", &offset);
        command.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        command
    };
    let process = RunningProcess::start(kanjo("dev --no-sql --no-wallets --listen 127.0.0.1:0"));
    let api = process.process.api().unwrap().to_owned();
    let run = |args: &str| {
        output(kanjo(args).env("KANJO_NODE", &api).env("KANJO_HOME", "kanjo-dev/home"))
    };
    run("key new alice --no-passphrase");
    run("user create alice --key alice --with-wallet");
    let placed = run("hold create operator alice 5 --token VSM --expires-in 1h --agent operator");
    let hold = placed[placed.find("kjp1").unwrap()..][..36].to_owned();
    run(&format!("hold release {hold}"));

    std::fs::write(&new_offset, "+0").unwrap();
    std::fs::rename(new_offset, &offset).unwrap();
    let clock = || get(&format!("{api}/v1/status")).unwrap_or_default()["clock"].clone();
    wait("the node sees the jump", || clock()["alert"]["code"] == "jumped");
    run(&format!("node confirm-clock --data kanjo-dev {}", Timestamp::now().strftime("%FT%TZ")));
    wait("the node follows the jump", || clock()["alert"].is_null());
    (DevLedger { process, api, dir }, hold)
}

#[test]
fn every_client_proves_the_last_version_of_a_retired_hold() {
    let (ledger, hold) = ledger_with_an_old_hold();
    let program =
        |code: &str| code.replace("\"NODE", &format!("\"{}", ledger.api)).replace("HOLD", &hold);
    let printed = typescript::run(&ledger, &program(&[CONNECT_TS, TYPESCRIPT].concat()));
    assert_eq!(printed, "retired\nvoided\n");
    assert_eq!(python::run(&ledger, &program(PYTHON)), "voided\n");
    assert_eq!(java::run(&ledger, &program(JAVA)), "Voided[]\n");
    // A proof is JSON, which keeps the names of the format.
    let proof = ["proof", "record", "pending_payments"];
    for (args, status) in [(&["hold", "show"][..], "released"), (&proof, "voided")] {
        let printed = output(
            ledger.command("kanjo").env("KANJO_HOME", "kanjo-dev/home").args(args).arg(&hold),
        );
        assert!(printed.contains(status), "{printed}");
    }
}
