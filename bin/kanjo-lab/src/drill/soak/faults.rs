//! The fault schedule: one fault at a time, with a recovery and a quiet period after each. The
//! months turn between two faults.

use super::deployment::{Deployment, World, start_service};
use super::month_end::turn_month;
use super::{Run, SoakArgs, issuer, managers, upgrade};
use crate::drill::common::ms;
use kanjo_chaos::{Fault, FaultGroup, FaultSequence};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::note;
use std::time::Duration;

/// A class of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// Nodes or sentinels are killed, paused or stopped.
    Process,
    /// Connections between members are cut, stalled, delayed or corrupted.
    Network,
    /// A bit flips in a member's blocks or certificates.
    BitFlip,
    /// A service or the business zone's node is killed.
    Service,
    /// The process of the Wallets Manager that delivers the webhook is killed.
    Deliverer,
    /// More payments are offered than the deployment can take.
    Peak,
    /// The members are restarted with another binary, once.
    Upgrade,
}

/// How long a peak lasts.
const PEAK: Duration = Duration::from_secs(4);

/// The classes take turns in this order, so that a short run has each of them too.
const ROTATION: [Class; 9] = {
    use Class::{BitFlip, Deliverer, Network, Peak, Process, Service};
    [Process, Network, Deliverer, Service, Peak, BitFlip, Process, Network, Service]
};

impl Class {
    pub const ALL: [Self; 7] = [
        Self::Process,
        Self::Network,
        Self::BitFlip,
        Self::Service,
        Self::Deliverer,
        Self::Peak,
        Self::Upgrade,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Process => "node or sentinel",
            Self::Network => "network",
            Self::BitFlip => "bit flip",
            Self::Service => "service killed",
            Self::Deliverer => "deliverer killed",
            Self::Peak => "peak",
            Self::Upgrade => "upgrade",
        }
    }

    /// Returns this class's faults of a three-node cluster, in a seeded order.
    fn sequence(self) -> FaultSequence {
        let is_own = |(group, fault): &(FaultGroup, Fault)| match self {
            Self::Process => matches!(group, FaultGroup::Kill | FaultGroup::Sentinel),
            Self::Network => *group == FaultGroup::Partition,
            Self::BitFlip => matches!(fault, Fault::FlipLeader | Fault::FlipAndKill),
            Self::Service | Self::Deliverer | Self::Peak | Self::Upgrade => false,
        };
        let own = Fault::ALL.into_iter().filter(is_own).map(|(_, fault)| fault);
        FaultSequence::new(own.filter(|fault| fault.fits(3)).collect(), true)
    }
}

/// A fault that was injected. Its times count from the start of the run.
pub struct Injection {
    pub class: Class,
    pub name: String,
    pub from: Duration,
    pub to: Duration,
    /// The time from its end until all members voted again.
    pub recovery: Duration,
}

/// Injects faults and turns the months, until the run has lasted its duration or has failed.
pub fn inject_all(
    run: &Run,
    deployment: &mut Deployment,
    world: &World,
    args: &SoakArgs,
) -> Vec<Injection> {
    let started_at = run.started_at;
    deployment.injector.log =
        Box::new(move |text| note(&format!("{:>6} s  {text}", started_at.elapsed().as_secs())));
    let mut sequences = Class::ALL.map(|class| (class, class.sequence()));
    let mut next_service = deployment.injector.rng.below(deployment.services.len() as u64) as usize;
    let (mut injections, quiet_ms) = (Vec::new(), (ms(args.duration) / 150).clamp(4_000, 24_000));
    let mut closes = 0;
    let mut rotation = ROTATION.into_iter().cycle();
    loop {
        if closes < args.closes()
            && started_at.elapsed().as_secs() >= args.month().as_secs() * (closes + 1)
        {
            closes += 1;
            let month = deployment.calendar.today.strftime("%B %Y");
            match turn_month(run, deployment, world) {
                Ok(()) => run.log(&format!("{month} is closed")),
                Err(error) => run.fail(format!("the close of {month}: {}", error.message)),
            }
        }
        let quiet = deployment.injector.random_duration(quiet_ms / 4, quiet_ms);
        deployment.injector.wait(quiet.min(args.duration.saturating_sub(started_at.elapsed())));
        report_exits(run, deployment);
        let from = started_at.elapsed();
        let is_complete = from >= args.duration && closes == args.closes();
        if is_complete || run.is_over() || run.shutdown.is_requested() {
            break;
        }
        let is_upgraded = injections.iter().any(|it: &Injection| it.class == Class::Upgrade);
        let upgrade = (closes > args.closes() / 2 && !is_upgraded).then_some(Class::Upgrade);
        let Some(class) = upgrade.or_else(|| rotation.next()) else { break };
        let sequence = sequences.iter_mut().find(|(of, _)| *of == class);
        let name = match sequence.and_then(|(_, it)| it.next(&mut deployment.injector.rng)) {
            Some(fault) => {
                deployment.injector.inject(fault);
                fault.name()
            }
            None if class == Class::Service => {
                next_service = (next_service + 1) % deployment.services.len();
                kill_service(deployment, next_service).unwrap_or_else(|error| {
                    run.fail(error.message);
                    "failed_restart".to_owned()
                })
            }
            None => {
                match disturb(class, deployment, world) {
                    Ok(outcome) => run.log(&outcome),
                    Err(error) => run.fail(format!("{}: {}", class.name(), error.message)),
                }
                class.name().to_owned()
            }
        };
        let to = started_at.elapsed();
        deployment.injector.await_health(&name);
        injections.push(Injection { class, name, from, to, recovery: started_at.elapsed() - to });
        report_exits(run, deployment);
    }
    injections
}

/// Carries out a fault that is the only one of its class, and describes its outcome.
fn disturb(class: Class, deployment: &mut Deployment, world: &World) -> CliResult<String> {
    Ok(match class {
        Class::Peak => format!("peak of {} further payments", issuer::peak(world, PEAK)?),
        Class::Deliverer => {
            let pause = managers::kill_deliverer(deployment, world)?;
            format!("kill of the deliverer; the other process delivers after {} ms", ms(pause))
        }
        _ => upgrade::upgrade(deployment).map(|()| "the members are upgraded".to_owned())?,
    })
}

/// Kills a service and starts it again after a few seconds. Returns the name of that fault.
fn kill_service(deployment: &mut Deployment, index: usize) -> CliResult<String> {
    let Deployment { services, injector, .. } = deployment;
    let service = services.get_mut(index).ok_or_else(|| super::failure("no such service"))?;
    let downtime = injector.random_duration(500, 5_000);
    (injector.log)(&format!("kill of {} for {} ms", service.name, downtime.as_millis()));
    service.process.take().iter_mut().for_each(|process| process.kill());
    injector.wait(downtime);
    start_service(service, &injector.cluster)?;
    Ok(format!("kill_{}", service.name))
}

/// Fails the run if a process has exited by itself, or the cluster has not recovered from a fault.
pub fn report_exits(run: &Run, deployment: &mut Deployment) {
    deployment.injector.take_violations().into_iter().for_each(|what| run.fail(what));
    for service in &mut deployment.services {
        if let Some(mut process) = service.process.take_if(|it| it.exit_status().is_some()) {
            let status = process.exit_status().unwrap_or_default();
            // With `--json`, a service reports its error on standard output.
            let output = std::iter::from_fn(|| process.next_line(Duration::from_secs(1)));
            let output: String = output.collect();
            run.fail(format!("{} exited by itself with {status}: {output}", service.name));
        }
    }
}
