//! A network of zones on loopback: a financial zone, business zones, their relayers, a bank link
//! and the reference core bank.
//!
//! ```text
//! DIR/network.json     the addresses, and whether the setup is complete
//! DIR/home/            keys, names, and the connections that `--node NAME` uses
//! DIR/ZONE/            a zone's node or cluster, with genesis.json
//! DIR/bank/            the bank link
//! DIR/core-bank/       the reference core bank
//! DIR/logs/            one log per process, except for cluster members
//! ```
//!
//! # Invariants
//! - Every process keeps its address across restarts.
//! - A setup that was interrupted is discarded and repeated; nobody has used it yet.
//! - One launcher at a time uses a directory.
//! - The relayers and the bank link use the nodes' own keys, so they keep working when somebody
//!   creates a zone's first credential, which ends anonymous access.

mod load;
mod second_bank;
mod service;
mod setup;

pub use load::Customer;
pub use second_bank::{
    RESERVES, SECOND_ISSUER, SECOND_MIRROR_TOKEN, SECOND_TOKEN, SETTLEMENT_TOKEN,
};
pub use service::Service;
pub use setup::{ACCOUNTS, DEPOSIT_TOKEN, GOODS_TOKEN, ISSUER, MIRROR_TOKEN};

use kanjo_auth::AuthDir;
use kanjo_cli_devnet::launch::{Binaries, Cluster, Component};
use kanjo_cli_kit::connect::{ConnectArgs, Connection};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::home::{Home, save_atomically};
use kanjo_cli_kit::process::Process;
use kanjo_cli_kit::sql::ClusterServeArgs;
use kanjo_cli_operate::cluster::init::free_endpoints;
use kanjo_client::zones::ZonePair;
use kanjo_client::{Client, Cosigning, Signer, TransactionBuilder};
use kanjo_types::{Access, Amount, ChainId, Genesis, Operation, TransactionId};
use serde::{Deserialize, Serialize};
use setup::{BUSINESS_ZONES, CLERK, FINANCIAL, RELAYER, connect_zones, create_ledger, save_names};
use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The names of the bank link and of the core bank: as processes, directories and connections.
const BANK: &str = "bank";
const CORE_BANK: &str = "core-bank";
const LAYOUT_FILE: &str = "network.json";
/// A development ledger often rests for days, after which its clock should need no confirmation.
const DOWNTIME_MAX: &str = "90d";

/// What a network consists of. An existing one keeps its zones, nodes and bank.
#[derive(Debug, Clone)]
pub struct ZonePlan {
    /// The directory for all files.
    pub dir: PathBuf,
    /// The directory for keys and names.
    pub home: Home,
    /// The binaries. Only clusters need the sentinel.
    pub binaries: Binaries,
    /// Number of nodes of the financial zone. More than one form a cluster.
    pub financial_nodes: usize,
    /// Number of nodes of each business zone.
    pub business_nodes: usize,
    /// Number of copies of each old block, if the zones that are clusters are sharded.
    pub copies: Option<u16>,
    /// Number of business zones: `retail`, and as the second `energy`.
    pub business_zones: usize,
    /// Number of relayers per business zone. The sample needs at least one.
    pub relayers: usize,
    /// Whether there are a bank link and a core bank.
    pub bank: bool,
    /// Whether the customers start with tokens, bindings, charges and goods.
    pub sample: bool,
    /// The deposit token's fee per payment.
    pub fee: Amount,
    /// Whether the nodes serve SQL.
    pub sql: ClusterServeArgs,
    /// Further arguments of every `kanjo node`.
    pub node_args: Vec<String>,
}

impl ZonePlan {
    /// Returns the plan of `kanjo zone dev`, with the home directory inside `dir`.
    pub fn new(dir: &Path, binaries: &Binaries) -> Self {
        Self {
            dir: dir.to_owned(),
            home: Home::new(dir.join("home")),
            binaries: binaries.clone(),
            financial_nodes: 1,
            business_nodes: 1,
            copies: None,
            business_zones: BUSINESS_ZONES.len(),
            relayers: 2,
            bank: true,
            sample: true,
            fee: Amount(10),
            sql: ClusterServeArgs::default(),
            node_args: Vec::new(),
        }
    }
}

/// The addresses of the bank's two servers.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct BankAddresses {
    /// The bank link.
    pub link: SocketAddr,
    /// The core bank.
    pub core: SocketAddr,
}

/// The contents of [`LAYOUT_FILE`].
#[derive(Serialize, Deserialize)]
struct Layout {
    is_complete: bool,
    /// Each zone's name with the API addresses of its nodes; the financial zone is first.
    zones: Vec<(String, Vec<SocketAddr>)>,
    bank: Option<BankAddresses>,
}

/// One ledger of a network.
pub struct Zone {
    /// The zone's name, which its peers and `--node` use.
    pub name: String,
    /// The zone's genesis.
    pub genesis: Genesis,
    /// The API addresses of its nodes.
    pub nodes: Vec<SocketAddr>,
    dir: PathBuf,
    cluster: Option<Cluster>,
}

impl Zone {
    fn open(plan: &ZonePlan, (name, nodes): &(String, Vec<SocketAddr>)) -> CliResult<Self> {
        let dir = plan.dir.join(name);
        let genesis = read_genesis(&dir.join("genesis.json"))?;
        kanjo_cli_operate::first_key::mark_development(&dir)?;
        let members: Vec<_> = (1..=nodes.len()).map(|n| dir.join(format!("node-{n}"))).collect();
        let cluster = (nodes.len() > 1).then(|| Cluster::open(&members, &plan.binaries));
        let (name, nodes) = (name.clone(), nodes.clone());
        Ok(Self { name, genesis, nodes, dir, cluster: cluster.transpose()? })
    }

    /// Returns the path of the genesis file.
    pub fn genesis_file(&self) -> PathBuf {
        self.dir.join("genesis.json")
    }

    /// Returns the URLs of the nodes, separated by commas.
    pub fn url(&self) -> String {
        self.nodes.iter().map(|address| format!("http://{address}")).collect::<Vec<_>>().join(",")
    }

    /// Returns the file of the administrator's key, which all nodes of the zone share.
    fn admin_key(&self) -> PathBuf {
        let first = self.cluster.as_ref().and_then(|cluster| cluster.members.first());
        AuthDir::of(first.map_or(&self.dir, |member| &member.dir)).admin_key()
    }

    /// Returns an anonymous client, which fails over between the nodes.
    ///
    /// # Errors
    /// Fails if the zone has too many nodes for one client.
    pub fn client(&self) -> CliResult<Client> {
        Ok(Client::new(&self.url())?)
    }
}

/// A running network. Dropping it stops its processes.
pub struct ZoneNetwork {
    /// Relayers and the bank, and before them the nodes of zones that are not clusters.
    services: Vec<Service>,
    /// The directory of keys and names.
    pub home: Home,
    /// The financial zone.
    pub financial: Zone,
    /// The business zones.
    pub business: Vec<Zone>,
    /// The bank's servers, if the network has them.
    pub bank: Option<BankAddresses>,
    /// Whether this start created the network.
    pub is_new: bool,
    _lock: File,
}

impl ZoneNetwork {
    /// Starts the network in the plan's directory, and first creates it if there is none.
    ///
    /// # Errors
    /// Fails if the directory is in use or holds something else, or a process does not start.
    pub fn start(plan: &ZonePlan) -> CliResult<Self> {
        let lock = lock(&plan.dir)?;
        let path = plan.dir.join(LAYOUT_FILE);
        let layout = match read_layout(&path)? {
            Some(layout) if layout.is_complete => layout,
            None => require_free_name(&plan.home, None).and_then(|()| create(plan, None))?,
            unfinished => create(plan, unfinished)?,
        };
        let mut zones = layout.zones.iter().map(|zone| Zone::open(plan, zone));
        let financial = zones.next().ok_or_else(|| CliError::file(&path, "it lists no zone"))??;
        if layout.is_complete {
            require_free_name(&plan.home, Some(financial.genesis.chain_id()))?;
        }
        let mut network = Self {
            services: Vec::new(),
            home: plan.home.clone(),
            financial,
            business: zones.collect::<CliResult<_>>()?,
            bank: layout.bank,
            is_new: !layout.is_complete,
            _lock: lock,
        };
        save_names(&network, plan)?;
        network.save_connections()?;
        network.start_nodes(plan)?;
        if network.is_new {
            connect_zones(&network, plan)?;
        }
        network.start_relayers(plan)?;
        if network.is_new {
            setup::finish(&network, plan)?;
        }
        network.start_bank(plan)?;
        save_atomically(&path, &Layout { is_complete: true, ..layout })?;
        Ok(network)
    }

    /// Returns all zones, the financial one first.
    pub fn zones(&self) -> impl Iterator<Item = &Zone> {
        std::iter::once(&self.financial).chain(&self.business)
    }

    fn clusters(&mut self) -> impl Iterator<Item = (&str, &mut Cluster)> {
        let zones = std::iter::once(&mut self.financial).chain(&mut self.business);
        zones.filter_map(|zone| Some((zone.name.as_str(), zone.cluster.as_mut()?)))
    }

    /// Returns the chain ids of the financial zone and of `business`.
    pub fn pair(&self, business: &Zone) -> ZonePair {
        let financial = self.financial.genesis.chain_id();
        ZonePair { financial, business: business.genesis.chain_id() }
    }

    /// Returns the file with the API key of a person at the bank link, `clerk` or `auditor`, or
    /// with that of the core bank, `core-bank`.
    pub fn api_key_file(&self, name: &str) -> PathBuf {
        self.home.directory().join(format!("{name}.key"))
    }

    /// Names the zones and the bank. A zone keeps the credential that was saved with its name.
    fn save_connections(&self) -> CliResult {
        let mut saved = self.home.connections()?;
        for zone in self.zones() {
            let chain = Some(zone.genesis.chain_id());
            let earlier = saved.remove(&zone.name).filter(|it| it.chain == chain);
            let files = earlier.map(|it| it.files).unwrap_or_default();
            self.home.save_connection(&zone.name, Connection { chain, url: zone.url(), files })?;
        }
        let Some(BankAddresses { link, core }) = self.bank else { return Ok(()) };
        for (name, address, key) in [(BANK, link, CLERK), (CORE_BANK, core, CORE_BANK)] {
            let files = ConnectArgs::with_api_key(self.api_key_file(key)).absolute()?;
            let url = format!("http://{address}");
            self.home.save_connection(name, Connection { chain: None, url, files })?;
        }
        Ok(())
    }

    /// Starts services together, and waits until all are ready.
    fn launch(&mut self, mut services: Vec<Service>) -> CliResult {
        services.iter_mut().try_for_each(Service::spawn)?;
        services.iter_mut().try_for_each(Service::wait_ready)?;
        self.services.append(&mut services);
        Ok(())
    }

    fn start_nodes(&mut self, plan: &ZonePlan) -> CliResult {
        let mut single = Vec::new();
        for zone in std::iter::once(&mut self.financial).chain(&mut self.business) {
            let mut args = plan.sql.options(&self.home, zone.genesis.chain_id())?;
            args.extend(["--downtime-max".to_owned(), DOWNTIME_MAX.to_owned()]);
            args.extend_from_slice(&plan.node_args);
            if let Some(cluster) = &mut zone.cluster {
                cluster.members.iter_mut().for_each(|member| member.node_args.clone_from(&args));
                cluster.start()?;
            } else if let [address] = zone.nodes.as_slice() {
                let node = service(plan, &zone.name, &["node"]).option("--data", &zone.dir);
                single.push(node.option("--listen", address.to_string()).args(&args));
            }
        }
        self.launch(single)
    }

    fn start_relayers(&mut self, plan: &ZonePlan) -> CliResult {
        let relayer = |zone: &Zone, number| {
            service(plan, &format!("relay-{}-{number}", zone.name), &["relay"])
                .option("--home", self.home.directory())
                .option("--node", self.financial.url())
                .option("--api-key-file", self.financial.admin_key())
                .option("--as", RELAYER)
                .option("--peer", zone.url())
                .option("--peer-api-key-file", zone.admin_key())
                .option("--peer-as", RELAYER)
                .option("--listen", "127.0.0.1:0")
        };
        let of_zone = |zone| (1..=plan.relayers).map(move |number| relayer(zone, number));
        self.launch(self.business.iter().flat_map(of_zone).collect())
    }

    fn start_bank(&mut self, plan: &ZonePlan) -> CliResult {
        let Some(BankAddresses { link, core }) = self.bank else { return Ok(()) };
        let server = |name, subcommand: &[&str], address: SocketAddr| {
            let server = service(plan, name, subcommand).option("--data", plan.dir.join(name));
            server.option("--listen", address.to_string())
        };
        self.launch(vec![server(CORE_BANK, &["bank", "core", "serve"], core)])?;
        let link = server(BANK, &["bank", "serve"], link).option("--node", self.financial.url());
        self.launch(vec![link.option("--api-key-file", self.financial.admin_key())])
    }

    /// Submits a transaction that the named users sign with their keys of the same names, the first
    /// as its author, and waits until it has succeeded.
    ///
    /// # Errors
    /// Fails if a name is unknown, or the transaction is refused or fails.
    pub fn submit(
        &self,
        zone: &Zone,
        names: &[&str],
        operations: Vec<Operation>,
    ) -> CliResult<TransactionId> {
        let book = self.home.book(zone.genesis.chain_id())?;
        let (mut signers, mut keys) = (Vec::new(), Vec::new());
        for name in names {
            let key = self.home.keys().load(name)?;
            signers.push(Signer { user: book.user(name)?, access: Access::Single(key.public()) });
            keys.push(key.unlock(None)?);
        }
        let (author, parties) =
            signers.split_first_mut().ok_or_else(|| CliError::usage("no signer specified"))?;
        parties.sort_by_key(|party| party.user);
        let users: Vec<_> = parties.iter().map(|party| party.user).collect();
        let parties = (!users.is_empty()).then_some(Operation::Parties { users });
        let builder = TransactionBuilder::new(zone.genesis.chain_id(), author.user);
        let body = builder.operations(parties).operations(operations).body()?;
        let mut cosigning = Cosigning::with_signers(body, signers)?;
        keys.iter().try_for_each(|key| cosigning.sign(key))?;
        Ok(kanjo_cli_kit::submit::submit(&zone.client()?, &cosigning.finish()?)?.id())
    }

    /// Returns every process's name and slot. Members of a cluster are named like `retail/node-1`
    /// and `retail/node-1/sentinel`.
    pub fn processes(&mut self) -> Vec<(String, &mut Option<Process>)> {
        let zones = std::iter::once(&mut self.financial).chain(&mut self.business);
        let mut all = Vec::new();
        for Zone { name: zone, cluster, .. } in zones {
            for member in cluster.iter_mut().flat_map(|cluster| &mut cluster.members) {
                let name = format!("{zone}/{}", member.name());
                all.push((format!("{name}/sentinel"), &mut member.sentinel));
                all.push((name, &mut member.node));
            }
        }
        all.extend(self.services.iter_mut().map(|it| (it.name.clone(), &mut it.process)));
        all
    }

    /// Returns the names of all processes, running or not.
    pub fn process_names(&mut self) -> Vec<String> {
        self.processes().into_iter().map(|(name, _)| name).collect()
    }

    /// Returns the shell command that runs a process on its own, unless that belongs to a cluster.
    pub fn command_of(&self, name: &str) -> Option<String> {
        self.services.iter().find(|service| service.name == name).map(Service::command_line)
    }

    /// Kills a process with SIGKILL, if it runs.
    ///
    /// # Errors
    /// Fails if no process has this name.
    pub fn kill(&mut self, name: &str) -> CliResult {
        let found = self.processes().into_iter().find(|(other, _)| other == name);
        let (_, slot) = found.ok_or_else(|| CliError::usage(format!("no process '{name}'")))?;
        slot.take().iter_mut().for_each(Process::kill);
        Ok(())
    }

    /// Kills a process if it runs, starts it again, and waits until it listens.
    ///
    /// # Errors
    /// Fails if no process has this name, or it does not start.
    pub fn restart(&mut self, name: &str) -> CliResult {
        self.kill(name)?;
        for service in self.services.iter_mut().filter(|service| service.name == name) {
            service.spawn()?;
            service.wait_ready()?;
        }
        for (zone, cluster) in self.clusters() {
            for member in &mut cluster.members {
                match name.strip_prefix(&format!("{zone}/{}", member.name())) {
                    Some("") => member.start(Component::Node).and_then(|()| member.wait_ready())?,
                    Some("/sentinel") => member.start(Component::Sentinel)?,
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Stops all processes, each before those that it uses. Returns an error for each that did not
    /// stop cleanly within half a minute.
    #[must_use]
    pub fn stop(&mut self) -> Vec<CliError> {
        self.stop_unless(|waited| waited >= Duration::from_secs(30))
    }

    /// Works like [`Self::stop`], but kills a process once `give_up` accepts the time waited.
    #[must_use]
    pub fn stop_unless(&mut self, give_up: impl Fn(Duration) -> bool) -> Vec<CliError> {
        let running = self.services.iter_mut().rev().filter_map(|service| service.process.take());
        let mut errors: Vec<_> =
            running.filter_map(|mut it| it.stop_unless(&give_up).err()).collect();
        self.clusters().for_each(|(_, cluster)| errors.extend(cluster.stop(&give_up)));
        errors
    }
}

impl Drop for ZoneNetwork {
    fn drop(&mut self) {
        // A caller that needs the errors has already stopped the network.
        let _ = self.stop();
    }
}

fn service(plan: &ZonePlan, name: &str, subcommand: &[&str]) -> Service {
    Service::new(name, &plan.binaries.kanjo, subcommand, &plan.dir.join("logs"))
}

/// Refuses a home whose names belong to another network than that with the financial zone `own`.
fn require_free_name(home: &Home, own: Option<ChainId>) -> CliResult {
    let Some(other) = home.connections()?.remove(FINANCIAL).filter(|it| it.chain != own) else {
        return Ok(());
    };
    let (home, url) = (home.directory().display(), other.url);
    let message = format!("'{FINANCIAL}' in {home} already names another ledger, at {url}");
    Err(CliError::new("name_taken", message)
        .hint("omit --home and KANJO_HOME, so that these zones get a home of their own"))
}

fn lock(dir: &Path) -> CliResult<File> {
    let opened = std::fs::create_dir_all(dir.join("logs")).and_then(|()| File::open(dir));
    let file = opened.map_err(|error| CliError::file(dir, error))?;
    file.try_lock().map_err(|_| {
        CliError::new("in_use", format!("the zones in {} are running already", dir.display()))
            .hint("stop them, or choose another directory with --dir")
    })?;
    Ok(file)
}

fn read_layout(path: &Path) -> CliResult<Option<Layout>> {
    if !path.exists() {
        return Ok(None);
    }
    let bytes = std::fs::read(path).map_err(|error| CliError::file(path, error))?;
    serde_json::from_slice(&bytes).map_err(|error| CliError::file(path, error))
}

/// Chooses the addresses and creates the ledgers' directories, after removing those of an
/// `unfinished` setup.
fn create(plan: &ZonePlan, unfinished: Option<Layout>) -> CliResult<Layout> {
    let business = BUSINESS_ZONES.iter().map(|zone| zone.name);
    for dir in business.chain([FINANCIAL, BANK, CORE_BANK]).map(|name| plan.dir.join(name)) {
        match (dir.exists(), &unfinished) {
            (false, _) => {}
            (true, Some(_)) => {
                std::fs::remove_dir_all(&dir).map_err(|it| CliError::file(&dir, it))?
            }
            (true, None) => {
                let error = CliError::file(&dir, "it exists already, and is not part of a network");
                return Err(error.hint("choose another directory with --dir"));
            }
        }
    }
    let business = BUSINESS_ZONES.iter().take(plan.business_zones);
    let sizes = business.map(|zone| (zone.name, plan.business_nodes));
    let sizes: Vec<_> = [(FINANCIAL, plan.financial_nodes)].into_iter().chain(sizes).collect();
    // All ports at once, so that none is chosen twice. Two are for the bank.
    let mut free = free_endpoints(sizes.iter().map(|(_, nodes)| nodes).sum::<usize>() + 2)?;
    let bank = free.pop().zip(free.pop()).filter(|_| plan.bank);
    let bank = bank.map(|(link, core)| BankAddresses { link: link.listen, core: core.listen });
    let mut layout = Layout { is_complete: false, zones: Vec::new(), bank };
    save_atomically(&plan.dir.join(LAYOUT_FILE), &layout)?;
    for (name, nodes) in sizes {
        let endpoints = free.split_off(free.len().saturating_sub(nodes));
        layout.zones.push((name.to_owned(), endpoints.iter().map(|it| it.listen).collect()));
        create_ledger(plan, name, endpoints)?;
    }
    Ok(layout)
}
