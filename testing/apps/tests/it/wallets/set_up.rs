//! The set-up of a manager, which is the same in development and in production.

use super::app::each;
use super::bodies::{funding, with};
use super::processes::refusal;
use super::{App, kanjo, start};
use kanjo_apps::output;
use kanjo_harness::{RunningProcess, program};
use serde_json::{Value, json};
use std::io::Write as _;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

pub(super) const DOLLAR: &str = "token create USD --name Dollar --decimals 2 --issuer operator --charter \
    regulated --fee-bp 50 --fee-to operator";

pub(super) fn dollars(amount: &str) -> Value {
    with(funding(amount), "token", "USD")
}

#[test]
fn a_repeated_set_up_keeps_a_lower_quota_and_the_status_warns_of_the_managers_limits() {
    let (dev, app) = start();
    let limits = kanjo(&dev, "user quota manager")["quotas"]["limits"].take();
    for quota in ["users", "attributes", "schedules", "storage_bytes", "log_bytes"] {
        assert!(limits[quota].as_u64() > Some(1 << 39), "{quota} of {limits}");
    }

    kanjo(&dev, &format!("{DOLLAR} --fee-treasury none"));
    kanjo(&dev, "token issue USD manager 200");
    app.post("top-ups", "", dollars("100.00")).ok();
    kanjo(&dev, "user quota manager --set attributes=0");
    kanjo(&dev, "user quota manager --set users=2");
    // A repeat must not undo the operator's decision.
    let repeated = kanjo(&dev, "wallets-manager init --data kanjo-dev/wallets --ledger kanjo-dev");
    assert_eq!(repeated["sent"], Value::Null);
    let warnings = each(&kanjo(&dev, "status")["warnings"], "code");
    let expected = ["open_ledger", "treasury_pays_fee", "sole_officer", "sole_officer"];
    let rest = ["no_credentials", "no_backup", "key_not_backed_up", "quota_near_end"];
    let expected = [expected, rest].concat();
    assert_eq!(warnings, json!(expected));

    kanjo(&dev, "token policy set USD --fee-treasury manager");
    app.post("withdrawals", "", dollars("100.00")).ok();
    kanjo(&dev, "token role set USD issuer=operator,manager:2");
    let warnings = each(&kanjo(&dev, "status")["warnings"], "code");
    assert!(warnings.as_array().unwrap().contains(&json!("too_few_officers")), "{warnings}");
}

pub(super) fn command(dir: &Path, args: &str) -> Command {
    let mut command = Command::new(program());
    command.current_dir(dir).env("KANJO_HOME", "home").arg("--json").args(args.split(' '));
    command
}

/// Starts the node of `kanjo.toml`, and returns it with a client of its manager.
pub(super) fn serve(dir: &Path, command: Command) -> (RunningProcess, App) {
    let process = RunningProcess::start(command);
    let key = std::fs::read_to_string(dir.join("bank/wallets/api.key")).unwrap();
    let url = process.announcement["wallets"].as_str().unwrap().into();
    (process, App { url, key: key.trim().into() })
}

#[test]
fn one_machine_serves_customers_from_one_command_and_its_backup_brings_them_back() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let settings = "data = 'bank'\nlisten = '127.0.0.1:0'\nwallets = '127.0.0.1:0'\n\
        webhook = 'http://127.0.0.1:9/'\nbackup-to = 'backup'\nbackup-key = 'keys/backup.key'\n";
    std::fs::write(dir.join("kanjo.toml"), settings).unwrap();
    let with_passphrase = |args: &str| {
        let mut command = command(dir, args);
        command.env("KANJO_PASSPHRASE", "a long passphrase");
        command
    };
    let first_start = || with_passphrase("node --config kanjo.toml --init Bank");
    let (node, app) = serve(dir, first_start());
    let api = node.process.api().unwrap().to_owned();
    let operate = |args: &str| -> Value {
        let args = format!("{args} --node {api} --api-key-file bank/auth/operator.key");
        serde_json::from_str(&output(&mut with_passphrase(&args))).unwrap()
    };
    assert_eq!(operate("status")["warnings"], json!([]));
    let stranger = format!("status --node {api} --home elsewhere");
    assert!(refusal(&mut command(dir, &stranger)).contains("unauthenticated"));
    operate(DOLLAR);
    operate("token issue USD manager 200");
    app.post("customers", "", json!({ "external_id": "alice", "payee_name": "Alice" })).ok();
    app.post("top-ups", "", dollars("100.00")).ok();
    assert_eq!(each(&app.get("webhooks").ok()["webhooks"], "name"), json!(["default"]));
    let height = operate("status")["height"].take();
    operate("key new second");
    let secret = dir.join("secret");
    std::fs::write(&secret, "a long passphrase").unwrap();
    std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).unwrap();
    let rotate = "wallets-manager rotate-key --data bank/wallets --new-key";
    operate(&format!("{rotate} second --new-passphrase-file secret"));
    std::fs::remove_file(secret).unwrap();
    node.terminate();
    assert!(refusal(&mut first_start()).contains("without --init"));

    std::fs::remove_dir_all(dir.join("bank")).unwrap();
    // The restore goes back to before the rotation, but brings the manager's newest files.
    let restore =
        format!("restore --from backup --key keys/restore.key --data bank --height {height}");
    output(&mut command(dir, &restore));
    output(&mut command(dir, "restore confirm --data bank --accept-data-loss"));
    let (node, app) = serve(dir, command(dir, "node --config kanjo.toml --backup-to later"));
    let old_key = "bank/wallets/signing-key.json --new-passphrase-file bank/wallets/passphrase";
    let api = node.process.api().unwrap();
    let access = format!("--node {api} --api-key-file bank/auth/operator.key");
    output(&mut command(dir, &format!("{rotate} {old_key} {access}")));
    app.post("withdrawals", "", dollars("100.00")).ok();
    let treasury = app.get("customers/treasury/balances").ok();
    assert_eq!(each(&treasury["balances"], "booked"), json!(["200.00"]));
}

#[test]
fn a_start_resumes_after_a_kill_during_the_set_up_or_a_request() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, port) = (temporary.path(), kanjo_testing::free_port());
    let dev = format!("dev --data bank --no-sql --listen 127.0.0.1:0 --wallets 127.0.0.1:{port}");
    let (node, app) = serve(dir, command(dir, &dev));
    app.post("customers", "", json!({ "external_id": "alice" })).ok();
    // The manager outlives its node while it waits for the rest of this request.
    let mut request = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let head = format!(
        "POST /v1/payments HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}",
        app.key
    );
    write!(request, "{head}\r\ncontent-length: 99\r\n\r\n{{").unwrap();
    app.get("customers/alice").ok();
    node.kill();
    let (node, _) = serve(dir, command(dir, &dev));
    node.terminate();

    // The settings are the last file that a set-up writes before it registers the manager.
    let later = ["audit", "api.key", "customers.cache", "shared-settings.log"];
    for name in later.into_iter().chain(["wallets-manager.json"]) {
        std::fs::rename(dir.join("bank/wallets").join(name), dir.join(name)).unwrap();
    }
    std::fs::remove_dir_all(dir.join("bank/wallets/auth")).unwrap();
    let (_node, app) = serve(dir, command(dir, &dev));
    app.get("customers/alice").ok();
}
