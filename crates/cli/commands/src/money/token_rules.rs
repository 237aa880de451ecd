//! `kanjo token policy` and `kanjo token role`, and the display of a token's rules.

use clap::{Args, Subcommand};
use kanjo_api::TokenView;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::args::{GrantArg, parse_grant};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::{Labels, direction_text, grant_text, holders_text};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, note, utc};
use kanjo_cli_kit::policy::{PolicyArgs, PolicyPart, policy_lines, powers_given_up};
use kanjo_cli_kit::say;
use kanjo_client::now_ms;
use kanjo_types::UserId;
use kanjo_types::money::{AdminAction, Grant, Role};
use kanjo_types::policy::Policy;
use serde_json::json;

/// The policy of a token.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Change a token's policy, within its charter (the policy that it was created with). Omitted
    /// settings stay unchanged.
    #[command(after_help = "Example:\n  kanjo token policy set GBP --fee-bp 3\n  \
        kanjo token policy set GBP --drop freezable --drop fee\n  \
        kanjo token policy set GBP --withdraw\n\n\
        A change that favours holders takes effect immediately. An unfavourable change takes\n\
        effect after the token's notice period. A change that exceeds the charter is rejected,\n\
        but limits can be lowered unless the token was created with --charter none.")]
    Set(SetPolicyArgs),
}

/// Options of `kanjo token policy set`.
#[derive(Debug, Args)]
pub struct SetPolicyArgs {
    /// Token symbol or number.
    token: String,
    #[command(flatten)]
    policy: PolicyArgs,
    /// Remove a part of the policy. Can be repeated.
    #[arg(long = "drop", value_name = "PART", value_enum, help_heading = "Policy")]
    dropped: Vec<PolicyPart>,
    /// Withdraw the announced change. Until it takes effect or is withdrawn, no other is accepted.
    #[arg(long, help_heading = "Policy")]
    withdraw: bool,
    #[command(flatten)]
    order: ProposalArgs,
}

/// The roles of a token.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Assign a role, as ROLE=USER,USER:THRESHOLD.
    #[command(after_help = "Example:\n  kanjo token role set GBP freezer=alice,bob:2\n\n\
        The roles are issuer, freezer, reverser, approver, auditor, governor and accountant.\n\
        With ':2', each action needs the approval of two holders (maker-checker).")]
    Set(SetRoleArgs),
}

/// Options of `kanjo token role set`.
#[derive(Debug, Args)]
pub struct SetRoleArgs {
    /// Token symbol or number.
    token: String,
    /// The role and its holders.
    #[arg(value_name = "GRANT", value_parser = parse_grant)]
    grant: GrantArg,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo token policy`.
pub fn policy(ctx: &Context, command: PolicyCommand) -> CliResult {
    let PolicyCommand::Set(args) = command;
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    // The parts of the policy that stay are signed too.
    let rules = session.proven.token(token.id)?.rules;
    let current = rules.map(|rules| rules.at(now_ms()).clone()).unwrap_or_default();
    let mut policy = args.policy.apply(&session, token.decimals, current.clone())?;
    args.dropped.iter().for_each(|part| part.drop_from(&mut policy));
    if policy == current && !(args.withdraw && token.scheduled_policy.is_some()) {
        return Err(CliError::new("nothing_changed", "the token already has this policy")
            .hint("see it with: kanjo token show SYMBOL"));
    }
    if let Some(field) = policy.exceeds(&token.charter) {
        let message = format!(
            "the charter of {} does not permit this: {field} would be harsher to holders than when \
             the token was created",
            token.symbol
        );
        let fail = CliError::new("against_charter", message);
        return Err(CliError { field: Some(format!("policy.{field}")), ..fail }
            .hint("see the charter with: kanjo token show SYMBOL"));
    }
    let action = AdminAction::SetPolicy { token: token.id, policy: Box::new(policy) };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("POLICY"))?;
    let after = session.client.token(token.id)?;
    if ctx.json {
        let extra = json!({
            "token": token.id, "policy": after.policy, "scheduled_policy": after.scheduled_policy,
        });
        return ctx.output(&outcome.json(extra), || {});
    }
    let mut when = match &after.scheduled_policy {
        Some(coming) => format!("announced, takes effect at {}", utc(coming.from_ms)),
        None => "in effect now".to_owned(),
    };
    if token.scheduled_policy.is_some() && token.scheduled_policy != after.scheduled_policy {
        when.push_str("; the previously announced change is withdrawn");
    }
    outcome.print(
        ctx,
        &session,
        &format!("{}: {when}.", bold(&format!("Policy of {}", token.symbol))),
    )
}

/// Runs `kanjo token role`.
pub fn role(ctx: &Context, command: RoleCommand) -> CliResult {
    let RoleCommand::Set(args) = command;
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let grant = args.grant.resolve(&session)?;
    let action = AdminAction::SetRole { token: token.id, grant: grant.clone() };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("ROLE"))?;
    explain_treasury(&session, &token, &grant);
    if ctx.json {
        return ctx.output(&outcome.json(json!({ "token": token.id, "grant": grant })), || {});
    }
    let labels = Labels::of(&session);
    let head = bold(&format!("Roles of {}", token.symbol));
    outcome.print(ctx, &session, &format!("{head}: {}.", grant_text(&grant, &labels)))
}

/// Says what changes if `grant` ends the Wallets Manager's power to issue alone. That is not
/// refused, because it is also the answer to a stolen key.
fn explain_treasury(session: &Session, token: &TokenView, grant: &Grant) {
    let Some(name) = session.book.treasury.and_then(|it| session.book.wallet_name(it)) else {
        return;
    };
    let issues = |holders: &[UserId], threshold: u8| {
        threshold == 1 && session.book.users.get(name).is_some_and(|it| holders.contains(it))
    };
    let before = kanjo_cli_kit::roles::holders(token, Role::Issuer);
    if grant.role == Role::Issuer
        && issues(&before.users, before.threshold)
        && !issues(&grant.holders, grant.threshold)
    {
        note(&format!(
            "note: with this role, the Wallets Manager pays top-ups from its treasury, and \
             withdrawals into it. Keep that funded: kanjo token issue {} {name} AMOUNT",
            token.symbol
        ));
    }
}

/// Prints a token's freeze, policy, charter, pending policy change and role holders.
pub fn show_rules(session: &Session, token: &TokenView, labels: &Labels<'_>) {
    let lines = |policy: &Policy| {
        let money = |amount| labels.money(token.id, amount);
        policy_lines(policy, &money, &|id| session.wallet_label(id))
    };
    if let Some(freeze) = &token.frozen {
        let until =
            freeze.until_ms.map_or_else(String::new, |until| format!(" until {}", utc(until)));
        say!("  frozen          {} payments{until}", direction_text(freeze.direction));
    }
    let in_force = lines(&token.policy);
    if token.charter.is_plain() {
        say!("  policy          plain: nobody can freeze, reverse, limit or charge payments");
    } else {
        show_lines("policy", &in_force);
    }
    let mut charter = without(&lines(&token.charter), &in_force);
    if !charter.is_empty() {
        charter.insert(0, "the token was created with:".to_owned());
        show_lines("charter", &charter);
    }
    let given_up = powers_given_up(&token.charter);
    if !given_up.is_empty() {
        say!("  given up        for good: {}", given_up.join(", "));
    }
    if let Some(coming) = &token.scheduled_policy {
        let coming_lines = lines(&coming.policy);
        let mut changes = vec![format!("from {}:", utc(coming.from_ms))];
        changes.extend(without(&coming_lines, &in_force));
        let removed = without(&in_force, &coming_lines);
        changes.extend(removed.iter().map(|line| format!("no longer: {line}")));
        show_lines("scheduled", &changes);
    }
    let others: Vec<_> = token
        .authorities
        .iter()
        .filter(|one| one.threshold > 1 || one.holders != [token.issuer])
        .collect();
    for (position, one) in others.iter().enumerate() {
        let title = if position == 0 { "roles" } else { "" };
        let holders = holders_text(&one.holders, one.threshold, labels);
        say!("  {title:<14}  {} {holders}", one.role.name());
    }
    if others.is_empty() && !token.charter.is_plain() {
        say!("  roles           all held by the issuer");
    }
}

/// Returns the `lines` that are not in `others`.
fn without(lines: &[String], others: &[String]) -> Vec<String> {
    lines.iter().filter(|line| !others.contains(line)).cloned().collect()
}

fn show_lines(title: &str, lines: &[String]) {
    if lines.is_empty() {
        say!("  {title:<14}  plain");
    }
    for (position, line) in lines.iter().enumerate() {
        let title = if position == 0 { title } else { "" };
        say!("  {title:<14}  {line}");
    }
}
