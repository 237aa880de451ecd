//! The report of `kanjo bench apps`, and its projection to separate machines.
#![allow(clippy::float_arithmetic, reason = "only for displayed rates and ratios")]

use super::loads::{Load, Measurement};
use super::postgresql::CONNECTIONS_MAX;
use super::usage::{ProcessCost, Role};
use crate::report::{Section, Table, optional};
use kanjo_cli_kit::output::format::us_to_ms;
use kanjo_cli_kit::output::text::grouped;
use serde::Serialize;
use std::collections::BTreeSet;

/// The numbers of gateways in the projection.
const PROJECTED_GATEWAYS: [u32; 3] = [1, 2, 4];
/// The pipeline stage of the sequencer's thread. It includes the threads of the sub-chains, so it
/// never understates the sequencer's cost.
const SEQUENCER_STAGE: &str = "execution";

/// The results of a run.
#[derive(Serialize)]
pub struct Report {
    pub accounts: usize,
    pub clients: usize,
    /// Number of different source addresses of the clients.
    pub addresses: usize,
    pub nodes: usize,
    pub gateways: usize,
    /// The name and version of PostgreSQL, if it made the same payments.
    pub postgresql: Option<String>,
    pub loads: Vec<Measurement>,
    pub projection: Option<Projection>,
}

/// The rates of single payments that the measured CPU times allow if each server has a machine.
#[derive(Serialize)]
pub struct Projection {
    /// Cores of each machine.
    cores: u32,
    rates: Vec<ProjectedRate>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct ProjectedRate {
    gateways: u32,
    per_second: u64,
    limited_by: &'static str,
}

fn leader(processes: &[ProcessCost]) -> Option<&ProcessCost> {
    processes.iter().find(|it| it.role == Role::Leader)
}

/// Relates the leader's cost in each load to that of batches, and returns the projection.
pub fn compare(loads: &mut [Measurement], cores: u32) -> Option<Projection> {
    let processes = |load| loads.iter().find(|it| it.load == load).map(|it| &it.processes[..]);
    let projection = processes(Load::Http1).and_then(|it| Projection::of(it, cores));
    let batched_us = processes(Load::Batch).and_then(leader).map(|it| it.cpu_us);
    for load in loads {
        let costs = leader(&load.processes).zip(batched_us.filter(|us| *us > 0.0));
        load.leader_to_batched = costs.map(|(own, us)| (own.cpu_us / us * 100.0).round() / 100.0);
    }
    projection
}

impl Projection {
    /// Returns `None` unless the load went through gateways to one leader.
    fn of(processes: &[ProcessCost], cores: u32) -> Option<Self> {
        // Each gateway's time was divided by all payments, so the sum is the cost of one.
        let gateways = processes.iter().filter(|it| it.role == Role::Gateway);
        let gateway_us = gateways.map(|it| it.cpu_us).reduce(|sum, us| sum + us)?;
        let leader = leader(processes)?;
        let sequencer_us = *leader.stages_us.get(SEQUENCER_STAGE)?;
        let capacity = |cores: u32, us: f64| (f64::from(cores) * 1e6 / us) as u64;
        let rate = |gateways| {
            let limits = [
                (capacity(gateways * cores, gateway_us), "gateways"),
                (capacity(cores, leader.cpu_us), "leader"),
                (capacity(1, sequencer_us), "sequencer"),
            ];
            let (per_second, limited_by) = limits.into_iter().min()?;
            Some(ProjectedRate { gateways, per_second, limited_by })
        };
        Some(Self { cores, rates: PROJECTED_GATEWAYS.into_iter().filter_map(rate).collect() })
    }

    fn summary(&self) -> Section {
        let rates = Table::new(&self.rates)
            .number("gateways", |it| it.gateways)
            .count("per second", |it| it.per_second)
            .text("limited by", |it| it.limited_by);
        let machines = format!("a machine of {} cores for each server", self.cores);
        Section::new(format!("Projection, not measured: http1 with {machines}")).table(rates)
    }
}

fn label(ProcessCost { name, role, .. }: &ProcessCost) -> String {
    match role {
        Role::Leader => format!("{name}, leader"),
        Role::Follower => format!("{name}, follower"),
        Role::Failover => format!("{name}, during a failover"),
        Role::Sentinel => format!("sentinel of {name}"),
        Role::Gateway | Role::Manager | Role::Generator => name.clone(),
    }
}

impl Report {
    /// Returns the rates, the CPU times and the projection.
    pub fn summary(&self) -> Section {
        let Self { accounts, clients, addresses, nodes, gateways, .. } = *self;
        let title = format!(
            "Nodes: {nodes}, gateways: {gateways}, TLS clients: {clients}, \
             addresses: {addresses}, accounts: {}",
            grouped(accounts as u64)
        );
        let ms = |us| format!("{:.2} ms", us_to_ms(us));
        let mut rates = Table::new(&self.loads)
            .text("load", |it| it.load.name())
            .count("per second", |it| it.rate.per_second)
            .number("p50", |it| ms(it.rate.p50_us))
            .number("p99", |it| ms(it.rate.p99_us))
            .number("leader's CPU to batch", |it| {
                optional(it.leader_to_batched.map(|ratio| format!("{ratio:.1} ×")))
            });
        if self.postgresql.is_some() {
            rates = rates
                .number("PostgreSQL per second", |it| {
                    optional(it.postgresql.map(|it| grouped(it.per_second)))
                })
                .number("its p50", |it| optional(it.postgresql.map(|it| ms(it.p50_us))));
        }
        let processes = self.loads.iter().flat_map(|it| &it.processes);
        let processes: BTreeSet<_> = processes.map(|it| (it.role, label(it))).collect();
        let processes: Vec<String> = processes.into_iter().map(|(_, label)| label).collect();
        let mut costs = Table::new(&processes).text("CPU per payment, µs", |process| process);
        for measurement in &self.loads {
            costs = costs.number(measurement.load.name(), |process| {
                let cost = measurement.processes.iter().find(|it| label(it) == *process);
                optional(cost.map(|it| format!("{:.1}", it.cpu_us)))
            });
        }
        let summary = Section::new(title).table(rates).table(costs);
        let summary = match &self.postgresql {
            Some(name) => summary.paragraph(format!(
                "{name} has its default settings, at most {CONNECTIONS_MAX} connections, and no TLS,\n\
                 signatures or hashes."
            )),
            None => summary,
        };
        let summary = match &self.projection {
            Some(projection) => summary.sections([projection.summary()]),
            None => {
                summary.paragraph("A projection needs a gateway, the load http1, and no failover.")
            }
        };
        // Otherwise the benchmark fails before it has a result.
        summary.check(true, "every payment succeeded, and the balances are right")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measurement(load: Load, costs: &[(Role, f64)]) -> Measurement {
        let cost = |&(role, cpu_us): &(Role, f64)| {
            let stages_us = [(SEQUENCER_STAGE.to_owned(), 8.0)].into();
            ProcessCost { name: String::new(), role, cpu_us, stages_us }
        };
        let processes = costs.iter().map(cost).collect();
        let rate = Default::default();
        Measurement {
            load,
            payments: 1,
            rate,
            postgresql: None,
            processes,
            leader_to_batched: None,
        }
    }

    #[test]
    fn the_projection_names_the_part_that_is_full_first() {
        let costs = [(Role::Leader, 80.0), (Role::Gateway, 120.0), (Role::Gateway, 80.0)];
        let rates = |cores| {
            let rates = compare(&mut [measurement(Load::Http1, &costs)], cores).unwrap().rates;
            rates.iter().map(|it| (it.per_second, it.limited_by)).collect::<Vec<_>>()
        };
        assert_eq!(rates(8), [(40_000, "gateways"), (80_000, "gateways"), (100_000, "leader")]);
        assert_eq!(rates(16)[1], (125_000, "sequencer"));
    }

    #[test]
    fn the_ratio_needs_one_leader_in_both_loads() {
        let mut loads = [
            measurement(Load::Http1, &[(Role::Follower, 10.0), (Role::Leader, 90.0)]),
            measurement(Load::Lone, &[(Role::Failover, 10.0), (Role::Failover, 90.0)]),
            measurement(Load::Batch, &[(Role::Leader, 20.0), (Role::Follower, 15.0)]),
        ];
        assert!(compare(&mut loads, 8).is_none(), "there is no gateway");
        assert_eq!(loads.map(|it| it.leader_to_batched), [Some(4.5), None, Some(1.0)]);
    }
}
