//! `kanjo cluster init`: creates a cluster's genesis and each node's directory.

use super::enroll::{Server, enroll_servers, tls_host};
use super::quorum::{
    QuorumArgs, check_disaster_recovery, check_genesis_floor, rules_text, warn_about,
};
use crate::attestor::{AttestorArgs, AttestorChoice};
use crate::error::member_error;
use crate::first_key;
use crate::init::{
    GenesisPlan, RuleArgs, VSM_DECIMALS, operators, save_genesis_names, vsm, wallet_with_vsm,
};
use crate::measurement::{measure, own_measurement};
use crate::member::validate_name;
use clap::Args;
use kanjo_cli_commands::inspect::status::protocol_text;
use kanjo_cli_kit::context::{Context, shell_quote};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::OPERATOR;
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::say;
use kanjo_node::member::{self, Endpoints, NewMember};
use kanjo_types::genesis::{Cluster, Voter, VoterEndpoint};
use kanjo_types::membership::{Measurement, MemberKind, NodeCertificate};
use kanjo_types::quorum::{FinalityMode, Quorum};
use kanjo_types::{Amount, Genesis, Membership};
use serde_json::json;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

/// A node of a new cluster.
#[derive(Debug, Clone)]
pub struct NodePlan {
    /// Name of the node and of its directory.
    pub name: String,
    /// Executor or witness.
    pub kind: MemberKind,
    /// Network addresses of the node.
    pub endpoints: Endpoints,
    /// Attestor of the node's sentinel.
    pub attestor: AttestorChoice,
}

/// The specification of a new cluster.
pub struct ClusterPlan {
    /// Initial contents and rules of the ledger.
    pub ledger: GenesisPlan,
    /// The initial members.
    pub nodes: Vec<NodePlan>,
    /// Hashes of the binaries that nodes may run. Empty allows any binary.
    pub measurements: Vec<Measurement>,
    /// Number of governors who must sign a membership change.
    pub threshold: u8,
    /// The fault model of certificates.
    pub finality: FinalityMode,
    /// The quorum floor, if it is not the default.
    pub floor: Option<Quorum>,
    /// The number of copies of each old block, if the history is sharded.
    pub copies: Option<u16>,
}

impl NodePlan {
    /// Serves the API with TLS. The cluster then gets an authority, and is never open.
    pub fn use_tls(&mut self) {
        self.endpoints.api = self.endpoints.api.replacen("http://", "https://", 1);
    }
}

/// Port range for [`free_endpoints`]. It lies below the ephemeral range, so that an outgoing
/// connection cannot take a chosen port before the node binds it.
const PORTS: std::ops::Range<u16> = 10_000..30_000;

/// Returns `count` sets of loopback addresses whose ports are currently free.
pub fn free_endpoints(count: usize) -> CliResult<Vec<Endpoints>> {
    let mut random = [0u8; 2];
    getrandom::fill(&mut random).map_err(|error| CliError::new("randomness", error))?;
    let range = PORTS.end - PORTS.start;
    let first = u16::from_le_bytes(random) % range;
    // Scan the whole range once, starting at a random port.
    let ports = (0..range).map(|step| PORTS.start + (first + step) % range);
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
    // Keep every listener open until all ports are found, so that no port is chosen twice.
    let listeners: Vec<TcpListener> = ports.filter_map(listen).take(2 * count).collect();
    let addresses: Vec<SocketAddr> =
        listeners.iter().filter_map(|listener| listener.local_addr().ok()).collect();
    let endpoints = |pair: &[SocketAddr]| match pair {
        [link, api] => Ok(Endpoints {
            address: link.to_string(),
            api: format!("http://{api}"),
            listen: *api,
            peer_listen: None,
        }),
        _ => Err(CliError::new("address", "there are not enough free ports on loopback")),
    };
    let found: Vec<Endpoints> = addresses.chunks(2).map(endpoints).collect::<CliResult<_>>()?;
    if found.len() < count {
        return Err(CliError::new("address", "there are not enough free ports on loopback"));
    }
    Ok(found)
}

impl ClusterPlan {
    /// Plans a cluster on free loopback ports, with software attestors, that allows only the binary
    /// `kanjo`. Its members are `node-1`, `node-2` … followed by `witness-1` ….
    pub fn local(
        ledger: GenesisPlan,
        executors: usize,
        witnesses: usize,
        kanjo: &Path,
    ) -> CliResult<Self> {
        let endpoints = free_endpoints(executors + witnesses)?;
        let executors = (1..=executors).map(|n| (format!("node-{n}"), MemberKind::Executor));
        let witnesses = (1..=witnesses).map(|n| (format!("witness-{n}"), MemberKind::Witness));
        let nodes = executors.chain(witnesses).zip(endpoints).map(|((name, kind), endpoints)| {
            NodePlan { name, kind, endpoints, attestor: AttestorChoice::SOFTWARE }
        });
        Ok(Self {
            ledger,
            nodes: nodes.collect(),
            measurements: vec![measure(kanjo)?],
            threshold: 1,
            finality: FinalityMode::Majority,
            floor: None,
            copies: None,
        })
    }

    /// Creates each node's directory under `dir` and returns the genesis.
    pub fn create(&self, dir: &Path) -> CliResult<Genesis> {
        // Refuse wrong rules before any node's directory exists.
        self.ledger.genesis()?.check().map_err(|error| CliError::new("genesis", error))?;
        let kinds = self.nodes.iter().map(|node| node.kind);
        check_genesis_floor(self.finality, self.floor, kinds)?;
        check_copies(self)?;
        let mut created: Vec<(PathBuf, NewMember)> = Vec::new();
        for node in &self.nodes {
            let node_dir = dir.join(&node.name);
            let NodePlan { name, kind, endpoints, attestor } = node;
            let new = member::new(&node_dir, name, *kind, endpoints, &attestor.settings())
                .map_err(member_error)?;
            crate::config::create(&node_dir, endpoints)?;
            created.push((node_dir, new));
        }
        let genesis = self.genesis(created.iter().map(|(_, new)| new.file.certificate.clone()))?;
        created
            .iter()
            .try_for_each(|(node_dir, new)| new.create(node_dir, &genesis))
            .map_err(member_error)?;
        enroll_founders(dir, self, &genesis)?;
        Ok(genesis)
    }

    /// Returns the genesis whose members have these certificates.
    pub fn genesis(
        &self,
        members: impl IntoIterator<Item = NodeCertificate>,
    ) -> CliResult<Genesis> {
        let mut genesis = self.ledger.genesis()?;
        genesis.voters = members.into_iter().map(voter).collect();
        genesis.cluster = Cluster {
            governors: self.ledger.operators.iter().map(|(name, _)| name.clone()).collect(),
            threshold: self.threshold,
            measurements: self.measurements.clone(),
            finality: self.finality,
            floor: self.floor,
            copies: self.copies,
        };
        genesis.check().map_err(|error| CliError::new("genesis", error))?;
        Ok(genesis)
    }
}

fn voter(certificate: NodeCertificate) -> Voter {
    let link = VoterEndpoint {
        key: certificate.transport_key,
        address: certificate.address,
        api: certificate.api,
        attestor: certificate.attestor,
    };
    Voter {
        name: certificate.name,
        key: certificate.vote_key,
        kind: certificate.kind,
        endpoint: Some(link),
    }
}

/// Options of `kanjo cluster init`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo cluster init ./bank --executor a=a.example:8490,a.example:8480 \\\n    \
    --executor b=10.0.0.2:8490,10.0.0.2:8480 --executor c=10.0.0.3:8490,10.0.0.3:8480\n  \
    kanjo cluster init ./trial --executor a --executor b --executor c --witness w\n\n\
    PEER is the address for other nodes and API the address for clients; both default to free\n\
    loopback ports. Each node gets a directory DIR/NAME with everything that it and its sentinel\n\
    need, including secret keys. Move that directory to the node's machine. Once all nodes\n\
    run, found the cluster with 'kanjo cluster found'. If an API is not on loopback, all get TLS.\n\
    DIR/auth holds the operator's API key, and the certificate authority if there is one.")]
pub struct InitArgs {
    /// Parent directory for the nodes' directories.
    dir: PathBuf,
    /// An executor node. Can be repeated.
    #[arg(long = "executor", value_name = "NAME[=PEER,API]", required = true)]
    nodes: Vec<String>,
    /// A witness node. Can be repeated.
    #[arg(long = "witness", value_name = "NAME[=PEER,API]")]
    witnesses: Vec<String>,
    /// Use TLS even if all APIs are on loopback.
    #[arg(long)]
    tls: bool,
    #[command(flatten)]
    ledger: LedgerArgs,
    #[command(flatten)]
    attestors: AttestorArgs,
}

/// The options that determine a cluster's genesis, apart from its members.
#[derive(Debug, Args)]
pub struct LedgerArgs {
    /// Human-readable name of the ledger.
    #[arg(long, default_value = "Kanjo")]
    name: String,
    /// An operator's key: a key name, a public key, or a file containing one. Can be repeated.
    /// Operators are also the governors. Default: the key 'operator' in the home directory, which
    /// is generated if missing.
    #[arg(long = "operator", value_name = "KEY")]
    operators: Vec<String>,
    /// Number of governors who must sign a membership change [default: a majority].
    #[arg(long, value_name = "N")]
    threshold: Option<u8>,
    /// Do not encrypt a newly generated operator key. For development only.
    #[arg(long, conflicts_with = "operators")]
    no_passphrase: bool,
    /// Allow nodes to run any binary.
    #[arg(long)]
    any_binary: bool,
    /// Initial VSM balance of the operator's wallet, in tokens.
    #[arg(long, value_name = "AMOUNT", default_value = "1000000000")]
    vsm_supply: String,
    #[command(flatten)]
    rules: RuleArgs,
    #[command(flatten)]
    quorum: QuorumArgs,
}

impl LedgerArgs {
    /// Returns the plan of a cluster of `nodes`. Generates the operator's key if there is none.
    pub fn plan(&self, ctx: &Context, nodes: Vec<NodePlan>) -> CliResult<ClusterPlan> {
        let supply = Amount::parse_decimal(&self.vsm_supply, VSM_DECIMALS)
            .map_err(|error| CliError::usage(format!("--vsm-supply: {error}")))?;
        let operators = operators(ctx, &self.operators, self.no_passphrase)?;
        let first = operators.first().map_or_else(|| OPERATOR.to_owned(), |(name, _)| name.clone());
        let mut ledger = GenesisPlan::new(&self.name, operators)?;
        ledger.threshold = self.threshold;
        ledger.tokens = vec![vsm(&first)];
        ledger.wallets = vec![wallet_with_vsm(&first, supply)];
        self.rules.apply(&mut ledger);
        Ok(ClusterPlan {
            threshold: ledger.governors_needed(),
            ledger,
            nodes,
            measurements: if self.any_binary { Vec::new() } else { vec![own_measurement()?] },
            finality: self.quorum.finality(),
            floor: self.quorum.floor(),
            copies: self.quorum.copies,
        })
    }
}

/// Runs `kanjo cluster init`.
pub fn run(ctx: &Context, args: &InitArgs) -> CliResult {
    let executors = args.nodes.iter().map(|text| (text, MemberKind::Executor));
    let witnesses = args.witnesses.iter().map(|text| (text, MemberKind::Witness));
    let all: Vec<(&String, MemberKind)> = executors.chain(witnesses).collect();
    let free = free_endpoints(all.len())?;
    let nodes = all.iter().zip(free).map(|((text, kind), free)| parse_node(text, *kind, free));
    let mut nodes = nodes.collect::<CliResult<Vec<NodePlan>>>()?;
    assign_attestors(&mut nodes, &args.attestors)?;
    if args.tls || nodes.iter().any(|node| !node.endpoints.listen.ip().is_loopback()) {
        nodes.iter_mut().for_each(NodePlan::use_tls);
    }
    let plan = args.ledger.plan(ctx, nodes)?;
    let genesis = plan.create(&args.dir)?;
    save_genesis_names(ctx, &genesis)?;
    first_key::copy_to_home(ctx, &args.dir, genesis.chain_id())?;
    print_summary(ctx, &args.dir, &plan, &genesis)
}

/// Assigns each node the attestor selected in `args`.
pub fn assign_attestors(nodes: &mut [NodePlan], args: &AttestorArgs) -> CliResult {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let choices = args.choices(&names)?;
    nodes.iter_mut().zip(choices).for_each(|(node, choice)| node.attestor = choice);
    Ok(())
}

fn print_summary(ctx: &Context, dir: &Path, plan: &ClusterPlan, genesis: &Genesis) -> CliResult {
    let chain = genesis.chain_id();
    let mut files = Vec::new();
    for node in &plan.nodes {
        let node_dir = dir.join(&node.name);
        let file = member::read(&node_dir).map_err(member_error)?;
        files.push((node_dir, file));
    }
    let nodes: Vec<_> =
        files.iter().map(|(dir, file)| json!({ "data": dir, "member": file })).collect();
    let auth = kanjo_auth::AuthDir::of(dir);
    let (key, ca) = (auth.operator_key(), Some(auth.ca()).filter(|it| it.exists()));
    let client = json!({ "api_key_file": key, "tls_ca": ca });
    let membership = Membership::from_genesis(genesis);
    warn_about(&membership);
    let rules = membership.rules;
    let json = json!({
        "chain": chain, "quorum_rules": rules, "nodes": nodes, "client": client,
        "disaster_recovery": check_disaster_recovery(genesis),
    });
    ctx.output(&json, || {
        say!("Created cluster {} in {}.", bold(&genesis.name), dir.display());
        say!("  chain  {chain}");
        say!("  rules  {}", rules_text(membership.rules));
        say!("         protocol {}", protocol_text(membership.protocol));
        let Cluster { governors, threshold, .. } = &genesis.cluster;
        if governors.len() > 1 {
            say!("         {threshold} of {} governors must sign a change", governors.len());
        }
        if let Some(copies) = plan.copies {
            say!("  shards {copies} copies of each old block; this cannot be changed");
        }
        for (dir, file) in &files {
            let certificate = &file.certificate;
            say!(
                "  {}  peer address {}, API {}, {}",
                bold(&certificate.name),
                certificate.address,
                certificate.api,
                dir.display()
            );
        }
        say!();
        let quoted = |path: &Path| shell_quote(&path.to_string_lossy());
        say!("{}", dim("Move each directory to its machine, under any path, and start its node:"));
        for (dir, _) in &files {
            say!("  {} node --data {}", ctx.program(), quoted(dir));
        }
        if let Some((dir, _)) = files.first() {
            say!(
                "{}",
                dim("Once all of them run, found the cluster, on one machine and only once:")
            );
            say!("  {} cluster found --data {}", ctx.program(), quoted(dir));
        }
        let executors = plan.nodes.iter().filter(|node| node.kind == MemberKind::Executor);
        let apis: Vec<&str> = executors.map(|node| node.endpoints.api.as_str()).collect();
        say!("{}", dim("For the operator's commands on this machine:"));
        say!("  export KANJO_NODE={}", shell_quote(&apis.join(",")));
        if ctx.home_given {
            say!("  export KANJO_HOME={}", quoted(ctx.home.directory()));
        }
        if let Some(ca) = &ca {
            say!("  export KANJO_TLS_CA={} KANJO_API_KEY_FILE={}", quoted(ca), quoted(&key));
        }
    })
}

fn parse_node(text: &str, kind: MemberKind, free: Endpoints) -> CliResult<NodePlan> {
    let usage = || CliError::usage(format!("'{text}': expected NAME or NAME=HOST:PORT,HOST:PORT"));
    let Some((name, addresses)) = text.split_once('=') else {
        let (name, attestor) = (validate_name(text)?, AttestorChoice::SOFTWARE);
        return Ok(NodePlan { name, kind, endpoints: free, attestor });
    };
    let (address, api) = addresses.split_once(',').ok_or_else(usage)?;
    member::listen_address(address).ok_or_else(usage)?;
    let listen = member::listen_address(api).ok_or_else(usage)?;
    let endpoints = Endpoints {
        address: address.to_owned(),
        api: format!("http://{api}"),
        listen,
        peer_listen: None,
    };
    Ok(NodePlan { name: validate_name(name)?, kind, endpoints, attestor: AttestorChoice::SOFTWARE })
}

/// Checks the number of copies like [`check_genesis_floor`].
fn check_copies(plan: &ClusterPlan) -> CliResult {
    let checked = plan.copies.map(|it| kanjo_types::genesis::check_copies(it, plan.nodes.len()));
    checked.unwrap_or(Ok(())).map_err(|error| {
        CliError::usage(error.to_string()).hint("change --copies, or omit it for full replication")
    })
}

/// Enrolls the members of the new cluster in `dir`.
fn enroll_founders(dir: &Path, plan: &ClusterPlan, genesis: &Genesis) -> CliResult {
    let server = |node: &NodePlan| Server::member(&node.name, tls_host(&node.endpoints.api));
    let servers = Vec::from_iter(plan.nodes.iter().map(server));
    enroll_servers(dir, &servers, genesis, plan.ledger.is_development)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free() -> Endpoints {
        free_endpoints(1).expect("free").pop().expect("one")
    }

    #[test]
    fn nodes_parse_with_or_without_addresses() {
        let plan = parse_node("a=h:1,127.0.0.1:2", MemberKind::Executor, free()).expect("a node");
        assert_eq!((plan.name.as_str(), plan.endpoints.address.as_str()), ("a", "h:1"));
        assert_eq!(plan.endpoints.api, "http://127.0.0.1:2");
        assert!(parse_node("a", MemberKind::Executor, free()).is_ok());
        for bad in ["", "a=b", "../a", "a/b", "a=h:1,api", "a=h,h:2", "a=0.0.0.0:1,h:2", "a b"] {
            assert!(parse_node(bad, MemberKind::Executor, free()).is_err(), "{bad}");
        }
    }

    #[test]
    fn free_endpoints_are_distinct() {
        let endpoints = free_endpoints(5).expect("free");
        let mut all: Vec<String> = endpoints
            .iter()
            .flat_map(|endpoints| [endpoints.address.clone(), endpoints.listen.to_string()])
            .collect();
        all.sort();
        all.dedup();
        assert_eq!(all.len(), 10);
    }
}
