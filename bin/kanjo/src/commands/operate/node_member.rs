//! The commands of a cluster member: running, joining and leaving. The life cycle itself is in
//! [`kanjo_node::member`].
//!
//! The SQL server, if enabled, keeps its sessions across a rollback and stops before the node.

use super::node::{NodeArgs, ShutdownSignal, announce, wait, with_sql};
use crate::attestor::{AttestorArgs, AttestorChoice};
use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::output::text::{bold, dim, note};
use crate::say;
use clap::Args;
use kanjo_auth::{AuthDir, ClientAuth};
use kanjo_client::{Client, Limits};
use kanjo_node::RunningNode;
use kanjo_node::member::{self, Endpoints, Supervisor};
use kanjo_proof::LightClient;
use kanjo_types::membership::MemberKind;
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for leaving the quorum.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(12);

/// Runs the member whose directory is `data`.
pub fn run(ctx: &Context, data: &Path, args: &NodeArgs) -> CliResult {
    let file = member::read(data)?;
    let mut sql = args.sql(ctx, data)?;
    if sql.is_wanted() && file.certificate.kind == MemberKind::Witness {
        return Err(CliError::usage("a witness stores no state, so it cannot serve SQL")
            .hint("serve SQL from an executor node, and run this one without --sql"));
    }
    let mut config = args.config(ctx, data, args.member_listen(file.listen))?;
    config.sql_planner = sql.planner();
    let mut supervisor = Supervisor::open(config)?;
    supervisor.options.peer_via = args.peer_via();
    let shutdown = ShutdownSignal::listen(args.stops_with_stdin())?;
    let mut node = with_sql(supervisor.start()?, &mut sql)?;
    announce(ctx, &node, data, &sql);
    while wait(&node, &shutdown).is_some() {
        node = supervisor.recover(node)?;
    }
    drop(sql);
    // Standard input is closed to stop a whole cluster at once, so no quorum remains to leave.
    if !shutdown.stdin_ended() {
        prepare_stop(&node, &shutdown);
    }
    node.stop().map_err(|error| CliError::new("stop", error))?;
    kanjo_node::wait_for_cleanup();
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
    admits the node with 'kanjo cluster add', start its sentinel and run\n\
    'kanjo node --data DIR'. The node catches up and then starts voting."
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
    #[arg(long, value_name = "ADDR")]
    listen: Option<SocketAddr>,
    /// Listen address for connections from other nodes. Default: --address.
    #[arg(long, value_name = "ADDR")]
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

/// Runs `kanjo node join`.
pub fn join(ctx: &Context, args: &JoinArgs) -> CliResult {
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
    let mut light_client =
        LightClient::new(&genesis).map_err(|error| CliError::new("genesis", error))?;
    let memberships = member::fetch_proofs(&client, &mut light_client, Vec::new())?;
    let listen = match args.listen {
        Some(listen) => listen,
        None => args
            .api
            .rsplit("://")
            .next()
            .unwrap_or_default()
            .trim_end_matches('/')
            .parse()
            .map_err(|_| {
                CliError::usage(format!(
                    "cannot derive a listen address from {}; pass --listen as well",
                    args.api
                ))
            })?,
    };
    let endpoints = Endpoints {
        address: args.address.clone(),
        api: args.api.clone(),
        listen,
        peer_listen: args.peer_listen,
    };
    let kind = if args.witness { MemberKind::Witness } else { MemberKind::Executor };
    let attestor = args.attestors.choices(&[&args.name])?.pop();
    let attestor = attestor.unwrap_or(AttestorChoice::SOFTWARE);
    let mut new = member::new(dir, &args.name, kind, &endpoints, |dir| attestor.settings(dir))?;
    new.file.contact = Some(args.contact.clone());
    let certificate = &new.file.certificate;
    certificate.check().map_err(|(refusal, field)| CliError {
        field: Some(field.to_owned()),
        ..CliError::new(refusal.code(), refusal.message())
    })?;
    let file = dir.join("certificate.json");
    let text = serde_json::to_string_pretty(certificate).map_err(|e| CliError::file(&file, e))?;
    std::fs::write(&file, format!("{text}\n")).map_err(|error| CliError::file(&file, error))?;
    member::store_proofs(dir, &memberships)?;
    new.create(dir, &genesis)?;
    let json = json!({
        "chain": chain, "epoch": light_client.epoch(), "certificate": certificate, "file": file,
        "data": dir,
    });
    ctx.output(&json, || {
        say!("{} may join {} once governors admit it.", bold(&args.name), bold(&genesis.name));
        say!("  chain        {chain}");
        say!("  epoch        {}", light_client.epoch());
        say!("  certificate  {}", file.display());
        if args.genesis.is_none() {
            say!("{}", dim("Check the chain id against one from a source you trust."));
        }
        say!();
        say!("{}", dim("Next, have a governor run:"));
        say!("  {}--node {} cluster add {}", ctx.program_with_home(), args.contact, file.display());
        say!("{}", dim("Then start the sentinel and the node on this machine:"));
        say!("  {}", new.file.sentinel_command(dir));
        say!("  {} node --data {}", ctx.program(), dir.display());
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
