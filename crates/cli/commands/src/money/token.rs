//! `kanjo token`: create, list, issue, redeem; policy and roles are in `token_rules`.

use super::token_rules::{PolicyCommand, RoleCommand, policy, role, show_rules};
use super::value_date::ValueDateArgs;
use clap::{Args, Subcommand};
use kanjo_api::TokenView;
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::args::{GrantArg, parse_grant, resolve_grants};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::dry_run::DryRunArgs;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, group_digits};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::policy::CharterArgs;
use kanjo_cli_kit::roles::{self, add_holders};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{
    ApprovalRule, SendOutcome, SignArgs, pick_signer, print_sent, send_cosigned,
};
use kanjo_types::money::{AdminAction, Role};
use kanjo_types::policy::Policy;
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, Operation};
use serde_json::json;

/// Tokens: create, list, issue, redeem, policy, roles.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token. Powers that its charter does not keep can never be enabled later.
    #[command(after_help = "Example:\n  \
        kanjo token create EUR --name Euro --decimals 2 --issuer operator --charter regulated\n  \
        kanjo token create PTS --name Points --decimals 0 --issuer operator --charter none\n  \
        kanjo token create GBP --name Pound --decimals 2 --issuer operator \\\n    \
        --freezable --reversible 24h --clawback follow --fee-bp 5 --fee-to operator \\\n    \
        --credit --floors --class \"payment=100,day=500\" --class none --notice 7d \\\n    \
        --grant freezer=alice,bob:2 --grant reverser=alice,bob:2\n  \
        kanjo token create BOND --name \"Bond 2031\" --decimals 0 --issuer operator --allow-list")]
    Create(Box<CreateArgs>),
    /// List all tokens.
    #[command(after_help = "Example:\n  kanjo token list")]
    List,
    /// Show a token.
    #[command(after_help = "Example:\n  kanjo token show JPY")]
    Show {
        /// Symbol or number.
        token: String,
    },
    /// Issue new money to a wallet. The issuer signs.
    #[command(after_help = "Example:\n  kanjo token issue JPY alice 50000")]
    Issue(SupplyArgs),
    /// Withdraw money from circulation. The issuer and the wallet's owner sign.
    #[command(after_help = "Example:\n  kanjo token redeem JPY operator 50000")]
    Redeem(SupplyArgs),
    /// Change the token's policy, within its charter.
    #[command(subcommand)]
    Policy(PolicyCommand),
    /// Assign the token's roles.
    #[command(subcommand)]
    Role(RoleCommand),
}

/// Options of `kanjo token create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Unique symbol: up to 12 characters from A-Z and 0-9, starting with a letter.
    symbol: String,
    /// Full name.
    #[arg(long)]
    name: String,
    /// Decimal places of amounts.
    #[arg(long)]
    decimals: u8,
    /// The user who issues and redeems: id or local name.
    #[arg(long, value_name = "USER")]
    issuer: String,
    /// The signer. Default: the issuer.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    charter: CharterArgs,
    /// Holders of a role and the approvals required, as ROLE=USER,USER:THRESHOLD. Can be repeated.
    /// The issuer holds all other roles.
    #[arg(long = "grant", value_name = "GRANT", value_parser = parse_grant, help_heading = "Policy")]
    grants: Vec<GrantArg>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo token issue` and `redeem`.
#[derive(Debug, Args)]
pub struct SupplyArgs {
    /// Token symbol or number.
    token: String,
    /// Wallet id or local name.
    wallet: String,
    /// Amount in tokens, such as 12.50.
    amount: String,
    #[command(flatten)]
    date: ValueDateArgs,
    #[command(flatten)]
    order: ProposalArgs,
    #[command(flatten)]
    mode: DryRunArgs,
}

/// Runs `kanjo token`.
pub fn token(ctx: &Context, command: TokenCommand) -> CliResult {
    match command {
        TokenCommand::Create(args) => create(ctx, &args),
        TokenCommand::List => list(ctx),
        TokenCommand::Show { token } => show(ctx, &token),
        TokenCommand::Issue(args) => change_supply(ctx, &args, true),
        TokenCommand::Redeem(args) => change_supply(ctx, &args, false),
        TokenCommand::Policy(command) => policy(ctx, command),
        TokenCommand::Role(command) => role(ctx, command),
    }
}

fn create(ctx: &Context, args: &CreateArgs) -> CliResult {
    let session = ctx.session()?;
    let issuer = session.book.user(&args.issuer)?;
    let author = args.author.as_ref().map_or(Ok(issuer), |author| session.book.user(author))?;
    let policy = args.charter.charter(&session, args.decimals, Policy::regulated())?;
    let operations = vec![Operation::CreateToken(CreateToken {
        symbol: args.symbol.clone(),
        name: args.name.clone(),
        decimals: args.decimals,
        issuer,
        policy: Box::new(policy),
        grants: resolve_grants(&session, &args.grants)?,
    })];
    let sent = send_cosigned(ctx, &session, &[author], operations, &args.sign)?;
    let token = match &sent {
        SendOutcome::Recorded { .. } => Some(session.token(&args.symbol)?),
        SendOutcome::Drafted { .. } => None,
    };
    let labels = token.as_ref().map(|_| Labels::of(&session));
    ctx.output(&json!({ "token": token, "sent": sent }), || {
        if let Some(token) = &token {
            say!("Token {} created, number {}.", bold(&token.symbol), token.id);
            if let Some(labels) = &labels {
                show_rules(&session, token, labels);
            }
        }
        say!("  {}", dim(&sent.summary()));
        if token.is_some() {
            ctx.suggest(&format!("token issue {} WALLET AMOUNT", args.symbol));
        }
    })
}

fn list(ctx: &Context) -> CliResult {
    let session = ctx.session()?;
    let tokens = session.client.tokens()?;
    ctx.output(&tokens, || {
        let mut table = Table::new(&[
            ("number", Align::Right),
            ("symbol", Align::Left),
            ("name", Align::Left),
            ("decimals", Align::Right),
            ("in circulation", Align::Right),
            ("issuer", Align::Left),
            ("rules", Align::Left),
        ]);
        for token in &tokens {
            table.row([
                token.id.to_string(),
                token.symbol.clone(),
                token.name.clone(),
                token.decimals.to_string(),
                total_text(token, token.supply),
                session.user_label(token.issuer),
                policy_summary(token),
            ]);
        }
        table.print();
        if tokens.is_empty() {
            say!("No tokens yet.");
        }
    })
}

fn total_text(token: &TokenView, total: Amount) -> String {
    match token.totals_hidden {
        true => "hidden".to_owned(),
        false => group_digits(&total.to_decimal(token.decimals)),
    }
}

fn show(ctx: &Context, token: &str) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(token)?;
    let shown = |amount: Amount| total_text(&token, amount);
    let labels = Labels::of(&session);
    ctx.output(&token, || {
        say!("Token {} ({})", bold(&token.symbol), token.name);
        say!("  number          {}", token.id);
        say!("  decimals        {}", token.decimals);
        say!("  issuer          {}", session.user_label(token.issuer));
        say!("  issued          {}", shown(token.issued));
        say!("  redeemed        {}", shown(token.redeemed));
        say!("  in circulation  {}", shown(token.supply));
        if token.credit > Amount::ZERO {
            say!("  credit          {}", shown(token.credit));
        }
        show_rules(&session, &token, &labels);
    })
}

/// Summarises a token's policy as a list of keywords.
fn policy_summary(token: &TokenView) -> String {
    let policy = &token.policy;
    let words = [
        (token.frozen.is_some(), "frozen now"),
        (policy.supply_cap.is_some(), "cap"),
        (policy.freezable, "freezable"),
        (policy.reversal.is_some(), "reversible"),
        (policy.seizable, "seizable"),
        (policy.fee.is_some(), "fee"),
        (policy.allow_list, "allow-list"),
        (policy.credit, "credit"),
        (policy.floors, "floors"),
        (!policy.classes.is_empty(), "limits"),
        (token.scheduled_policy.is_some(), "change pending"),
    ];
    let words: Vec<&str> =
        words.iter().filter(|(holds, _)| *holds).map(|(_, word)| *word).collect();
    if words.is_empty() { "plain".to_owned() } else { words.join(", ") }
}

/// Returns the holders of the issuer role and their approval threshold.
pub fn issuers(token: &TokenView) -> ApprovalRule {
    roles::holders(token, Role::Issuer)
}

fn change_supply(ctx: &Context, args: &SupplyArgs, issue: bool) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let wallet = session.book.wallet(&args.wallet)?;
    let amount = parse_amount(&args.amount, token.decimals)?;
    let ApprovalRule { users: holders, threshold } = issuers(&token);
    let shown = group_digits(&amount.to_decimal(token.decimals));
    let shown = bold(&format!("{shown} {}", token.symbol));
    let label = session.wallet_label(wallet) + &args.date.text();
    let done = if issue {
        format!("Issued {shown} to {label}.")
    } else {
        format!("Redeemed {shown} from {label}.")
    };
    let json = json!({ "token": token.id, "wallet": wallet, "amount_minor": amount });
    let is_dated = args.date.value_date.is_some();
    if is_dated && args.order.reason.is_some() {
        return Err(CliError::usage("--reason makes this a proposal, which has no --value-date"));
    }
    if !is_dated && (threshold > 1 || args.order.reason.is_some()) {
        if args.mode.dry_run {
            return Err(CliError::usage(
                "--dry-run cannot try a proposal, which --reason or several issuers make this",
            ));
        }
        let id = token.id;
        let action = if issue {
            AdminAction::Issue { token: id, to: wallet, amount }
        } else {
            AdminAction::Redeem { token: id, from: wallet, amount }
        };
        let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("SUPPLY"))?;
        if ctx.json {
            return ctx.output(&outcome.json(json), || {});
        }
        return outcome.print(ctx, &session, &done);
    }
    let operation = if issue {
        Operation::Issue { token: token.id, to: wallet, amount }
    } else {
        Operation::Redeem { token: token.id, from: wallet, amount }
    };
    let named = args.order.signers.first();
    let sign = &args.order.sign;
    let issuer = match holders.first() {
        Some(first) if args.mode.dry_run && named.is_none() => {
            pick_signer(ctx, &session, &holders, None, sign).unwrap_or(*first)
        }
        _ => pick_signer(ctx, &session, &holders, named, sign)?,
    };
    let mut signers = vec![issuer];
    for name in args.order.signers.iter().skip(1) {
        signers.push(session.book.user(name)?);
    }
    if is_dated {
        // A proposal has no value date, so several issuers sign together.
        add_holders(ctx, &session, &token, &[Role::Issuer], &mut signers, sign)?;
    }
    let signers = args.date.signers(ctx, &session, &token, signers, sign, &args.mode)?;
    let operations = args.date.operation().into_iter().chain([operation]).collect();
    let Some(sent) = args.mode.send(ctx, &session, &signers, operations, sign)? else {
        return Ok(());
    };
    print_sent(ctx, json, &sent, &done, "")
}
