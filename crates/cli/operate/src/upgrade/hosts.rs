//! Upgrades on plain hosts: runs the steps of `host.sh` through a remote shell.

use super::health;
use super::platform::{Platform, Target, run};
use super::release::{Release, protocol_in};
use clap::Args;
use kanjo_api::cluster::ClusterStatus;
use kanjo_cli_kit::context::shell_quote;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use std::fs::File;
use std::process::{Command, Stdio};
use std::time::Duration;

/// The sentinel must sign until the node has stopped. `reset-failed` lifts the limit on starts that
/// a crashing release has reached.
const RESTART: &str = "systemctl stop kanjo-node; systemctl reset-failed 'kanjo-*'; \
    ! systemctl -q is-enabled kanjo-sentinel || systemctl restart kanjo-sentinel; \
    systemctl start kanjo-node";

/// How members on plain hosts are reached and restarted.
#[derive(Debug, Args)]
pub(super) struct HostArgs {
    /// Command that runs its last argument in a shell on a member's host. Here and in the next two
    /// options, {host} and {name} stand for the member's.
    #[arg(long, value_name = "COMMAND", default_value = "ssh root@{host}")]
    shell: String,
    /// Absolute path of the installation. It becomes a link into DIR.releases.
    #[arg(long, value_name = "DIR", default_value = "/opt/kanjo")]
    install_dir: String,
    /// Command on the host that stops the node and its sentinel, if they run, and starts them
    /// [default: restart their systemd units].
    #[arg(long, value_name = "COMMAND", default_value = RESTART, hide_default_value = true)]
    restart: String,
}

pub(super) struct Hosts<'a> {
    pub args: &'a HostArgs,
    pub release: &'a Release,
    pub timeout: Duration,
}

impl Hosts<'_> {
    fn tarball(&self) -> CliResult<Stdio> {
        let path = self.release.tarball();
        Ok(File::open(&path).map_err(|error| CliError::file(&path, error))?.into())
    }

    fn step(&self, step: &str, target: &Target, input: Stdio) -> CliResult<String> {
        let HostArgs { shell, install_dir, restart } = self.args;
        let [shell, dir, restart] = [shell, install_dir, restart]
            .map(|text| text.replace("{host}", &target.host).replace("{name}", &target.name));
        let Release { binary_hash, sentinel_hash, archive_hash, entries, .. } = self.release;
        let hashes = format!("{binary_hash} {sentinel_hash} {archive_hash}");
        let [script, dir, restart, entries] =
            [include_str!("host.sh"), dir.trim_end_matches('/'), &restart, entries]
                .map(shell_quote);
        let remote = format!("sh -c {script} sh {step} {dir} {hashes} {restart} {entries}");
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec {shell} \"$1\""), "sh", &remote]).stdin(input);
        let verb = if step == "services" { "install the services of" } else { step };
        run(&format!("{verb} the release on {}", target.name), &mut command, self.timeout)
    }
}

impl Platform for Hosts<'_> {
    fn check(&self, targets: &[Target], status: &ClusterStatus) -> CliResult {
        for target in targets {
            let installed = self.step("check", target, Stdio::null());
            let installed = installed.map_err(|it| it.hint("check --shell and --install-dir"))?;
            let running = health::view(status, target).and_then(|it| it.binary_hash);
            // A rollback could not restore any other binary.
            if !running.is_some_and(|hash| installed.contains(&hash.to_string())) {
                let what = format!("{} does not run the binary in --install-dir", target.name);
                return Err(CliError::new("wrong_installation", what));
            }
        }
        Ok(())
    }

    fn stage(&self, target: &Target) -> CliResult {
        note(&format!("copying the release to {}", target.name));
        self.step("stage", target, self.tarball()?).map(drop)
    }

    fn install(&self, target: &Target) -> CliResult {
        self.step("install", target, Stdio::null()).map(drop)
    }

    fn install_services(&self, target: &Target) -> CliResult {
        let output = self.step("services", target, self.tarball()?)?;
        for name in output.lines().filter_map(|line| line.strip_prefix("replaced ")) {
            note(&format!("replaced {name} on {}: restart the services there", target.name));
        }
        Ok(())
    }

    fn previous_protocol(&self, target: &Target) -> CliResult<Option<u8>> {
        let manifest = self.step("inspect", target, Stdio::null())?;
        Ok(Some(protocol_in(&manifest).unwrap_or(kanjo_types::protocol::FIRST)))
    }

    fn downgrade(&self, target: &Target) -> CliResult {
        self.step("restore", target, Stdio::null()).map(drop)
    }
}
