//! `kanjo interest`: pays interest on wallet balances.

use crate::accounts::wallet;
use clap::{Args, Subcommand};
use kanjo_cli_kit::args::parse_rate;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, dim};
use kanjo_cli_kit::parse::ArgError;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, pick_signer, send_cosigned};
use kanjo_types::Operation;
use kanjo_types::money::Role;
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
    /// Length of the interest period, in days.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    days: u16,
    /// Days per year: 360, 365 or 366.
    #[arg(long, default_value = "365", value_parser = parse_year)]
    year: u16,
    /// The issuer who signs. Default: the first issuer with a local key.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    #[command(flatten)]
    sign: SignArgs,
}

fn parse_year(text: &str) -> Result<u16, ArgError> {
    match text {
        "360" => Ok(360),
        "365" => Ok(365),
        "366" => Ok(366),
        _ => Err(ArgError::Year),
    }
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
    let operation = Operation::PayInterest {
        token: token.id,
        from,
        to: to.clone(),
        rate_ppm: args.rate,
        days: args.days,
        year: args.year,
    };
    let sent = send_cosigned(ctx, &session, &signers, vec![operation], &args.sign)?;
    let json = json!({
        "token": token.id, "from": from, "to": to, "rate_ppm": args.rate, "days": args.days,
        "year": args.year, "sent": sent,
    });
    ctx.output(&json, || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            let (count, symbol) = (to.len(), &token.symbol);
            say!("{}", bold(&format!("Interest paid in {symbol} to {count} wallets.")));
        }
        say!("  {}", dim(&sent.summary()));
    })
}
