//! Region failover: two regions and a witness site, each cut off in turn under load.
//!
//! ```text
//!  Tokyo: 2 executors, clients ────── delay ────── Hokkaido: 2 executors, clients
//!                └──── delay ──── witness ──── delay ────┘
//! ```
//! # Invariants
//! - The drill runs in a network namespace of its own, and never changes the machine's network.
//! - Clients keep paying in the isolated region, so a false acknowledgement there would show.

mod network;
mod report;

use super::common::{finish, ms, retrying_limits, verify, wait};
use clap::Args;
use kanjo_chaos::checker::{Checker, Findings, Kind, require_none};
use kanjo_chaos::workload::Workload;
use kanjo_cli_devnet::launch::{Binaries, Cluster, Member};
use kanjo_cli_devnet::load::Pace;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{note, parse_duration};
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_cli_operate::cluster::init::ClusterPlan;
use kanjo_client::{ApiKey, Client, ClientAuth, VALID_FOR_DEFAULT};
use kanjo_node::member::Endpoints;
use kanjo_store::faults::SeededRng;
use kanjo_testing::netns::UNPRIVILEGED;
use kanjo_types::Genesis;
use network::{Network, address};
use report::{Cut, Latency, Report};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The end of `--help`.
pub const HELP: &str = "Example:\n  kanjo drill regions\n  \
    kanjo drill regions --delay 50ms --bandwidth 5 --duration 30s --report regions.md\n\n\
    Runs two executors in Tokyo, two in Hokkaido and a witness in a third site, in network\n\
    namespaces. Clients pay in both regions while each site in turn is silently cut off. Every\n\
    acknowledgement is then checked against every executor. Needs unshare, nsenter, ip, user\n\
    namespaces and /dev/net/tun; the machine's own network is not changed.";

/// The sites with executors and clients, and the site of the witness.
const REGIONS: [u8; 2] = [0, 1];
const WITNESS_SITE: u8 = 2;
/// The name, site and host of each member, by member number.
const MEMBERS: [(&str, u8, u8); 5] = [
    ("tokyo-1", 0, 1),
    ("tokyo-2", 0, 2),
    ("hokkaido-1", 1, 1),
    ("hokkaido-2", 1, 2),
    ("witness", WITNESS_SITE, 1),
];
/// Clients per executor, each with one payment in flight.
const CLIENTS: usize = 8;
/// Accounts that pay each other.
const ACCOUNTS: usize = 2;
/// A payment that is this far behind its schedule is skipped, so that no burst follows an outage.
const LATENESS_MAX: Duration = Duration::from_secs(1);
/// Payments that are sent one at a time, and the pause after each, in one-way delays.
const LONE_PAYMENTS: usize = 9;
const LONE_PAUSE_DELAYS: u32 = 4;
/// Set once the drill has executed itself in a new network namespace.
const ISOLATED: &str = "KANJO_DRILL_ISOLATED";
/// Timeout for one attempt at a payment.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the cluster to recover, and for a member to stop.
const TIMEOUT: Duration = Duration::from_secs(120);

fn site_name(site: u8) -> &'static str {
    match site {
        0 => "Tokyo",
        1 => "Hokkaido",
        _ => "the witness",
    }
}

/// Options of `kanjo drill regions`.
#[derive(Debug, Args)]
pub struct RegionsArgs {
    /// One-way delay between any two sites.
    #[arg(long, value_name = "DURATION", default_value = "20ms", value_parser = parse_duration)]
    delay: Duration,
    /// The most that a site sends to the others together, in Mbit/s.
    #[arg(long, value_name = "MBIT", default_value_t = 1_000,
        value_parser = clap::value_parser!(u32).range(1..))]
    bandwidth: u32,
    /// Time for which latency is measured, before the first cut and during each.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    duration: Duration,
    /// Most payments per second in each region. Each of its 16 clients waits for its response.
    #[arg(long, value_name = "N", default_value_t = 50,
        value_parser = clap::value_parser!(u64).range(1..=1_000))]
    rate: u64,
    /// Write the report to FILE (Markdown).
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Runs `kanjo drill regions`.
pub fn run(ctx: &Context, args: &RegionsArgs) -> CliResult {
    let unsupported = |error| {
        CliError::new("network", error).hint("see what the drill needs: kanjo drill regions --help")
    };
    if std::env::var_os(ISOLATED).is_none() {
        let mut unshare = Command::new("unshare");
        unshare.args(UNPRIVILEGED).arg(std::env::current_exe().map_err(unsupported)?);
        return Err(unsupported(
            unshare.args(std::env::args_os().skip(1)).env(ISOLATED, "1").exec(),
        ));
    }
    let shutdown = ShutdownSignal::listen(false)?;
    // Dropped in reverse order, also after an error: the members stop before their data goes.
    let temporary = tempfile::tempdir().map_err(|error| CliError::new("file", error))?;
    let network = Network::start(args.delay, args.bandwidth).map_err(unsupported)?;
    let dir = temporary.path();
    note("Starting five members in three sites");
    let (mut cluster, genesis) = start_cluster(dir, &network)?;
    let members: Vec<_> = cluster.members.iter().map(Member::client).collect::<CliResult<_>>()?;
    let first = members.first().ok_or_else(|| CliError::new("drill", "there is no member"))?;
    let workload = Workload::open(&genesis, first, ACCOUNTS, VALID_FOR_DEFAULT)?;
    let drill = &Drill { args, network: &network, members, workload, shutdown };
    let apis = &cluster.apis();
    let alone = drill.pay_alone(dir, apis)?;
    let mut report = std::thread::scope(|scope| {
        let loads =
            REGIONS.map(|site| scope.spawn(move || drill.pay(site, clients(dir, apis, site)?)));
        let report = drill.cut_each_site(alone);
        network.cut(None);
        drill.workload.stop();
        for load in loads {
            load.join().map_err(|_| CliError::new("load", "a client panicked"))??;
        }
        report
    })?;
    note("Checking every response against every executor");
    drill.check(&mut report)?;
    if let Some(error) = cluster.stop(|waited| waited > TIMEOUT).into_iter().next() {
        return Err(error);
    }
    let dirs: Vec<PathBuf> = cluster.executors().map(|member| member.dir.clone()).collect();
    report.verified = verify(ctx, &dirs)?;
    finish(ctx, &report, args.report.as_deref(), "the drill failed: see above")
}

fn start_cluster(dir: &Path, network: &Network) -> CliResult<(Cluster, Genesis)> {
    let ledger = Workload::genesis_plan("Kanjo regions drill")?;
    let binaries = Binaries::find(None, None)?;
    let mut plan = ClusterPlan::local(ledger, MEMBERS.len() - 1, 1, &binaries.kanjo)?;
    for (node, (name, site, host)) in plan.nodes.iter_mut().zip(MEMBERS) {
        let listen = SocketAddr::from((address(site, host), 8480));
        let address = format!("{}:8490", listen.ip());
        let api = format!("https://{listen}");
        node.name = name.to_owned();
        node.endpoints = Endpoints { address, api, listen, peer_listen: None };
    }
    let (mut cluster, genesis) = Cluster::create(&plan, dir, &binaries)?;
    for (member, (_, site, _)) in cluster.members.iter_mut().zip(MEMBERS) {
        member
            .wrapper
            .extend(network.sites.iter().skip(site.into()).take(1).flat_map(|it| it.wrapper()));
    }
    cluster.start()?;
    Ok((cluster, genesis))
}

/// Returns the clients of the executors in `site`, given the `apis` of all members.
fn clients(dir: &Path, apis: &[String], site: u8) -> CliResult<Vec<Client>> {
    let api_key = Some(ApiKey::read(&dir.join("auth/operator.key"))?);
    let auth = ClientAuth { api_key, ca: Some(dir.join("auth/ca.crt")), ..ClientAuth::default() };
    let local = apis.iter().zip(MEMBERS).filter(|(_, (_, at, _))| *at == site);
    let urls = local.flat_map(|(api, _)| [api; CLIENTS]);
    urls.map(|url| Ok(Client::with_auth(url, retrying_limits(SUBMIT_TIMEOUT), &auth)?)).collect()
}

struct Drill<'a> {
    args: &'a RegionsArgs,
    network: &'a Network,
    /// A client of each member, by member number.
    members: Vec<Client>,
    workload: Workload,
    shutdown: ShutdownSignal,
}

impl Drill<'_> {
    /// Polls until `probe` returns a value. Fails after `timeout`, or if the drill is interrupted.
    fn wait<T>(
        &self,
        what: &str,
        timeout: Duration,
        probe: impl Fn() -> Option<T>,
    ) -> CliResult<T> {
        wait(&self.shutdown, what, timeout, || Ok(probe()))
    }

    /// Lets the load run for the configured time.
    fn measure(&self) -> CliResult {
        let start = Instant::now();
        self.wait("the phase ends", Duration::MAX, || {
            (start.elapsed() >= self.args.duration).then_some(())
        })
    }

    /// Returns the time by which each of `regions` had acknowledged a payment sent after `since`.
    fn wait_for_payments(&self, regions: &[u8], since: Instant) -> CliResult<Instant> {
        self.wait("payments are acknowledged", TIMEOUT, || {
            let payments = self.workload.history.payments();
            regions.iter().try_fold(since, |latest, site| {
                let mut fresh = payments.iter().filter(|it| it.site == *site && it.sent_at > since);
                Some(latest.max(fresh.find(|it| it.is_acknowledged())?.answered_at))
            })
        })
    }

    /// Waits until every member has all blocks that are final now.
    fn wait_for_members(&self) -> CliResult {
        let heights = || -> Option<Vec<u64>> {
            self.members.iter().map(|it| Some(it.cluster().ok()?.heights.certified)).collect()
        };
        let target = self.wait("all members answer", TIMEOUT, || heights()?.into_iter().max())?;
        self.wait("all members have caught up", TIMEOUT, || {
            heights()?.iter().all(|height| *height >= target).then_some(())
        })
    }

    /// Returns the region of the leader.
    fn leader(&self) -> CliResult<u8> {
        self.wait("an executor leads", TIMEOUT, || {
            let leader = self.members.first()?.cluster().ok()?.leader?;
            MEMBERS.get(usize::from(leader)).map(|it| it.1).filter(|site| REGIONS.contains(site))
        })
    }

    /// Pays at the configured rate through the `clients` of `site`, until the workload is stopped.
    fn pay(&self, site: u8, clients: Vec<Client>) -> CliResult {
        let pace = Pace { rate: self.args.rate, each: 1 };
        self.workload.run(clients, pace, LATENESS_MAX, site.into(), |client, rng| {
            self.workload.pay_once(client, site, &[self.workload.payment(rng)]).map(drop)
        })
    }

    /// Measures payments in the leader's region while nothing else is in flight.
    fn pay_alone(&self, dir: &Path, apis: &[String]) -> CliResult<Latency> {
        let site = self.leader()?;
        let clients = clients(dir, apis, site)?;
        let mut rng = SeededRng::new(0);
        for client in clients.iter().take(1).cycle().take(LONE_PAYMENTS) {
            self.workload.pay_once(client, site, &[self.workload.payment(&mut rng)])?;
            std::thread::sleep(self.args.delay * LONE_PAUSE_DELAYS);
        }
        Ok(Latency::of(self.workload.history.payments().iter()))
    }

    fn cut_each_site(&self, alone: Latency) -> CliResult<Report> {
        let start = self.wait_for_payments(&REGIONS, Instant::now())?;
        note("Measuring with all sites connected");
        self.measure()?;
        let finality = REGIONS.map(|site| {
            let payments = self.workload.history.payments();
            let own = payments.iter().filter(|it| it.site == site && it.sent_at > start);
            (site_name(site), Latency::of(own))
        });
        // The leader's region goes first, so that the other one has the leader when its turn comes.
        let leader = self.leader()?;
        let cuts = [leader, 1 - leader, WITNESS_SITE].into_iter().map(|site| self.cut(site));
        Ok(Report {
            delay: self.args.delay,
            mbit_per_s: self.args.bandwidth,
            leader: site_name(leader),
            alone,
            finality: finality.into(),
            cuts: cuts.collect::<CliResult<_>>()?,
            acknowledged: 0,
            findings: Findings::default(),
            identical: false,
            verified: false,
        })
    }

    fn cut(&self, site: u8) -> CliResult<Cut> {
        let had_leader = self.leader()? == site;
        let others: Vec<u8> = REGIONS.into_iter().filter(|other| *other != site).collect();
        note(&format!("Cutting off {}", site_name(site)));
        self.network.cut(Some(site));
        let cut_at = Instant::now();
        let recovered_at = self.wait_for_payments(&others, cut_at)?;
        self.measure()?;
        let reconnected_at = Instant::now();
        self.network.cut(None);
        self.wait_for_members()?;
        self.wait_for_payments(&REGIONS, reconnected_at)?;
        let payments = self.workload.history.payments();
        let during =
            payments.iter().filter(|it| it.sent_at > cut_at && it.sent_at < reconnected_at);
        let isolated =
            during.clone().filter(|it| it.site == site && it.answered_at < reconnected_at);
        Ok(Cut {
            site: site_name(site),
            had_leader,
            recovery_ms: ms(recovered_at - cut_at),
            finality: Latency::of(during.filter(|it| it.site != site && it.sent_at > recovered_at)),
            acknowledged_in_isolation: Latency::of(isolated).payments,
            rejoin_ms: ms(reconnected_at.elapsed()),
            packets_dropped: self.network.take_dropped(),
        })
    }

    /// Compares every executor with the clients' responses.
    fn check(&self, report: &mut Report) -> CliResult {
        self.wait_for_members()?;
        let executors = self.members.iter().zip(MEMBERS).filter(|(_, it)| it.1 != WITNESS_SITE);
        let executors: Vec<Client> = executors.map(|(client, _)| client.clone()).collect();
        let checker = Checker::new(TIMEOUT, Some(&self.shutdown));
        let verdict = checker.check_cluster(&executors, &self.workload)?;
        report.acknowledged = self.workload.history.acknowledged() as usize;
        report.findings = Findings::of(verdict.violations());
        report.identical = verdict.violations().all(|it| it.kind != Kind::Divergence);
        if report.findings.is_empty() && report.identical {
            // The report has no place for the other kinds of violation.
            require_none(verdict.violations())?;
        }
        Ok(())
    }
}
