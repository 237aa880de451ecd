//! Upgrades through Helm. During a rollout, the members' StatefulSet has the update strategy
//! `OnDelete`, so that a member restarts only when the rollout deletes its pod. Kubernetes itself
//! would go by readiness alone, and in a rollback could stop a healthy member before a broken one.

use super::platform::{Platform, Target, is_word, run};
use super::release::Release;
use kanjo_api::cluster::ClusterStatus;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use serde_json::{Value, json};
use std::process::{Command, Stdio};
use std::time::Duration;

/// The StatefulSet's annotation `BINARY:REVISION`: the revision before the upgrade to a binary.
const PREVIOUS: &str = "kanjo/upgraded-from";
/// Time that `helm` gets beyond its own timeout. Killing it would leave the release pending.
const GRACE: Duration = Duration::from_secs(60);

pub(super) struct Helm<'a> {
    name: &'a str,
    namespace: Option<&'a str>,
    release: &'a Release,
    timeout: Duration,
    members: String,
}

/// Returns a member's pod, which is the first label of its DNS name.
fn pod(target: &Target) -> String {
    format!("pod/{}", target.host.split('.').next().unwrap_or_default())
}

impl<'a> Helm<'a> {
    pub(super) fn new(
        name: &'a str,
        namespace: Option<&'a str>,
        release: &'a Release,
        timeout: Duration,
    ) -> CliResult<Self> {
        if !is_word(name) {
            return Err(CliError::usage(format!("'{name}' is not the name of a Helm release")));
        }
        Ok(Self {
            name,
            namespace,
            release,
            timeout,
            members: format!("statefulset/{name}-member"),
        })
    }

    fn run(&self, program: &str, args: &[&str]) -> CliResult<String> {
        let mut command = Command::new(program);
        command.args(args).args(self.namespace.map(|it| format!("--namespace={it}")));
        let action = format!("run {program} {}", args.first().unwrap_or(&""));
        run(&action, command.stdin(Stdio::null()), self.timeout.saturating_add(GRACE))
    }

    /// Runs a command that waits for the cluster.
    fn wait(&self, program: &str, args: &[&str]) -> CliResult {
        let timeout = format!("--timeout={}s", self.timeout.as_secs());
        self.run(program, &[args, &[&timeout]].concat()).map(drop)
    }

    fn field(&self, object: &str, path: &str) -> CliResult<String> {
        self.run("kubectl", &["get", object, &format!("--output=jsonpath={{{path}}}")])
    }

    fn patch(&self, patch: &Value) -> CliResult {
        let args = ["patch", &self.members, "--type=merge", "--patch", &patch.to_string()];
        self.run("kubectl", &args).map(drop)
    }

    fn set_strategy(&self, kind: &str) -> CliResult {
        // Without a partition, a pod that is deleted during a rollback gets the wrong revision.
        let rolling = (kind == "RollingUpdate").then(|| json!({ "partition": 0 }));
        let strategy = json!({ "type": kind, "rollingUpdate": rolling });
        self.patch(&json!({ "spec": { "updateStrategy": strategy } }))
    }

    fn set_previous(&self, revision: Option<u64>) -> CliResult {
        let value = revision.map(|it| format!("{}:{it}", self.release.binary_hash));
        self.patch(&json!({ "metadata": { "annotations": { PREVIOUS: value } } }))
    }

    fn previous(&self) -> CliResult<Option<String>> {
        let value = self.field(&self.members, &format!(".metadata.annotations.{PREVIOUS}"))?;
        Ok(value.strip_prefix(&format!("{}:", self.release.binary_hash)).map(str::to_owned))
    }

    /// Returns the revision that is deployed. Later ones may have failed.
    fn revision(&self) -> CliResult<u64> {
        let history = self.run("helm", &["history", self.name, "--output=json"])?;
        let history: Vec<Value> = serde_json::from_str(&history).unwrap_or_default();
        let deployed = history.iter().rfind(|it| it.get("status") == Some(&json!("deployed")));
        deployed
            .and_then(|it| it.get("revision")?.as_u64())
            .ok_or_else(|| CliError::new("helm", format!("{} has no deployed revision", self.name)))
    }

    fn upgrade(&self, options: &[&str]) -> CliResult {
        let chart = self.release.root().join("deploy/helm/kanjo").display().to_string();
        let tag = format!("--set-string=image.tag={}", self.release.version);
        let args = ["upgrade", self.name, &chart, "--reset-then-reuse-values", &tag];
        self.wait("helm", &[&args, options].concat())
    }
}

impl Platform for Helm<'_> {
    fn check(&self, targets: &[Target], _: &ClusterStatus) -> CliResult {
        self.revision()?;
        if self.field(&self.members, ".spec.template.spec.containers[0].image")?.contains('@') {
            let what = "the release pins its images by digest, so a new tag would change nothing";
            return Err(CliError::new("pinned_images", what)
                .hint("run 'kanjo cluster allow', and then change image.digests with Helm"));
        }
        // Releases in other namespaces or clusters may have the same names, but not the same keys.
        let certificate = ".status.initContainerStatuses[0].state.terminated.message";
        for target in targets {
            let is_ours = pod(target).starts_with(&format!("pod/{}-member-", self.name));
            if !is_ours || !self.field(&pod(target), certificate)?.contains(&target.vote_key) {
                let what = format!("{} is not a pod of the release {}", target.name, self.name);
                return Err(CliError::new("wrong_installation", what)
                    .hint("check --node, --namespace and the context of kubectl"));
            }
        }
        self.upgrade(&["--dry-run=server"])
    }

    fn begin(&self) -> CliResult {
        if self.previous()?.is_none() {
            self.set_previous(Some(self.revision()?))?;
        }
        self.set_strategy("OnDelete")?;
        note("upgrading the Helm release and its services");
        self.upgrade(&[])?;
        let own = format!("--selector=app.kubernetes.io/instance={}", self.name);
        self.wait("kubectl", &["rollout", "status", "deployment", &own]).map_err(|error| {
            let what = format!("the upgraded services did not become ready ({})", error.message);
            CliError::new(&error.code, what)
        })
    }

    fn install(&self, target: &Target) -> CliResult {
        self.wait("kubectl", &["delete", &pod(target), "--ignore-not-found"])
    }

    fn revert(&self) -> CliResult {
        let Some(revision) = self.previous()? else { return Ok(()) };
        self.set_strategy("OnDelete")?;
        self.wait("helm", &["rollback", self.name, &revision])?;
        self.set_previous(None)
    }

    fn downgrade(&self, target: &Target) -> CliResult {
        self.install(target)
    }

    fn finish(&self) -> CliResult {
        self.set_strategy("RollingUpdate")
    }
}
