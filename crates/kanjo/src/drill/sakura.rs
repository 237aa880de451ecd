//! The e-money experiment (mission C1–C4, C8): accounts with 1 … N that pay everything they have,
//! while nodes come and go.
//!
//! ```text
//!  pass 1, to all nodes in turn            pass 2, all to node-1
//!    ├ a new cluster, accounts, signatures   ├ the same
//!    ├ two nodes stop as planned             ├ they are killed, one by one
//!    ├ all traffic goes to node-1            ├ …
//!    ├ both start, and resynchronise         ├ …
//!    └ received = 1 + … + N on every node, tables identical, kanjo verify
//! ```
//! Each pass has a ledger of its own, so both begin alike, and one at a time is on the disk.

use super::ending::{finish, patient, verify};
use super::report::{Pass, Report};
use super::schedule::{ACCOUNTS, Schedule, ScheduleArgs};
use super::watch::Watch;
use crate::bench::accounts::{self, Bench, Shape};
use crate::bench::growth::disk_bytes;
use crate::bench::measure::Measure;
use crate::bench::members::Members;
use crate::bench::{bar, prepare, say};
use crate::context::Context;
use crate::fail::{Done, Fail};
use crate::figures::bytes;
use crate::load::{self, Outcome, Pace, Sending, Source};
use crate::text::grouped;
use clap::{Args, ValueEnum};
use kanjo_client::{Client, Page};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Nodes that execute, and witnesses: with two nodes gone, one of each is still a quorum.
const NODES: u64 = 3;
const WITNESSES: u64 = 1;
/// The two that go, by place; all traffic goes to the first, which stays.
const GO: [usize; 2] = [2, 1];
/// Payments in a request, and receiving wallets.
const FRAME: u64 = 1_000;
const RECEIVERS: u64 = 1_000;
/// More accounts than this have their payments in a file rather than in memory.
const IN_MEMORY_MAX: u64 = 2_000_000;
/// Blocks in the report (mission C6).
const BLOCKS_SHOWN: usize = 10;
/// Longest wait for a member to be out of the quorum after it was killed, and to be back.
const EJECTED_MAX: Duration = Duration::from_secs(120);
const BACK_MAX: Duration = Duration::from_secs(1_800);
/// Longest wait for checkpoints.
const COPIED_MAX: Duration = Duration::from_secs(1_800);
/// Longest wait for an answer.
const ANSWER_MAX: Duration = Duration::from_secs(600);
/// How often it is looked.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Bytes on disk that an account and its payment take on all members together: logs, two
/// checkpoints, the index, and signed payments in a file. Measured, and rounded up.
const DISK_BYTES: u64 = 6_600;

/// A pass of the experiment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Which {
    /// Payments spread over all nodes; two stop as planned.
    Spread,
    /// All payments to one node; the two others are killed.
    One,
}

impl Which {
    fn name(self) -> &'static str {
        match self {
            Self::Spread => "spread",
            Self::One => "one",
        }
    }
}

/// Options of `kanjo drill sakura`.
#[derive(Debug, Args)]
pub struct SakuraArgs {
    /// Accounts, with balances of 1 … N smallest units.
    #[arg(long, value_name = "N", default_value_t = ACCOUNTS,
        value_parser = clap::value_parser!(u64).range(10_000..=100_000_000))]
    accounts: u64,
    #[command(flatten)]
    schedule: ScheduleArgs,
    /// One pass alone; both, one after the other, when left out.
    #[arg(long, value_name = "PASS")]
    only: Option<Which>,
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 12,
        value_parser = clap::value_parser!(u64).range(1..=256))]
    connections: u64,
    /// Write the report to FILE (Markdown), and a picture of each pass beside it.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Keep the clusters, in DIR/spread and DIR/one; otherwise each is removed after its pass.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The program of the sentinels; the one beside this program unless told otherwise.
    #[arg(long, value_name = "FILE")]
    sentinel: Option<PathBuf>,
}

/// Runs `kanjo drill sakura`.
pub fn run(ctx: &Context, args: &SakuraArgs) -> Done {
    let temporary = tempfile::tempdir().map_err(|error| Fail::new("file", error))?;
    crate::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let top = args.data.as_deref().unwrap_or(temporary.path());
    std::fs::create_dir_all(top).map_err(|error| Fail::file(top, error))?;
    let all = args.only.map_or_else(|| vec![Which::Spread, Which::One], |only| vec![only]);
    let dirs: Vec<PathBuf> = all.iter().map(|which| top.join(which.name())).collect();
    if let Some(taken) = dirs.iter().find(|dir| dir.exists()) {
        let message = format!("{} is there already", taken.display());
        return Err(Fail::new("already_there", message).next("choose another --data"));
    }
    if let Some(free) = kanjo_node::data::disk_free(top) {
        let at_once = if args.data.is_some() { all.len() as u64 } else { 1 };
        enough_disk(args.accounts, at_once, free)?;
    }
    let schedule = Schedule::new(args.accounts, &args.schedule);
    let (mut passes, last) = (Vec::new(), dirs.last().cloned());
    for (which, dir) in all.into_iter().zip(dirs) {
        let pass = Drill { ctx, args, schedule, planned: which == Which::Spread }.pass(&dir)?;
        if !ctx.json {
            pass.tell();
        }
        passes.push(pass);
        // The next pass needs the room. The last goes with the rest, once the report is safe.
        if args.data.is_none() && Some(&dir) != last.as_ref() {
            std::fs::remove_dir_all(&dir).map_err(|error| Fail::file(&dir, error))?;
        }
    }
    let (only, connections) = (args.only.map(Which::name), args.connections);
    let report = Report { schedule, only, connections, passes };
    finish(ctx, &report, args.report.as_deref(), "not everything is as it should be: see above")?;
    // Tens of gigabytes must not stay behind unnoticed.
    let top = temporary.path().to_path_buf();
    temporary.close().map_err(|error| Fail::file(&top, error).next("remove it yourself"))
}

/// A full disk would end the run after half an hour.
fn enough_disk(accounts: u64, clusters: u64, free: u64) -> Done {
    let needed = accounts * DISK_BYTES * clusters;
    if free >= needed {
        return Ok(());
    }
    let (needed, free) = (bytes(needed), bytes(free));
    let message = format!("{} accounts need {needed} of disk; {free} are free", grouped(accounts));
    let next = "take fewer --accounts, or another disk: TMPDIR=DIR, or --data DIR to keep all";
    Err(Fail::new("disk", message).next(next))
}

/// One pass.
struct Drill<'a> {
    ctx: &'a Context,
    args: &'a SakuraArgs,
    schedule: Schedule,
    /// Payments go to all nodes, and two stop as planned; otherwise to one, and two are killed.
    planned: bool,
}

impl Drill<'_> {
    /// From a new cluster in `dir` to its verified ledger.
    fn pass(&self, dir: &Path) -> Done<Pass> {
        let Self { ctx, args, planned, .. } = *self;
        let (accounts, payments, times, legs) = (args.accounts, args.accounts, 1, None);
        let shape = Shape { accounts, payments, times, legs, frame: FRAME, receivers: RECEIVERS };
        let operator = accounts::operator()?;
        let plan = accounts::plan(&operator)?;
        let (sentinel, limits) = (args.sentinel.as_ref(), patient(ANSWER_MAX));
        let (mut members, genesis) = Members::start(plan, dir, NODES, WITNESSES, sentinel, limits)?;
        let bench = Bench::new(&genesis, operator, &shape)?;

        let file = (payments > IN_MEMORY_MAX).then(|| dir.join("payments"));
        let (start, made) = (Instant::now(), bar(ctx, "Accounts", accounts));
        let first = Client::with_limits(&members.addresses_from(0), limits)?;
        let prepared = prepare::run(&bench, &first, file.as_deref(), &made);
        made.finish_and_clear();
        let requests = prepared?.requests;
        let waited_for_copies = !planned && file.is_some();
        if waited_for_copies {
            wait_for_copies(ctx, &members, &first)?;
        }
        let setup = start.elapsed();
        say(ctx, &made, &format!("  Accounts ready after {} s; payments begin", setup.as_secs()));

        let watch = Watch::new();
        let (outcome, outage) = self.pay(&mut members, &*requests, &watch)?;
        let (seconds, events) = watch.finish();
        drop(requests);
        if let Some(file) = file {
            std::fs::remove_file(&file).map_err(|error| Fail::file(&file, error))?;
        }

        let tables = members.compare()?;
        let received = members.executors().into_iter().map(|it| prepare::received(&bench, &it));
        let received = received.collect::<Done<_>>()?;
        let page = Page { before: Some(outage.height_before + 1), limit: Some(BLOCKS_SHOWN) };
        let blocks = first.blocks(page)?.blocks;
        let dirs = members.dirs();
        members.stop()?;
        Ok(Pass {
            planned,
            setup,
            waited_for_copies,
            outcome,
            outage,
            seconds,
            events,
            received,
            expected: shape.sum(),
            tables,
            blocks,
            disk_bytes: disk_bytes(dir).map_err(|error| Fail::file(dir, error))?,
            verified: verify(ctx, &dirs)?,
        })
    }

    /// Sends all payments, while nodes go and come back.
    fn pay(
        &self,
        members: &mut Members,
        requests: &dyn Source,
        watch: &Watch,
    ) -> Done<(Outcome, Outage)> {
        let Self { ctx, args, schedule, planned } = *self;
        let spread = if planned { usize::try_from(NODES).unwrap_or(1) } else { 1 };
        let clients = (0..spread).map(|place| {
            let addresses = members.addresses_from(place);
            // Everything to one node: no other is asked, ever.
            let one = addresses.split(',').next().unwrap_or_default();
            Client::with_limits(if planned { &addresses } else { one }, patient(ANSWER_MAX))
        });
        let clients = clients.collect::<Result<Vec<Client>, _>>()?;
        // Accounts are made in groups that give somewhat smaller requests than could be.
        let each = requests.request(0)?.map_or(FRAME, |first| first.payments);
        let pace = schedule.rate.map(|rate| Pace { rate, each });
        let connections = usize::try_from(args.connections).unwrap_or(1);
        let sending = Sending { clients: &clients, connections, pace };
        let paid = bar(ctx, "Payments", schedule.accounts);
        let (heights, is_over) = (members.heights()?, AtomicBool::new(false));
        let note = |what: &str| {
            say(ctx, &paid, &format!("  {:>5} s  {what}", watch.elapsed().as_secs()));
            watch.note(what);
        };
        let (outcome, outage) = std::thread::scope(|scope| {
            scope.spawn(|| watch.follow(ctx, &paid, &heights, &is_over));
            let load = scope.spawn(|| {
                let outcome = load::run(&sending, requests, &|answered| {
                    watch.answered(answered);
                    paid.set_position(answered.total);
                });
                outcome.inspect(|_| note("the last payment is answered"))
            });
            let outage = self.outage(members, watch, &note, &|| load.is_finished());
            let outcome = load.join().unwrap_or_else(|_| Err(Fail::new("load", "it panicked")));
            is_over.store(true, Ordering::Relaxed);
            (outcome, outage)
        });
        paid.finish_and_clear();
        Ok((outcome?, outage?))
    }

    /// Takes two nodes away and brings them back. Nobody waits for payments of a load that has
    /// ended, as one does that fails.
    fn outage(
        &self,
        members: &mut Members,
        watch: &Watch,
        note: &dyn Fn(&str),
        has_ended: &dyn Fn() -> bool,
    ) -> Done<Outage> {
        let Self { schedule, planned, .. } = *self;
        wait(Duration::MAX, || has_ended() || watch.total() >= schedule.paid_before(planned));
        let first = Client::with_limits(&members.addresses_from(0), patient(ANSWER_MAX))?;
        let (began, height_before) = (watch.elapsed(), first.status()?.height);
        let names = members.names();
        for place in GO {
            let name = names.get(place).cloned().unwrap_or_default();
            let role = if members.leader()? == name { ", the leader," } else { "" };
            members.halt(place, planned)?;
            note(&format!(
                "{name}{role} {}",
                if planned { "stopped as planned" } else { "killed" }
            ));
            // Of four voters it takes three. Two are enough once the first is out of the quorum.
            let is_first = GO.first() == Some(&place);
            if is_first && !wait(EJECTED_MAX, || members.is_out(place).unwrap_or(false)) {
                let message = format!("{name} was still in the quorum after 2 minutes");
                return Err(Fail::new("quorum", message));
            }
        }
        let from = watch.elapsed();
        note("one node left, with the witness");
        let length = Duration::from_secs(schedule.outage_s);
        wait(length, || has_ended() || schedule.ends_outage(watch.total()));
        let to = watch.elapsed();
        note("both are started again");
        members.resume(&GO)?;
        note("both have read their data, and catch up");
        if !wait(BACK_MAX, || GO.iter().all(|place| members.is_back(*place))) {
            return Err(Fail::new("resynchronise", "the nodes were not back after 30 minutes"));
        }
        note("both resynchronised and in the quorum");
        let back_after = watch.elapsed().saturating_sub(to);
        Ok(Outage { began, height_before, from, to, back_after })
    }
}

/// Waits until each node has the accounts in its checkpoints, as a ledger has whose accounts were
/// not all opened in the last minutes: a node that is killed would open millions of them again.
fn wait_for_copies(ctx: &Context, members: &Members, first: &Client) -> Done {
    let height = first.status()?.height;
    let waited = bar(ctx, "Checkpoints", height);
    let clients = members.executors();
    let are_there = wait(COPIED_MAX, || {
        let held = clients.iter().map(|client| Measure::of(client).map_or(0, |it| it.checkpointed));
        let held = held.min().unwrap_or(0);
        waited.set_position(held);
        held >= height
    });
    waited.finish_and_clear();
    let message = "the accounts were not in checkpoints after half an hour";
    if are_there { Ok(()) } else { Err(Fail::new("checkpoint", message)) }
}

/// What the outage came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    /// When the first node was told to go; like the others, from the first payment on.
    pub began: Duration,
    /// The newest final block then.
    pub height_before: u64,
    /// When both were gone.
    pub from: Duration,
    /// When they were started again.
    pub to: Duration,
    /// From then until both voted again and were as far as the others.
    pub back_after: Duration,
}

fn wait(most: Duration, mut is_so: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !is_so() {
        if start.elapsed() > most {
            return false;
        }
        std::thread::sleep(LOOK_EVERY);
    }
    true
}
