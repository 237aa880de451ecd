//! `kanjo interest`: pays interest on wallet balances.

use crate::accounts::wallet;
use clap::{Args, Subcommand};
use kanjo_api::TokenRef;
use kanjo_api::books::{Accrual, AccrualPage, AccrualQuery};
use kanjo_cli_kit::args::parse_rate;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signer, send_cosigned};
use kanjo_types::interest::{DayCount, Rounding};
use kanjo_types::money::Role;
use kanjo_types::{Amount, Date, Operation};
use serde_json::json;
use std::collections::BTreeSet;

/// Interest on balances.
#[derive(Debug, Subcommand)]
pub enum InterestCommand {
    /// Pay interest on current balances. The issuer and the owner of the paying wallet both sign.
    Pay(PayArgs),
}

/// Options of `kanjo interest pay`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo interest pay --token JPY --from operator --rate 2.5% --days 30 \
    alice bob\n\n\
    Each wallet gets balance × rate × days / year, rounded down to the smallest unit."
)]
pub struct PayArgs {
    /// Wallets that receive interest: ids or local names.
    #[arg(value_name = "WALLET", required = true)]
    to: Vec<String>,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// Paying wallet: id or local name.
    #[arg(long, value_name = "WALLET")]
    from: String,
    /// Annual rate, such as 2.5%.
    #[arg(long, value_name = "PERCENT", value_parser = parse_rate)]
    rate: u32,
    /// Length of the interest period in days. It ends yesterday.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=3660))]
    days: u16,
    /// The issuer who signs. Default: the first issuer with a local key.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

/// Runs `kanjo interest`.
pub fn interest(ctx: &Context, command: &InterestCommand) -> CliResult {
    let InterestCommand::Pay(args) = command;
    let session = ctx.session()?;
    let token = session.token(&args.token)?;
    let from = session.book.wallet(&args.from)?;
    let to = args.to.iter().map(|to| session.book.wallet(to)).collect::<CliResult<Vec<_>>>()?;
    let mut seen = BTreeSet::new();
    if let Some(twice) = to.iter().find(|wallet| !seen.insert(**wallet)) {
        let wallet = session.wallet_label(*twice);
        return Err(CliError::usage(format!("{wallet} is listed twice, and would be paid twice")));
    }
    let holders = token.authorities.iter().find(|one| one.role == Role::Issuer);
    let holders = holders.map_or_else(|| vec![token.issuer], |one| one.holders.clone());
    let mut signers = if args.signers.is_empty() {
        vec![pick_signer(ctx, &session, &holders, None, &args.sign)?]
    } else {
        args.signers.iter().map(|user| session.book.user(user)).collect::<CliResult<Vec<_>>>()?
    };
    signers.push(wallet::find(&session, from)?.owner);
    let today = session.client.books(&TokenRef::Number(token.id))?.today;
    let before = |days: i32| today.plus_days(-days).unwrap_or(Date::MIN);
    let page = session.client.accruals(&AccrualQuery {
        token: TokenRef::Number(token.id),
        wallets: Some(to.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")),
        category: None,
        side: None,
        from: before(args.days.into()),
        to: before(1),
        rate_ppm: args.rate,
        day_count: DayCount::Act365,
        rounding: Rounding::Down,
        cursor: None,
    })?;
    let AccrualPage { side, terms, height, .. } = page;
    let due = page.accruals.iter().filter(|it| it.amount > Amount::ZERO);
    let operations: Vec<_> = due
        .map(|&Accrual { wallet, amount, .. }| Operation::PayInterest {
            token: token.id,
            wallet,
            side,
            counterparty: from,
            terms,
            amount,
            height,
        })
        .collect();
    let count = operations.len();
    let sent = send_cosigned(ctx, &session, &signers, operations, &args.sign)?;
    let json = json!({ "accruals": page, "sent": sent });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let symbol = &token.symbol;
            say!("{}", bold(&format!("Interest paid in {symbol} to {count} wallets.")));
        }
        say!("  {}", dim(&sent.summary()));
    })
}
