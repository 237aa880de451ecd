//! The commands of a cluster member: running, joining and leaving. The life cycle itself is in
//! [`kanjo_node::member`].
//!
//! The SQL server, if enabled, keeps its sessions across a rollback and stops before the node. A
//! sentinel that the node has started stops after it, and also if the node is killed.

use super::node::{NodeArgs, ShutdownSignal, announce, with_sql};
use crate::args::{ArgError, parse_listen};
use crate::attestor::{AttestorArgs, AttestorChoice};
use crate::context::{Context, shell_quote};
use crate::error::{CliError, CliResult};
use crate::external::Binary;
use crate::launch::{Process, sentinel_command};
use crate::output::text::{bold, dim, note, parse_duration};
use crate::say;
use clap::Args;
use kanjo_api::cluster::NodeRole;
use kanjo_auth::{AuthDir, ClientAuth};
use kanjo_client::{Client, Limits};
use kanjo_node::RunningNode;
use kanjo_node::member::{self, Endpoints, MemberFile, Supervisor};
use kanjo_proof::LightClient;
use kanjo_sentinel::client::Signer;
use kanjo_types::membership::{MemberKind, NodeCertificate};
use kanjo_types::{ChainId, Genesis};
use serde_json::json;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for leaving the quorum.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(12);
/// Timeout for the node's own sentinel to start or to stop.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which the node and its sentinel are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The options of `kanjo node` that only a cluster member has.
#[derive(Debug, Default, PartialEq, Args)]
pub struct MemberArgs {
    /// Listen address for other members [default: the address in the member's certificate, or all
    /// interfaces if that is a DNS name].
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    peer_listen: Option<SocketAddr>,
    /// Connect to a member at a different address than its certificate gives, for example through a
    /// tunnel or NAT. Can be repeated.
    #[arg(long, value_name = "NAME=HOST:PORT", value_parser = parse_peer_override)]
    peer_via: Vec<(String, String)>,
    /// Use the sentinel that runs separately and listens on this socket, instead of starting one.
    #[arg(long, value_name = "FILE")]
    sentinel_socket: Option<PathBuf>,
    /// Accept only this role: client, coordination, messaging, worker, persistence or backup. Can
    /// be repeated [default: all].
    #[arg(long, value_name = "ROLE", value_parser = parse_role)]
    role: Vec<NodeRole>,
    /// Time after which an unreachable voter is ejected, if the quorum floor allows it [default:
    /// 5s].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    eject_after: Option<Duration>,
    /// Hand leadership over to a voter that has had more than twice this node's capacity for 10 s.
    #[arg(long)]
    prefer_capacity: bool,
    /// For a member from 'kanjo provision': wait until DIR has the genesis, and link its other
    /// files into the data directory. The start that installs the genesis also founds the cluster.
    #[arg(long, value_name = "DIR")]
    pub(super) provisioned: Option<PathBuf>,
}

impl MemberArgs {
    /// Fails if any of these options is set.
    pub fn refuse_for_single_node(&self) -> CliResult {
        if *self == Self::default() {
            return Ok(());
        }
        Err(CliError::usage("the data directory is not that of a cluster member").hint(
            "remove peer-listen, peer-via, sentinel-socket, role, eject-after, prefer-capacity \
            and provisioned",
        ))
    }
}

fn parse_peer_override(text: &str) -> Result<(String, String), ArgError> {
    let (name, address) = text.split_once('=').ok_or(ArgError::PeerAddress)?;
    let port = address.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if name.is_empty() || !matches!(port, Some(Ok(_))) {
        return Err(ArgError::PeerAddress);
    }
    Ok((name.to_owned(), address.to_owned()))
}

fn parse_role(text: &str) -> Result<NodeRole, serde_json::Error> {
    serde_json::from_value(text.into())
}

/// Starts the member's sentinel and waits until it listens. Returns `None` if it runs already.
fn start_sentinel(data: &Path, file: &MemberFile) -> CliResult<Option<Process>> {
    let listens = || UnixStream::connect(data.join(&file.sentinel.socket)).is_ok();
    if listens() {
        note("using the sentinel that is already running");
        return Ok(None);
    }
    let command = sentinel_command(Command::new(Binary::Sentinel.path()?), data, file);
    let mut sentinel = Process::spawn("the sentinel", command, None)?;
    let deadline = Instant::now() + SENTINEL_TIMEOUT;
    while !listens() {
        if sentinel.wait(POLL_INTERVAL).is_some() || Instant::now() > deadline {
            return Err(CliError::new("sentinel", "the sentinel did not start")
                .hint("see its error above; if it runs separately, set sentinel-socket"));
        }
    }
    Ok(Some(sentinel))
}

/// Runs `work` with the sentinel of the stopped member in `data`. Unless it listens on `socket`, or
/// runs already, it is started for that time.
pub(super) fn with_sentinel<T>(
    data: &Path,
    socket: Option<&Path>,
    chain: ChainId,
    work: impl FnOnce(&mut dyn Signer) -> CliResult<T>,
) -> CliResult<T> {
    let (mut file, mut sentinel) = (member::read(data)?, None);
    match socket {
        Some(socket) => {
            file.sentinel.socket =
                std::path::absolute(socket).map_err(|error| CliError::file(socket, error))?;
        }
        None => sentinel = start_sentinel(data, &file)?,
    }
    let done = file.signer(data, chain).map_err(CliError::from).and_then(|mut it| work(&mut *it));
    sentinel.iter_mut().try_for_each(|sentinel| sentinel.stop(SENTINEL_TIMEOUT))?;
    done
}

/// Runs the member whose directory is `data`.
pub fn run(ctx: &Context, data: &Path, args: &NodeArgs) -> CliResult {
    if let Some(provisioned) = &args.member.provisioned {
        super::provision::activate(data, provisioned)?;
    }
    if let Some(rotated) = member::switch_keys(data)? {
        note(&format!("switched to the keys of {}", rotated.certificate.name));
    }
    let mut file = member::read(data)?;
    let mut sql = args.sql(ctx, data)?;
    if sql.is_wanted() && file.certificate.kind == MemberKind::Witness {
        return Err(CliError::usage("a witness stores no state, so it cannot serve SQL")
            .hint("serve SQL from an executor node, and run this one without --sql"));
    }
    let mut config = args.config(ctx, data)?;
    config.sql_planner = sql.planner();
    let backup = args.backup.start(&mut config)?;
    let settings = &args.member;
    if let Some(socket) = &settings.sentinel_socket {
        file.sentinel.socket =
            std::path::absolute(socket).map_err(|error| CliError::file(socket, error))?;
    }
    let mut supervisor = Supervisor::open(config, file.clone())?;
    let options = &mut supervisor.options;
    options.peer_listen = settings.peer_listen;
    for (name, address) in &settings.peer_via {
        if options.peer_via.insert(name.clone(), address.clone()).is_some() {
            return Err(CliError::usage(format!("peer-via names '{name}' twice")));
        }
    }
    options.roles = Some(settings.role.clone()).filter(|roles| !roles.is_empty());
    options.eject_after = settings.eject_after.unwrap_or(options.eject_after);
    options.prefer_capacity = settings.prefer_capacity;
    let shutdown = ShutdownSignal::listen(args.stops_with_stdin())?;
    let mut sentinel = match settings.sentinel_socket {
        Some(_) => None,
        None => start_sentinel(data, &file)?,
    };
    let node = with_sql(supervisor.start_unless(&|| shutdown.is_requested())?, &mut sql)?;
    announce(ctx, &node, data, &sql);
    let mut sentinel_exit = None;
    let follow = |node: &RunningNode| backup.iter().for_each(|backup| backup.follow(node));
    follow(&node);
    let node = supervisor.supervise(node, follow, || {
        sentinel_exit = sentinel.as_mut().and_then(Process::exit_status);
        shutdown.is_requested() || sentinel_exit.is_some()
    })?;
    drop(sql);
    // Standard input is closed to stop a whole cluster at once, so no quorum remains to leave.
    if !shutdown.stdin_ended() && sentinel_exit.is_none() {
        prepare_stop(&node, &shutdown);
    }
    node.stop().map_err(|error| CliError::new("stop", error))?;
    backup.into_iter().for_each(kanjo_node::backup::ContinuousBackup::finish);
    if let Some(status) = sentinel_exit.filter(|_| !shutdown.is_requested()) {
        return Err(CliError::new("sentinel", format!("the sentinel ended with {status}"))
            .hint("no acknowledged data was lost; see its log above, then restart the node"));
    }
    sentinel.iter_mut().try_for_each(|sentinel| sentinel.stop(SENTINEL_TIMEOUT))?;
    if !ctx.json {
        say!("Stopped. Everything acknowledged is on disk.");
    }
    Ok(())
}

/// Hands over leadership and, where that helps, leaves the quorum. Exits the process if that times
/// out or another signal arrives.
fn prepare_stop(node: &RunningNode, shutdown: &ShutdownSignal) {
    let before = shutdown.signals();
    std::thread::scope(|scope| {
        let (sender, left) = channel();
        scope.spawn(move || {
            let _ = sender.send(node.prepare_stop());
        });
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        loop {
            match left.recv_timeout(Duration::from_millis(50)) {
                Ok(Ok(())) => return,
                Ok(Err(why)) => {
                    return note(&format!("stopping without leaving the quorum: {why}"));
                }
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {}
            }
            if shutdown.signals() > before || Instant::now() > deadline {
                note("stopping immediately");
                // The leave request cannot be cancelled. Exiting is safe: everything acknowledged
                // is on disk.
                std::process::exit(0);
            }
        }
    });
}

/// Options of `kanjo node join`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo node join --contact https://10.0.0.1:8480 --data ./bank-4 \
    --name node-4 \\\n    --address 10.0.0.4:8490 --api https://10.0.0.4:8480\n\n\
    If the cluster has credentials, 'kanjo cluster enroll' must have prepared the directory.\n\
    Creates the directory, the sentinel's keys and DIR/certificate.json. After a governor\n\
    admits the node with 'kanjo cluster add', run 'kanjo node --data DIR'.\n\
    The node catches up and then starts voting."
)]
pub struct JoinArgs {
    /// API address of any node in the cluster.
    #[arg(long, value_name = "URL")]
    contact: String,
    /// Directory of the new node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Name of the node, unique in the cluster.
    #[arg(long)]
    name: String,
    /// Address at which other nodes reach this node.
    #[arg(long, value_name = "HOST:PORT")]
    address: String,
    /// URL at which clients reach this node.
    #[arg(long, value_name = "URL")]
    api: String,
    /// Listen address of the API. Default: the address in --api.
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    listen: Option<SocketAddr>,
    /// Listen address for connections from other nodes. Default: --address.
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    peer_listen: Option<SocketAddr>,
    /// Join as a witness, which stores the log but holds no balances.
    #[arg(long)]
    witness: bool,
    /// Genesis file from a source you trust. Without it the contact's genesis is used, and you
    /// should check its chain id.
    #[arg(long, value_name = "FILE")]
    genesis: Option<PathBuf>,
    #[command(flatten)]
    attestors: AttestorArgs,
}

/// Returns a client of `contact` with the key and trust in `dir`. The node will have nothing else,
/// so this fails if they are not enough.
fn contact_client(dir: &Path, contact: &str) -> CliResult<Client> {
    let auth = ClientAuth::service(&AuthDir::of(dir))?;
    let client = Client::with_auth(contact, Limits::default(), &auth)?;
    if auth.api_key.is_none() && crate::sql::is_served(&client) == Some(false) {
        let message = format!("{contact} requires a credential, but {} has none", dir.display());
        return Err(CliError::new("unauthenticated", message)
            .hint("create the directory with 'kanjo cluster enroll' first"));
    }
    Ok(client)
}

/// A member of a running cluster that the governors have yet to admit.
pub(super) struct NewMember<'a> {
    pub name: &'a str,
    pub kind: MemberKind,
    pub endpoints: Endpoints,
    pub attestor: AttestorChoice,
}

impl NewMember<'_> {
    /// Creates its keys and files in `dir`. Returns its certificate, and the newest epoch that
    /// `client` proves. The member will ask the API at `contact` whether it has been admitted.
    pub(super) fn create(
        &self,
        dir: &Path,
        genesis: &Genesis,
        client: &Client,
        contact: &str,
    ) -> CliResult<(NodeCertificate, u64)> {
        let Self { name, kind, endpoints, attestor } = self;
        let mut light_client =
            LightClient::new(genesis).map_err(|error| CliError::new("genesis", error))?;
        let memberships = member::fetch_proofs(client, &mut light_client, Vec::new())?;
        let mut new = member::new(dir, name, *kind, endpoints, &attestor.settings())?;
        new.file.contact = Some(contact.to_owned());
        let certificate = new.file.certificate.clone();
        certificate.check().map_err(|(refusal, field)| CliError {
            field: Some(field.to_owned()),
            ..CliError::new(refusal.code(), refusal.message())
        })?;
        let file = dir.join("certificate.json");
        let text =
            serde_json::to_string_pretty(&certificate).map_err(|e| CliError::file(&file, e))?;
        std::fs::write(&file, format!("{text}\n")).map_err(|error| CliError::file(&file, error))?;
        member::store_proofs(dir, &memberships)?;
        crate::config::create(dir, endpoints)?;
        new.create(dir, genesis)?;
        Ok((certificate, light_client.epoch()))
    }
}

/// Runs `kanjo node join`.
pub fn join(ctx: &Context, args: &JoinArgs) -> CliResult {
    super::cluster::validate_name(&args.name)?;
    let dir = &args.data;
    if member::is_member(dir) || dir.join("genesis.json").exists() {
        let what = format!("{} already contains a node", dir.display());
        return Err(CliError::new("already_exists", what).hint("choose another directory"));
    }
    let client = contact_client(dir, &args.contact)?;
    let genesis = match &args.genesis {
        Some(file) => crate::commands::read_genesis(file)?,
        None => client.genesis()?,
    };
    let chain = genesis.chain_id();
    let theirs = client.status()?.chain;
    if theirs != chain {
        let what =
            format!("{} serves ledger {theirs}, but the genesis is for {chain}", args.contact);
        return Err(CliError::new("wrong_chain", what).hint("check --contact and --genesis"));
    }
    let listen = args.listen.or(member::api_listen_address(&args.api)).ok_or_else(|| {
        let api = &args.api;
        CliError::usage(format!("cannot derive a listen address from {api}; pass --listen as well"))
    })?;
    if member::listen_address(&args.address).is_none() {
        return Err(CliError::usage(format!("--address {}: expected HOST:PORT", args.address)));
    }
    let endpoints = Endpoints {
        address: args.address.clone(),
        api: args.api.clone(),
        listen,
        peer_listen: args.peer_listen,
    };
    let kind = if args.witness { MemberKind::Witness } else { MemberKind::Executor };
    let attestor = args.attestors.choices(&[&args.name])?.pop();
    let attestor = attestor.unwrap_or(AttestorChoice::SOFTWARE);
    let new = NewMember { name: &args.name, kind, endpoints, attestor };
    let (certificate, epoch) = new.create(dir, &genesis, &client, &args.contact)?;
    let file = dir.join("certificate.json");
    let json = json!({
        "chain": chain, "epoch": epoch, "certificate": certificate, "file": file,
        "data": dir,
    });
    ctx.output(&json, || {
        say!("{} may join {} once governors admit it.", bold(&args.name), bold(&genesis.name));
        say!("  chain        {chain}");
        say!("  epoch        {epoch}");
        say!("  certificate  {}", file.display());
        if args.genesis.is_none() {
            say!("{}", dim("Check the chain id against one from a source you trust."));
        }
        say!();
        let quoted = |path: &Path| shell_quote(&path.to_string_lossy());
        let contact = shell_quote(&args.contact);
        say!("{}", dim("Next, give the certificate to a governor, who runs:"));
        say!("  {}--node {contact} cluster add {}", ctx.program_with_home(), quoted(&file));
        say!("{}", dim("Then start the node, with its sentinel, on this machine:"));
        say!("  {} node --data {}", ctx.program(), quoted(dir));
    })
}

/// Options of `kanjo node leave`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo node leave --data ./bank-2\n\n\
    The node keeps running without a vote until it is stopped. When restarted it rejoins, which\n\
    needs a quorum of the remaining voters. Leaving is refused if the quorum floor needs the\n\
    node. To stop a node, Ctrl-C or SIGTERM is enough.")]
pub struct LeaveArgs {
    /// Data directory of the node. Without it, the node at --node leaves, which needs a credential
    /// with the scope 'administer'.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Runs `kanjo node leave`.
pub fn leave(ctx: &Context, args: &LeaveArgs) -> CliResult {
    let client = ctx.admin_client(args.data.as_deref())?;
    let name = client.cluster()?.name;
    let left = client.leave(&name)?;
    ctx.output(&left, || {
        say!(
            "{} left the quorum; the membership is now at epoch {}.",
            bold(&left.node),
            left.epoch
        );
        say!("{}", dim("You can stop it now. It rejoins automatically when restarted."));
    })
}
