//! The interface of a deployment platform, and subprocess execution with a timeout.

use kanjo_api::cluster::ClusterStatus;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::membership::{MemberStatus, Membership};
use std::io::{self, Read as _, Seek as _};
use std::process::Command;
use std::time::{Duration, Instant};

/// Maximum size of a command's output that is read.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// A member to upgrade. Its name and host are [words](is_word).
#[derive(PartialEq)]
pub(super) struct Target {
    pub number: u16,
    pub name: String,
    pub host: String,
    /// In hexadecimal.
    pub vote_key: String,
}

/// Returns whether `text` needs no quoting in a command, and cannot be taken for an option.
pub(super) fn is_word(text: &str) -> bool {
    text.starts_with(|it: char| it.is_ascii_alphanumeric() || it == ':')
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.:".contains(&it))
}

impl Target {
    /// Returns the members that have not been removed. A member chooses its own name and address.
    pub(super) fn all(membership: &Membership) -> CliResult<Vec<Self>> {
        let present = membership.numbered().filter(|(_, it)| it.status != MemberStatus::Removed);
        let targets = present.map(|(number, member)| {
            let (name, address) = (member.certificate.name.clone(), &member.certificate.address);
            let host = address.rsplit_once(':').map_or("", |it| it.0).trim_matches(['[', ']']);
            if is_word(&name) && is_word(host) {
                let vote_key = hex::encode(member.certificate.vote_key);
                return Ok(Self { number, name, host: host.to_owned(), vote_key });
            }
            let what = format!("the member {name:?} at {address:?} cannot be named in a command");
            Err(CliError::new("unsafe_name", what).hint("replace it: kanjo cluster replace"))
        });
        targets.collect()
    }
}

/// Plain hosts, or a Helm release. Every step can be repeated.
pub(super) trait Platform {
    /// Checks, without changing anything, that it reaches these members.
    fn check(&self, targets: &[Target], status: &ClusterStatus) -> CliResult;

    /// Copies the release to a member's host, without activating it.
    fn stage(&self, _target: &Target) -> CliResult {
        Ok(())
    }

    /// Prepares for [`Self::install`], without restarting a member.
    fn begin(&self) -> CliResult {
        Ok(())
    }

    /// Restarts a member with the new release.
    fn install(&self, target: &Target) -> CliResult;

    /// Replaces the other programs beside a member that already runs the release's `kanjo`, if
    /// they differ. Restarts nothing.
    fn install_services(&self, _target: &Target) -> CliResult {
        Ok(())
    }

    /// Returns the newest protocol version of the release that [`Self::downgrade`] would start, if
    /// the platform knows it.
    fn previous_protocol(&self, _target: &Target) -> CliResult<Option<u8>> {
        Ok(None)
    }

    /// Prepares for [`Self::downgrade`], without restarting a member.
    fn revert(&self) -> CliResult {
        Ok(())
    }

    /// Restarts a member with its previous release.
    fn downgrade(&self, target: &Target) -> CliResult;

    /// Returns to normal operation, once all members run one release.
    fn finish(&self) -> CliResult {
        Ok(())
    }
}

/// Runs a command and returns its trimmed output. Its standard error goes to the operator.
pub(super) fn run(action: &str, command: &mut Command, timeout: Duration) -> CliResult<String> {
    let mut attempt = || {
        // A pipe would stay open for as long as a service that the command has started.
        let (mut output, start) = (tempfile::tempfile()?, Instant::now());
        let mut child = command.stdout(output.try_clone()?).spawn()?;
        while child.try_wait()?.is_none() {
            if start.elapsed() > timeout {
                child.kill().and_then(|()| child.wait())?;
                return Err(io::ErrorKind::TimedOut.into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let status = child.wait()?;
        if !status.success() {
            return Err(io::Error::other(status.to_string()));
        }
        let mut bytes = Vec::new();
        output.rewind().and_then(|()| output.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes))?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    };
    attempt().map_err(|error| CliError::new("command", format!("cannot {action}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_cannot_put_a_command_or_an_option_into_its_name() {
        assert!(["node-1", "a.example", "10.0.0.1", "::1"].into_iter().all(is_word));
        assert!(
            !["", "-oProxyCommand", "a;b", "$(a)", "a b", "..", "a/b"].into_iter().any(is_word)
        );
    }

    #[test]
    fn a_command_that_hangs_is_ended() {
        let error = run("wait", Command::new("sleep").arg("600"), Duration::ZERO).unwrap_err();
        assert_eq!(error.message, "cannot wait: timed out");
    }
}
