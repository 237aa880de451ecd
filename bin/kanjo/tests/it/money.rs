//! End-to-end tests of every group of money commands, with the real binary against its own node.
//! They cover text and JSON output, including errors.

use kanjo_harness::{RunningProcess, signal};
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A running development ledger and a home directory with every user's key.
pub struct Fixture {
    node: RunningProcess,
    directory: TempDir,
    pub api: String,
}

/// Splits a command line into arguments, honouring double quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (position, part) in line.split('"').enumerate() {
        if position % 2 == 1 {
            words.push(part.to_owned());
        } else {
            words.extend(part.split_whitespace().map(str::to_owned));
        }
    }
    words
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Fixture {
    /// Starts a ledger on which each of `users` has a key and a wallet, in addition to the
    /// operator.
    pub fn with(users: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("temp dir");
        let mut command = Command::new(kanjo_testing::binaries::kanjo());
        command.args([
            "dev",
            "--no-wallets",
            "--data",
            "ledger",
            "--listen",
            "127.0.0.1:0",
            "--json",
        ]);
        command.current_dir(directory.path()).env_remove("KANJO_HOME").stderr(Stdio::null());
        let node = RunningProcess::start(command);
        let api = node.process.api().expect("an address").to_owned();
        let fixture = Self { node, directory, api };
        for user in users {
            fixture.run_ok(&format!("key new {user} --no-passphrase"));
            fixture.run_ok(&format!("user create {user} --key {user} --with-wallet"));
        }
        fixture
    }

    pub fn dir(&self) -> &Path {
        self.directory.path()
    }

    fn call(&self, line: &str, json: bool) -> Output {
        self.command_at(&self.api, line, json).output().expect("runs")
    }

    /// Returns a command that uses the node or proxy at `api`.
    pub fn command_at(&self, api: &str, line: &str, json: bool) -> Command {
        let mut command = Command::new(kanjo_testing::binaries::kanjo());
        command.args(["--node", api, "--home", "ledger/home"]).args(words(line));
        if json {
            command.arg("--json");
        }
        command
            .current_dir(self.dir())
            .env_remove("KANJO_HOME")
            .env_remove("KANJO_NODE")
            .stdin(Stdio::null());
        command
    }

    /// Runs a command that must succeed and returns its text output.
    pub fn run_ok(&self, line: &str) -> String {
        let output = self.call(line, false);
        assert!(output.status.success(), "{line}\n{}", text(&output.stderr));
        text(&output.stdout)
    }

    /// Runs a command that must succeed and returns its JSON output.
    pub fn json(&self, line: &str) -> Value {
        let output = self.call(line, true);
        assert!(output.status.success(), "{line}\n{}", text(&output.stdout));
        serde_json::from_slice(&output.stdout).expect("one JSON object")
    }

    /// Asserts that a command exits with 1 and the error `code`, in both output formats.
    pub fn refused(&self, line: &str, code: &str) {
        let output = self.call(line, true);
        assert_eq!(output.status.code(), Some(1), "{line}\n{}", text(&output.stdout));
        let json: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(json["error"]["code"], code, "{line}\n{json}");
        let printed = self.call(line, false);
        assert_eq!(printed.status.code(), Some(1), "{line}");
        assert!(text(&printed.stderr).starts_with("error: "), "{}", text(&printed.stderr));
    }

    /// Asserts that a command fails with a usage error (exit code 2).
    pub fn usage(&self, line: &str) {
        let output = self.call(line, false);
        assert_eq!(output.status.code(), Some(2), "{line}\n{}", text(&output.stderr));
    }

    /// Returns a wallet's balance of a token, in smallest units.
    pub fn balance(&self, wallet: &str, symbol: &str) -> String {
        self.balance_field(wallet, symbol, "balance_minor")
    }

    fn balance_field(&self, wallet: &str, symbol: &str, field: &str) -> String {
        let view = self.json(&format!("wallet show {wallet}"));
        let balances = view["balances"].as_array().expect("balances");
        let held = balances.iter().find(|held| held["symbol"] == symbol);
        held.map_or("0", |held| held[field].as_str().expect("text")).to_owned()
    }

    /// Repeats a command until its output satisfies `done`, for at most twenty seconds.
    pub fn wait_for(&self, line: &str, done: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let answer = self.json(line);
            if done(&answer) {
                return answer;
            }
            assert!(start.elapsed() < Duration::from_secs(20), "{line}\n{answer}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Stops the node and verifies the whole ledger.
    fn stop_and_verify(mut self) {
        signal("-TERM", self.node.pid());
        assert!(self.node.wait_for_exit());
        let verified = self.run_ok("verify --data ledger");
        assert!(verified.contains("Verified from genesis: no errors"), "{verified}");
    }
}

pub fn id<'a>(json: &'a Value, field: &str) -> &'a str {
    json[field].as_str().expect("an id")
}

fn transaction(json: &Value) -> String {
    json["sent"]["id"].as_str().expect("a transaction").to_owned()
}

const EUR: &str = "token create EUR --name Euro --decimals 2 --issuer operator";

#[test]
fn whoever_creates_a_token_chooses_its_charter() {
    let fixture = Fixture::with(&["alice"]);
    for options in ["", "--cap 5", "--fee-bp 5 --fee-to operator", "--notice 1d"] {
        fixture.refused(&format!("{EUR} {options}"), "charter_needed");
    }
    let created = fixture.run_ok(&format!("{EUR} --charter regulated"));
    assert!(!created.contains("given up"), "{created}");
    // No allow list or limit is in force yet.
    fixture.run_ok("token issue EUR alice 500");
    fixture.run_ok("freeze alice --token EUR --reason SANCTION");
    let controls = "--allow-list --class balance=150 --limits-per-user";
    assert!(fixture.run_ok(&format!("token policy set EUR {controls}")).contains("announced"));

    let create = |symbol: &str, options: &str| {
        let token = format!("{symbol} --name Test --decimals 0 --issuer operator");
        fixture.run_ok(&format!("token create {token} {options}"))
    };
    let plain = create("A", "--charter none");
    assert!(plain.contains("for good: freezes, seizures, reversals, new or lower"), "{plain}");
    let limited = create("B", "--class balance=250");
    assert!(limited.contains("for good: seizures, reversals"), "freezes are kept: {limited}");
    assert!(fixture.run_ok("token policy set B --class balance=150").contains("announced"));
    create("C", "--class balance=250 --charter none");
    fixture.refused("token policy set C --class balance=150", "against_charter");
}

#[test]
fn a_policy_is_set_at_creation_and_never_gets_harsher() {
    let fixture = Fixture::with(&["alice", "bob"]);
    let created = fixture.run_ok(&format!(
        "{EUR} --cap 1000 --freezable --fee-bp 100 --fee-flat 0.10 --fee-to operator \
         --class \"payment=100,day=150\" --class none --notice 1d --grant issuer=alice,bob:2"
    ));
    assert!(created.contains("at most 1,000.00 EUR in circulation"), "{created}");
    assert!(created.contains("0.10 EUR and 1.00%, paid to operator"), "{created}");
    assert!(created.contains("issuer 2 of 2"), "{created}");
    let token = fixture.json("token show EUR");
    assert_eq!(token["policy"]["supply_cap_minor"], "100000");
    assert_eq!(token["charter"]["classes"][0]["max_day_minor"], "15000");
    assert!(fixture.run_ok("token list").contains("freezable, fee, limits"));

    // Maker-checker: the second issuer's approval executes the action.
    let proposal = fixture.json("token issue EUR alice 500 --as alice");
    assert_eq!(proposal["status"], "proposed");
    assert_eq!(fixture.balance("alice", "EUR"), "0");
    let printed = fixture.run_ok(&format!("action show {}", id(&proposal, "action")));
    assert!(printed.contains("1 of 2") && printed.contains("--as bob"), "{printed}");
    fixture.refused(
        &format!("action approve {} --as alice", id(&proposal, "action")),
        "already_agreed",
    );
    fixture.refused(
        &format!("action approve {} --as operator", id(&proposal, "action")),
        "unknown_action",
    );
    assert!(
        fixture
            .run_ok(&format!("action approve {}", id(&proposal, "action")))
            .contains("Approved and executed")
    );
    assert_eq!(fixture.balance("alice", "EUR"), "50000");
    fixture.refused("token issue EUR alice 501 --as alice --as bob", "supply_cap");

    // Fee and limits.
    let paid = fixture.run_ok("pay alice bob 100 --token EUR");
    assert!(paid.contains("a fee of 1.10 EUR"), "{paid}");
    assert_eq!(fixture.balance("alice", "EUR"), "39890");
    fixture.refused("pay alice bob 100.01 --token EUR", "payment_limit");
    fixture.refused("pay alice bob 50.01 --token EUR", "day_limit");

    // A change within the charter applies at once or after the notice period. One beyond it is
    // rejected. The issuer role needs two approvals, and so does the policy.
    let both = "--as operator --as alice";
    let kinder = fixture.json(&format!("token policy set EUR --fee-bp 50 --drop freezable {both}"));
    assert_eq!(
        (kinder["status"].as_str(), &kinder["scheduled_policy"]),
        (Some("done"), &Value::Null)
    );
    let back = fixture.json(&format!("token policy set EUR --fee-bp 60 {both}"));
    assert_eq!(back["policy"]["fee"]["basis_points"], 50);
    assert_eq!(back["scheduled_policy"]["policy"]["fee"]["basis_points"], 60);
    assert!(fixture.run_ok("token show EUR").contains("scheduled"));
    fixture.refused(&format!("token policy set EUR --fee-bp 200 {both}"), "against_charter");
    fixture.refused("token policy set VSM --freezable", "against_charter");
    fixture.refused("token policy set EUR --fee-bp 50", "nothing_changed");
    fixture.usage("token policy set EUR --clawback claim");
    fixture.refused(&format!("token policy set EUR --fee-bp 40 {both}"), "change_conflict");
    let withdrawn = fixture.json(&format!("token policy set EUR --withdraw {both}"));
    assert_eq!(withdrawn["scheduled_policy"], Value::Null);
    fixture.usage(&format!("{EUR} --fee-bp 5"));
    fixture.usage(&format!("{EUR} --class weight=3"));

    let roles = fixture.run_ok("token role set EUR freezer=bob");
    assert!(roles.contains("freezer bob"), "{roles}");
    fixture.refused("token role set EUR auditor=bob --as bob", "not_holder");
    fixture.usage("token role set EUR king=bob");
    let hash = id(&fixture.json("block show 1"), "hash").to_owned();
    let line = format!("action audit JPY --height 1 --header {hash} --reference \"audit 1\"");
    assert!(fixture.run_ok(&line).contains("Audited: block 1"));
    fixture.refused(&line.replace(&hash, &"0".repeat(64)), "header_mismatch");
    fixture.stop_and_verify();
}

#[test]
fn funds_are_reserved_posted_and_released() {
    let fixture = Fixture::with(&["alice", "hotel", "agent"]);
    fixture.run_ok("token issue JPY alice 1000");
    let one = fixture.json("hold create alice hotel 200 --token JPY --expires-in 2d");
    assert_eq!(fixture.balance("alice", "JPY"), "800");
    assert_eq!(fixture.balance_field("alice", "JPY", "reserved_minor"), "200");
    let one = id(&one, "pending");
    assert!(fixture.run_ok("wallet show alice").contains("200 JPY on hold"));
    fixture.refused(&format!("hold capture {one} --as agent"), "not_agent");
    fixture.refused(&format!("hold capture {one} --amount 201"), "exceeds_reserved");
    assert!(
        fixture.run_ok(&format!("hold capture {one} --amount 180")).contains("captured 180 JPY")
    );
    assert_eq!(
        (fixture.balance("alice", "JPY"), fixture.balance("hotel", "JPY")),
        ("820".into(), "180".into())
    );
    fixture.refused(&format!("hold release {one}"), "already_settled");

    let chain = fixture.json(
        "hold create alice hotel 100 --token JPY --agent agent \
         --also \"alice pays 5 JPY to agent for handling\"",
    );
    assert_eq!(chain["chain"].as_array().map(Vec::len), Some(2));
    let head = id(&chain, "pending");
    let second = chain["chain"][1].as_str().expect("an id");
    fixture.refused(&format!("hold capture {second}"), "unknown_pending");
    fixture.refused(&format!("hold capture {head} --amount 5"), "part_of_chain");
    fixture.run_ok(&format!("hold capture {head}"));
    assert_eq!(fixture.balance("agent", "JPY"), "5");
    let listed = fixture.json("hold list alice");
    assert_eq!(listed["holds"].as_array().map(Vec::len), Some(3));
    assert_eq!(fixture.json("hold list --agent agent")["holds"][0]["captured_minor"], "5");

    let short = fixture.json("hold create alice hotel 10 --token JPY --expires-in 1s");
    let line = format!("hold show {}", id(&short, "pending"));
    fixture.wait_for(&line, |record| record["status"] == "expired");
    assert!(fixture.run_ok(&line).contains("funds released"));
    assert_eq!(fixture.balance("alice", "JPY"), "715");
    fixture.usage("hold create alice hotel 10 --token JPY --also \"5 JPY to agent\"");
    fixture.stop_and_verify();
}

#[test]
fn payments_depend_on_conditions_and_bundles_on_all_parties() {
    let fixture = Fixture::with(&["alice", "bob"]);
    fixture.run_ok("token issue JPY alice 1000");
    fixture.run_ok("token issue VSM bob 10");
    fixture.run_ok("pay alice bob 10 --token JPY --require \"balance>=1000\" --not-after 1h");
    fixture.refused("pay alice bob 10 --token JPY --require \"balance>=1000\"", "balance_too_low");
    fixture.refused("pay alice bob 1 --token JPY --require \"bob balance<=9\"", "balance_too_high");
    fixture.refused("pay alice bob 1 --token JPY --not-before 1h", "too_early");
    fixture.refused("pay alice bob 1 --token JPY --not-after 2020-01-01T00:00:00Z", "too_late");
    let state = fixture.balance_field("alice", "JPY", "state");
    fixture.run_ok(&format!("pay alice bob 10 --token JPY --if-state {state}"));
    fixture.refused(&format!("pay alice bob 10 --token JPY --if-state {state}"), "state_changed");
    fixture.usage("pay alice bob 10 --token JPY --require \"balance>10\"");

    // Both parties sign a file offline.
    let legs = "--leg \"alice pays 100 JPY to bob\" --leg \"bob pays 1.5 VSM to alice\"";
    let printed = fixture.run_ok(&format!("bundle new {legs} --out swap.json"));
    assert!(printed.contains("1.500000 VSM") && printed.contains("together with bob"), "{printed}");
    let signed = fixture.json("bundle sign swap.json --key alice");
    assert_eq!((&signed["signatures"], &signed["needed"]), (&1.into(), &2.into()));
    fixture.refused("bundle send swap.json", "signatures_missing");
    fixture.refused("bundle sign swap.json --key operator", "wrong_key");
    assert!(fixture.run_ok("bundle sign swap.json --key bob").contains("2 of 2"));
    fixture.run_ok("bundle send swap.json");
    assert_eq!(
        (fixture.balance("alice", "VSM"), fixture.balance("bob", "JPY")),
        ("1500000".into(), "120".into())
    );

    // The parties agree on the ledger.
    let proposed =
        fixture.json(&format!("bundle propose {legs} --require \"alice balance>=500 JPY\""));
    let bundle = id(&proposed, "bundle");
    assert!(fixture.run_ok(&format!("bundle show {bundle}")).contains("open"));
    fixture.refused(&format!("bundle agree {bundle} --as operator"), "not_party");
    let agreed = fixture.json(&format!("bundle agree {bundle}"));
    assert_eq!(agreed["status"], "done");
    assert_eq!(fixture.balance("alice", "VSM"), "3000000");
    fixture.refused(&format!("bundle decline {bundle}"), "bundle_closed");
    let other = fixture.json(&format!("bundle propose {legs} --as bob"));
    let declined = fixture.json(&format!("bundle decline {} --as alice", id(&other, "bundle")));
    assert_eq!(declined["status"], "declined");
    assert!(fixture.run_ok("bundle list alice").contains("declined, nothing was paid"));
    fixture.usage("bundle new --leg \"alice gives bob 5\" --out x.json");
    fixture.stop_and_verify();
}

#[test]
fn freezes_and_reversals_need_a_policy_a_role_and_a_reason() {
    let fixture = Fixture::with(&["alice", "bob", "cleo"]);
    fixture.run_ok(&format!(
        "{EUR} --freezable --reversible 24h --clawback claim --grant freezer=alice,bob:2"
    ));
    fixture.run_ok("token issue EUR cleo 100");
    fixture.usage("freeze cleo --token EUR");
    fixture.usage("freeze cleo --reason FRAUD");
    let printed =
        fixture.run_ok("freeze cleo --token EUR --reason FRAUD --reference \"case 7\" --as alice");
    assert!(
        printed.contains("Proposed, awaiting approval") && printed.contains("--as bob"),
        "{printed}"
    );
    fixture.run_ok("pay cleo bob 1 --token EUR");
    let open = fixture.json("action list EUR --open");
    let action = open["records"][0]["record"]["id"].as_str().expect("an action").to_owned();
    fixture.run_ok(&format!("action approve {action}"));
    fixture.refused("pay cleo bob 1 --token EUR", "source_frozen");
    assert!(fixture.run_ok("freeze list EUR").contains("wallet cleo"));
    assert!(
        fixture.run_ok("wallet show cleo").contains("incoming and outgoing payments are frozen")
    );
    let again = "freeze cleo --token EUR --reason FRAUD --as alice --as bob";
    fixture.refused(&format!("{again} --reference \"case 7\""), "already_frozen");
    let second = id(&fixture.json(again), "action").to_owned();
    assert_eq!(fixture.run_ok("freeze list EUR").matches("FRAUD").count(), 2);
    let lift = "unfreeze cleo --token EUR --as alice --as bob";
    fixture.refused(lift, "ambiguous_freeze");
    let lift = format!("{lift} --freeze {second}");
    assert!(fixture.run_ok(&lift).contains("still frozen"));
    fixture.refused("pay cleo bob 1 --token EUR", "source_frozen");
    fixture.refused(&format!("action reject {action} --as bob"), "action_closed");
    // Whoever means a freeze that has expired must not lift the other.
    fixture.run_ok("freeze cleo --token EUR --reason LOST_CARD --until 5s --as alice --as bob");
    let lift = "unfreeze cleo --token EUR --as alice --as bob";
    let is_listed = || fixture.run_ok("freeze list EUR").contains("LOST_CARD");
    kanjo_harness::wait_for(Duration::from_secs(60), "the freeze to expire", || !is_listed());
    fixture.refused(lift, "ambiguous_freeze");
    fixture.run_ok(&format!("{lift} --freeze {action}"));
    fixture.refused("freeze cleo --token VSM --reason FRAUD", "policy_forbids");

    let user = "freeze bob --user --token EUR --reason FRAUD --outgoing --until 30d";
    assert!(fixture.run_ok(&format!("{user} --as alice --as bob")).contains("all wallets of bob"));
    fixture.run_ok("pay cleo bob 1 --token EUR");
    fixture.refused("pay bob cleo 1 --token EUR", "source_frozen");
    fixture.run_ok("freeze --token-wide --token EUR --reason INCIDENT --as alice --as bob");
    fixture.refused("pay cleo alice 1 --token EUR", "token_frozen");
    fixture.run_ok("unfreeze --token-wide --token EUR --as alice --as bob");
    fixture.run_ok("unfreeze bob --user --token EUR --as alice --as bob");

    // Bob has spent part of the payment, so the reversal leaves a claim.
    let payment = transaction(&fixture.json("pay cleo bob 50 --token EUR"));
    fixture.run_ok("pay bob alice 30 --token EUR");
    let draft = fixture.dir().join("reversal.json").display().to_string();
    fixture.run_ok(&format!("reverse {payment} --token EUR --reason COURT_ORDER --draft {draft}"));
    let review = fixture.run_ok(&format!("tx review {draft}"));
    assert!(review.contains(&payment) && review.contains("cleo paid 50."), "{review}");
    let reversed = fixture.json(&format!("reverse {payment} --token EUR --reason COURT_ORDER"));
    assert_eq!(reversed["status"], "done");
    assert_eq!(reversed["claims"][0]["amount_minor"], "2800");
    assert_eq!(fixture.balance("bob", "EUR"), "0");
    fixture.refused(
        &format!("reverse {payment} --token EUR --reason COURT_ORDER"),
        "already_reversed",
    );
    let plain = transaction(&fixture.json("pay operator bob 1 --token VSM"));
    fixture.refused(&format!("reverse {plain} --token VSM --reason ERROR"), "policy_forbids");
    let listed = fixture.json("claim list bob");
    let claim = listed["records"][0]["record"]["id"].as_str().expect("a claim").to_owned();
    fixture.refused(&format!("claim settle {claim}"), "nothing_to_pay");
    fixture.run_ok("token issue EUR bob 100");
    fixture.refused("pay bob alice 1 --token EUR", "claim_open");
    assert!(fixture.run_ok(&format!("claim settle {claim}")).contains("28.00 EUR"));
    fixture.refused(&format!("claim settle {claim}"), "claim_settled");
    fixture.run_ok("pay bob alice 1 --token EUR");

    fixture.run_ok(&format!("proof reversal {payment} --token EUR --out reversal.proof"));
    fixture.run_ok(&format!("proof record actions {action} --out action.proof"));
    fixture.run_ok("proof record freezes EUR/cleo --out freeze.proof");
    fixture.usage("proof record nothing x");
    for file in ["reversal", "action", "freeze"] {
        let check = format!("proof check {file}.proof --genesis ledger/genesis.json");
        assert!(fixture.run_ok(&check).contains("Verified against the genesis"), "{file}");
    }
    fixture.stop_and_verify();
}

#[test]
fn a_partial_reversal_follows_the_payments_and_not_the_net_changes() {
    let fixture = Fixture::with(&["alice", "bob"]);
    fixture.run_ok(&format!("{EUR} --reversible 24h --clawback claim"));
    fixture.run_ok("token issue EUR alice 100");
    fixture.run_ok("token issue EUR bob 100");
    let legs = "--leg \"alice pays 50 EUR to bob\" --leg \"bob pays 30 EUR to alice\"";
    fixture.run_ok(&format!("bundle new {legs} --out swap.json"));
    fixture.run_ok("bundle sign swap.json --key alice --key bob");
    let sent = fixture.json("bundle send swap.json");
    let swap = id(&sent, "id");
    let reverse = |amount| format!("reverse {swap} --token EUR --reason ERROR --amount {amount}");
    fixture.refused(&reverse(51), "reversal_exceeds_payment");
    fixture.refused(&reverse(10), "ambiguous_payment");
    // Bob has gained only 20, but was paid 50.
    fixture.run_ok(&reverse(40));
    assert_eq!(fixture.balance("alice", "EUR"), "12000");
}

#[test]
fn a_revoked_approval_does_not_count() {
    let fixture = Fixture::with(&["alice", "bob", "cleo"]);
    fixture
        .run_ok(&format!("{EUR} --reversible 24h --clawback claim --grant reverser=alice,bob:2"));
    fixture.run_ok("token issue EUR cleo 100");
    let payment = transaction(&fixture.json("pay cleo operator 50 --token EUR"));
    let proposal =
        fixture.json(&format!("reverse {payment} --token EUR --reason FRAUD --as alice"));
    let action = id(&proposal, "action");
    fixture.run_ok("user revoke alice");
    assert!(fixture.run_ok(&format!("action show {action}")).contains("0 of 2"));
    assert_eq!(fixture.json(&format!("action approve {action} --as bob"))["status"], "proposed");
    assert_eq!(fixture.json(&format!("action approve {action}"))["status"], "done");
}

#[test]
fn a_hold_is_disputed_only_by_a_later_revocation() {
    let fixture = Fixture::with(&["alice", "bob"]);
    fixture.run_ok("token issue JPY alice 100");
    let create = || fixture.json("hold create alice bob 10 --token JPY");
    let earlier = create();
    fixture.run_ok("user revoke alice");
    for (hold, is_disputed) in [(earlier, true), (create(), false)] {
        let shown = fixture.json(&format!("hold show {}", id(&hold, "pending")));
        assert_eq!(shown["disputed"], is_disputed);
    }
}

#[test]
fn each_affected_role_needs_its_own_approvals() {
    let fixture = Fixture::with(&["alice", "bob", "cleo", "dan"]);
    fixture.run_ok(&format!(
        "{EUR} --freezable --grant issuer=alice,bob:2 --grant freezer=cleo,dan:2"
    ));
    let proposal = fixture.json("token policy set EUR --drop freezable --as operator --as alice");
    let action = id(&proposal, "action");
    let printed = fixture.run_ok(&format!("action show {action}"));
    assert!(printed.contains("2 of 3") && !printed.contains("bob"), "{printed}");
    assert_eq!(fixture.json(&format!("action approve {action}"))["status"], "done");
}

#[test]
fn terms_interest_and_scheduled_payments_work() {
    let fixture = Fixture::with(&["alice", "bob"]);
    fixture
        .run_ok(&format!("{EUR} --allow-list --credit --floors --class payment=100 --class none"));
    fixture.refused("token issue EUR alice 500", "not_approved");
    fixture.run_ok("terms set alice --token EUR --approve");
    fixture.run_ok("token issue EUR alice 500");
    fixture.refused("pay alice bob 1 --token EUR", "wallet_unavailable");
    fixture.run_ok("terms set bob --token EUR --approve");
    fixture.refused("pay alice bob 200 --token EUR", "payment_limit");
    let terms = fixture.json("terms set alice --token EUR --class 1 --credit 50");
    assert_eq!((&terms["approved"], &terms["credit_minor"]), (&true.into(), &"5000".into()));
    fixture.run_ok("pay alice bob 540 --token EUR");
    assert!(fixture.run_ok("wallet show alice").contains("overdrawn by 40.00 EUR"));
    fixture.run_ok("terms set bob --token EUR --class 1 --floor 500");
    fixture.refused("pay bob alice 50 --token EUR", "below_floor");
    fixture.refused("terms set bob --token EUR --credit 5", "invalid_terms");
    fixture.refused("terms set bob --token VSM --class 1", "policy_forbids");
    assert!(fixture.run_ok("terms show bob --token EUR").contains("floor     500.00 EUR"));
    assert!(fixture.run_ok("terms list EUR").contains("credit 50.00 EUR"));

    fixture.run_ok("token issue JPY bob 7");
    let once = fixture.json("schedule new bob alice 5 --token JPY --first 1s");
    let line = format!("schedule show {}", id(&once, "schedule"));
    fixture.wait_for(&line, |record| record["status"] == "ended");
    assert!(fixture.run_ok(&line).contains("paid    1 time\n"));
    assert_eq!(fixture.balance("alice", "JPY"), "5");
    let recurring = fixture.json(
        "schedule new bob alice 5 --token JPY --first 1s --every 60s --on-insufficient-funds stop",
    );
    let line = format!("schedule show {}", id(&recurring, "schedule"));
    let stopped = fixture.wait_for(&line, |record| record["status"] == "stopped");
    assert_eq!(stopped["last_attempt"]["result"], "insufficient_funds");
    fixture
        .refused("schedule new bob alice 5 --token JPY --first 1s --every 59s", "invalid_schedule");
    let cancel = format!("schedule cancel {}", id(&recurring, "schedule"));
    fixture.refused(&cancel, "schedule_ended");
    let later = fixture.json("schedule new bob alice 1 --token JPY --first 24h --every 1month");
    fixture.run_ok(&format!("schedule cancel {}", id(&later, "schedule")));
    assert!(fixture.run_ok("schedule list bob").contains("every month"));
    fixture.refused(
        "schedule new bob alice 1 --token JPY --first 2020-01-01T00:00:00Z",
        "invalid_time",
    );
    fixture.usage("schedule new bob alice 1 --token JPY --first 1h --times 3");
    fixture.stop_and_verify();
}

#[test]
fn attributes_stay_local_and_guardians_recover_keys() {
    let fixture = Fixture::with(&["alice", "ann", "ben"]);
    let set = fixture.json("attribute set alice legal_name \"Alice Example\"");
    let file = fixture.dir().join(id(&set, "file"));
    assert!(std::fs::read_to_string(&file).expect("stored locally").contains("Alice Example"));
    let shown = fixture.json("attribute show alice legal_name");
    assert_eq!(shown["matches"], true);
    let salt = id(&shown["stored"], "salt");
    let check =
        |value: &str| format!("attribute check alice legal_name --value \"{value}\" --salt {salt}");
    assert!(fixture.run_ok(&check("Alice Example")).contains("This is the legal_name of alice"));
    fixture.refused(&check("Alice Examplf"), "commitment_mismatch");
    fixture.refused("attribute set alice legal_name Mallory --as ann", "not_custodian");
    assert!(file.exists(), "a failed change leaves the stored attribute intact");
    let erased = fixture.json("attribute erase alice legal_name");
    assert_eq!(erased["file_erased"], true);
    assert!(!file.exists());
    assert!(fixture.run_ok("attribute list alice").contains("legal_name"));
    assert!(fixture.json("attribute show alice legal_name")["record"]["erased_ms"].is_number());
    fixture.refused("attribute erase alice legal_name", "attribute_erased");
    fixture.refused("attribute show alice passport", "unknown_attribute");
    fixture.usage("attribute set alice Name x");

    fixture.run_ok("key new alice-2 --no-passphrase");
    fixture.refused("recovery start alice --new-key alice-2 --as ann", "no_guardians");
    fixture.run_ok("recovery guardians alice ann,ben:2 --delay 1s");
    let start = "recovery start alice --new-key alice-2 --as ann";
    let action = fixture.json(start);
    assert_eq!(action["status"], "proposed");
    let action = id(&action, "action");
    fixture.refused(&format!("recovery finish {action}"), "action_not_ready");
    assert!(fixture.run_ok(&format!("recovery approve {action}")).contains("waits"));
    assert!(fixture.run_ok(&format!("recovery veto {action}")).contains("Rejected"));
    fixture.refused(&format!("recovery finish {action}"), "action_closed");
    let action = fixture.json(&format!("{start} --as ben"));
    assert_eq!(action["status"], "waiting");
    std::thread::sleep(Duration::from_millis(1_100));
    assert!(fixture.run_ok(&format!("recovery finish {}", id(&action, "action"))).contains("Done"));
    let user = fixture.json("user show alice");
    let new = fixture.json("key show alice-2");
    assert_eq!(user["current"]["record"]["access"]["single"], new["public"]);
    fixture.refused("pay alice ann 1 --token VSM --key alice", "wrong_key");
    fixture.stop_and_verify();
}

#[test]
fn a_standalone_node_has_nothing_to_compare() {
    Fixture::with(&[]).refused("cluster compare", "not_a_cluster");
}

#[test]
fn a_proof_is_not_linked_by_a_node_of_another_ledger() {
    let [fixture, other] = [(); 2].map(|()| Fixture::with(&["alice", "bob"]));
    fixture.run_ok("proof wallet alice --out alice.proof");
    for ledger in [&fixture, &other] {
        ledger.run_ok("token issue JPY alice 1");
    }
    let block = fixture.json("block show 3");
    let link = format!("proof link alice.proof --trusted-header 3:{}", id(&block, "hash"));
    let refused = fixture.command_at(&other.api, &link, true).output().expect("runs");
    assert!(text(&refused.stdout).contains("wrong_chain"), "{}", text(&refused.stdout));
    fixture.run_ok(&link);
}
