//! The Helm chart as `helm template` renders it. `testing/containers` runs it on a cluster.

use super::{run, source};
use std::collections::BTreeMap;
use std::process::Command;

const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
/// Values that add every kind of pod.
const ALL_PODS: &str = "--set services.w.kind=wallets-manager,maintenance.args={status}";

fn helm(options: &str) -> Command {
    let mut helm = Command::new("helm");
    helm.args(["template", "bank"]).arg(source("deploy/helm/kanjo"));
    helm.args(options.split_whitespace());
    helm
}

/// Returns the text of each object by `KIND/NAME`.
fn render(options: &str) -> BTreeMap<String, String> {
    let word = |text: &str, key: &str| {
        let rest = text.split_once(key)?.1;
        rest.split([',', ' ', '\n']).next().map(str::to_owned)
    };
    let name = |text: &str| {
        let name = word(text.split_once("\nmetadata:")?.1, " name: ")?;
        Some(format!("{}/{name}", word(text, "\nkind: ")?))
    };
    let all = run(&mut helm(options));
    all.split("\n---").filter_map(|text| Some((name(text)?, text.to_owned()))).collect()
}

fn pods(options: &str) -> Vec<String> {
    let mut objects = render(&format!("{ALL_PODS} {options}"));
    objects.retain(|_, text| text.contains(" containers:"));
    assert_eq!(objects.len(), 6, "{:?}", objects.keys());
    objects.into_values().collect()
}

fn setup_job(options: &str) -> Option<(String, String)> {
    render(options).into_iter().find(|(name, _)| name.starts_with("Job/bank-setup"))
}

#[test]
fn an_upgrade_renders_what_an_installation_does() {
    assert_eq!(render(""), render("--is-upgrade"));
}

#[test]
fn the_setup_job_gets_a_new_name_whenever_it_changes() {
    let (name, _) = setup_job("").unwrap();
    for change in ["image.tag=other", "members.count=4", "priorityClassName=high"] {
        assert_ne!(setup_job(&format!("--set {change}")).unwrap().0, name, "{change}");
    }
    assert_eq!(setup_job("--set gateway.minReplicas=3").unwrap().0, name);
}

#[test]
fn several_operators_govern_by_majority() {
    let keys = ["1", "2", "3"].map(|digit| format!("ed25519:{}", digit.repeat(64))).join(",");
    let three = format!("--set ledger.operators={{{keys}}}");
    let alone = format!("{three} --set ledger.threshold=1");
    for (options, threshold) in [("", 1), (three.as_str(), 2), (alone.as_str(), 1)] {
        let (_, job) = setup_job(options).unwrap();
        assert!(job.contains(&format!("--threshold={threshold}\n")), "{job}");
    }
}

#[test]
fn a_restore_cannot_create_a_site() {
    for value in ["setup.enabled=false", "restore.from=s3://backups/bank"] {
        let objects = render(&format!("--set {value}"));
        assert!(objects.keys().all(|name| !name.contains("setup")), "{value}");
    }
}

#[test]
fn no_pod_has_a_fixed_user_and_on_openshift_none_has_a_group() {
    for pod in pods("") {
        assert!(!pod.contains("runAsUser") && pod.contains("fsGroup: 65532"), "{pod}");
    }
    for options in
        ["--api-versions security.openshift.io/v1", "--set podSecurityContext.fsGroup=null"]
    {
        for pod in pods(options) {
            assert!(!pod.contains("65532") && !pod.contains("fsGroup"), "{pod}");
        }
    }
}

#[test]
fn every_pod_takes_digests_annotations_and_a_priority_class() {
    let digests = format!("image.digests.node={DIGEST},image.digests.services={DIGEST}");
    let values = "priorityClassName=high,podAnnotations.a=pod,annotations.b=object";
    for pod in pods(&format!("--set {digests},{values}")) {
        assert_eq!(pod.matches(" image: ").count(), pod.matches(DIGEST).count(), "{pod}");
        for expected in ["priorityClassName: \"high\"", r#""a":"pod""#] {
            assert!(pod.contains(expected), "{expected}: {pod}");
        }
    }
    let all = format!("{ALL_PODS},{values},certManager.issuerRef.name=ca");
    for (name, text) in render(&all) {
        assert!(text.contains(r#""b":"object""#), "{name}");
    }
}

#[test]
fn cert_manager_issues_the_certificate_of_every_server() {
    let values = "certManager.issuerRef.name=ca,services.w.kind=bank,services.e.kind=events";
    let objects = render(&format!("--set {values}"));
    let certificates = objects.keys().filter_map(|name| name.strip_prefix("Certificate/bank-"));
    assert_eq!(Vec::from_iter(certificates), ["gateway", "members", "sql", "w"]);
    for (workload, secret) in [("StatefulSet/bank-member", "members"), ("Deployment/bank-w", "w")] {
        assert!(objects[workload].contains(&format!("name: bank-{secret}.tls")), "{workload}");
    }
}

#[test]
fn one_sql_server_writes_and_every_one_has_a_volume() {
    let objects = render("--set sqlReaders.minReplicas=1,sqlReaders.maxReplicas=3");
    let (writer, readers) =
        (&objects["Deployment/bank-sql"], &objects["StatefulSet/bank-sql-readers"]);
    for expected in ["--sql-writes", "replicas: 1", "Recreate", "claimName: bank-sql"] {
        assert!(writer.contains(expected), "{expected}: {writer}");
    }
    assert!(!readers.contains("--sql-writes") && readers.contains("volumeClaimTemplates"));
    assert!(objects["HorizontalPodAutoscaler/bank-sql-readers"].contains("kind: StatefulSet"));
    assert!(setup_job("").unwrap().1.contains("--sql-host=bank-sql-readers"));
    assert!(render("--set sql.enabled=false").keys().all(|name| !name.contains("sql")));
}

#[test]
fn values_that_would_have_no_effect_are_refused() {
    for (value, reason) in [
        (&*format!("image.digests.node={DIGEST}"), "both"),
        ("image.digests.node=latest", "does not match"),
        ("certManager.hosts.gateway={a}", "issuerRef"),
        ("certManager.issuerRef.name=ca,certManager.hosts.typo={a}", "no such server"),
        ("sql.maxReplicas=4", "maxReplicas"),
        ("restore.height=5", "restore.from"),
        ("podSecurityContext.runAsUser=0", "minimum"),
    ] {
        let output = helm(&format!("--set {value}")).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(reason), "{value}: {error}");
    }
}
