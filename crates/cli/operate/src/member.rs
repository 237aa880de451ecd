//! Joining and leaving a cluster, and starting a member's sentinel. The life cycle itself is in
//! [`kanjo_node::member`].

use crate::attestor::{AttestorArgs, AttestorChoice};
use crate::error::member_error;
use clap::Args;
use kanjo_auth::{AuthDir, ClientAuth};
use kanjo_cli_kit::context::{Context, shell_quote};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::output::text::{bold, dim, note};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::process::{Process, server_command};
use kanjo_cli_kit::say;
use kanjo_cli_kit::sql::is_served;
use kanjo_client::{Client, Limits};
use kanjo_integrity::client::Signer;
use kanjo_node::member::{self, Endpoints, MemberFile};
use kanjo_proof::LightClient;
use kanjo_types::membership::{MemberKind, NodeCertificate};
use kanjo_types::{ChainId, Genesis};
use serde_json::json;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Timeout for the node's own sentinel to start or to stop.
pub(crate) const SENTINEL_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval at which the node and its sentinel are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Starts the member's sentinel and waits until it listens. Returns `None` if it runs already.
pub(crate) fn start_sentinel(data: &Path, file: &MemberFile) -> CliResult<Option<Process>> {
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
pub(crate) fn with_sentinel<T>(
    data: &Path,
    socket: Option<&Path>,
    chain: ChainId,
    work: impl FnOnce(&mut dyn Signer) -> CliResult<T>,
) -> CliResult<T> {
    let (mut file, mut sentinel) = (member::read(data).map_err(member_error)?, None);
    match socket {
        Some(socket) => {
            file.sentinel.socket =
                std::path::absolute(socket).map_err(|error| CliError::file(socket, error))?;
        }
        None => sentinel = start_sentinel(data, &file)?,
    }
    let done = file.signer(data, chain).map_err(member_error).and_then(|mut it| work(&mut *it));
    sentinel.iter_mut().try_for_each(|sentinel| sentinel.stop(SENTINEL_TIMEOUT))?;
    done
}

/// Options of `kanjo node join`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo node join --contact https://10.0.0.1:8480 --data ./bank-4 \
    --name node-4 \\\n    --address 10.0.0.4:8490 --api https://10.0.0.4:8480\n\n\
    Except for a development cluster, 'kanjo cluster enroll' must have prepared the directory.\n\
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
    if auth.api_key.is_none() && is_served(&client) == Some(false) {
        let message = format!("{contact} requires a credential, but {} has none", dir.display());
        return Err(CliError::new("unauthenticated", message)
            .hint("create the directory with 'kanjo cluster enroll' first"));
    }
    Ok(client)
}

/// A member of a running cluster that the governors have yet to admit.
pub(crate) struct NewMember<'a> {
    pub name: &'a str,
    pub kind: MemberKind,
    pub endpoints: Endpoints,
    pub attestor: AttestorChoice,
}

impl NewMember<'_> {
    /// Creates its keys and files in `dir`. Returns its certificate, and the newest epoch that
    /// `client` proves. The member will ask the API at `contact` whether it has been admitted.
    pub(crate) fn create(
        &self,
        dir: &Path,
        genesis: &Genesis,
        client: &Client,
        contact: &str,
    ) -> CliResult<(NodeCertificate, u64)> {
        let Self { name, kind, endpoints, attestor } = self;
        let mut light_client =
            LightClient::new(genesis).map_err(|error| CliError::new("genesis", error))?;
        let memberships =
            member::fetch_proofs(client, &mut light_client, Vec::new()).map_err(member_error)?;
        let mut new =
            member::new(dir, name, *kind, endpoints, &attestor.settings()).map_err(member_error)?;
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
        member::store_proofs(dir, &memberships).map_err(member_error)?;
        crate::config::create(dir, endpoints)?;
        new.create(dir, genesis).map_err(member_error)?;
        Ok((certificate, light_client.epoch()))
    }
}

/// Runs `kanjo node join`.
pub fn join(ctx: &Context, args: &JoinArgs) -> CliResult {
    validate_name(&args.name)?;
    let dir = &args.data;
    if member::is_member(dir) || dir.join("genesis.json").exists() {
        let what = format!("{} already contains a node", dir.display());
        return Err(CliError::new("already_exists", what).hint("choose another directory"));
    }
    let client = contact_client(dir, &args.contact)?;
    let genesis = match &args.genesis {
        Some(file) => read_genesis(file)?,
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
    // Only a development cluster answers a node that has no key.
    if !AuthDir::of(dir).service_key().exists() {
        crate::first_key::mark_development(dir)?;
    }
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

/// Turns `sentinel`, a command for that binary, into one that serves the member in `dir`.
pub fn sentinel_command(sentinel: Command, dir: &Path, file: &MemberFile) -> Command {
    let mut command = server_command(sentinel, "run");
    command.arg("--dir").arg(dir.join(&file.sentinel.dir));
    command.arg("--socket").arg(dir.join(&file.sentinel.socket));
    command.args(["--node-key", &hex::encode(file.certificate.transport_key)]);
    command
}

/// Validates a node name, which is also used as a directory name.
pub fn validate_name(name: &str) -> CliResult<String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name == "auth" {
        return Err(CliError::usage(
            "'auth' is the directory of the credentials; choose another name",
        ));
    }
    if !(1..=48).contains(&name.len()) || !name.chars().all(is_allowed) {
        return Err(CliError::usage(format!(
            "'{name}': a name has 1 to 48 letters, digits, - and _"
        )));
    }
    Ok(name.to_owned())
}
