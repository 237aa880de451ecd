//! The codes and hints for the errors of a cluster member.

use kanjo_cli_kit::error::CliError;
use kanjo_node::StartError;
use kanjo_node::member::{MemberError, OperatorError};
use kanjo_node::persist::data::DataError;
use std::path::Path;

const FORK_HINT: &str = "back up every member's directory and decide which history stands; see \
    'The history has forked' in docs/operating/failures.md";

/// Converts the error of a request to a running member to the error of a command.
pub fn operator_error(error: OperatorError) -> CliError {
    let new = |code| CliError::new(code, &error);
    match error {
        OperatorError::Io { .. } => new("file"),
        OperatorError::NotRunning(_) => {
            new("not_running").hint("start its sentinel and its node first")
        }
        OperatorError::TimedOut(_) => new("timeout").hint("start those members, then try again"),
        OperatorError::Refused(_) => new("refused").hint("see: kanjo cluster status"),
    }
}

/// Converts an error of a member's directory or life cycle to the error of a command.
pub fn member_error(error: MemberError) -> CliError {
    let message = error.to_string();
    let new = |code| CliError::new(code, &message);
    let admit = |dir: &Path| {
        let file = dir.join("certificate.json");
        format!("have a governor admit it: kanjo cluster add {}", file.display())
    };
    match error {
        MemberError::Io { .. } | MemberError::Json { .. } => new("file"),
        MemberError::SocketPathTooLong { .. } => {
            new("file").hint("choose a directory with a shorter path")
        }
        MemberError::SentinelDirectory(_) => new("sentinel"),
        MemberError::Sentinel { command, .. } => {
            new("sentinel").hint(format!("start it: {command}"))
        }
        MemberError::TransportKey(_) => new("key"),
        MemberError::Data(DataError::Protocol(_)) => new("unsupported_protocol"),
        MemberError::Data(_) => new("data"),
        MemberError::Access(error) => error.into(),
        MemberError::Genesis(_) => new("genesis"),
        MemberError::Contact(error) => CliError::from(error)
            .hint("check that the contact member runs and accepts this node's key, and try again"),
        MemberError::InvalidProof(_) => new("memberships"),
        MemberError::StaleProofs => new("bad_response"),
        MemberError::NotAdmitted { dir, .. } => new("not_admitted").hint(admit(&dir)),
        MemberError::Start { dir, source } => match *source {
            StartError::Access(error) => error.into(),
            StartError::NoMember(_) => new("start").hint(admit(&dir)),
            StartError::UnknownPeer { .. } => CliError::usage(&message).hint(
                "correct the name; for a member that was admitted later, first let this node \
                 catch up without that entry",
            ),
            StartError::Forked(_) => new("forked").hint(FORK_HINT),
            StartError::Listen { .. } | StartError::Transport(_) => {
                new("start").hint("check whether another node is using the addresses in kanjo.toml")
            }
            _ => new("start"),
        },
        MemberError::Removed { .. } => new("removed").hint(
            "its number and keys cannot be reused, so join as a new node: kanjo node join --help. \
            If it was removed for 'kanjo node rotate-keys', just start it again",
        ),
        MemberError::Fenced(_) => {
            new("fenced").hint("never start it again; join as a new node: kanjo node join --help")
        }
        MemberError::Rotation(_) => new("rotation")
            .hint("to replace the whole node instead, see 'kanjo cluster replace --help'"),
        MemberError::Failed(_) => new("node_stopped")
            .hint("no acknowledged data was lost; remove the cause, then restart the node"),
        MemberError::Forked(_) => new("forked").hint(FORK_HINT),
        MemberError::TooManyRollbacks(_) => new("too_many_rollbacks")
            .hint("no acknowledged data was lost; compare the nodes: kanjo cluster compare"),
    }
}
