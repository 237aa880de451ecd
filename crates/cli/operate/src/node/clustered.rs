//! Runs a node that is a member of a cluster. The life cycle itself is in [`kanjo_node::member`].
//!
//! The SQL server, if enabled, keeps its sessions across a rollback and stops before the node. A
//! sentinel that the node has started stops after it, and also if the node is killed.

use super::{NodeArgs, announce, with_sql};
use crate::error::member_error;
use crate::member::{SENTINEL_TIMEOUT, start_sentinel};
use clap::Args;
use kanjo_api::cluster::NodeRole;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{note, parse_duration};
use kanjo_cli_kit::parse::{ArgError, parse_listen};
use kanjo_cli_kit::process::Process;
use kanjo_cli_kit::say;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_node::RunningNode;
use kanjo_node::member::{self, Supervisor};
use kanjo_types::membership::MemberKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for leaving the quorum.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(12);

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

/// Runs the member whose directory is `data`.
pub fn run(ctx: &Context, data: &Path, args: &NodeArgs) -> CliResult {
    if let Some(provisioned) = &args.member.provisioned {
        crate::provision::activate(data, provisioned)?;
    }
    if let Some(rotated) = member::switch_keys(data).map_err(member_error)? {
        note(&format!("switched to the keys of {}", rotated.certificate.name));
    }
    let mut file = member::read(data).map_err(member_error)?;
    args.close(ctx, data)?;
    let mut sql = args.sql(ctx, data)?;
    if sql.is_wanted() && file.certificate.kind == MemberKind::Witness {
        return Err(CliError::usage("a witness stores no state, so it cannot serve SQL")
            .hint("serve SQL from an executor node, and run this one without --sql"));
    }
    let mut config = args.config(ctx, data)?;
    config.sql_planner = sql.planner();
    let backup = args.backup.start(ctx, &args.config, &mut config)?;
    let settings = &args.member;
    if let Some(socket) = &settings.sentinel_socket {
        file.sentinel.socket =
            std::path::absolute(socket).map_err(|error| CliError::file(socket, error))?;
    }
    let mut supervisor = Supervisor::open(config, file.clone()).map_err(member_error)?;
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
    let shutdown = super::listen_for_shutdown(args.stops_with_stdin())?;
    let mut sentinel = match settings.sentinel_socket {
        Some(_) => None,
        None => start_sentinel(data, &file)?,
    };
    let node = with_sql(
        supervisor.start_unless(&|| shutdown.is_requested()).map_err(member_error)?,
        &mut sql,
    )?;
    announce(ctx, &node, data, &sql, None);
    let mut sentinel_exit = None;
    let follow = |node: &RunningNode| backup.iter().for_each(|backup| backup.follow(node));
    follow(&node);
    let node = supervisor
        .supervise(node, follow, || {
            sentinel_exit = sentinel.as_mut().and_then(Process::exit_status);
            shutdown.is_requested() || sentinel_exit.is_some()
        })
        .map_err(member_error)?;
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
