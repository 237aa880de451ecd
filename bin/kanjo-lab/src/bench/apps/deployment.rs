//! The servers under test, set up as for a network: with TLS, a credential for each client, and
//! the default limits.

use super::http::{HttpClients, Identity, Protocol};
use super::usage::{ProcessUsage, Role};
use crate::bench::metrics::MetricsSample;
use crate::bench::{accounts, node, scratch_dir};
use kanjo_auth::pki::{Authority, CERTIFICATE_DAYS};
use kanjo_auth::{AuthDir, Credential, Scope, Scopes};
use kanjo_cli_devnet::launch::{Binaries, Cluster};
use kanjo_cli_kit::credentials::Files;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::process::{Process, gateway_command};
use kanjo_cli_operate::cluster::enroll::enroll;
use kanjo_cli_operate::cluster::init::{ClusterPlan, NodePlan};
use kanjo_cli_operate::init::GenesisPlan;
use kanjo_client::{ApiKey, Client, ClientAuth, Limits};
use kanjo_types::Genesis;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The source address of the first client. The others count up from it.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

/// The numbers of servers and clients.
#[derive(Clone, Copy)]
pub struct Topology {
    /// One standalone node, or the executors of a cluster.
    pub nodes: usize,
    pub gateways: usize,
    pub clients: usize,
}

struct Node {
    name: String,
    process: Process,
    /// A standalone node has none.
    sentinel: Option<Process>,
    /// A client with the credential of the staff.
    staff: Client,
}

/// A running ledger, which is stopped and removed on drop.
pub struct Deployment {
    pub genesis: Genesis,
    /// The clients, which may only submit.
    pub clients: Vec<Identity>,
    /// A credential that may also read everything, for the setup and for a Wallets Manager.
    pub staff: Identity,
    /// The URLs that clients call: those of the gateways or, without any, of all nodes.
    pub urls: Vec<String>,
    /// The `kanjo` binary that the servers run.
    pub kanjo: PathBuf,
    // Dropped in this order: the servers stop before their data goes.
    gateways: Vec<Process>,
    nodes: Vec<Node>,
    dir: TempDir,
}

impl Deployment {
    /// Starts the servers, from the directory `binaries` or else from that of this program.
    pub fn start(topology: Topology, binaries: Option<&Path>) -> CliResult<Self> {
        let dir = scratch_dir()?;
        let find = |binary| node::find_binary(binary, binaries);
        let root = ledger_dir(&dir);
        let kanjo = find(Binary::Kanjo)?;
        let clients = clients(topology.clients)?;
        let staff = identity("staff", None)?;
        let register_all = |dirs: &[PathBuf]| {
            let scopes = [Scope::Submit, Scope::ReadAll, Scope::Monitor];
            register(dirs, std::slice::from_ref(&staff), &scopes)?;
            register(dirs, &clients, &[Scope::Submit])
        };
        let ledger = accounts::plan(&accounts::operator()?)?;
        let (genesis, processes) = if topology.nodes == 1 {
            let genesis = GenesisPlan::create(&ledger, &root)?;
            issue_certificate(&root, &root)?;
            register_all(std::slice::from_ref(&root))?;
            (genesis, vec![("node".to_owned(), node::start_binary(&kanjo, &root, &[])?, None)])
        } else {
            let mut plan = ClusterPlan::local(ledger, topology.nodes, 0, &kanjo)?;
            plan.nodes.iter_mut().for_each(NodePlan::use_tls);
            let binaries = Binaries { kanjo: kanjo.clone(), sentinel: find(Binary::Sentinel)? };
            let (mut cluster, genesis) = Cluster::create(&plan, &root, &binaries)?;
            let dirs = cluster.members.iter().map(|member| member.dir.clone());
            register_all(&dirs.chain([root.clone()]).collect::<Vec<_>>())?;
            cluster.start()?;
            let members = cluster.members.into_iter();
            let running =
                members.filter_map(|it| Some((it.name().to_owned(), it.node?, it.sentinel)));
            (genesis, running.collect())
        };
        let mut nodes = Vec::new();
        let mut urls = Vec::new();
        for (name, process, sentinel) in processes {
            let url = process.api()?.to_owned();
            nodes.push(Node { name, process, sentinel, staff: client(&root, &url, &staff)? });
            urls.push(url);
        }
        let gateway = |n| start_gateway(&kanjo, &root, &format!("gateway-{n}"), &urls);
        let gateways = (1..=topology.gateways).map(gateway).collect::<CliResult<Vec<_>>>()?;
        if !gateways.is_empty() {
            urls =
                gateways.iter().map(|it| it.api().map(str::to_owned)).collect::<CliResult<_>>()?;
        }
        Ok(Self { genesis, clients, staff, urls, kanjo, gateways, nodes, dir })
    }

    /// Returns a directory for other files, which is removed with the ledger.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the file of the certificate authority.
    pub fn ca(&self) -> PathBuf {
        AuthDir::of(&ledger_dir(&self.dir)).ca()
    }

    /// Gives the service in `data` a certificate, and admits all clients with `scopes`.
    pub fn secure(&self, data: &Path, scopes: &[Scope]) -> CliResult {
        issue_certificate(&ledger_dir(&self.dir), data)?;
        register(&[data.to_owned()], &self.clients, scopes)
    }

    /// Returns the first `count` clients, spread over the ledger's URLs.
    pub fn http_clients(&self, count: usize, protocol: Protocol) -> CliResult<HttpClients> {
        let identities = self.clients.get(..count).unwrap_or(&self.clients);
        HttpClients::new(identities, &self.urls, &self.ca(), protocol)
    }

    /// Returns a Rust client for each of the ledger's URLs.
    pub fn rust_clients(&self) -> CliResult<Vec<Client>> {
        let root = ledger_dir(&self.dir);
        let pairs = self.urls.iter().zip(self.clients.iter().cycle());
        pairs.map(|(url, identity)| client(&root, url, identity)).collect()
    }

    /// Returns the staff's client of the leader, whose reads include every acknowledged payment.
    pub fn leader(&self) -> CliResult<&Client> {
        for node in &self.nodes {
            if self.sample(node)?.is_leader {
                return Ok(&node.staff);
            }
        }
        Err(CliError::new("no_leader", "the cluster has no leader"))
    }

    fn sample(&self, node: &Node) -> CliResult<MetricsSample> {
        let sample = MetricsSample::fetch_from_child(&node.staff, &node.process)?;
        Ok(MetricsSample { is_leader: sample.is_leader || self.nodes.len() == 1, ..sample })
    }

    /// Returns the process ids of the nodes.
    pub fn node_ids(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().map(|node| node.process.id())
    }

    /// Returns the CPU time that each server has used so far.
    pub fn usage(&self) -> CliResult<Vec<ProcessUsage>> {
        let mut all = Vec::new();
        for node in &self.nodes {
            let MetricsSample { cpu, stages, is_leader, .. } = self.sample(node)?;
            let role = if is_leader { Role::Leader } else { Role::Follower };
            all.push(ProcessUsage { name: node.name.clone(), role, cpu, stages });
        }
        for gateway in &self.gateways {
            all.push(ProcessUsage::read(gateway.name(), Role::Gateway, gateway.id()));
        }
        for Node { name, sentinel, .. } in &self.nodes {
            all.extend(sentinel.iter().map(|it| ProcessUsage::read(name, Role::Sentinel, it.id())));
        }
        Ok(all)
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        // The data is thrown away, so no node needs to hand over or to flush its state.
        self.gateways.iter_mut().for_each(Process::kill);
        self.nodes.iter_mut().for_each(|node| node.process.kill());
    }
}

fn ledger_dir(dir: &TempDir) -> PathBuf {
    dir.path().join("ledger")
}

fn identity(name: &str, address: Option<Ipv4Addr>) -> CliResult<Identity> {
    let address = address.unwrap_or(Ipv4Addr::LOCALHOST);
    Ok(Identity { name: name.to_owned(), key: ApiKey::generate()?, address })
}

/// Returns `count` clients, each with an address of its own if this system has that many.
fn clients(count: usize) -> CliResult<Vec<Identity>> {
    let has_addresses = TcpListener::bind((FIRST_ADDRESS, 0)).is_ok();
    if !has_addresses {
        note(&format!(
            "note: this system cannot send from {FIRST_ADDRESS}, so all clients share 127.0.0.1; \
             each still has its own credential"
        ));
    }
    let addresses = (FIRST_ADDRESS.to_bits()..).map(|it| has_addresses.then_some(it.into()));
    (1..=count).zip(addresses).map(|(n, it)| identity(&format!("client-{n}"), it)).collect()
}

/// Adds the credentials of `identities` to the servers in `dirs`, as `kanjo api-key create` does.
fn register(dirs: &[PathBuf], identities: &[Identity], scopes: &[Scope]) -> CliResult {
    let mut files = Files::open(dirs, &[])?;
    for Identity { name, key, .. } in identities {
        files.add(&Credential::new(name, key.fingerprint(), Scopes::of(scopes)))?;
    }
    files.write()
}

/// Gives the server in `data` a certificate of the authority in `root`, as `kanjo tls init` does.
fn issue_certificate(root: &Path, data: &Path) -> CliResult {
    let authority = Authority::open(&AuthDir::create(root)?)?;
    Ok(authority.issue(&AuthDir::create(data)?, &[], CERTIFICATE_DAYS)?)
}

fn client(root: &Path, url: &str, identity: &Identity) -> CliResult<Client> {
    let api_key = Some(identity.key.clone());
    let ca = Some(AuthDir::of(root).ca());
    let auth = ClientAuth { api_key, ca, ..ClientAuth::default() };
    Ok(Client::with_auth(url, Limits::default(), &auth)?)
}

fn start_gateway(kanjo: &Path, root: &Path, name: &str, nodes: &[String]) -> CliResult<Process> {
    let (data, _) = enroll(root, name, &[])?;
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut command = gateway_command(Command::new(kanjo), nodes, listen);
    command.arg("--data").arg(&data);
    let mut gateway = Process::spawn(name, command, Some(&data.join("gateway.log")))?;
    gateway.wait_ready(node::TIMEOUT)?;
    Ok(gateway)
}
