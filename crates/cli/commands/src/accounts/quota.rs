//! `kanjo user quota`, `suspend` and `resume`: what operators can do about a user who overloads the
//! ledger.

use clap::Args;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, group_digits};
use kanjo_cli_kit::parse::ArgError;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{ApprovalRule, SendOutcome, SignArgs, pick_signers, send_cosigned};
use kanjo_client::Optional as _;
use kanjo_types::money::Reason;
use kanjo_types::quota::{QUOTA_MAX, Resource};
use kanjo_types::record::{Record, RowKey};
use kanjo_types::{Operation, UserId};
use serde_json::json;

/// A limit for one resource, written `RESOURCE=LIMIT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaArg {
    /// The resource.
    pub resource: Resource,
    /// The limit, or `None` for the default.
    pub limit: Option<u64>,
}

/// Parses `RESOURCE=LIMIT`, where the limit is a number, `unlimited` or `default`.
pub fn parse_quota(text: &str) -> Result<QuotaArg, ArgError> {
    let (name, limit) = text.split_once('=').ok_or(ArgError::Quota)?;
    let resource = Resource::ALL.into_iter().find(|resource| resource.name() == name);
    let limit = match limit {
        "default" => None,
        "unlimited" => Some(QUOTA_MAX),
        number => {
            let number = number.parse().ok().filter(|number| *number <= QUOTA_MAX);
            Some(number.ok_or(ArgError::Quota)?)
        }
    };
    Ok(QuotaArg { resource: resource.ok_or(ArgError::Quota)?, limit })
}

/// Options that select the operator who signs.
#[derive(Debug, Args)]
pub struct OperatorArgs {
    /// The operator who signs; repeat to add a second signer. Default: the first operator with a
    /// local key.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo user quota`.
#[derive(Debug, Args)]
pub struct QuotaArgs {
    /// User id or local name.
    user: String,
    /// Set a limit: a number, 'unlimited' or 'default'. Can be repeated.
    #[arg(long, value_name = "RESOURCE=LIMIT", value_parser = parse_quota)]
    set: Vec<QuotaArg>,
    #[command(flatten)]
    by: OperatorArgs,
}

/// Options of `kanjo user suspend` and `kanjo user resume`.
#[derive(Debug, Args)]
pub struct SuspensionArgs {
    /// User id or local name.
    user: String,
    /// Reason code: 1 to 16 characters from A-Z, 0-9 and _, such as FLOODING.
    #[arg(long, value_name = "CODE")]
    reason: String,
    /// Case number or similar, at most 64 bytes. It is permanent: do not include personal data.
    #[arg(long, value_name = "TEXT", default_value = "")]
    reference: String,
    #[command(flatten)]
    by: OperatorArgs,
}

/// Returns the ledger's operators. The ledger checks the role, so the node need not be trusted.
pub fn operators(session: &Session) -> CliResult<Vec<UserId>> {
    let genesis = session.client.genesis()?;
    Ok(genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name)).collect())
}

/// Returns whether an operator has given `user` a quota of users.
pub(super) fn may_register_users(session: &Session, user: UserId) -> CliResult<bool> {
    let view = session.client.record(kanjo_types::Table::Quotas, RowKey::user(user)).optional()?;
    let Some(Record::Quota(quota)) = view.map(|it| it.record) else { return Ok(false) };
    Ok(quota.own_limit(Resource::Users).is_some())
}

fn send_as_operator(
    ctx: &Context,
    session: &Session,
    by: &OperatorArgs,
    operations: Vec<Operation>,
) -> CliResult<SendOutcome> {
    let signers = pick_signers(
        ctx,
        session,
        ApprovalRule::any_of(operators(session)?),
        &by.signers,
        &by.sign,
    )?;
    send_cosigned(ctx, session, &signers, operations, &by.sign)
}

/// Runs `kanjo user quota`.
pub fn quota(ctx: &Context, args: &QuotaArgs) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let set =
        |one: &QuotaArg| Operation::SetQuota { user, resource: one.resource, limit: one.limit };
    let operations: Vec<Operation> = args.set.iter().map(set).collect();
    let send = || send_as_operator(ctx, &session, &args.by, operations);
    let sent = (!args.set.is_empty()).then(send).transpose()?;
    let quotas = session.client.user(user)?.quotas;
    ctx.output(&json!({ "user": user, "quotas": quotas, "sent": sent }), || {
        let name = bold(&session.user_label(user));
        let Some(quotas) = quotas else {
            say!("{name} is an operator and has no quotas.");
            return;
        };
        say!("Quotas of {name}");
        say!();
        let columns = [("resource", Align::Left), ("used", Align::Right), ("limit", Align::Right)];
        let mut table = Table::new(&columns).indented(2);
        for resource in Resource::ALL {
            let limit = match quotas.limits.get(resource) {
                QUOTA_MAX => "unlimited".to_owned(),
                limit => group_digits(&limit.to_string()),
            };
            let used = group_digits(&quotas.used.get(resource).to_string());
            table.row([resource.name().to_owned(), used, limit]);
        }
        table.print();
        if let Some(sent) = &sent {
            say!("  {}", dim(&sent.summary()));
        }
    })
}

/// Runs `kanjo user suspend` or `kanjo user resume`.
pub fn set_suspended(ctx: &Context, args: &SuspensionArgs, suspended: bool) -> CliResult {
    let session = ctx.session()?;
    let user = session.book.user(&args.user)?;
    let reason = Reason { code: args.reason.clone(), reference: args.reference.clone() };
    let (operation, verb) = match suspended {
        true => (Operation::SuspendUser { user, reason }, "Suspended"),
        false => (Operation::ResumeUser { user, reason }, "Resumed"),
    };
    let sent = send_as_operator(ctx, &session, &args.by, vec![operation])?;
    ctx.output(&json!({ "user": user, "suspended": suspended, "sent": sent }), || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("{verb} {}.", bold(&session.user_label(user)));
        }
        say!("  {}", dim(&sent.summary()));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_parsed() {
        let limit = |text| parse_quota(text).map(|quota| (quota.resource, quota.limit)).ok();
        assert_eq!(limit("schedules=0"), Some((Resource::Schedules, Some(0))));
        assert_eq!(
            limit("storage_bytes=unlimited"),
            Some((Resource::StorageBytes, Some(QUOTA_MAX)))
        );
        assert_eq!(limit("tokens=default"), Some((Resource::Tokens, None)));
        for bad in ["tokens", "coins=1", "tokens=-1", "tokens=", "tokens=9007199254740992"] {
            assert_eq!(limit(bad), None, "{bad}");
        }
    }
}
