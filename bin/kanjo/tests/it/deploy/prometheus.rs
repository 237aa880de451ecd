//! The alerting rules and the dashboard, against `promtool` and a real Prometheus.

use super::{read, run, source};
use kanjo_harness::{Harness, RunningProcess, sentinel, signal, wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const RULES: &str = "deploy/prometheus/alerts.yml";

#[test]
fn the_rules_pass_their_promtool_tests() {
    for args in [
        "check config --syntax-only prometheus.yml",
        "check rules --lint-fatal alerts.yml",
        "test rules alerts_test.yml",
    ] {
        run(Command::new("promtool")
            .args(args.split(' '))
            .current_dir(source("deploy/prometheus")));
    }
}

#[test]
fn every_rule_has_a_test_and_a_runbook() {
    let (rules, runbooks) = (read(RULES), read("docs/operating/alerts.md"));
    let tests = read("deploy/prometheus/alerts_test.yml");
    let mut names = BTreeSet::new();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let link = format!("runbook: {}#{}\n", "docs/operating/alerts.md", name.to_lowercase());
        assert!(rule.contains(&link), "{name} lacks {link}");
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "no test makes {name} fire");
        names.insert(name);
    }
    assert_eq!(names, runbooks.lines().filter_map(|line| line.strip_prefix("### ")).collect());
}

struct Prometheus {
    url: String,
    process: RunningProcess,
}

impl Prometheus {
    fn start(dir: &Path, apis: &[&str]) -> Self {
        let targets: Vec<_> = apis.iter().map(|api| api.trim_start_matches("http://")).collect();
        let config = json!({
            "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
            "rule_files": [source(RULES)],
            "scrape_configs": [{ "job_name": "kanjo", "static_configs": [{ "targets": targets }] }],
        });
        std::fs::write(dir.join("prometheus.yml"), config.to_string()).unwrap();
        let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut command = Command::new("prometheus");
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=tsdb",
            "--log.level=warn",
        ]);
        command.arg(format!("--web.listen-address={address}")).current_dir(dir);
        let (url, process) = (format!("http://{address}"), RunningProcess::spawn(command));
        let mut ready = Command::new("curl");
        ready.args(["--fail", &format!("{url}/-/ready")]);
        wait("Prometheus is ready", || ready.output().unwrap().status.success());
        Self { url, process }
    }

    fn get(&self, path: &str, parameter: &str) -> Value {
        let mut curl = Command::new("curl");
        curl.args(["--fail-with-body", "--get", "--data-urlencode", parameter]);
        let text = run(curl.arg(format!("{}/api/v1/{path}", self.url)));
        serde_json::from_str::<Value>(&text).unwrap()["data"].take()
    }

    fn query(&self, query: &str) -> Vec<Value> {
        serde_json::from_value(self.get("query", &format!("query={query}"))["result"].take())
            .unwrap()
    }

    fn wait_for_result(&self, query: &str) {
        wait(&format!("{query} has a result"), || !self.query(query).is_empty());
    }
}

/// Returns the selectors of Kanjo's metrics in a PromQL expression, with their label matchers.
fn selectors(expression: &str) -> impl Iterator<Item = &str> {
    expression.match_indices("kanjo_").map(|(start, _)| {
        let rest = &expression[start..];
        let after = rest.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || it == '_');
        let labels = if after.starts_with('{') { after.find('}').unwrap() + 1 } else { 0 };
        &rest[..rest.len() - after.len() + labels]
    })
}

fn items<'a>(parent: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    parent[name].as_array().into_iter().flatten()
}

fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&read("deploy/grafana/kanjo.json")).unwrap();
    let targets = items(&dashboard, "panels").flat_map(|panel| items(panel, "targets"));
    let expand = |query: &str| query.replace("$job", "kanjo").replace("$__rate_interval", "5m");
    targets.map(|target| expand(target["expr"].as_str().unwrap())).collect()
}

#[test]
#[ignore = "slow: cargo xtask e2e deploy"]
fn rules_and_dashboard_work_on_a_real_cluster() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, mut harness) = (temporary.path(), Harness::new(temporary.path()));
    harness.run(&["backup", "keygen", dir.join("keys").to_str().unwrap()]);
    let mut dev =
        harness.command(&["cluster", "dev", "--gateway=127.0.0.1:0", "--stop-with-stdin"]);
    dev.arg("--dir").arg(&harness.dir).arg("--sentinel").arg(sentinel());
    dev.env("KANJO_NODE_BACKUP_TO", dir.join("backup")).env("KANJO_NODE_BACKUP_INTERVAL", "2s");
    dev.env("KANJO_NODE_BACKUP_KEY", dir.join("keys/backup.key"));
    let dev = RunningProcess::start(dev);
    let nodes: Vec<_> = items(&dev.announcement, "nodes").collect();
    let gateway = dev.announcement["gateway"].as_str().unwrap();
    let apis = nodes.iter().map(|node| node["api"].as_str().unwrap());
    let prometheus = Prometheus::start(dir, &Vec::from_iter(apis.chain([gateway])));
    prometheus.wait_for_result("sum(up) == 4");
    harness.apis = vec![gateway.to_owned()];
    harness.cli(0, &["key", "new", "alice", "--no-passphrase"]);
    harness.cli(0, &["user", "create", "alice", "--key", "alice", "--with-wallet"]);
    harness.pay(0, "1");

    // A misspelt metric or label is valid PromQL, but selects nothing.
    let groups = prometheus.get("rules", "type=alert");
    let rules: Vec<_> = items(&groups, "groups").flat_map(|group| items(group, "rules")).collect();
    assert_eq!(rules.len(), read(RULES).matches("- alert: ").count());
    let queries = dashboard_queries();
    assert!(!queries.is_empty());
    let expressions = rules.iter().map(|rule| rule["query"].as_str().unwrap());
    for expression in expressions.clone().chain(queries.iter().map(String::as_str)) {
        // This cluster has none of these services. Their own tests read their metrics.
        let services = ["kanjo_bridge_", "kanjo_events_", "kanjo_wallets_"];
        let of_cluster =
            selectors(expression).filter(|it| !services.iter().any(|name| it.starts_with(name)));
        of_cluster.for_each(|selector| prometheus.wait_for_result(selector));
    }
    // The comparison drops NaN, which a quantile without samples returns.
    queries.iter().for_each(|query| prometheus.wait_for_result(&format!("({query}) > -Inf")));
    // Prometheus refuses an expression whose operands have ambiguous labels.
    expressions.for_each(|expression| drop(prometheus.query(expression)));

    // Latency and disk space depend on what else the machine runs.
    let active = r#"ALERTS{alertname!~"KanjoSlow.*|KanjoDiskFills.*|KanjoFrequent.*"}"#;
    prometheus.wait_for_result(&format!("absent({active})"));

    let mut guess = Command::new("curl");
    guess.args(["--header", "Authorization: Bearer wrong"]);
    run(guess.arg(format!("{gateway}/v1/tokens?guess=[1-25]")));
    prometheus.wait_for_result(r#"ALERTS{alertname="KanjoRepeatedRefusals",alertstate="firing"}"#);

    signal("-KILL", nodes[0]["pid"].as_u64().unwrap());
    prometheus.wait_for_result(r#"ALERTS{alertname="KanjoTargetDown"}"#);
    prometheus.wait_for_result(r#"ALERTS{alertname="KanjoQuorumAtRisk"}"#);
    signal("-KILL", nodes[1]["pid"].as_u64().unwrap());
    prometheus.wait_for_result(r#"ALERTS{alertname="KanjoNoLeader",alertstate="firing"}"#);
    prometheus.wait_for_result(r#"ALERTS{alertname="KanjoNoNodeReady"}"#);
    prometheus.process.terminate();
    dev.stop();
}
