//! TLS and credentials on the shipped binaries, with curl as an outside client.

use kanjo_auth::{AuthDir, Credentials};
use kanjo_cli_kit::files::read_genesis;
use kanjo_harness::{Harness, RunningProcess, TestMember, balance, find, wait};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A working directory, in which commands use relative paths.
struct Shell {
    dir: tempfile::TempDir,
    harness: Harness,
}

impl Shell {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { harness: Harness::new(dir.path()), dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.harness.command(&line.split_whitespace().collect::<Vec<_>>());
        command.current_dir(self.dir.path());
        command
    }

    fn try_run(&self, line: &str) -> Result<Value, String> {
        let output = self.command(line).output().unwrap();
        let json: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        if output.status.success() { Ok(json) } else { Err(json["error"].to_string()) }
    }

    fn run(&self, line: &str) -> Value {
        self.try_run(line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    fn fails(&self, line: &str, expected: &str) {
        let error = self.try_run(line).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
    }

    /// Starts a server, and returns it with its URL on loopback.
    fn serve(&self, line: &str) -> (RunningProcess, String) {
        let server = RunningProcess::start(self.command(&format!("{line} --stop-with-stdin")));
        let url = server.announcement["api"].as_str().unwrap().replace("0.0.0.0", "127.0.0.1");
        (server, url)
    }

    /// Returns the status of curl's request, which is 0 without a response.
    fn curl(&self, key: Option<&str>, line: &str) -> u16 {
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"]);
        if let Some(file) = key {
            let key = std::fs::read_to_string(self.path(file)).unwrap();
            curl.args(["-H", &format!("Authorization: Bearer {}", key.trim())]);
        }
        let output = curl.args(line.split_whitespace()).current_dir(self.dir.path()).output();
        String::from_utf8(output.expect("curl is installed").stdout).unwrap().parse().unwrap()
    }

    /// Registers alice, pays her 10 VSM as `operator`, and gives her a key for the servers in
    /// `data`.
    fn add_alice(&self, operator: &str, data: &str) {
        self.run("key new alice --no-passphrase");
        self.run(&format!(
            "{operator} user create alice --key alice --with-wallet --sponsor operator"
        ));
        self.run(&format!("{operator} pay operator alice 10 --token VSM"));
        let rights = "--scope submit,read-own --user alice";
        self.run(&format!("api-key create alice --data {data} {rights} --out alice.key"));
    }
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Returns all that a server of no ledger receives from one command that is directed at it.
fn received_by_a_stranger(shell: &Shell) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let server = std::thread::spawn(move || {
        let mut received = String::new();
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            if head.is_empty() {
                break;
            }
            received += &head.join("\n");
            let headers = format!("kanjo-challenge: {:064}\r\nconnection: close", 0);
            write!(stream, "HTTP/1.1 200 OK\r\n{headers}\r\ncontent-length: 2\r\n\r\n{{}}")
                .unwrap();
        }
        received
    });
    assert!(shell.try_run(&format!("--node http://{address} status")).is_err());
    drop(TcpStream::connect(address).unwrap());
    server.join().unwrap()
}

#[test]
fn a_permanent_ledger_is_closed_from_its_first_start_except_to_its_home_directory() {
    let shell = Shell::new();
    let stranger = Harness::new(&shell.path("stranger"));
    let chain = shell.run("init bank --no-passphrase")["chain"].take();
    let old = shell.run("init old")["chain"].take();
    // The directory of an earlier release has no credential, and its home no API key.
    let key_file =
        |chain: &Value| shell.path(&format!("home/credentials/{}.key", chain.as_str().unwrap()));
    std::fs::remove_dir_all(shell.path("old/auth")).unwrap();
    std::fs::remove_file(key_file(&old)).unwrap();
    assert_eq!(mode(&key_file(&chain)), 0o600);

    shell.run("cluster enroll bank gateway");
    let (_bank, bank) = shell.serve("node --data bank --listen 127.0.0.1:0");
    let (_old, old_url) = shell.serve("node --data old --listen 127.0.0.1:0");
    let (_gateway, gateway) =
        shell.serve(&format!("gateway --data bank/gateway --listen 127.0.0.1:0 --nodes {bank}"));
    for (url, chain) in [(&bank, &chain), (&old_url, &old), (&gateway, &chain)] {
        for (path, status) in [
            ("/health/live", 200),
            ("/v1/status", 401),
            ("/v1/wallets", 401),
            ("/v1/genesis", 401),
            ("/metrics", 401),
        ] {
            assert_eq!(shell.curl(None, &format!("{url}{path}")), status, "{url}{path}");
        }
        let (is_served, refusal) = stranger.try_cli_at(url, &["status"]);
        assert!(!is_served && refusal.to_string().contains("auth/operator.key"), "{refusal}");
        let status = || shell.try_run(&format!("--node {url} status"));
        wait("the home directory has its key", || status().is_ok_and(|it| it["chain"] == *chain));
    }
    shell.add_alice(&format!("--node {gateway}"), "bank");
    let alice = format!("--node {bank} --api-key-file alice.key");
    shell.fails(&format!("{alice} wallet show operator"), "unknown_wallet");

    let received = received_by_a_stranger(&shell).to_lowercase();
    assert!(received.contains("/v1/status") && !received.contains("authorization"), "{received}");
}

#[test]
fn the_sql_server_of_a_permanent_ledger_admits_only_its_home_directory() {
    kanjo_testing::binaries::sql();
    let shell = Shell::new();
    shell.run("init bank --no-passphrase");
    let start =
        "node --data bank --listen 127.0.0.1:0 --sql 127.0.0.1:0 --sql-role cashier=operator";
    let (node, _) = shell.serve(start);
    let url = node.process.sql().unwrap().to_owned();
    let query = |harness: &Harness, options: &[&str], password: &str| {
        let sql = "SELECT current_user, symbol FROM balances";
        let mut command = harness.command(&[&["sql", "--url", &url, "-c", sql], options].concat());
        let output = command.env("PGPASSWORD", password).env("USER", "me").output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    wait("SQL is served", || query(&shell.harness, &[], "").contains("VSM"));
    assert!(query(&shell.harness, &[], "").contains("operator"));
    let as_cashier = query(&shell.harness, &["--user", "cashier"], "");
    assert!(as_cashier.contains("cashier") && as_cashier.contains("VSM"), "{as_cashier}");
    let stranger = Harness::new(&shell.path("stranger"));
    for (harness, user, password, reason) in [
        (&shell.harness, "nobody", "", "PGPASSWORD"),
        (&stranger, "operator", "", "PGPASSWORD"),
        (&stranger, "cashier", "", "PGPASSWORD"),
        (&stranger, "operator", "a guess", "28P01"),
    ] {
        let answer = query(harness, &["--user", user], password);
        assert!(answer.contains(reason) && !answer.contains("VSM"), "{user}: {answer}");
    }
    node.stop();
    assert_eq!(shell.path("home/credentials").read_dir().unwrap().count(), 1, "only the API key");
}

#[test]
fn several_operators_govern_by_majority_and_their_cluster_is_closed() {
    let shell = Shell::new();
    let mut options = String::new();
    for (name, majority) in [("ann", 1), ("ben", 2), ("cyd", 2), ("dan", 3)] {
        shell.run(&format!("key new {name} --no-passphrase"));
        options.extend([" --operator ", name]);
        for (option, threshold) in [("", majority), ("--threshold 1", 1)] {
            let dir = format!("{name}-{threshold}-{}", option.len());
            shell.run(&format!("cluster init {dir} --any-binary --executor a {options} {option}"));
            let genesis = read_genesis(&shell.path(&format!("{dir}/a/genesis.json"))).unwrap();
            assert_eq!(genesis.cluster.threshold, threshold, "{options} {option}");
            let auth = AuthDir::of(&shell.path(&format!("{dir}/a")));
            assert!(Credentials::of_server(&auth).unwrap().has_clients());
            shell.run(&format!("init {dir}-alone {options} {option}"));
            let genesis = read_genesis(&shell.path(&format!("{dir}-alone/genesis.json"))).unwrap();
            assert_eq!(genesis.cluster.threshold.max(1), threshold, "{options} {option}");
        }
    }
}

#[test]
fn the_start_after_a_failed_first_one_serves_the_tls_that_was_asked_for() {
    kanjo_testing::binaries::services();
    let shell = Shell::new();
    shell.run("key new operator --no-passphrase");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let (start, address) = ("node --data bank --wallets 127.0.0.1:0", taken.local_addr().unwrap());
    shell.fails(&format!("{start} --listen {address} --init Bank --init-host localhost"), "start");
    let (node, url) = shell.serve(&format!("{start} --listen 127.0.0.1:0"));
    for url in [url.as_str(), node.announcement["wallets"].as_str().unwrap()] {
        assert!(url.starts_with("https://"), "{url}");
        assert_eq!(shell.curl(None, &format!("--cacert bank/auth/ca.crt {url}/health/live")), 200);
    }
    node.stop();
}

#[test]
fn a_node_that_others_can_reach_has_tls_and_credentials() {
    let shell = Shell::new();
    shell.run("init bank --no-passphrase");
    assert_eq!(["bank", "home", "home/keys"].map(|dir| mode(&shell.path(dir))), [0o700; 3]);
    let start = "node --data bank --listen 0.0.0.0:0";
    shell.fails(start, "requires TLS");
    shell.fails("gateway --nodes http://127.0.0.1:1 --listen 0.0.0.0:0", "requires TLS");
    shell.run("tls init --data bank --host ledger.example");
    shell.run("api-key create staff --data bank --scope submit,read-all --out staff.key");
    std::fs::set_permissions(shell.path("bank"), std::fs::Permissions::from_mode(0o755)).unwrap();
    let (node, url) = shell.serve(start);
    let files = ["bank", "bank/auth/credentials.json", "bank/auth/admin.key", "staff.key"];
    assert_eq!(files.map(|file| mode(&shell.path(file))), [0o700, 0o600, 0o600, 0o600]);

    let (staff, port) = (Some("staff.key"), url.rsplit_once(':').unwrap().1);
    let status = format!("--cacert bank/auth/ca.crt {url}/v1/status");
    assert_eq!([shell.curl(staff, &status), shell.curl(None, &status)], [200, 401]);
    assert_eq!(shell.curl(staff, &format!("{status} --tls-max 1.2")), 200);
    assert_eq!(shell.curl(staff, &format!("{status} -H Host:evil.example")), 403);
    assert_eq!(shell.curl(staff, &status.replace("https", "http")), 0);
    let resolve = format!("--resolve ledger.example:{port}:127.0.0.1");
    let by_name = status.replace("127.0.0.1", "ledger.example");
    assert_eq!(shell.curl(staff, &format!("{resolve} {by_name}")), 200);

    shell.run("tls client auditor");
    let mutual = format!("{status} --cert auditor.crt --key auditor.key");
    assert_eq!(shell.curl(None, &mutual), 401);
    shell.run("api-key create auditor --data bank --scope read-all --certificate auditor.crt");
    assert_eq!(shell.curl(None, &mutual), 200);
    let at = format!("--node {url} --tls-ca bank/auth/ca.crt");
    shell.run(&format!("{at} --tls-client-cert auditor.crt --tls-client-key auditor.key status"));
    shell.run("api-key revoke auditor --data bank");
    assert_eq!(shell.curl(None, &mutual), 401);

    shell.fails(&format!("--node {url} --api-key-file staff.key status"), "no TLS connection");
    let unnamed = at.replace("127.0.0.1", "127.0.0.2");
    shell.fails(&format!("{unnamed} --api-key-file staff.key status"), "no TLS connection");
    shell.fails("--node http://192.0.2.1:1 --api-key-file staff.key status", "only with https");
    shell.run("tls init --data bank --host 127.0.0.2");
    shell.run(&format!("{unnamed} --api-key-file staff.key status"));

    shell.add_alice(&format!("{at} --api-key-file staff.key"), "bank");
    let alice = format!("{at} --api-key-file alice.key");
    shell.run(&format!("{alice} pay alice operator 2.5 --token VSM"));
    assert_eq!(balance(&shell.run(&format!("{alice} wallet show alice"))), "7500000");
    shell.run(&format!("{alice} wallet history alice"));
    shell.run(&format!("{alice} proof wallet alice --out alice.proof"));
    shell.run("proof check alice.proof --genesis bank/genesis.json");
    shell.fails(&format!("{alice} wallet show operator"), "unknown_wallet");
    shell.fails(&format!("{alice} node leave"), "administer");
    shell.fails("node leave --data bank", "standalone");
    node.stop();
    let audit = shell.run("api-key audit --data bank --limit 1000").to_string();
    assert!(audit.contains("revoked auditor") && audit.contains("local-admin"), "{audit}");
    let (file, old) = (shell.path("bank/auth/credentials.json"), shell.path("old.json"));
    std::fs::copy(&file, &old).unwrap();
    shell.run("api-key revoke staff --data bank");
    std::fs::copy(&old, &file).unwrap();
    let listed = shell.run("api-key list --data bank")["credentials"].take();
    assert_eq!([0, 1, 3].map(|it| &listed[it]["status"]), ["active", "revoked", "revoked"]);
}

#[test]
fn a_key_for_a_cluster_has_no_rights_on_another_ledger_in_its_directory() {
    let shell = Shell::new();
    shell.run("cluster init . --no-passphrase --executor a --executor b --executor c");
    shell.run("init other --no-passphrase");
    shell.run("api-key create own --data other --scope submit --out own.key");
    shell.run("api-key create shop --data . --scope submit,read-all --out shop.key");
    let has_shop =
        |data| shell.run(&format!("api-key list --data {data}")).to_string().contains("shop");
    assert_eq!(["a", "c", "other"].map(has_shop), [true, true, false]);

    // A member that was left out would still accept the key.
    std::fs::write(shell.path("c/genesis.json"), "damaged").unwrap();
    shell.fails("api-key revoke shop --data .", "c/genesis.json");
}

#[test]
fn a_cluster_and_its_gateway_pass_on_each_clients_rights_over_tls() {
    let shell = Shell::new();
    let created =
        shell.run("cluster init c --no-passphrase --tls --executor a --executor b --executor c");
    let api = |node: &Value| find(node, "api").unwrap().as_str().unwrap().to_owned();
    let apis: Vec<String> = created["nodes"].as_array().unwrap().iter().map(api).collect();
    shell.run("cluster enroll c gateway --host ledger.example");
    let mut members = ["c/a", "c/b", "c/c"].map(|dir| TestMember::open(&shell.path(dir)));
    members.iter_mut().for_each(TestMember::start);
    shell.run("cluster found --data c/a");
    let nodes = apis.join(",");
    let (gateway, url) =
        shell.serve(&format!("gateway --data c/gateway --listen 0.0.0.0:0 --nodes {nodes}"));
    let curl = |key, url: &str, path: &str| {
        shell.curl(key, &format!("--cacert c/auth/ca.crt {url}{path}"))
    };
    for url in apis.iter().chain([&url]) {
        wait("it is ready", || curl(None, url, "/health/ready") == 200);
    }
    let with =
        |key: &str, url: &str| format!("--node {url} --tls-ca c/auth/ca.crt --api-key-file {key}");
    let operator = with("c/auth/operator.key", &url);
    shell.add_alice(&operator, "c");

    // At least two of these forward to the leader.
    for url in apis.iter().chain([&url]) {
        let alice = with("alice.key", url);
        wait("her wallet is there", || {
            shell.try_run(&format!("{alice} wallet show alice")).is_ok()
        });
        shell.run(&format!("{alice} pay alice operator 1 --token VSM"));
        shell.fails(&format!("{alice} wallet show operator"), "unknown_wallet");
        assert_eq!(curl(None, url, "/v1/status"), 401);
        assert_eq!(curl(Some("alice.key"), url, "/v1/feed/blocks"), 403);
        assert_eq!(curl(Some("alice.key"), url, "/v1/status -H kanjo-on-behalf-of:{}"), 403);
    }
    assert_eq!(balance(&shell.run(&format!("{operator} wallet show alice"))), "6000000");
    assert_eq!(shell.run(&format!("{operator} cluster compare"))["identical"], true);
    shell.fails("api-key revoke alice --data c/gateway", "no node takes its credentials");
    shell.run("api-key revoke alice --data c/b");
    for url in apis.iter().chain([&url]) {
        wait("it refuses her", || curl(Some("alice.key"), url, "/v1/identity") == 401);
    }
    shell.run(&format!("{operator} api-key create deputy --scope administer --out deputy.key"));
    let deputy = with("deputy.key", &apis[0]);
    shell.fails(&format!("{deputy} api-key create heir --scope administer --out no/dir"), "no/dir");
    shell.run(&format!("{deputy} api-key create heir --scope administer --out heir.key"));
    assert_eq!(shell.run(&format!("{operator} api-key revoke deputy"))["also_revoked"][0], "heir");
    let listed = shell.run(&format!("{operator} api-key list"))["credentials"].take();
    let heir = listed.as_array().unwrap().iter().find(|it| it["name"] == "heir").unwrap();
    assert_eq!([&heir["status"], &heir["created_by"]], ["revoked", "deputy"]);

    shell.run("cluster enroll c d");
    let (peer, api) = (kanjo_testing::free_port(), kanjo_testing::free_port());
    let addresses = format!("--address 127.0.0.1:{peer} --api https://127.0.0.1:{api}");
    shell.run(&format!("node join --data c/d --name d --contact {} {addresses}", apis[0]));
    shell.run(&format!("{operator} cluster add c/d/certificate.json"));
    let mut joined = TestMember::open(&shell.path("c/d"));
    wait("its contact knows of it", || {
        let status =
            shell.run(&format!("{} cluster status", with("c/auth/operator.key", &apis[0])));
        status["nodes"].as_array().unwrap().len() == 4
    });
    joined.start();
    let at_joined = with("c/auth/operator.key", &format!("https://127.0.0.1:{api}"));
    let pay = format!("{at_joined} pay operator alice 1 --token VSM");
    wait("the new member forwards", || shell.try_run(&pay).is_ok());

    gateway.stop();
    members.into_iter().chain([joined]).for_each(TestMember::stop);
    let logs = ["a", "b", "c"].map(|name| shell.path(&format!("c/{name}/auth/access.log")));
    let logs = logs.map(|log| std::fs::read_to_string(log).unwrap()).concat();
    let by_alice: Vec<&str> =
        logs.lines().filter(|line| line.contains(r#""name":"alice""#)).collect();
    for via in [r#""via":"gateway""#, r#""via":"member-"#] {
        assert!(by_alice.iter().any(|line| line.contains("POST") && line.contains(via)), "{via}");
    }
}
