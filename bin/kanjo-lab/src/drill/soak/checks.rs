//! The final checks. Each runs even if an earlier one has failed.

use super::deployment::{
    BANKS, BOUND_CUSTOMERS, Deployment, MIRROR, MIRROR_TOKEN, OUTCOME_TIMEOUT, RETAIL, World, YEN,
    kanjo, path,
};
use super::faults::{Class, report_exits};
use super::issuer::{DOLLAR, dollars, fee, field, sale_number};
use super::managers::{self, MANAGERS};
use super::model::require_same;
use super::monitor::{MemberSample, Monitor, Samples};
use super::report::Report;
use super::workloads::{Activity, order_number, query, sql_url, terminal_statuses};
use super::{Run, failure, lock};
use crate::drill::common::check_interrupt;
use kanjo_chaos::checker::{Balance, Checker, require_none};
use kanjo_chaos::workload::Setback;
use kanjo_cli_devnet::launch::{Cluster, Component};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::grouped;
use kanjo_cli_operate::cluster::status::wait_ready;
use kanjo_client::Client;
use kanjo_types::{Address, TokenId, WalletId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time that a replica gets to catch up, and a short hold to expire.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
/// What a log says if a process has died, even one that the drill does not supervise.
const SIGNS_OF_DEATH: [&str; 3] = ["panicked at", "warning: the SQL server", "SQL has stopped"];

/// A claim, with the evidence for it or the reason why it is false.
pub struct Check {
    pub claim: &'static str,
    pub result: Result<String, String>,
}

/// Checks everything, and stops all processes on the way. An interrupt skips the rest.
pub fn run_all(
    run: &Run,
    deployment: &mut Deployment,
    world: &World,
    report: &Report,
    monitor: &Monitor,
) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut check = |claim, evidence: &mut dyn FnMut() -> CliResult<String>| {
        let result = check_interrupt(&run.shutdown).and_then(|()| evidence());
        let result = result.map_err(|error| error.message);
        match &result {
            Ok(evidence) => run.log(&format!("✓ {claim}: {evidence}")),
            Err(why) => run.log(&format!("✗ {claim}: {why}")),
        }
        checks.push(Check { claim, result });
    };
    let Report { activity, duration, samples, .. } = report;
    check("Every class of fault occurred", &mut || all_classes(report));
    check("Every workload made progress throughout", &mut || progress(activity, *duration));
    check("Members backed up, built snapshots and pruned", &mut || {
        let attempt = || maintenance(samples, &monitor.sample_members());
        // A run that a failure has cut short may never get that far.
        if lock(&run.failures).is_empty() { eventually(|| Ok(attempt()?)) } else { attempt() }
    });
    check("Every month has the exact interest, trial balance and statements", &mut || {
        let closes = lock(&world.model).closes as u64;
        require_equal("the number of closes", closes, report.closes)?;
        Ok(format!("{closes} closes by two officers"))
    });
    check("The webhook has one event for each sale", &mut || eventually(|| Ok(webhook(world)?)));
    check("Every node has the exact balances and supply", &mut || nodes(world));
    check("Every SQL server has the exact rows", &mut || sql_servers(world));
    check("The terminals have the exact hidden balances", &mut || eventually(|| terminals(world)));
    check("The business zone agrees with the bank", &mut || eventually(|| zone(deployment, world)));
    check("`kanjo mirror check` passes", &mut || mirror_check(deployment, world));
    check("The mirror has the exact rows, and each order once", &mut || mirror_rows(world));
    check("All nodes have identical tables", &mut || compare(deployment));
    report_exits(run, deployment);
    let height = world.retries.run(|| Ok(world.financial.client()?.status()?.height));
    stop(run, deployment);
    check("`kanjo verify` passes on every node", &mut || verify_nodes(deployment));
    check("The backup restores", &mut || restore(deployment));
    check("`kanjo verify` passes on the whole history", &mut || {
        verify_history(deployment, height.clone()?)
    });
    let mut site = None;
    check("The restored site has every acknowledged outcome", &mut || {
        site = Some(start_site(deployment, world)?);
        restored_site(run, deployment, world)
    });
    check("The Wallets Managers go on without a restart", &mut || {
        site.as_ref().ok_or_else(|| failure("the restored site has not started"))?;
        managers::after_restore(world)
    });
    report_exits(run, deployment);
    stop_services(run, deployment, |_| true);
    let errors = site.iter_mut().flat_map(|it| it.stop(|waited| waited >= STOP_TIMEOUT));
    errors.for_each(|error| run.fail(error.message));
    check("No response was wrong, and no process died unless killed", &mut || {
        let failures = lock(&run.failures).join("; ");
        if failures.is_empty() { scan_logs(deployment) } else { Err(failure(failures)) }
    });
    checks
}

/// Repeats a check while replicas may still be catching up. The load has stopped, so the expected
/// state does not change.
pub fn eventually<T>(mut check: impl FnMut() -> Result<T, Setback>) -> CliResult<T> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        match check() {
            Ok(value) => return Ok(value),
            Err(Setback::Temporary(it) | Setback::Fatal(it)) if Instant::now() > deadline => {
                return Err(it);
            }
            Err(_) => std::thread::sleep(Duration::from_secs(1)),
        }
    }
}

fn all_classes(report: &Report) -> CliResult<String> {
    let is_missing = |class: &Class| report.faults.iter().all(|it| it.class != *class);
    match Class::ALL.into_iter().find(is_missing) {
        Some(class) => Err(failure(format!("none of the class '{}'", class.name()))),
        // In a short run, every damaged file may be pruned before it is scrubbed.
        None if report.repairs == 0 && report.duration >= Duration::from_secs(600) => {
            Err(failure("no damaged file was repaired"))
        }
        None => {
            Ok(format!("{} faults, {} damaged files repaired", report.faults.len(), report.repairs))
        }
    }
}

/// Returns each workload's operations in each of a few equal parts of the run.
pub fn operations_by_part(
    activity: &Activity,
    duration: Duration,
) -> Vec<(&'static str, Vec<u64>)> {
    let parts = (duration.as_secs() / 60).clamp(1, 6);
    let count = |(name, steps): &(_, Vec<super::workloads::Completion>)| {
        let part_of = |at: Duration| (at.as_secs() * parts / duration.as_secs()).min(parts - 1);
        let sum =
            |part| steps.iter().filter(|it| part_of(it.at) == part).map(|it| it.operations).sum();
        (*name, (0..parts).map(sum).collect())
    };
    activity.iter().map(count).collect()
}

fn progress(activity: &Activity, duration: Duration) -> CliResult<String> {
    let all = operations_by_part(activity, duration);
    for (name, parts) in &all {
        if let Some(idle) = parts.iter().position(|operations| *operations == 0) {
            return Err(failure(format!("no {name} in part {} of {}", idle + 1, parts.len())));
        }
    }
    Ok(format!("{} workloads", all.len()))
}

/// Requires that each of these tasks advanced on each member since the middle of the run. The
/// interval between snapshots grows with the state, so a shorter period may have none.
fn maintenance(samples: &Samples, now: &BTreeMap<String, MemberSample>) -> CliResult<String> {
    type Height = fn(&MemberSample) -> u64;
    let tasks: [(&str, Height); 3] = [
        ("backup", |it| it.backup_height),
        ("newest snapshot", |it| it.snapshot_height),
        ("start of the log", |it| it.first_height),
    ];
    let mut reached = Vec::new();
    for (task, height) in tasks {
        let mut lowest = u64::MAX;
        for (name, all) in &samples.members {
            let early = all.iter().take(all.len() / 2).map(height).max().unwrap_or(0);
            let late = now.get(name).map_or(0, height);
            if late <= early {
                return Err(failure(format!(
                    "the {task} of {name} went from block {early} to {late}"
                )));
            }
            lowest = lowest.min(late);
        }
        reached.push(format!("{task} at block {}", grouped(lowest)));
    }
    Ok(format!("on every member at least: {}", reached.join(", ")))
}

/// Fails unless `found` is the `expected` value of `what`.
pub fn require_equal<T: PartialEq + std::fmt::Debug>(
    what: &str,
    found: T,
    expected: T,
) -> CliResult {
    if found == expected {
        return Ok(());
    }
    Err(failure(format!("{what} is {found:?}, but should be {expected:?}")))
}

pub fn webhook(world: &World) -> CliResult<String> {
    let model = lock(&world.model);
    let paid = model.sales.iter().map(|&(number, cents)| {
        let (amount, fee) = (dollars(cents), dollars(fee(cents)));
        format!("{} payment.succeeded {amount} {fee}", sale_number(number))
    });
    let (found, declined): (Vec<_>, Vec<_>) =
        world.issuer.receiver.events().into_iter().partition(|it| !it.contains("payment.declined"));
    require_same("the events", found, paid)?;
    let declined = declined.iter().filter_map(|it| it.split(' ').next().map(str::to_owned));
    require_same("the declines", declined, model.declined_sales.iter().copied().map(sale_number))?;
    let [paid, declined] =
        [model.sales.len(), model.declined_sales.len()].map(|it| grouped(it as u64));
    Ok(format!("{paid} paid, with their amounts and fees, and {declined} declined"))
}

fn nodes(world: &World) -> CliResult<String> {
    let check = |_, api: &String| eventually(|| balances(world, &world.client(api)?));
    world.apis.iter().try_fold(String::new(), check)
}

/// Compares one node with the model.
fn balances(world: &World, client: &Client) -> Result<String, Setback> {
    let model = lock(&world.model);
    let url = client.url();
    for token in [&model.yen, &model.dollars] {
        let violations = Checker::new(Duration::ZERO, None).check_balances(client, token)?;
        require_none(&violations).map_err(|it| failure(format!("at {url}: {}", it.message)))?;
    }
    for (wallet, expected) in &model.points {
        // The call `balanceOf(address)`.
        let data = format!("0x70a08231{:0>64}", hex::encode(Address::of_wallet(*wallet).0));
        let response =
            client.ethereum("eth_call", &json!([{ "to": world.points, "data": data }]))?;
        let found = response.get("result");
        let expected = json!(format!("0x{expected:064x}"));
        require_equal(&format!("the points of {wallet} at {url}"), found, Some(&expected))?;
    }
    let wallets = model.yen.wallets.len() + model.dollars.wallets.len();
    let holds = model.holds.len();
    let supply = grouped(model.yen.supply.cast_unsigned());
    let cents = grouped(model.dollars.supply.cast_unsigned());
    Ok(format!(
        "{supply} JPY and {cents} cents; {wallets} wallets, {holds} open holds, and the ERC-20 balances"
    ))
}

/// Compares the balances and the user tables at `url` with the model. The latter are in `schema`.
fn tables(world: &World, url: &str, schema: &str) -> Result<(), Setback> {
    let model = lock(&world.model);
    let row = |(id, it): (&WalletId, &Balance)| {
        vec![id.to_string(), it.spendable.to_string(), it.held.to_string()]
    };
    for (TokenId(token), balances) in [(YEN, &model.yen), (DOLLAR, &model.dollars)] {
        let sql = format!(
            "SELECT wallet, balance_minor, reserved_minor
             FROM kanjo.wallet_states WHERE token = {token}"
        );
        require_same(
            &format!("the balances at {url}"),
            query(url, &sql)?,
            balances.wallets.iter().map(row),
        )?;
    }
    let found = query(url, &format!("SELECT id, amount FROM {schema}.invoices"))?;
    let invoices = model.invoices.iter().map(|(id, it)| vec![id.to_string(), it.to_string()]);
    require_same(&format!("the invoices at {url}"), found, invoices)?;
    let found = query(url, &format!("SELECT sum(total) FROM {schema}.takings"))?;
    let total = vec![model.invoices.values().sum::<u64>().to_string()];
    Ok(require_same(&format!("the takings at {url}"), found, [total])?)
}

fn sql_servers(world: &World) -> CliResult<String> {
    for url in world.sql_ports.iter().copied().map(sql_url) {
        eventually(|| {
            tables(world, &url, "public")?;
            let sql = "SET kanjo.include_retired = off;
                SELECT id, amount_minor FROM pending_payments WHERE status = 'open'";
            let holds = lock(&world.model).holds.clone();
            let holds = holds.iter().map(|it| vec![it.id.to_string(), it.amount.to_string()]);
            require_same(&format!("the open holds at {url}"), query(&url, sql)?, holds)?;
            let sql = "SELECT count(*) FROM external_ids
                WHERE external_id LIKE 'order-%' OR external_id LIKE 'sale-%'";
            let orders = lock(&world.model).orders.len();
            let orders = vec![(orders + lock(&world.model).sales.len()).to_string()];
            Ok(require_same(&format!("the order numbers at {url}"), query(&url, sql)?, [orders])?)
        })?;
    }
    Ok(format!("{} invoices", grouped(lock(&world.model).invoices.len() as u64)))
}

fn terminals(world: &World) -> Result<String, Setback> {
    let all = terminal_statuses(world)?;
    let found: Vec<i128> = all.iter().map(|it| it.balance).collect();
    require_equal("the list of hidden balances", &found, &lock(&world.model).hidden_balances)?;
    let rounds = all.iter().filter_map(|it| it.rounds).max().unwrap_or(0);
    Ok(format!("{} banks, after {rounds} rounds", BANKS.len()))
}

fn zone(deployment: &Deployment, world: &World) -> Result<String, Setback> {
    let zones = world.zones();
    let dir = &world.dir;
    for it in world.customers.iter().take(BOUND_CUSTOMERS) {
        let mirror = world.retail.client()?.wallet(zones.mirror_wallet(it.user))?;
        let found = Balance::of(&mirror, MIRROR_TOKEN);
        let expected = lock(&world.model).yen.wallets.get(&zones.zone_wallet(it.user)).copied();
        require_equal(&format!("the mirror wallet of {}", it.user), Some(found), expected)?;
    }
    let own = path(dir, "node-1/genesis.json");
    let peer = path(dir, "retail/genesis.json");
    let args = ["zone", "check", "--genesis", &own, "--peer", &world.retail_api];
    let report =
        kanjo(&deployment.injector.cluster, &[&args[..], &["--peer-genesis", &peer]].concat())?;
    let found = ["bindings", "differences"].map(|field| report.get(field).cloned());
    require_equal("the zone check", found, [Some(json!(BOUND_CUSTOMERS)), Some(json!([]))])?;
    Ok(format!("`kanjo zone check` proves {BOUND_CUSTOMERS} bindings equal"))
}

fn mirror_check(deployment: &Deployment, world: &World) -> CliResult<String> {
    let key = deployment.key_file(MIRROR);
    let genesis = path(&world.dir, "node-1/genesis.json");
    let common = ["--database", &world.mirror_url, "--api-key-file", &key];
    let mirror = |args: &[&str]| kanjo(&deployment.injector.cluster, &[args, &common].concat());
    let status = mirror(&["mirror", "status", "--wait", "2m"])?;
    require_equal("the start of its history", field::<u64>(&status, "/history_from")?, 0)?;
    let report = mirror(&["mirror", "check", "--genesis", &genesis])?;
    let from = field::<u64>(&report, "/checked_from")?;
    let to = field::<u64>(&report, "/height")?;
    Ok(format!("the state, and the unpruned blocks {} to {}", grouped(from), grouped(to)))
}

/// Checks the mirror's whole history, which includes what the members have pruned.
fn mirror_rows(world: &World) -> CliResult<String> {
    let url = &world.mirror_url;
    eventually(|| tables(world, url, "ledger_public"))?;
    let rows = |sql| world.retries.run(|| query(url, sql));
    let model = lock(&world.model);
    let sums =
        "SELECT wallet, sum(change_minor) FROM kanjo.journal WHERE wallet IS NOT NULL GROUP BY 1";
    let total = |(id, it): (&WalletId, &Balance)| {
        vec![id.to_string(), (it.spendable + it.held).to_string()]
    };
    // No wallet holds both tokens.
    let totals = model.yen.wallets.iter().chain(&model.dollars.wallets).map(total);
    require_same("the sums of the journal", rows(sums)?, totals)?;
    let found = rows(
        "SELECT external_id, amount_minor FROM kanjo.payment_statuses
         WHERE external_id LIKE 'sale-%' AND status <> 'failed'",
    )?;
    let sales = model.sales.iter().map(|(number, it)| vec![sale_number(*number), it.to_string()]);
    require_same("the sales", found, sales)?;
    let found = rows(
        "SELECT concat_ws(' ', external_id, transaction_id, from_wallet, to_wallet, amount_minor)
         FROM kanjo.payment_statuses WHERE external_id LIKE 'order-%' AND status <> 'failed'",
    )?;
    let expected = model.orders.iter().map(|(order, id)| {
        let from = world.customer(order.payer)?.wallet;
        let to = world.customer(order.payee)?.wallet;
        Ok(format!("{} {id} {from} {to} {}", order_number(order), order.amount))
    });
    require_same(
        "the orders",
        found.into_iter().flatten(),
        expected.collect::<CliResult<Vec<_>>>()?,
    )?;
    Ok(format!(
        "{} orders; the journal adds up to every balance",
        grouped((model.orders.len() + model.sales.len()) as u64)
    ))
}

fn compare(deployment: &mut Deployment) -> CliResult<String> {
    match deployment.injector.compare()? {
        true => Ok("`kanjo cluster compare`".to_owned()),
        false => Err(failure(deployment.injector.take_violations().join("; "))),
    }
}

fn stop_services(run: &Run, deployment: &mut Deployment, is_chosen: impl Fn(&str) -> bool) {
    for service in deployment.services.iter_mut().rev().filter(|it| is_chosen(&it.name)) {
        if let Some(Err(error)) = service.process.take().map(|mut it| it.stop(STOP_TIMEOUT)) {
            run.fail(error.message);
        }
    }
}

/// Stops all services but the Wallets Managers, and then the members, which make a last backup.
fn stop(run: &Run, deployment: &mut Deployment) {
    stop_services(run, deployment, |name| !MANAGERS.contains(&name));
    deployment.injector.cluster.stop();
    report_exits(run, deployment);
}

fn verify(deployment: &Deployment, name: &str) -> CliResult<Value> {
    kanjo(&deployment.injector.cluster, &["verify", "--data", &path(&deployment.dir, name)])
}

fn member_names(deployment: &mut Deployment) -> Vec<String> {
    deployment.injector.cluster.members().map(|it| it.name().to_owned()).collect()
}

fn verify_nodes(deployment: &mut Deployment) -> CliResult<String> {
    for name in member_names(deployment) {
        if verify(deployment, &name)?.pointer("/snapshot/height").is_none() {
            return Err(failure(format!("{name} is valid, but has pruned nothing")));
        }
    }
    verify(deployment, RETAIL)?;
    Ok("each member from its snapshot, and the business zone from its genesis".to_owned())
}

fn restore(deployment: &Deployment) -> CliResult<String> {
    let [from, key, site] =
        ["backup", "keys/restore.key", "site"].map(|it| path(&deployment.dir, it));
    let args = ["restore", "--from", &from, "--key", &key, "--site", &site];
    let report = kanjo(&deployment.injector.cluster, &args)?;
    require_equal("the list of missing members", report.get("missing_members"), Some(&json!([])))?;
    Ok(format!("all members, up to block {}", grouped(field::<u64>(&report, "/tip/height")?)))
}

/// Audits the restored log, which must reach `height`, where the cluster was before it stopped.
fn verify_history(deployment: &Deployment, height: u64) -> CliResult<String> {
    let report = verify(deployment, "site/node-1")?;
    require_equal("the audit's snapshot", report.get("snapshot"), Some(&Value::Null))?;
    let blocks = field::<u64>(&report, "/blocks")?;
    if blocks <= height {
        return Err(failure(format!("it has {blocks} blocks, but block {height} was final")));
    }
    let transactions = grouped(field::<u64>(&report, "/transactions")?);
    Ok(format!("{} blocks and {transactions} transactions from the genesis", grouped(blocks)))
}

/// Starts the restored members as the runbook says.
fn start_site(deployment: &mut Deployment, world: &World) -> CliResult<Cluster> {
    let names = member_names(deployment);
    let dirs: Vec<_> = names.iter().map(|name| world.dir.join("site").join(name)).collect();
    let mut site = Cluster::open(&dirs, &deployment.binaries)?;
    for member in &mut site.members {
        member.start(Component::Sentinel).and_then(|()| member.start(Component::Node))?;
    }
    site.members.iter_mut().try_for_each(|member| member.wait_ready())?;
    for dir in dirs.iter().take(dirs.len() / 2 + 1) {
        let args =
            ["cluster", "recover", "--accept-data-loss", "--data", &dir.display().to_string()];
        kanjo(&deployment.injector.cluster, &args)?;
    }
    let clients = site.members.iter().map(|it| it.client()).collect::<CliResult<Vec<_>>>()?;
    eventually(|| Ok(wait_ready(&clients)?)).map(|_| site)
}

/// Looks up every transaction that was signed.
fn restored_site(run: &Run, deployment: &Deployment, world: &World) -> CliResult<String> {
    let client = world.client(&world.apis.join(","))?;
    eventually(|| balances(world, &client))?;
    let payments = world.financial.history.payments();
    // The members are still building their indexes.
    let checker = Checker::new(OUTCOME_TIMEOUT, Some(&run.shutdown));
    require_none(&checker.check_payments(&client, &payments)?)?;
    verify_books(deployment, world)?;
    let absent = payments.iter().filter(|it| !it.is_acknowledged()).count();
    let recorded = grouped((payments.len() - absent) as u64);
    let absent = grouped(absent as u64);
    Ok(format!(
        "exact balances; {recorded} receipts; none of {absent} replayed ids; `kanjo books verify` passes"
    ))
}

/// Has an auditor compute every close and every interest payment again at the restored site.
fn verify_books(deployment: &Deployment, world: &World) -> CliResult {
    let [data, key, genesis] =
        ["site/node-1", "auditor.key", "site/node-1/genesis.json"].map(|it| path(&world.dir, it));
    deployment
        .run_with("api-key create auditor --scope replicate", &["--data", &data, "--out", &key])?;
    let options = ["--genesis", &genesis, "--api-key-file", &key];
    let report = eventually(|| Ok(deployment.run_with("books verify --token USD", &options)?))?;
    require_equal(
        "the number of verified closes",
        field::<Vec<Value>>(&report, "/closes")?.len(),
        lock(&world.model).closes,
    )
}

fn scan_logs(deployment: &mut Deployment) -> CliResult<String> {
    let members = deployment.injector.cluster.members();
    let logs = members.flat_map(|it| [it.log(Component::Node), it.log(Component::Sentinel)]);
    let mut logs: Vec<_> = logs.collect();
    let of_service = |name| deployment.dir.join(format!("logs/{name}.log"));
    logs.extend(deployment.services.iter().map(|it| of_service(&it.name)));
    for log in &logs {
        let text = std::fs::read(log).map_err(|error| CliError::file(log, error))?;
        let is_death = |line: &&str| SIGNS_OF_DEATH.iter().any(|sign| line.contains(sign));
        if let Some(line) = String::from_utf8_lossy(&text).lines().find(is_death) {
            return Err(failure(format!("{}: {line}", log.display())));
        }
    }
    Ok(format!("no exit, panic or restart of SQL in {} logs", logs.len()))
}

#[cfg(test)]
mod tests {
    use super::super::workloads::Completion;
    use super::*;

    #[test]
    fn a_workload_that_stops_or_completes_nothing_fails() {
        let check = |steps: &[(u64, u64)]| {
            let step = |&(at, operations): &(u64, u64)| Completion {
                at: Duration::from_secs(at),
                latency: Duration::ZERO,
                operations,
            };
            let activity = vec![("holds", steps.iter().map(step).collect())];
            progress(&activity, Duration::from_secs(180)).map_err(|error| error.message)
        };
        assert!(check(&[(1, 1), (61, 1), (185, 1)]).is_ok());
        assert_eq!(check(&[(1, 1), (61, 1)]), Err("no holds in part 3 of 3".to_owned()));
        assert_eq!(check(&[(1, 1), (61, 0), (130, 1)]), Err("no holds in part 2 of 3".to_owned()));
    }

    #[test]
    fn a_member_that_stops_pruning_fails() {
        let check = |first_heights: [u64; 4]| {
            let sample = |(at, first_height)| MemberSample {
                first_height,
                snapshot_height: at,
                backup_height: at,
                ..MemberSample::default()
            };
            let all: Vec<_> = (1..).zip(first_heights).map(sample).collect();
            let now = [("a".to_owned(), all[3])].into();
            let members = [("a".to_owned(), all)].into();
            maintenance(&Samples { members, ..Samples::default() }, &now).map_err(|it| it.message)
        };
        assert!(check([0, 5, 5, 9]).is_ok());
        assert_eq!(
            check([0, 5, 5, 5]),
            Err("the start of the log of a went from block 5 to 5".into())
        );
    }
}
