//! The setup job of the Helm chart.
//!
//! A member's first init container leaves its certificate as its termination message, which the
//! kubelet copies into the pod's status. So members need no access to the Kubernetes API.
//!
//! # Invariants
//! - The whole site is stored first, in one Secret, and the others are derived from the stored
//!   one. An interrupted or concurrent job therefore cannot mix two sites.
//! - The members' Secret is created last, and marks a completed setup. No Secret is ever replaced.
//! - The job may run at any time, and any number of times. It creates a site only if no Secret of
//!   an earlier one is left, and each pod's status shows that its member has no ledger.

use super::member::{MemberReport, RESTORE_HINT};
use super::secret_files::SecretFiles;
use super::site::{self, SiteArgs};
use crate::cluster::enroll::Server;
use clap::Args;
use kanjo_auth::{ClientAuth, Scopes};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{SETTINGS_BYTES_MAX, read_text};
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::say;
use kanjo_types::membership::NodeCertificate;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use ureq::Agent;
use ureq::http::{Request, StatusCode};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const MEMBERS: &str = "members";
/// The members share a TLS certificate, which names this many pods so that the cluster can grow.
const MEMBERS_MAX: u8 = 15;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Options of `kanjo provision kubernetes`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo provision kubernetes /data/site --home /data/site/home --release bank --members 3\n\n\
    The Helm chart runs this in a pod. It waits for the pods RELEASE-member-N.")]
pub struct KubernetesArgs {
    /// Name of the Helm release.
    #[arg(long, value_name = "NAME")]
    release: String,
    /// Number of founding members.
    #[arg(long, value_name = "N",
        value_parser = clap::value_parser!(u8).range(1..=i64::from(MEMBERS_MAX)))]
    members: u8,
    #[command(flatten)]
    options: SiteArgs,
}

/// The core API of the pod's namespace.
struct Api {
    agent: Agent,
    base: String,
}

fn account_file(name: &str) -> CliResult<String> {
    Ok(read_text(&Path::new(SERVICE_ACCOUNT).join(name), SETTINGS_BYTES_MAX)?.trim().to_owned())
}

fn api_error(error: impl std::fmt::Display) -> CliError {
    CliError::new("kubernetes", error)
}

impl Api {
    fn connect() -> CliResult<Self> {
        let variable = |name| std::env::var(format!("KUBERNETES_SERVICE_{name}")).ok();
        let (host, port) = variable("HOST")
            .zip(variable("PORT").and_then(|port| port.parse::<u16>().ok()))
            .ok_or_else(|| CliError::usage("this command runs in a pod of the Helm chart"))?;
        let literal = host.parse().map(|ip| SocketAddr::new(ip, port).to_string());
        let address = literal.unwrap_or_else(|_| format!("{host}:{port}"));
        let ca = Some(Path::new(SERVICE_ACCOUNT).join("ca.crt"));
        let tls = ClientAuth { ca, ..ClientAuth::default() }.tls()?;
        let base = format!("https://{address}/api/v1/namespaces/{}", account_file("namespace")?);
        Ok(Self { agent: kanjo_client::http_agent(tls, REQUEST_TIMEOUT), base })
    }

    /// Returns the body of the response, or `None` if its status is `tolerated`.
    fn call(
        &self,
        method: &str,
        path: &str,
        body: &str,
        tolerated: StatusCode,
    ) -> CliResult<Option<String>> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}/{path}", self.base))
            // The kubelet rotates the token.
            .header("authorization", format!("Bearer {}", account_file("token")?))
            .header("content-type", "application/json");
        let request = self.agent.configure_request(request.body(body).map_err(api_error)?);
        let response = self.agent.run(request.timeout_global(Some(REQUEST_TIMEOUT)).build());
        let mut response = response.map_err(|it| api_error(format!("{method} {path}: {it}")))?;
        let text = response.body_mut().read_to_string().map_err(api_error)?;
        match response.status() {
            status if status == tolerated => Ok(None),
            status if status.is_success() => Ok(Some(text)),
            status => Err(api_error(format!("{method} {path}: {status}: {text}"))),
        }
    }

    fn get(&self, path: &str) -> CliResult<Option<String>> {
        self.call("GET", path, "", StatusCode::NOT_FOUND)
    }

    /// Creates a Secret, or checks that the existing one has the same content.
    fn create(&self, release: &str, name: &str, files: &SecretFiles) -> CliResult {
        let secret = files.to_secret(release, name);
        if self.call("POST", "secrets", &secret.to_string(), StatusCode::CONFLICT)?.is_none()
            && self.files(release, name)?.is_none_or(|it| it.to_secret(release, name) != secret)
        {
            return Err(api_error(format!("the Secret {release}-{name} belongs to another site"))
                .hint(RESTORE_HINT));
        }
        Ok(())
    }

    fn files(&self, release: &str, name: &str) -> CliResult<Option<SecretFiles>> {
        let json = self.get(&format!("secrets/{release}-{name}"))?;
        json.map(|json| SecretFiles::from_secret(json.as_bytes())).transpose()
    }

    /// Waits for a pod's certificate. The job's deadline limits the time.
    fn certificate(&self, pod: &str) -> CliResult<NodeCertificate> {
        note(&format!("waiting for the certificate of {pod}"));
        loop {
            let json = self.get(&format!("pods/{pod}"))?;
            let json: Value =
                serde_json::from_str(json.as_deref().unwrap_or("null")).map_err(api_error)?;
            if let Some(certificate) = founder(pod, &json)? {
                return Ok(certificate);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Returns the certificate in the JSON of a pod, or `None` if it has not reported one yet. Fails
/// unless the member is certain to have no ledger.
fn founder(pod: &str, json: &Value) -> CliResult<Option<NodeCertificate>> {
    let end = json.pointer("/status/initContainerStatuses/0/state/terminated");
    let end = end.filter(|end| end.get("exitCode") == Some(&json!(0)));
    let Some(message) = end.and_then(|end| end.get("message")?.as_str()) else { return Ok(None) };
    let report: MemberReport = serde_json::from_str(message)
        .map_err(|error| api_error(format!("the certificate of {pod}: {error}")))?;
    // The report of a first start predates the genesis. It is still true only while the node's
    // first process waits for that, because without it a node does not pass its startup probe.
    let node = |field: &str| json.pointer(&format!("/status/containerStatuses/0/{field}"));
    if report.has_ledger || node("started") == Some(&json!(true)) {
        let message = format!("{pod} has a ledger, but its Secret is missing");
        return Err(CliError::new("already_exists", message).hint(RESTORE_HINT));
    }
    let has_ended = node("restartCount").is_some_and(|count| *count != json!(0))
        || node("state/terminated").or(node("lastState/terminated")).is_some();
    if has_ended || json.pointer("/metadata/deletionTimestamp").is_some() {
        let message = format!("{pod} may have a ledger, because its node has stopped before");
        return Err(CliError::new("already_exists", message)
            .hint(format!("{RESTORE_HINT}; if there is no ledger yet, delete the pod")));
    }
    Ok(Some(report.certificate))
}

/// Runs `kanjo provision kubernetes`.
pub fn run(ctx: &Context, args: &KubernetesArgs) -> CliResult {
    let (api, release, dir) = (Api::connect()?, &args.release, &args.options.site);
    if api.files(release, MEMBERS)?.is_some() {
        return ctx.output(&json!({ "created": false }), || say!("The ledger exists already."));
    }
    if let Some(stored) = api.files(release, "site")? {
        stored.write(dir)?;
    } else {
        for name in site::SERVICES {
            if api.files(release, name)?.is_some() {
                let message = format!("{release}-{name} shows that this release has a ledger");
                return Err(CliError::new("already_exists", message).hint(RESTORE_HINT));
            }
        }
        let pod = |ordinal| format!("{release}-member-{ordinal}");
        let founders = (0..args.members).map(|ordinal| api.certificate(&pod(ordinal)));
        let members = Server {
            directory: MEMBERS.into(),
            credential: MEMBERS.into(),
            scopes: Scopes::service(),
            hosts: (0..MEMBERS_MAX).map(|it| format!("{}.{release}-{MEMBERS}", pod(it))).collect(),
        };
        args.options.create(ctx, founders.collect::<CliResult<_>>()?, vec![members], "")?;
        api.create(release, "site", &SecretFiles::read(dir)?)?;
    }
    let mut services = site::services(dir)?;
    services.sort_by_key(|(name, _)| name == MEMBERS);
    services.iter().try_for_each(|(name, files)| api.create(release, name, files))?;
    ctx.output(&json!({ "created": true }), || say!("Created the genesis and the Secrets."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pod_that_cannot_have_a_ledger_founds_a_site() {
        let dir = tempfile::tempdir().unwrap();
        let certificate =
            super::super::member::prepare(dir.path(), Path::new("sentinel"), "a", "a").unwrap();
        let founder = |has_ledger: bool, node: Value| {
            let message = json!({ "certificate": certificate, "has_ledger": has_ledger });
            let end = json!({ "exitCode": 0, "message": message.to_string() });
            let status = json!({
                "initContainerStatuses": [{ "state": { "terminated": end } }],
                "containerStatuses": [node],
            });
            founder("a", &json!({ "status": status })).map_err(|error| error.message)
        };
        let waiting = json!({ "started": false, "restartCount": 0, "lastState": {} });
        assert_eq!(founder(false, waiting.clone()), Ok(Some(certificate.clone())));
        assert!(founder(true, waiting).is_err());
        for node in [
            json!({ "started": true, "restartCount": 0 }),
            json!({ "started": false, "restartCount": 1 }),
            json!({ "restartCount": 0, "state": { "terminated": {} } }),
            json!({ "restartCount": 0, "lastState": { "terminated": {} } }),
        ] {
            assert!(founder(false, node.clone()).is_err(), "{node}");
        }
        assert!(super::founder("a", &Value::Null).unwrap().is_none());
    }
}
