//! The processes of the soak, and the initial contents of its two ledgers.
//!
//! ```text
//! DIR/node-N/   the members of the financial zone      DIR/backup/, DIR/keys/   their backup
//! DIR/retail/   the business zone's node               DIR/BANK/                a terminal
//! DIR/home/     the operator's and the relayer's keys  DIR/logs/                the services' logs
//! DIR/manager*/ the Wallets Managers                   DIR/release/             the next binaries
//! DIR/auth/     the certificate authority              DIR/NAME.key             an API key
//! ```

use super::calendar::Calendar;
use super::issuer::{self, Issuer};
use super::managers::MANAGERS;
use super::model::Model;
use super::{SoakArgs, failure, lock, upgrade, workloads};
use crate::zone_network::Service;
use kanjo_auth::AuthDir;
use kanjo_chaos::workload::{Account, Retries, Setback, Submitter, opening, wallet_of};
use kanjo_chaos::{Cluster, Injector, Link};
use kanjo_cli_devnet::launch::Binaries;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::home::{Home, OPERATOR};
use kanjo_cli_operate::cluster::init::{ClusterPlan, NodePlan};
use kanjo_cli_operate::init::{GenesisPlan, development_key, vsm_and_jpy, wallet_with_vsm};
use kanjo_client::zones::{MIRROR_WALLETS_DEFAULT, ZonePair, register};
use kanjo_client::{Client, ClientAuth, Limits};
use kanjo_terminal::config::{self, Arrangement, LedgerConfig};
use kanjo_terminal::control::{Request, Response};
use kanjo_testing::free_port;
use kanjo_testing::postgres::{self, Postgres};
use kanjo_types::netting::NettingTimeouts;
use kanjo_types::quota::Resource;
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::{
    Access, Address, Amount, Genesis, Hash, Membership, Operation, PublicKey, Refusal, TokenId,
    UserId, WalletId,
};
use serde_json::Value;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The token of the workloads that sign for themselves: the second of [`vsm_and_jpy`].
pub const YEN: TokenId = TokenId(2);
/// Its mirror, the only token of the business zone.
pub const MIRROR_TOKEN: TokenId = TokenId(1);
/// The name of the business zone.
pub const RETAIL: &str = "retail";
/// The name of the mirror's service and credential.
pub const MIRROR: &str = "mirror";
/// The banks of the confidential netting.
pub const BANKS: [&str; 3] = ["asa", "botan", "cha"];
/// The number of customers, and how many of the first are bound to the business zone.
pub const CUSTOMERS: usize = 200;
pub const BOUND_CUSTOMERS: usize = 20;
/// The initial yen of each wallet, which no run exhausts.
pub const FUNDS: u64 = 1_000_000_000;
/// The log budget of [`World::spammer`]. Each failure costs a little over 1,024 bytes.
pub const SPAMMER_LOG_BYTES: u64 = 16 * 1_024;
/// The time after which an operation without an outcome fails the soak.
pub const OUTCOME_TIMEOUT: Duration = Duration::from_secs(180);
/// Each direction between two members: 10 ms, and 20 Mbit/s.
pub const LINK: Link = Link {
    latency: Duration::from_millis(10),
    bytes_per_second: NonZeroU32::new(2_500_000).expect("it is not zero"),
};
/// How long members keep blocks: through the month after, but not the one after that.
pub const RETENTION: &str = "40d";

/// The zones' trusting period, which must outlast a jump of the calendar.
const TRUSTING_PERIOD_MS: u64 = 90 * 86_400_000;
const BACKOFF: Duration = Duration::from_millis(200);
const MEMBERS: [&str; 3] = ["node-1", "node-2", "node-3"];
const RELAYER: &str = "relayer";
/// The longest time for which a fault is held.
const HOLD_MAX: Duration = Duration::from_secs(8);
/// The segments of the Raft log that the scrubber reads within a minute, or at once after a start.
const FLIPPED_SEGMENTS_MAX: usize = 16;
const POINTS_CODE: &str = include_str!("../../../../../contracts/artifacts/SampleToken.hex");

/// What the clients know: addresses, keys and the model.
pub struct World {
    pub dir: PathBuf,
    /// The API address and the SQL port of each member.
    pub apis: Vec<String>,
    pub sql_ports: Vec<u16>,
    /// The operator's credential for the members, and their authority.
    pub auth: ClientAuth,
    pub mirror_url: String,
    pub retail_api: String,
    pub financial: Submitter,
    pub retail: Submitter,
    pub retries: Arc<Retries>,
    pub operator: Account,
    pub customers: Vec<Account>,
    /// The ERC-20 contract.
    pub points: Address,
    /// The id of the terminals' roster.
    pub roster: Hash,
    pub issuer: Issuer,
    pub model: Mutex<Model>,
}

impl World {
    pub fn zones(&self) -> ZonePair {
        ZonePair { financial: self.financial.chain, business: self.retail.chain }
    }

    /// Returns a new client of the members at `apis`, which are separated by commas.
    pub fn client(&self, apis: &str) -> CliResult<Client> {
        Ok(Client::with_auth(apis, Limits::default(), &self.auth)?)
    }

    pub fn customer(&self, number: usize) -> CliResult<&Account> {
        self.customers.get(number).ok_or_else(|| failure(format!("no customer {number}")))
    }

    /// Returns the user who uses up its log budget in every month.
    pub fn spammer(&self) -> CliResult<Account> {
        Account::derive(self.financial.chain, CUSTOMERS)
    }

    /// Registers and funds the user with `key`, and returns its wallet.
    fn open_account(&self, key: PublicKey, operations: &mut Vec<Operation>) -> WalletId {
        let to = wallet_of(self.financial.chain, key);
        operations.extend(opening(self.financial.chain, key, YEN, FUNDS));
        lock(&self.model).yen.issue(to, FUNDS);
        to
    }
}

/// The running processes. Dropping this stops them.
pub struct Deployment {
    /// All processes apart from the members and PostgreSQL.
    pub services: Vec<Service>,
    pub injector: Injector,
    pub postgres: Postgres,
    pub binaries: Binaries,
    pub dir: PathBuf,
    pub calendar: Calendar,
}

fn plan(name: &str, home: &Home) -> CliResult<GenesisPlan> {
    let user = |name: &str| -> CliResult<_> {
        Ok((name.to_owned(), Access::Single(development_key(home, name)?.public())))
    };
    let mut plan = GenesisPlan::development(name, vec![user(OPERATOR)?])?;
    plan.users.push(user(RELAYER)?);
    Ok(plan)
}

/// Returns the operator of the ledger with `genesis`.
fn operator(home: &Home, genesis: &Genesis) -> CliResult<Account> {
    let user =
        home.update_book(genesis.chain_id(), |it| it.add_genesis(genesis))?.user(OPERATOR)?;
    let key = home.keys().load(OPERATOR)?.unlock(None)?;
    Ok(Account { user, wallet: WalletId::derive(genesis.chain_id(), user, 0), key })
}

/// Returns a submitter with a client for each of `apis`, which fails over to the others.
fn submitter(
    genesis: &Genesis,
    apis: &[String],
    auth: &ClientAuth,
    retries: &Arc<Retries>,
) -> CliResult<Submitter> {
    // The library gives up early, so that unknown outcomes occur.
    let connect = Duration::from_secs(1);
    let submit = Duration::from_secs(3);
    let limits = Limits { connect, submit, read: submit, attempts: 3, ..Limits::default() };
    let client = |first| {
        let mut order = apis.to_vec();
        order.rotate_left(first);
        Client::with_auth(&order.join(","), limits, auth)
    };
    let nodes = (0..apis.len()).map(client).collect::<Result<_, _>>()?;
    let valid_for = Duration::from_millis(genesis.rules.replay_window_ms / 2);
    let mut submitter = Submitter::new(genesis.chain_id(), valid_for, nodes, retries.clone());
    // A node that lags may not know a new user yet. No workload should reach its log budget.
    submitter.is_retried =
        |refusal| refusal.is_temporary() && refusal != Refusal::LogBudgetExceeded;
    Ok(submitter)
}

/// Returns the path of `name` in `dir`, as an argument.
pub fn path(dir: &Path, name: &str) -> String {
    dir.join(name).display().to_string()
}

/// Runs a command of `kanjo` at the first member, and returns its output if it succeeds.
pub fn kanjo(cluster: &Cluster, args: &[&str]) -> CliResult<Value> {
    match cluster.run_cli(0, args)? {
        (true, output) => Ok(output),
        (false, output) => Err(failure(format!("kanjo {} failed: {output}", args.join(" ")))),
    }
}

/// Creates the financial zone, whose members require TLS and credentials, serve SQL, back up and
/// prune.
fn create_cluster(
    args: &SoakArgs,
    dir: &Path,
    binaries: &Binaries,
    home: &Home,
    sql_ports: &[u16],
) -> CliResult<Cluster> {
    let mut ledger = plan("Kanjo soak", home)?;
    ledger.contracts = Some(ledger.open_contracts());
    ledger.tokens = vsm_and_jpy(OPERATOR);
    ledger.wallets = vec![wallet_with_vsm(OPERATOR, Amount::ZERO)];
    let mut plan = ClusterPlan::local(ledger, sql_ports.len(), 0, &binaries.kanjo)?;
    plan.nodes.iter_mut().for_each(NodePlan::use_tls);
    let mut cluster = Cluster::create(binaries, dir, plan)?;
    cluster.limit_links(LINK);
    kanjo(&cluster, &["backup", "keygen", &path(dir, "keys")])?;
    let [password, key] = ["sql-password", "home/keys/operator.json"].map(|it| path(dir, it));
    std::fs::write(&password, workloads::SQL_PASSWORD).map_err(failure)?;
    for data in MEMBERS.map(|name| path(dir, name)) {
        let login = ["--data", &data, "--password-file", &password, "--key", &key];
        kanjo(&cluster, &[&["access", "add", OPERATOR, "--read-all"][..], &login].concat())?;
    }
    for (member, port) in cluster.members().zip(sql_ports) {
        let options = [
            ("sql", format!("127.0.0.1:{port}")),
            ("backup-to", path(dir, "backup")),
            ("backup-key", path(dir, "keys/backup.key")),
            ("backup-interval", "10s".to_owned()),
            ("keep", RETENTION.to_owned()),
            ("snapshot-interval", (args.rate * 10).to_string()),
            ("flush-interval-s", (args.month().as_secs() / 5).to_string()),
            // The state outgrows this, so a node's memory must level off.
            ("cache-mib", "64".to_owned()),
        ];
        member.node_args.extend(options.map(|(name, value)| format!("--{name}={value}")));
        member.node_args.extend(["--prune", "--sql-writes"].map(str::to_owned));
    }
    Ok(cluster)
}

impl Deployment {
    /// Starts everything in `dir`, and opens the accounts.
    pub fn start(args: &SoakArgs, dir: &Path, calendar: Calendar) -> CliResult<(Self, World)> {
        let binaries = Binaries::find(None, None)?;
        Binary::Sql.path().and(Binary::Services.path())?;
        let installed = postgres::find().ok_or_else(|| {
            failure("the mirror needs PostgreSQL").hint(format!("install {}", postgres::PACKAGE))
        })?;
        // PostgreSQL may run as another user, who cannot enter `dir`.
        let postgres = Postgres::start_in(&installed, &std::env::temp_dir()).map_err(failure)?;
        std::fs::create_dir_all(dir.join("logs")).map_err(|error| CliError::file(dir, error))?;
        upgrade::stage_release(dir)?;
        let home = Home::new(dir.join("home"));
        let sql_ports = MEMBERS.map(|_| free_port());
        let mut cluster = create_cluster(args, dir, &binaries, &home, &sql_ports)?;
        let apis: Vec<String> = cluster.members().map(|it| it.api().to_owned()).collect();
        let (genesis, auth) = (cluster.genesis.clone(), cluster.auth.clone());
        let mut injector = Injector::start(cluster, args.seed, HOLD_MAX)?;
        injector.flipped_segments_max = FLIPPED_SEGMENTS_MAX;
        let retail = plan("Kanjo soak retail zone", &home)?.create(&dir.join(RETAIL))?;
        let retail_address = format!("127.0.0.1:{}", free_port());
        let retries = Arc::new(Retries::new(OUTCOME_TIMEOUT, BACKOFF));
        let retail_api = format!("http://{retail_address}");
        let chain = genesis.chain_id();
        let mut world = World {
            dir: dir.to_owned(),
            financial: submitter(&genesis, &apis, &auth, &retries)?,
            retail: submitter(
                &retail,
                std::slice::from_ref(&retail_api),
                &ClientAuth::default(),
                &retries,
            )?,
            apis,
            sql_ports: sql_ports.to_vec(),
            mirror_url: postgres.url(),
            retail_api,
            retries,
            operator: operator(&home, &genesis)?,
            customers: (0..CUSTOMERS)
                .map(|n| Account::derive(chain, n))
                .collect::<CliResult<_>>()?,
            points: Address::default(),
            roster: Hash::default(),
            issuer: Issuer::new(&auth, args.seed)?,
            auth,
            model: Mutex::new(Model::new()),
        };
        let mut this =
            Self { services: Vec::new(), injector, postgres, binaries, dir: dir.into(), calendar };
        let mirror = this.client_service(MIRROR, &["mirror"], "replicate", &world)?;
        this.launch(mirror.option("--database", &world.mirror_url))?;
        let node = this.service(RETAIL, &["node"]).option("--data", dir.join(RETAIL));
        this.launch(node.option("--listen", retail_address).option("--cache-mib", "64"))?;
        open_accounts(&world)?;
        world.points = this.deploy_points(&world)?;
        this.connect_zones(&world, &operator(&home, &retail)?, [&genesis, &retail])?;
        world.roster = this.start_terminals(&world)?;
        fund_netting(&world)?;
        issuer::set_up(&mut this, &mut world, args.customers())?;
        let spammer = world.spammer()?;
        let limit = Some(SPAMMER_LOG_BYTES);
        let quota = Operation::SetQuota { user: spammer.user, resource: Resource::LogBytes, limit };
        let mut operations = Vec::new();
        world.open_account(spammer.key.public(), &mut operations);
        world.financial.execute(world.operator.draft(operations.into_iter().chain([quota])))?;
        // This comes last, because it waits until the SQL servers and the mirror have caught up.
        workloads::create_tables(&world)?;
        Ok((this, world))
    }

    fn service(&self, name: &str, subcommand: &[&str]) -> Service {
        Service::new(name, &self.binaries.kanjo, subcommand, &self.dir.join("logs"))
    }

    /// Returns a service that is a client of all members. It gets a credential of its own, with the
    /// `scopes` and further options that its documentation names.
    pub fn client_service(
        &self,
        name: &str,
        subcommand: &[&str],
        scopes: &str,
        world: &World,
    ) -> CliResult<Service> {
        let key = self.key_file(name);
        let create = format!("api-key create {name} --scope {scopes}");
        self.run_with(&create, &["--data", &path(&self.dir, "."), "--out", &key])?;
        Ok(self
            .service(name, subcommand)
            .option("--home", self.dir.join("home"))
            .option("--node", world.apis.join(","))
            .option("--tls-ca", AuthDir::of(&self.dir).ca())
            .option("--api-key-file", key))
    }

    /// Returns the file of the API key with this name.
    pub fn key_file(&self, name: &str) -> String {
        path(&self.dir, &format!("{name}.key"))
    }

    /// Gives the members and the Wallets Manager certificates that expire during the second month
    /// from now. A server that kept its old one could then no longer be reached.
    pub fn renew_certificates(&self) -> CliResult {
        for server in MEMBERS.into_iter().chain(MANAGERS) {
            let [data, ca] = [server, "."].map(|it| path(&self.dir, it));
            self.run_with("tls init --days 45", &["--data", &data, "--ca", &ca])?;
        }
        Ok(())
    }

    /// Starts a service, which the faults then include.
    pub fn launch(&mut self, mut service: Service) -> CliResult {
        start_service(&mut service, &self.injector.cluster)?;
        self.services.push(service);
        Ok(())
    }

    /// Deploys OpenZeppelin's ERC-20, and gives each customer some of it.
    fn deploy_points(&self, world: &World) -> CliResult<Address> {
        let file = path(&self.dir, "points.hex");
        let supply = FUNDS * CUSTOMERS as u64;
        std::fs::write(&file, POINTS_CODE).map_err(failure)?;
        let constructor = ["constructor(string,string,uint8,uint256)", "Points", "PTS", "0"];
        let rest = [&supply.to_string(), "--from", OPERATOR];
        let deploy = [&["contract", "deploy", &file][..], &constructor, &rest].concat();
        let deployed = kanjo(&self.injector.cluster, &deploy)?;
        let address = deployed.get("address").cloned().unwrap_or_default();
        let points: Address = serde_json::from_value(address).map_err(failure)?;
        let from = world.operator.wallet;
        lock(&world.model).points.insert(from, supply.into());
        for customers in world.customers.chunks(50) {
            let give = |to: &Account| workloads::erc20_transfer(points, from, to.wallet, FUNDS);
            world.financial.execute(world.operator.draft(customers.iter().map(give)))?;
            customers.iter().for_each(|to| lock(&world.model).pay_points(from, to.wallet, FUNDS));
        }
        Ok(points)
    }

    /// Registers the zones with each other, starts the relayer, and binds some customers.
    fn connect_zones(
        &mut self,
        world: &World,
        governor: &Account,
        all: [&Genesis; 2],
    ) -> CliResult {
        let [financial, retail] = all.map(|it| ClientTrust {
            trusting_period_ms: TRUSTING_PERIOD_MS,
            ..ClientTrust::new(&Membership::from_genesis(it), 0)
        });
        let zones = world.zones();
        let allow = [register(RETAIL, zones.business, retail), zones.allow(YEN, true)];
        world.financial.execute(world.operator.draft(allow))?;
        world.retail.execute(governor.draft([
            register("financial", zones.financial, financial),
            zones.mirror_token(YEN, "JPY", "Japanese yen deposit", 0, MIRROR_WALLETS_DEFAULT),
        ]))?;
        let scopes = format!("submit,read-own --zone {RETAIL}");
        let relayer =
            self.client_service(RELAYER, &["relay"], &scopes, world)?.option("--as", RELAYER);
        let relayer = relayer.option("--peer", &world.retail_api).option("--peer-as", RELAYER);
        self.launch(relayer.option("--listen", "127.0.0.1:0"))?;
        for it in world.customers.iter().take(BOUND_CUSTOMERS) {
            let charge = zones.charge(YEN, it.user, Amount((FUNDS / 2).into()));
            world.financial.execute(it.draft([zones.bind(YEN, it.wallet), charge]))?;
            lock(&world.model).yen.pay(it.wallet, zones.zone_wallet(it.user), FUNDS / 2);
        }
        world.retries.run(|| {
            let page = world.financial.client()?.bindings(RETAIL, None, None, BOUND_CUSTOMERS)?;
            match page.bindings.iter().filter(|it| it.synced == Some(true)).count() {
                BOUND_CUSTOMERS => Ok(()),
                _ => {
                    Err(Setback::Temporary(CliError::new("not_synced", "a binding is not synced")))
                }
            }
        })
    }

    /// Creates the confidential netting and starts its terminals. Returns the id of their roster.
    fn start_terminals(&mut self, world: &World) -> CliResult<Hash> {
        let create = |name| {
            let address = format!("127.0.0.1:{}", free_port());
            config::create(&self.dir.join(name), name, None, &address).map_err(failure)
        };
        let banks = BANKS.into_iter().map(create).collect::<CliResult<_>>()?;
        let timeouts =
            NettingTimeouts { gathering_ms: 10_000, proving_ms: 10_000, round_ms: 40_000 };
        let ledger = Some(LedgerConfig { chain: world.financial.chain, token: YEN, timeouts });
        let name = "soak".to_owned();
        let currency = "JPY".to_owned();
        let all = Arrangement { name, currency, decimals: 0, time_zone: None, ledger, banks };
        let mut operations = Vec::new();
        for bank in &all.banks {
            let wallet = world.open_account(bank.signing_key, &mut operations);
            // Each bank pays all of it into the netting.
            let mut model = lock(&world.model);
            model.yen.change(wallet, -i128::from(FUNDS), 0);
            model.yen.hidden += i128::from(FUNDS);
            model.hidden_balances.push(FUNDS.into());
        }
        let context = all.context();
        let members = all.members();
        operations.push(Operation::CreateNetting { token: YEN, context, members, timeouts });
        world.financial.execute(world.operator.draft(operations))?;
        for (name, bank) in BANKS.into_iter().zip(&all.banks) {
            let dir = self.dir.join(name);
            config::write_json(&dir.join("arrangement.json"), &all).map_err(failure)?;
            let user = UserId::derive(world.financial.chain, &Access::Single(bank.signing_key), 0);
            let scopes = format!("submit,read-own --user {user}");
            let terminal = self.client_service(name, &["terminal", "run"], &scopes, world)?;
            self.launch(terminal.option("--data", dir))?;
        }
        Ok(*all.roster().id())
    }
}

/// Starts a service, waits until it is ready, and publishes its process id beside those of the
/// members.
pub fn start_service(service: &mut Service, cluster: &Cluster) -> CliResult {
    service.spawn()?;
    let id = service.process.iter().map(|process| (service.name.clone(), process.id()));
    lock(&cluster.process_ids).extend(id);
    service.wait_ready()
}

fn open_accounts(world: &World) -> CliResult {
    let to = world.operator.wallet;
    let mut operations = vec![Operation::Issue { token: YEN, to, amount: Amount(FUNDS.into()) }];
    lock(&world.model).yen.issue(to, FUNDS);
    for customer in &world.customers {
        world.open_account(customer.key.public(), &mut operations);
    }
    world.financial.execute(world.operator.draft(operations)).map(drop)
}

fn fund_netting(world: &World) -> CliResult {
    for bank in BANKS {
        match workloads::ask_terminal(world, bank, &Request::PayIn(FUNDS, false)) {
            Ok(Response::Done(_)) => {}
            Ok(other) => return Err(failure(format!("{bank} cannot pay in: {other:?}"))),
            Err(Setback::Temporary(error) | Setback::Fatal(error)) => return Err(error),
        }
    }
    Ok(())
}
