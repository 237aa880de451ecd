//! `kanjo drill attack`: attacks on a running cluster, with honest payments going on beside them
//! (mission C9).
//!
//! ```text
//!  honest payers ── paced, small requests ───────▶ node-1 ◀─▶ node-2 ◀─▶ node-3
//!  attacker ─────── forged, replayed, too much ──▶    each with its sentinel
//!     first without an attack: the base line
//!     after each attack: balances, supply, and the tables of all nodes
//!     at the end: the whole ledger is verified
//! ```

mod catalogue;
mod costly;
mod equivocate;
mod flood;
mod forge;
mod links;
mod replay;
mod report;
mod scene;
mod slow;
mod tally;
mod traffic;
mod wire;

use super::ending::{finish, patient, verify};
use crate::bench::accounts;
use crate::bench::members::Members;
use crate::context::Context;
use crate::fail::{Done, Fail};
use catalogue::{Attack, Means};
use clap::Args;
use equivocate::Taken;
use report::{Report, Trial};
use scene::{Balances, Scene};
use slow::Patience;
use std::path::PathBuf;
use std::time::Duration;
use tally::{Tally, Until};
use traffic::{ANSWER_MAX, Honest, Traffic};

/// Examples, and what is done.
pub const HELP: &str = "Example:\n  kanjo drill attack --report docs/reports/attack.md\n  \
    kanjo drill attack --only replay --only double-spend --seconds 2\n\n\
    Starts three nodes with their sentinels, lets honest payers pay all the time, and attacks:\n\
    forge, replay, reorder, double-spend, oversized, malformed, slow, silent, signatures, look-ups, links,\n\
    equivocate. Shows what each attack met, whether it changed the ledger, and what it cost the\n\
    honest payers. It fails if an attack gained anything or an honest payment was lost.";

/// Nodes that execute.
const NODES: u64 = 3;
/// Seconds of payments before anything is measured.
const WARM_UP_SECONDS: u64 = 1;
/// Longer than any drill: connections are watched for so long at most.
const WATCH_MAX: Duration = Duration::from_secs(86_400);

/// Options of `kanjo drill attack`.
#[derive(Debug, Args)]
pub struct AttackArgs {
    /// Honest payments per second.
    #[arg(long, value_name = "N", default_value_t = 2_000,
        value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rate: u64,
    /// Seconds of honest payments beside each attack.
    #[arg(long, value_name = "S", default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    /// Only this attack; repeat it for several.
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// Write the report to FILE (Markdown).
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Directory for the cluster, kept afterwards; a temporary one when left out.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// The program of the sentinels; the one beside this program unless told otherwise.
    #[arg(long, value_name = "FILE")]
    sentinel: Option<PathBuf>,
}

/// Runs `kanjo drill attack`.
pub fn run(ctx: &Context, args: &AttackArgs) -> Done {
    let attacks = catalogue::chosen(&args.only)?;
    let temporary = tempfile::tempdir().map_err(|error| Fail::new("file", error))?;
    crate::interrupt::remove_on_interrupt(temporary.path().to_path_buf());
    let dir = args.data.clone().unwrap_or_else(|| temporary.path().join("cluster"));
    let operator = accounts::operator()?;
    let plan = accounts::plan(&operator)?;
    let sentinel = args.sentinel.as_ref();
    let (mut members, genesis) =
        Members::start(plan, &dir, NODES, 0, sentinel, patient(ANSWER_MAX))?;
    let scene = Scene::new(&members, &genesis, operator)?;
    let (base, trials) = all(ctx, args, &scene, &mut members, &attacks)?;
    let dirs = members.dirs();
    members.stop()?;
    let verified = verify(ctx, &dirs)?;
    let report = Report { rate: args.rate, seconds: args.seconds, base, trials, verified };
    finish(
        ctx,
        &report,
        args.report.as_deref(),
        "an attack gained something, or honest payments were lost: see above",
    )
}

/// The base line, then one attack after the other.
fn all(
    ctx: &Context,
    args: &AttackArgs,
    scene: &Scene,
    members: &mut Members,
    attacks: &[&'static Attack],
) -> Done<(Honest, Vec<Trial>)> {
    let traffic = Traffic::new(ctx, scene, members, args.rate)?;
    traffic.run("Warm-up", WARM_UP_SECONDS, None)?;
    let (base, _) = traffic.run("Base line", args.seconds, None)?;
    if !ctx.json {
        report::tell_base(&base);
    }
    let watched = attacks.iter().any(|attack| attack.name == catalogue::SLOW);
    let first = scene.nodes.first().filter(|_| watched);
    let patience = first.map(|node| Patience::begin(node.api, WATCH_MAX));
    let mut trials = Vec::new();
    for attack in attacks {
        let trial = trial(args, scene, &traffic, members, attack)?;
        if !ctx.json {
            trial.tell(&base);
        }
        trials.push(trial);
    }
    if let Some(patience) = patience {
        let notes = patience.end()?;
        let slow = trials.iter_mut().find(|trial| trial.attack.name == catalogue::SLOW);
        if let Some(slow) = slow {
            slow.tally.notes.extend(notes);
        }
    }
    Ok((base, trials))
}

/// One attack, with honest payments beside it, and what it changed.
fn trial(
    args: &AttackArgs,
    scene: &Scene,
    traffic: &Traffic<'_>,
    members: &mut Members,
    attack: &'static Attack,
) -> Done<Trial> {
    let before = settled(scene, members)?;
    let (honest, tally) = match &attack.means {
        Means::Outside(work) => {
            traffic.run(attack.name, args.seconds, Some(&|until: &Until| work(scene, until)))?
        }
        Means::Member => member(args, scene, traffic, members, attack)?,
    };
    let changes = match settled(scene, members) {
        Ok(after) => changes(&before, &after, &honest, &tally),
        Err(fail) => vec![fail.message],
    };
    Ok(Trial { attack, tally, honest, changes })
}

/// The attack of a member that is taken over, and comes back.
fn member(
    args: &AttackArgs,
    scene: &Scene,
    traffic: &Traffic<'_>,
    members: &mut Members,
    attack: &'static Attack,
) -> Done<(Honest, Tally)> {
    let (taken, accused) = match Taken::over(scene, members, args.sentinel.as_ref()) {
        Ok(taken) => taken,
        // The other attacks have their report all the same, and this one says what went wrong.
        Err(fail) => {
            let failed = |_: &Until| -> Done<Tally> { Err(fail.clone()) };
            return traffic.run(attack.name, args.seconds, Some(&failed));
        }
    };
    let ask = |until: &Until| taken.ask(scene, until);
    let (honest, asked) = traffic.run(attack.name, args.seconds, Some(&ask))?;
    let mut tally = accused.with(asked);
    if let Err(fail) = taken.give_back(scene, members) {
        tally.breaches.push(format!("the member did not come back: {}", fail.message));
    }
    Ok((honest, tally))
}

/// What is held, once all nodes hold the same.
fn settled(scene: &Scene, members: &Members) -> Done<Balances> {
    members.compare()?;
    scene.balances()
}

/// What the ledger says otherwise than it should.
fn changes(before: &Balances, after: &Balances, honest: &Honest, tally: &Tally) -> Vec<String> {
    let paid = u128::from(honest.paid);
    let expected = [
        ("the victim", after.victim, before.victim.saturating_sub(tally.willing)),
        ("the attacker", after.attacker, before.attacker + tally.willing),
        ("who is paid honestly", after.received, before.received + paid),
        ("all together", after.supply, before.supply),
    ];
    // Who broke off asking does not know what was paid after all: that is said as trouble.
    let is_known = |who: &str| honest.trouble.is_none() || who != "who is paid honestly";
    let wrong = expected.iter().filter(|(who, is, should)| is != should && is_known(who));
    wrong.map(|(who, is, should)| format!("{who} should hold {should}, and holds {is}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_meant_to_move_may_move() {
        let before = Balances { victim: 100, attacker: 10, received: 0, supply: 1_000 };
        let elapsed = Duration::from_secs(1);
        let honest = Honest { asked: 5, paid: 5, elapsed, p50_us: 1, p99_us: 1, trouble: None };
        let tally = Tally { willing: 7, ..Tally::default() };
        let after = Balances { victim: 93, attacker: 17, received: 5, supply: 1_000 };
        assert!(changes(&before, &after, &honest, &tally).is_empty());
        let stolen = Balances { victim: 92, attacker: 18, ..after };
        assert_eq!(changes(&before, &stolen, &honest, &tally).len(), 2);
        let lost = Balances { received: 4, ..after };
        let found = changes(&before, &lost, &honest, &tally);
        assert_eq!(found, ["who is paid honestly should hold 5, and holds 4"]);
        let broken = Honest { trouble: Some("gone".to_owned()), ..honest };
        assert!(changes(&before, &lost, &broken, &tally).is_empty());
    }
}
