//! Metrics and logs of real processes, across a leader failure and a catch-up.

use kanjo_cli_devnet::launch::{Component, Member};
use kanjo_harness::load::Load;
use kanjo_harness::{Harness, RunningProcess, binaries, find, signal, wait};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::{Command, Stdio};

const REFERENCE: &str = include_str!("../../../../docs/reference/metrics.md");
const GUIDE: &str = include_str!("../../../../docs/operating/monitoring.md");
const RUNBOOKS: &str = include_str!("../../../../docs/operating/alerts.md");
/// Blocks that the stopped member misses; more than the lag at which a catch-up starts.
const BLOCKS_MISSED: u64 = 300;
/// Bound on a node's log lines, apart from the periodic progress reports.
const LINES_MAX: usize = 80;

/// Checks an exposition with Prometheus' strict OpenMetrics parser, and prints each metric's type.
const PARSER: &str = "
import json, sys
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse
families = list(parse(sys.stdin.read()))
assert all(it.documentation for it in families)
print(json.dumps({it.name + '_total' * (it.type == 'counter'): it.type for it in families}))";

fn exported_types(member: &Member) -> BTreeMap<String, String> {
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/clients/metrics"));
    python.args(["-c", PARSER]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let (mut python, text) = (python.spawn().unwrap(), member.client().unwrap().metrics().unwrap());
    python.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = python.wait_with_output().unwrap();
    assert!(output.status.success(), "the parser refuses:\n{text}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns the type of each metric in the reference. The node's zone tests cover the zone metrics.
fn documented_types() -> BTreeMap<String, String> {
    let rows = REFERENCE.lines().filter_map(|line| line.strip_prefix("| `"));
    let rows = rows.filter(|row| !row.starts_with("kanjo_zone_"));
    rows.map(|row| {
        let name = row.split(['`', '{']).next().unwrap();
        (name.to_owned(), row.split('|').nth(1).unwrap().trim().to_owned())
    })
    .collect()
}

/// Returns the value of a series, or NaN if the member does not export it.
fn metric(member: &Member, series: &str) -> f64 {
    let text = member.client().unwrap().metrics().unwrap_or_default();
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map_or(f64::NAN, |value| value.parse().unwrap())
}

fn wait_metric(member: &Member, series: &str, expected: f64) {
    let what = format!("{series} is {expected} on {}", member.name());
    wait(&what, || metric(member, series) == expected);
}

fn peer_series(name: &str, peer: &Member) -> String {
    format!("kanjo_peer_{name}{{peer=\"{}\"}}", peer.name())
}

/// Returns the complete lines of a log, which must all be JSON.
fn log(member: &Member, component: Component) -> Vec<Value> {
    let text = std::fs::read_to_string(member.log(component)).unwrap();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// Waits for an event after the first `skip` lines. Returns its line number and its fields.
fn wait_event(member: &Member, skip: usize, event: &str, about: Option<&Member>) -> (usize, Value) {
    let mut found = None;
    wait(&format!("{} logs {event}", member.name()), || {
        let lines = log(member, Component::Node).into_iter().map(|mut it| it["fields"].take());
        found = lines.enumerate().skip(skip).find(|(_, it)| {
            let names = |other: &Member| it["peer"] == other.name() || it["leader"] == other.name();
            it["event"] == event && about.is_none_or(names)
        });
        found.is_some()
    });
    found.unwrap()
}

fn wait_leader<'a>(members: &[&'a Member]) -> &'a Member {
    let mut leader = None;
    wait("an executor leads", || {
        leader = members.iter().find(|it| it.is_executor() && metric(it, "kanjo_is_leader") == 1.0);
        leader.is_some()
    });
    leader.unwrap()
}

fn assert_metrics_match_the_reference(members: &[Member]) {
    let documented = documented_types();
    for (member, peer) in members.iter().zip(members.iter().cycle().skip(1)) {
        wait_metric(member, "kanjo_voters_connected", 4.0);
        wait_metric(member, "kanjo_sentinel_up", 1.0);
        wait_metric(member, &peer_series("attested", peer), 1.0);
        let skew = peer_series("clock_skew_seconds", peer);
        wait("the clocks of one machine agree", || metric(member, &skew).abs() < 1.0);
        // A series by peer is absent while its value is unknown.
        let mut exported = BTreeMap::new();
        wait("all metrics are exported", || {
            exported = exported_types(member);
            documented.keys().all(|name| exported.contains_key(name))
        });
        assert_eq!(exported, documented, "{}", member.name());
        assert!(metric(member, "kanjo_log_append_duration_seconds_count") > 0.0);
        assert!(metric(member, "kanjo_disk_free_bytes") > 0.0);
    }
    let pages = [GUIDE, RUNBOOKS].concat();
    let words = pages.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    for name in
        words.filter(|it| it.starts_with("kanjo_") && !["kanjo_", "kanjo_node"].contains(it))
    {
        let name = name.trim_end_matches("_bucket");
        assert!(documented.contains_key(name), "the guide uses the unknown metric {name}");
    }
}

fn assert_logs_are_quiet(member: &Member) {
    for component in [Component::Node, Component::Sentinel] {
        let mut lines = log(member, component);
        lines.retain(|line| line["fields"]["event"] != "catch_up_progress");
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        assert!((1..=LINES_MAX).contains(&lines.len()), "{text}");
        assert!(lines.iter().all(|line| line["level"] != "ERROR"), "{text}");
        let events: BTreeSet<_> =
            lines.iter().filter_map(|line| line["fields"]["event"].as_str()).collect();
        assert!(!events.contains("log_suppressed"), "{text}");
        assert_eq!(events.contains("debug_build"), cfg!(debug_assertions), "{text}");
        assert!(events.iter().all(|event| GUIDE.contains(&format!("`{event}`"))), "{events:?}");
    }
}

#[test]
fn metrics_and_logs_report_a_leader_failure_and_a_catch_up() {
    let temporary = tempfile::tempdir().unwrap();
    let mut harness = Harness::new(temporary.path());
    let mut dev = harness.command(&["cluster", "dev", "--nodes", "3", "--witnesses", "1"]);
    dev.args(["--no-gateway", "--stop-with-stdin", "--dir"]).arg(&harness.dir);
    dev.arg("--sentinel").arg(binaries().sentinel);
    dev.env("KANJO_LOG_FORMAT", "json").env_remove("KANJO_LOG");
    let dev = RunningProcess::start(dev);
    let nodes = dev.announcement["nodes"].as_array().unwrap();
    let open = |name: &str| Member::open(&harness.dir.join(name), &binaries()).unwrap();
    let members: Vec<_> = nodes.iter().map(|node| open(node["name"].as_str().unwrap())).collect();
    harness.apis = members.iter().map(|member| member.api().to_owned()).collect();
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    let alice = harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    assert!(metric(&members[0], "kanjo_submit_duration_seconds_count") > 0.0);
    assert!(metric(&members[0], "kanjo_read_duration_seconds_count") > 0.0);
    assert_metrics_match_the_reference(&members);

    // Kill the leader. Every survivor reports it, the witness too.
    let old = wait_leader(&Vec::from_iter(&members));
    let (term, height) = (metric(old, "kanjo_raft_term"), metric(old, "kanjo_height") as u64);
    let survivors: Vec<_> = members.iter().filter(|it| it.name() != old.name()).collect();
    let skips: Vec<_> = survivors.iter().map(|it| log(it, Component::Node).len()).collect();
    let process = nodes.iter().find(|node| node["name"] == old.name()).unwrap();
    signal("-KILL", process["pid"].as_u64().unwrap());
    let new = wait_leader(&survivors);
    for (member, &skip) in survivors.iter().zip(&skips) {
        wait_event(member, skip, "peer_lost", Some(old));
        let (election, _) = wait_event(member, skip, "election", None);
        let (_, elected) = wait_event(member, election, "leader_elected", None);
        assert!(elected["term"].as_f64().unwrap() > term && elected["leader"] != old.name());
        wait_metric(member, &peer_series("up", old), 0.0);
        wait_metric(member, "kanjo_voters_connected", 3.0);
        wait_metric(member, "kanjo_has_leader", 1.0);
        assert!(metric(member, "kanjo_raft_term") > term);
        for counter in ["elections", "leader_changes", "peer_disconnects"] {
            assert!(metric(member, &format!("kanjo_{counter}_total")) >= 1.0, "{counter}");
        }
    }

    // It misses many blocks, and returns.
    let load = Load::new(&harness, new.api(), find(&alice, "wallet").unwrap()).with_batch(1);
    let client = new.client().unwrap();
    load.run(|| client.status().unwrap().height > height + BLOCKS_MISSED);
    // Only the leader knows the lag of a silent member, and the leader may have changed again.
    let lag = peer_series("lag_blocks", old);
    wait("the lag shows", || survivors.iter().any(|member| metric(member, &lag) > 128.0));
    let skip = log(old, Component::Node).len();
    let mut restarted = Member::open(&old.dir, &binaries()).unwrap();
    restarted.node_env = vec![("KANJO_LOG_FORMAT".into(), "json".into())];
    restarted.node_env.push(("KANJO_LOG".into(), String::new()));
    restarted.start(Component::Node).and_then(|()| restarted.wait_ready()).unwrap();
    let (start, started) = wait_event(old, skip, "catch_up_started", None);
    let (_, finished) = wait_event(old, start, "catch_up_finished", None);
    assert!(finished["height"].as_u64() > started["height"].as_u64(), "{started} {finished}");
    wait_metric(old, "kanjo_lag_blocks", 0.0);
    assert_eq!(metric(old, "kanjo_catch_ups_total"), 1.0);
    for (member, &skip) in survivors.iter().zip(&skips) {
        wait_event(member, skip, "peer_connected", Some(old));
        wait_metric(member, &peer_series("up", old), 1.0);
    }
    members.iter().for_each(assert_logs_are_quiet);
    RunningProcess::from(restarted.node.take().unwrap()).stop();
    dev.stop();
}

#[test]
fn text_logs_in_files_have_no_colour_codes() {
    let temporary = tempfile::tempdir().unwrap();
    let mut harness = Harness::new(temporary.path());
    let dev = harness.dev(&["--no-gateway"]);
    for (file, line) in [("node.log", "event=\"leader_elected\""), ("sentinel.log", "INFO ready")] {
        let read = || std::fs::read_to_string(harness.dir.join("node-1").join(file)).unwrap();
        wait(&format!("{file} has {line}"), || read().contains(line));
        assert!(!read().contains('\u{1b}'), "{}", read());
    }
    dev.stop();
}

#[test]
fn a_service_refuses_an_unknown_log_format() {
    let temporary = tempfile::tempdir().unwrap();
    let mut gateway = Harness::new(temporary.path()).command(&["gateway", "--stop-with-stdin"]);
    gateway.args(["--nodes", "http://127.0.0.1:1", "--listen", "127.0.0.1:0"]);
    let output = gateway.env("KANJO_LOG_FORMAT", "yaml").output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("set it to text or json"));
}
