//! The steps that the drill takes while the load runs.

use super::load::Load;
use super::report::{Join, Stage};
use super::{LOW_DIVISOR, ShardsArgs, TIMEOUT, clients};
use crate::drill::common::{ms, wait};
use kanjo_api::BlockSummary;
use kanjo_api::cluster::{HolderView, ShardsView};
use kanjo_chaos::checker::Checker;
use kanjo_chaos::workload::lock;
use kanjo_cli_devnet::launch::{Cluster, Component, Member};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{grouped, note};
use kanjo_cli_kit::process::Process;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::{Client, Page};
use kanjo_node::member::Endpoints;
use kanjo_types::Operation;
use kanjo_types::membership::MembershipChange;
use kanjo_types::sub_chain::SubBlock;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A cluster under load. A member's index is its number.
pub struct Scenario<'a> {
    pub args: &'a ShardsArgs,
    pub shutdown: &'a ShutdownSignal,
    pub checker: &'a Checker<'a>,
    pub load: &'a Load,
    pub cluster: &'a mut Cluster,
}

fn newest_block(client: &Client) -> CliResult<Option<BlockSummary>> {
    Ok(client.blocks(Page { before: None, limit: Some(1) })?.blocks.pop())
}

/// Returns the placement if all `nodes` report that old blocks are sharded over exactly them, and
/// that every copy and every index is complete.
fn settled_placement(nodes: &[Client]) -> Option<ShardsView> {
    let view = |node: &Client| {
        let status = node.cluster().ok()?;
        status.history.filter(|it| it.copies_min >= it.copies && it.to_index == 0)?;
        status.shards.filter(|it| it.settled && it.below > 0 && it.holders.len() == nodes.len())
    };
    nodes.iter().map(view).collect::<Option<Vec<_>>>()?.pop()
}

/// Returns the node that shares the most partitions with `node`, and their number.
fn closest_peer(placement: &ShardsView, node: u16) -> Option<(u16, usize)> {
    let own = &placement.holders.iter().find(|it| it.node == node)?.held;
    let shared = |it: &HolderView| (it.node, it.held.iter().filter(|it| own.contains(it)).count());
    let others = placement.holders.iter().filter(|it| it.node != node);
    others.map(shared).filter(|(_, count)| *count > 0).max_by_key(|(_, count)| *count)
}

impl Scenario<'_> {
    /// Takes all steps. `client` reaches the founders.
    pub fn run(
        &mut self,
        client: &Client,
        joiners: &[(String, Endpoints)],
    ) -> CliResult<(Join, Vec<Stage>)> {
        let join = self.split_and_join(client)?;
        self.set_rate(self.args.rate);
        let founded = self.finish_stage("Three nodes".to_owned(), Instant::now())?;

        let start = Instant::now();
        for (name, endpoints) in joiners {
            self.add(client, name, endpoints)?;
        }
        let grown = self.finish_stage("Two nodes added".to_owned(), start)?;

        let leader = self.wait("a node leads", TIMEOUT, || Ok(client.cluster()?.leader))?;
        let (peer, shared) = closest_peer(&grown.placement, leader)
            .ok_or_else(|| CliError::new("placement", "the leader shares no partition"))?;
        let first = self.kill(leader, "the leader")?;
        let second = self.kill(peer, &format!("which had shared {shared} partitions with it"))?;
        Ok((join, vec![founded, grown, first, second]))
    }

    fn event(&self, description: &str) {
        note(&format!("  {:>4} s  {description}", self.load.recorder.elapsed().as_secs()));
        self.load.recorder.record_event(description);
    }

    fn set_rate(&self, rate: u64) {
        self.load.rate.store(rate, Ordering::Relaxed);
        self.event(&format!("Set the load to {} payments per second", grouped(rate)));
    }

    fn member(&mut self, number: u16) -> CliResult<&mut Member> {
        let member = self.cluster.members.get_mut(usize::from(number));
        member.ok_or_else(|| CliError::new("member", format!("there is no member {number}")))
    }

    /// Works like [`wait`], but also fails if a node exits or the load fails.
    fn wait<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut probe: impl FnMut() -> CliResult<Option<T>>,
    ) -> CliResult<T> {
        wait(self.shutdown, what, timeout, || {
            for member in &mut self.cluster.members {
                if let Some(status) = member.node.as_mut().and_then(Process::exit_status) {
                    let error =
                        CliError::new("child", format!("{} ended: {status}", member.name()));
                    return Err(error.hint("see its node.log, which --data DIR keeps"));
                }
            }
            if self.load.workload.is_stopped() {
                return Err(CliError::new("load", "the load generator failed"));
            }
            probe()
        })
    }

    /// Lets the load run for the configured time.
    fn hold(&mut self) -> CliResult {
        let start = Instant::now();
        let duration = self.args.duration;
        self.wait(
            "the step ends",
            Duration::MAX,
            || Ok((start.elapsed() >= duration).then_some(())),
        )
    }

    fn split_and_join(&mut self, client: &Client) -> CliResult<Join> {
        let split = || Ok(newest_block(client)?.filter(|it| !it.sub_blocks.is_empty()));
        self.set_rate(self.args.rate);
        let seen = self.wait("the chain splits", TIMEOUT, split)?;
        self.event(&format!("The chain is split at block {}", grouped(seen.height)));
        self.hold()?;

        let before = client.cluster()?;
        let seen = self.wait("the chain is split", TIMEOUT, split)?;
        self.set_rate(self.args.rate / LOW_DIVISOR);
        let mut parent = client.block(seen.height)?.header;
        let join = self.wait("the chain joins", TIMEOUT, || {
            for height in parent.height + 1..=client.status()?.height {
                let header = client.block(height)?.header;
                if header.sub_blocks.is_empty() {
                    return Ok(Some(header));
                }
                parent = header;
            }
            Ok(None)
        })?;
        let after = client.cluster()?;
        let height = join.height;
        let sub_chains = parent.sub_blocks.len();
        self.event(&format!("Block {} joins {sub_chains} sub-chains", grouped(height)));
        self.hold()?;
        let parents =
            [parent.hash()].into_iter().chain(parent.sub_blocks.iter().map(SubBlock::hash));
        Ok(Join {
            height,
            sub_chains,
            names_parents: parents.eq(join.parents),
            caused_by_load: (before.term, before.epoch) == (after.term, after.epoch),
        })
    }

    /// Runs `kanjo node join`, admits the new node as the governor, and starts it.
    fn add(&mut self, client: &Client, name: &str, at: &Endpoints) -> CliResult {
        let contact = self.member(0)?;
        let dir = contact.dir.with_file_name(name);
        let mut join = contact.command(&contact.binaries.kanjo);
        join.args(["node", "join", "--contact", contact.api(), "--name", name]);
        join.args(["--address", &at.address, "--api", &at.api]).arg("--data").arg(&dir);
        join.arg("--genesis").arg(contact.dir.join("genesis.json"));
        let output = join.output().map_err(|error| CliError::new("child", error))?;
        if !output.status.success() {
            let reason = String::from_utf8_lossy(&output.stderr);
            return Err(CliError::new("child", format!("{name} cannot join: {}", reason.trim())));
        }
        let mut member = Member::open(&dir, &contact.binaries)?;
        let contact = contact.client()?;
        let certificate = Box::new(member.file.certificate.clone());
        let admit = Operation::ChangeMembership { change: MembershipChange::Admit { certificate } };
        self.load.workload.execute_as_operator(client, [admit])?;
        // The node asks its contact whether it is admitted.
        self.checker.wait_for_height(&[contact], client.status()?.height)?;
        member.node_args = self.args.node_args();
        member.start(Component::Sentinel)?;
        member.start(Component::Node)?;
        member.wait_ready()?;
        self.cluster.members.push(member);
        self.event(&format!("Admitted and started {name}"));
        Ok(())
    }

    fn kill(&mut self, number: u16, role: &str) -> CliResult<Stage> {
        let member = self.member(number)?;
        let start = Instant::now();
        member.kill(Component::Node);
        member.kill(Component::Sentinel);
        let title = format!("Killed {}, {role}", member.name());
        self.event(&title);
        self.finish_stage(title, start)
    }

    /// Waits until the partitions are spread over the running nodes and payments are acknowledged.
    /// Meanwhile, reading an old block may fail temporarily, but must never find it missing.
    fn finish_stage(&mut self, title: String, start: Instant) -> CliResult<Stage> {
        let nodes = clients(self.cluster)?;
        let load = self.load;
        let serving = lock(&load.submitter.nodes).clone();
        let newest = serving.iter().filter_map(|node| Some(node.status().ok()?.height)).min();
        let old = 0..newest.unwrap_or(0);
        let mut reads = serving.iter().cycle().zip(old.cycle());
        let placement = self.wait("the partitions are in place", TIMEOUT, || {
            match reads.next().map(|(node, height)| node.block(height)) {
                Some(Err(error)) if !error.is_temporary() => Err(error.into()),
                _ => Ok(settled_placement(&nodes)),
            }
        })?;
        let placed_at = Instant::now();
        self.event(&format!("The partitions are in place on {} nodes", nodes.len()));
        *lock(&load.submitter.nodes) = nodes;
        let history = &load.workload.history;
        self.wait("payments are acknowledged", TIMEOUT, || {
            Ok(history.payments().last().filter(|it| it.sent_at > placed_at).map(|_| ()))
        })?;
        self.hold()?;
        let placed_ms = ms(placed_at - start);
        let pauses = history.gaps(start).into_iter().map(|gap| ms(gap.end - gap.start));
        let pause_ms = pauses.max().unwrap_or(0);
        Ok(Stage { title, placed_ms, pause_ms, placement })
    }
}
