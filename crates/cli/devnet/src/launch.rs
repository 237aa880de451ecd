//! A cluster whose members each consist of a node process and a sentinel process.

use kanjo_cli_kit::connect::admin_client;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::external::Binary;
use kanjo_cli_kit::process::{Process, node_command};
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_cli_operate::cluster::status::wait_ready;
use kanjo_cli_operate::error::{member_error, operator_error};
use kanjo_cli_operate::first_key::mark_development;
use kanjo_cli_operate::member::sentinel_command;
use kanjo_node::member::{self, MemberFile, OperatorError, OperatorRequest};
use kanjo_types::Genesis;
use kanjo_types::membership::MemberKind;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Timeout for a node to start, which includes loading its whole state.
const START_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Timeout for running nodes to connect to each other and found their cluster.
const FOUND_TIMEOUT: Duration = Duration::from_secs(60);

/// The binaries that a member runs.
#[derive(Debug, Clone)]
pub struct Binaries {
    /// Path of `kanjo`.
    pub kanjo: PathBuf,
    /// Path of `kanjo-sentinel`.
    pub sentinel: PathBuf,
}

impl Binaries {
    /// Uses the given paths, and for the others the binaries next to the running one.
    ///
    /// # Errors
    /// `not_built` if one of those does not exist.
    pub fn find(kanjo: Option<PathBuf>, sentinel: Option<PathBuf>) -> CliResult<Self> {
        Ok(Self {
            kanjo: kanjo.map_or_else(|| Binary::Kanjo.path(), Ok)?,
            sentinel: sentinel.map_or_else(|| Binary::Sentinel.path(), Ok)?,
        })
    }
}

/// One of the two processes of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Component {
    /// `kanjo node`.
    Node,
    /// `kanjo-sentinel run`.
    Sentinel,
}

impl fmt::Display for Component {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Node => "node",
            Self::Sentinel => "sentinel",
        })
    }
}

/// A member's directory and its processes. Changes to the settings apply from the next start.
pub struct Member {
    /// The member's directory.
    pub dir: PathBuf,
    /// The member's identity.
    pub file: MemberFile,
    /// The binaries to run.
    pub binaries: Binaries,
    /// Further arguments of `kanjo node`.
    pub node_args: Vec<String>,
    /// Further environment variables of `kanjo node`.
    pub node_env: Vec<(String, String)>,
    /// A command that executes the binaries, such as `nsenter` with its options. Usually empty.
    pub wrapper: Vec<OsString>,
    /// The node's process, once started.
    pub node: Option<Process>,
    /// The sentinel's process, once started.
    pub sentinel: Option<Process>,
}

impl Member {
    /// Reads the member in `dir`, without starting it.
    ///
    /// # Errors
    /// Fails if `dir` is not a member's directory.
    pub fn open(dir: &Path, binaries: &Binaries) -> CliResult<Self> {
        Ok(Self {
            dir: dir.to_owned(),
            file: member::read(dir).map_err(member_error)?,
            binaries: binaries.clone(),
            node_args: Vec::new(),
            node_env: Vec::new(),
            wrapper: Vec::new(),
            node: None,
            sentinel: None,
        })
    }

    /// Returns the member's name.
    pub fn name(&self) -> &str {
        &self.file.certificate.name
    }

    /// Returns the URL of the node's HTTP API.
    pub fn api(&self) -> &str {
        &self.file.certificate.api
    }

    /// Returns a client for the running node, with its local admin key.
    ///
    /// # Errors
    /// Fails if the node has never run.
    pub fn client(&self) -> CliResult<kanjo_client::Client> {
        admin_client(&self.dir)
    }

    /// Returns whether the member is an executor rather than a witness.
    pub fn is_executor(&self) -> bool {
        self.file.certificate.kind == MemberKind::Executor
    }

    /// Returns the file to which `component` logs.
    pub fn log(&self, component: Component) -> PathBuf {
        self.dir.join(format!("{component}.log"))
    }

    /// Returns the slot that holds the process of `component`.
    pub fn process(&mut self, component: Component) -> &mut Option<Process> {
        match component {
            Component::Node => &mut self.node,
            Component::Sentinel => &mut self.sentinel,
        }
    }

    /// Returns a command that runs `binary` through the member's wrapper.
    pub fn command(&self, binary: &Path) -> Command {
        let Some((wrapper, args)) = self.wrapper.split_first() else { return Command::new(binary) };
        let mut command = Command::new(wrapper);
        command.args(args).arg(binary);
        command
    }

    /// Starts `component` without waiting until it is ready.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn start(&mut self, component: Component) -> CliResult {
        let (name, command) = match component {
            Component::Node => {
                let mut command = node_command(self.command(&self.binaries.kanjo), &self.dir);
                command.arg("--sentinel-socket").arg(self.dir.join(&self.file.sentinel.socket));
                command.args(&self.node_args).envs(self.node_env.iter().cloned());
                (self.name().to_owned(), command)
            }
            Component::Sentinel => {
                let command = self.command(&self.binaries.sentinel);
                let name = format!("the sentinel of {}", self.name());
                (name, sentinel_command(command, &self.dir, &self.file))
            }
        };
        *self.process(component) =
            Some(Process::spawn(&name, command, Some(&self.log(component)))?);
        Ok(())
    }

    /// Waits until the node, if it was started, has loaded its data and listens.
    ///
    /// # Errors
    /// Fails if the node does not start.
    pub fn wait_ready(&mut self) -> CliResult {
        self.node.iter_mut().try_for_each(|node| node.wait_ready(START_TIMEOUT))
    }

    /// Kills `component` with SIGKILL, if it runs.
    pub fn kill(&mut self, component: Component) {
        if let Some(mut process) = self.process(component).take() {
            process.kill();
        }
    }
}

/// The members of a cluster that run on this machine.
pub struct Cluster {
    /// The members. In a new cluster, a member's index is its number.
    pub members: Vec<Member>,
}

impl Cluster {
    /// Creates the directories of `plan` under `dir`, without starting anything.
    ///
    /// # Errors
    /// Fails if the plan is invalid or a directory cannot be written.
    pub fn create(
        plan: &ClusterPlan,
        dir: &Path,
        binaries: &Binaries,
    ) -> CliResult<(Self, Genesis)> {
        let genesis = plan.create(dir)?;
        let dirs: Vec<PathBuf> = plan.nodes.iter().map(|node| dir.join(&node.name)).collect();
        Ok((Self::open(&dirs, binaries)?, genesis))
    }

    /// Reads the members of a development cluster in `dirs`, without starting them.
    ///
    /// # Errors
    /// Fails if one of them is not a member's directory.
    pub fn open(dirs: &[PathBuf], binaries: &Binaries) -> CliResult<Self> {
        let members = dirs.iter().map(|dir| Member::open(dir, binaries));
        let members = members.collect::<CliResult<_>>()?;
        dirs.iter().try_for_each(|dir| mark_development(dir))?;
        Ok(Self { members })
    }

    /// Returns the API URLs of all members.
    pub fn apis(&self) -> Vec<String> {
        self.members.iter().map(|member| member.api().to_owned()).collect()
    }

    /// Returns the members that are executors.
    pub fn executors(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_executor())
    }

    /// Starts all members, founds the cluster if none of them has a history, and waits until each
    /// knows a leader and a final block.
    ///
    /// # Errors
    /// Fails if a process does not start, or no block becomes final in time.
    pub fn start(&mut self) -> CliResult {
        for component in [Component::Sentinel, Component::Node] {
            self.members.iter_mut().try_for_each(|member| member.start(component))?;
        }
        self.members.iter_mut().try_for_each(Member::wait_ready)?;
        if let Some(first) = self.members.first() {
            match member::request(&first.dir, OperatorRequest::Found, FOUND_TIMEOUT) {
                // It is refused if the cluster has run before.
                Ok(_) | Err(OperatorError::Refused(_)) => {}
                Err(error) => return Err(operator_error(error)),
            }
        }
        wait_ready(&self.members.iter().map(Member::client).collect::<CliResult<Vec<_>>>()?)
    }

    /// Stops all nodes at once, so that none has to leave the others' quorum, and then all
    /// sentinels. A process is killed once `give_up` accepts the time waited for it. Returns an
    /// error for each process that did not stop cleanly.
    #[must_use]
    pub fn stop(&mut self, give_up: impl Fn(Duration) -> bool) -> Vec<CliError> {
        let mut errors = Vec::new();
        for component in [Component::Node, Component::Sentinel] {
            let running = self.members.iter_mut().filter_map(|it| it.process(component).take());
            let mut running: Vec<Process> = running.collect();
            running.iter_mut().for_each(Process::request_stop);
            errors.extend(running.iter_mut().filter_map(|it| it.stop_unless(&give_up).err()));
        }
        errors
    }
}
