//! `kanjo cluster found` and `kanjo cluster recover`: the two decisions that members which cannot
//! show that their state is current leave to an operator.

use crate::error::{member_error, operator_error};
use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{dim, grouped};
use kanjo_cli_kit::say;
use kanjo_node::member::{self, OperatorRequest};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

/// The running member that carries out a request.
#[derive(Debug, Args)]
struct Target {
    /// Directory of a member that is running on this machine.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Seconds to wait for the members.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    timeout: u32,
}

impl Target {
    fn request(&self, request: OperatorRequest) -> CliResult<u64> {
        member::read(&self.data).map_err(member_error)?;
        member::request(&self.data, request, Duration::from_secs(self.timeout.into()))
            .map_err(operator_error)
    }
}

/// Options of `kanjo cluster found`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster found --data ./bank/a\n\n\
    Run it once, on any one member, after every member from 'kanjo cluster init' has been\n\
    started. It is refused if any of them has a history. Never put it into a service file.")]
pub struct FoundArgs {
    #[command(flatten)]
    target: Target,
}

/// Runs `kanjo cluster found`.
pub fn found(ctx: &Context, args: &FoundArgs) -> CliResult {
    args.target.request(OperatorRequest::Found)?;
    ctx.output(&json!({ "founded": true }), || {
        say!("Founded the cluster. Its members now elect a leader.");
    })
}

/// Options of `kanjo cluster recover`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo cluster recover --data ./bank/b --accept-data-loss\n\n\
    A member whose directory was wiped, copied or restored recovers by itself once enough intact\n\
    members answer. Use this command only if they never will. The member then continues from the\n\
    newest log among the members that answer now, so start every member that you can first.\n\n\
    RISK: payments that only the absent or lost members held are lost although they were\n\
    acknowledged, and the history forks from any member or proof that still has them.")]
pub struct RecoverArgs {
    #[command(flatten)]
    target: Target,
    /// Confirm that acknowledged payments may be lost and that the history may fork.
    #[arg(long)]
    accept_data_loss: bool,
}

/// Runs `kanjo cluster recover`.
pub fn recover(ctx: &Context, args: &RecoverArgs) -> CliResult {
    if !args.accept_data_loss {
        let risk = "recovering without enough intact members can lose acknowledged payments and \
            fork the history";
        return Err(CliError::usage(risk).hint(
            "start every member that you can; if that is not enough, add --accept-data-loss",
        ));
    }
    let height = args.target.request(OperatorRequest::AcceptLoss)?;
    ctx.output(&json!({ "height": height }), || {
        say!("The member continues from block {}. Any later block is lost.", grouped(height));
        say!("{}", dim("Repeat this on other members that 'kanjo cluster status' still shows as recovering."));
    })
}
