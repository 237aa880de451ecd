//! `kanjo terms`: the per-wallet settings that a token's approver controls.

use crate::listing::{self, ListArgs};
use clap::{Args, Subcommand};
use kanjo_cli_kit::approvals::{ProposalArgs, order};
use kanjo_cli_kit::args::parse_amount_or_zero;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, bold};
use kanjo_cli_kit::say;
use kanjo_types::money::AdminAction;
use kanjo_types::record::auxiliary::TermsRecord;
use kanjo_types::record::{Record, RowKey, Table as LedgerTable};
use kanjo_types::{Amount, TokenId, WalletId};
use serde_json::json;

/// A wallet's terms for a token.
#[derive(Debug, Subcommand)]
pub enum TermsCommand {
    /// Set a wallet's approval, class, credit limit or minimum balance. Omitted settings stay
    /// unchanged.
    #[command(after_help = "Example:\n  kanjo terms set alice --token BOND --approve\n  \
        kanjo terms set shop --token GBP --class 1\n  \
        kanjo terms set shop --token GBP --credit 5000")]
    Set(SetArgs),
    /// Show a wallet's terms.
    #[command(after_help = "Example:\n  kanjo terms show alice --token GBP")]
    Show {
        /// Wallet id or local name.
        wallet: String,
        /// Token symbol or number.
        #[arg(long, value_name = "SYMBOL")]
        token: String,
    },
    /// List all terms of a token or a wallet.
    #[command(after_help = "Example:\n  kanjo terms list GBP")]
    List(ListArgs),
}

/// Options of `kanjo terms set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Wallet id or local name.
    wallet: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// Allow the wallet to receive a token that has an allow-list.
    #[arg(long, conflicts_with = "revoke")]
    approve: bool,
    /// Withdraw the approval. The wallet can still spend its balance.
    #[arg(long)]
    revoke: bool,
    /// The wallet's class, which selects its limits.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=7))]
    class: Option<u8>,
    /// Overdraft limit, in tokens.
    #[arg(long, value_name = "AMOUNT")]
    credit: Option<String>,
    /// Minimum balance, in tokens.
    #[arg(long, value_name = "AMOUNT")]
    floor: Option<String>,
    #[command(flatten)]
    order: ProposalArgs,
}

/// Runs `kanjo terms`.
pub fn terms(ctx: &Context, command: TermsCommand) -> CliResult {
    match command {
        TermsCommand::Set(args) => set(ctx, &args),
        TermsCommand::Show { wallet, token } => show(ctx, &wallet, &token),
        TermsCommand::List(list) => show_list(ctx, &list),
    }
}

/// Fetches the wallet's current terms, if any were set.
fn current_terms(
    session: &Session,
    wallet: WalletId,
    token: TokenId,
) -> CliResult<Option<TermsRecord>> {
    match session.proven.own_record(LedgerTable::Terms, RowKey::wallet_state(wallet, token))? {
        Some(Record::Terms(terms)) => Ok(Some(*terms)),
        Some(_) => Err(listing::unexpected_record()),
        None => Ok(None),
    }
}

fn set(ctx: &Context, args: &SetArgs) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let wallet = session.book.wallet(&args.wallet)?;
    let before = current_terms(&session, wallet, token.id)?;
    let (approved, class, credit, floor) = before
        .map_or((false, 0, Amount::ZERO, Amount::ZERO), |terms| {
            (terms.approved, terms.class, terms.credit, terms.floor)
        });
    let amount = |text: &Option<String>, before: Amount| match text {
        Some(text) => parse_amount_or_zero(text, token.decimals),
        None => Ok(before),
    };
    let approved = (approved || args.approve) && !args.revoke;
    let class = args.class.unwrap_or(class);
    let (credit, floor) = (amount(&args.credit, credit)?, amount(&args.floor, floor)?);
    let action = AdminAction::SetTerms { token: token.id, wallet, approved, class, credit, floor };
    let outcome = order(ctx, &session, action, Vec::new(), &args.order, Some("TERMS"))?;
    if ctx.json {
        let extra = json!({
            "wallet": wallet, "token": token.id, "approved": approved, "class": class,
            "credit_minor": credit, "floor_minor": floor,
        });
        return ctx.output(&outcome.json(extra), || {});
    }
    let shown = describe_terms(&Labels::of(&session), token.id, approved, class, credit, floor);
    let done = format!(
        "{} in {}: {shown}.",
        bold(&format!("Terms of {}", session.wallet_label(wallet))),
        token.symbol
    );
    outcome.print(ctx, &session, &done)
}

fn describe_terms(
    labels: &Labels<'_>,
    token: TokenId,
    approved: bool,
    class: u8,
    credit: Amount,
    floor: Amount,
) -> String {
    let mut parts = Vec::new();
    if approved {
        parts.push("approved".to_owned());
    }
    parts.push(format!("class {class}"));
    if credit != Amount::ZERO {
        parts.push(format!("credit {}", labels.money(token, credit)));
    }
    if floor != Amount::ZERO {
        parts.push(format!("floor {}", labels.money(token, floor)));
    }
    parts.join(", ")
}

fn show(ctx: &Context, wallet: &str, token: &str) -> CliResult {
    let session = ctx.session()?;
    let token = session.token(token)?;
    let wallet = crate::lookup::wallet(&session, wallet)?;
    crate::accounts::balance::find(&session, wallet, token.id)?;
    let terms = current_terms(&session, wallet, token.id)?;
    let labels = Labels::of(&session);
    ctx.output(&json!({ "wallet": wallet, "token": token.id, "terms": terms }), || {
        say!("Terms of {} in {}", bold(&session.wallet_label(wallet)), token.symbol);
        let Some(terms) = &terms else {
            say!("  no terms set: not approved, class 0, no credit, no floor");
            return;
        };
        say!("  approved  {}", if terms.approved { "yes" } else { "no" });
        say!("  class     {}", terms.class);
        say!("  credit    {}", labels.money(token.id, terms.credit));
        say!("  floor     {}", labels.money(token.id, terms.floor));
        say!("  set by    action {}", terms.action);
    })
}

fn show_list(ctx: &Context, list: &ListArgs) -> CliResult {
    let session = ctx.session()?;
    let labels = Labels::of(&session);
    let page = listing::page(&session, LedgerTable::Terms, list)?;
    let table =
        Table::new(&[("wallet", Align::Left), ("token", Align::Left), ("terms", Align::Left)]);
    listing::print_page(ctx, &page, table, |record| match record {
        Record::Terms(terms) => Some(vec![
            session.wallet_label(terms.wallet),
            labels.symbol(terms.token),
            describe_terms(
                &labels,
                terms.token,
                terms.approved,
                terms.class,
                terms.credit,
                terms.floor,
            ),
        ]),
        _ => None,
    })
}
