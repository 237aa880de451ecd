//! A node, a reference core bank and a bank link as processes. The link reaches both through a tap,
//! which can lose, hold back and later deliver its requests.

use kanjo_bank::api::{Conversion, RequestView};
use kanjo_bank::{BankClient, CoreClient, Decimal};
use kanjo_client::{ApiKey, Client, ClientAuth};
use kanjo_harness::{RunningProcess, WAIT_TIMEOUT, program};
use kanjo_testing::free_port;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};
use tempfile::TempDir;

pub const ACCOUNT: &str = "0001-001-1234567";
pub const DEPOSIT: i64 = 10_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Node,
    Core,
    Link,
}

/// What the tap does with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Pass,
    /// The request does not arrive before [`Rig::deliver_held`].
    Hold,
    /// The request arrives, but its response is lost.
    LoseResponse,
}

type Judge = Box<dyn FnMut(&str) -> Fate + Send>;

#[derive(Default)]
struct Tap {
    judge: Mutex<Option<Judge>>,
    held: Mutex<Vec<(u16, Vec<u8>)>>,
    /// Gets a guard for each disturbed request, whose connection stays open until that is dropped.
    observer: Mutex<Option<mpsc::Sender<mpsc::Sender<()>>>>,
}

fn exchange(port: u16, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let (mut upstream, mut response) = (TcpStream::connect(("127.0.0.1", port))?, Vec::new());
    upstream.write_all(request)?;
    upstream.read_to_end(&mut response).map(|_| response)
}

impl Tap {
    fn listen(self: &Arc<Self>, upstream: u16) -> String {
        let (listener, tap) = (TcpListener::bind("127.0.0.1:0").unwrap(), self.clone());
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let tap = tap.clone();
                std::thread::spawn(move || tap.relay(client, upstream));
            }
        });
        url
    }

    fn relay(&self, client: TcpStream, upstream: u16) -> std::io::Result<()> {
        let mut client = BufReader::new(client);
        let lines = client.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        client.read_exact(&mut body)?;
        let Some(line) = head.first() else { return Ok(()) };
        let request =
            [head.join("\r\n").as_bytes(), b"\r\nconnection: close\r\n\r\n", &body].concat();
        let fate = self.judge.lock().unwrap().as_mut().map_or(Fate::Pass, |judge| judge(line));
        match fate {
            Fate::Pass => return client.get_mut().write_all(&exchange(upstream, &request)?),
            Fate::Hold => self.held.lock().unwrap().push((upstream, request)),
            Fate::LoseResponse => drop(exchange(upstream, &request)),
        }
        let (guard, released) = mpsc::channel();
        drop(self.observer.lock().unwrap().as_ref().map(|observer| observer.send(guard.clone())));
        drop(guard);
        let _ = released.recv();
        Ok(())
    }
}

/// The company `asa`, whose files can pay `yama` and `cha`. `aiko` makes its requests, `ben` and
/// `chie` check them, `dan` works for `cha`, and `ops` for the bank.
pub struct Rig {
    processes: BTreeMap<Part, RunningProcess>,
    ports: [u16; 3],
    tap: Arc<Tap>,
    node_tap: String,
    dir: TempDir,
}

impl Rig {
    /// Starts all three. `company` holds further options of `add-company`.
    pub fn start(company: &str) -> Self {
        let (ports, tap) = ([(); 3].map(|()| free_port()), Arc::<Tap>::default());
        let (node_tap, core_tap) = (tap.listen(ports[0]), tap.listen(ports[1]));
        let dir = tempfile::tempdir().unwrap();
        let mut rig = Self { processes: BTreeMap::new(), ports, tap, node_tap, dir };
        rig.restart(Part::Node);
        for user in ["bank", "asa", "yama", "cha"] {
            rig.ok(&format!("key new {user} --no-passphrase"));
            rig.ok(&format!("user create {user} --key {user} --with-wallet"));
        }
        rig.ok("token create DJPY --name Deposit --decimals 0 --issuer bank --freezable");
        rig.ok(&format!("bank core init --data core --currency JPY --account {ACCOUNT}={DEPOSIT}"));
        rig.ok(&format!(
            "bank init --data link --genesis ledger/genesis.json --token DJPY --currency JPY \
             --core {core_tap} --core-key core/bank.key --operator ops --bic ASAAJPJT"
        ));
        rig.ok("bank add-company cha --data link --account 0009-001-7654321=cha --maker dan");
        rig.ok(&format!(
            "bank add-company asa --data link --account {ACCOUNT}=asa --key asa --maker aiko \
             --payee 0005-123-0076543=yama --payee DE89370400440532013000=cha {company}"
        ));
        for person in ["aiko", "aiko@2", "ben", "chie", "dan", "ops"] {
            rig.ok(&format!(
                "api-key create {person} --data link --scope submit,monitor --out {person}.key"
            ));
        }
        rig.restart(Part::Core);
        rig.restart(Part::Link);
        rig
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn url(&self, part: Part) -> String {
        format!("http://127.0.0.1:{}", self.ports[part as usize])
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(program());
        command.args(line.split_whitespace()).current_dir(self.dir.path());
        command.env("KANJO_HOME", "ledger/home").env("KANJO_NODE", self.url(Part::Node));
        command.env("KANJO_BANK", self.url(Part::Link)).env("KANJO_CORE", self.url(Part::Core));
        command
    }

    /// Runs a command, and returns its exit code and JSON output.
    pub fn run(&self, line: &str) -> (i32, Value) {
        let output = self.command(line).arg("--json").stdin(Stdio::null()).output().unwrap();
        let json = serde_json::from_slice(&output.stdout);
        (output.status.code().unwrap(), json.unwrap_or_else(|_| panic!("{line}: {output:?}")))
    }

    pub fn ok(&self, line: &str) -> Value {
        let (code, json) = self.run(line);
        assert_eq!(code, 0, "{line}: {json}");
        json
    }

    /// Runs `kanjo bank LINE` as `person`.
    pub fn bank(&self, person: &str, line: &str) -> (i32, Value) {
        self.run(&format!("bank {line} --api-key-file {person}.key"))
    }

    /// Kills a part with SIGKILL.
    pub fn kill(&mut self, part: Part) {
        self.processes.remove(&part).into_iter().for_each(RunningProcess::kill);
    }

    /// Starts a part, after killing it if it runs.
    pub fn restart(&mut self, part: Part) {
        self.kill(part);
        let line = match part {
            Part::Node => "dev --data ledger --no-sql --no-wallets".to_owned(),
            Part::Core => "bank core serve --data core".to_owned(),
            Part::Link => format!("bank serve --data link --node {}", self.node_tap),
        };
        let line = format!("{line} --json --listen 127.0.0.1:{}", self.ports[part as usize]);
        self.processes.insert(part, RunningProcess::start(self.command(&line)));
    }

    /// Changes a settings file of the link, which applies from its next start.
    pub fn edit(&self, file: &str, change: impl FnOnce(&mut Value)) {
        let path = self.path("link").join(file);
        let mut json = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        change(&mut json);
        std::fs::write(path, json.to_string()).unwrap();
    }

    /// Lets `judge` decide on each request by its first line.
    pub fn disturb(&self, judge: impl FnMut(&str) -> Fate + Send + 'static) {
        *self.tap.judge.lock().unwrap() = Some(Box::new(judge));
    }

    /// Returns a guard for each disturbed request. The link waits until the guard is dropped.
    pub fn observe(&self) -> mpsc::Receiver<mpsc::Sender<()>> {
        let (observer, guards) = mpsc::channel();
        *self.tap.observer.lock().unwrap() = Some(observer);
        guards
    }

    /// Delivers the requests that were held back, and returns their responses.
    pub fn deliver_held(&self) -> Vec<String> {
        let held = std::mem::take(&mut *self.tap.held.lock().unwrap());
        let deliver = |(port, request): (u16, Vec<u8>)| exchange(port, &request).unwrap();
        held.into_iter().map(|it| String::from_utf8_lossy(&deliver(it)).into_owned()).collect()
    }

    pub fn auth(&self, file: &str) -> ClientAuth {
        ClientAuth { api_key: Some(ApiKey::read(&self.path(file)).unwrap()), ..Default::default() }
    }

    pub fn client(&self, person: &str) -> BankClient {
        BankClient::new(&self.url(Part::Link), &self.auth(&format!("{person}.key"))).unwrap()
    }

    pub fn core(&self) -> CoreClient {
        CoreClient::new(&self.url(Part::Core), &self.auth("core/admin.key")).unwrap()
    }

    /// Waits until a request is no longer being executed.
    pub fn outcome(&self, id: &str) -> RequestView {
        self.client("ops").request(id, WAIT_TIMEOUT).unwrap()
    }

    /// Returns the deposit, the control account, the supply and the company's tokens.
    pub fn balances(&self) -> [i64; 4] {
        let (core, node) = (self.core(), Client::new(&self.url(Part::Node)).unwrap());
        let held = |account| core.balance(account).unwrap().balance.parse().unwrap();
        let token = node.token_by_symbol("DJPY").unwrap().unwrap();
        let wallet = self.client("aiko").status().unwrap().companies[0].accounts[0].wallet;
        let tokens =
            node.wallet(wallet).unwrap().balances.first().map_or(0, |it| it.balance.gain());
        [
            held(ACCOUNT),
            held("control"),
            token.supply.0.try_into().unwrap(),
            tokens.try_into().unwrap(),
        ]
    }

    pub fn assert_reconciled(&self) {
        let report = self.client("ops").reconciliation(None).unwrap();
        assert!(report.balanced && report.unexplained_in_core == "0", "{report}");
    }
}

pub fn yen(amount: u64) -> Conversion {
    Conversion { account: ACCOUNT.to_owned(), amount: Decimal::whole(amount) }
}

/// Returns the sample `pain.001` of 1,500 and 900 yen, due `days` from today.
pub fn pain_001(days: i64) -> String {
    let today = jiff::Timestamp::now().to_zoned_datetime(jiff::tz::TimeZone::UTC).date();
    include_str!("../../../../crates/services/bank-files/tests/cases/pain.001.xml")
        .replace("2027-01-05", &today.saturating_add(jiff::Span::new().days(days)).to_string())
}
