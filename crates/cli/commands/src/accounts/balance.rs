//! `kanjo balance`: what a wallet has booked, held and available, and what restricts it.

use super::wallet;
use crate::lookup;
use clap::Args;
use kanjo_api::{BalanceView, FreezeScope, FreezeView};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::describe::direction_text;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, group_digits, utc};
use kanjo_cli_kit::say;
use kanjo_types::journal::Side;
use kanjo_types::{Amount, SignedAmount};
use serde_json::json;

/// Options of `kanjo balance`.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kanjo balance alice\n  kanjo balance carol --token JPY --json\n\n\
    The booked balance includes the money on hold. What is available excludes it, and takes a\n\
    credit line, a floor and claims into account. The amounts are the node's, not proven."
)]
pub struct BalanceArgs {
    /// Wallet id, local name or external id.
    wallet: String,
    /// Only this token: its symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: Option<String>,
}

/// Runs `kanjo balance`.
pub fn balance(ctx: &Context, args: &BalanceArgs) -> CliResult {
    let session = ctx.session()?;
    let mut view = wallet::find(&session, lookup::wallet(&session, &args.wallet)?)?;
    if let Some(token) = &args.token {
        let token = session.token(token)?.id;
        view = session.client.wallet_page(view.id, token)?;
        view.balances.retain(|it| it.token == token);
        view.next_token = None;
    }
    let json = json!({
        "wallet": view.id, "closed": view.closed, "balances": view.balances,
        "next_token": view.next_token,
    });
    ctx.output(&json, || {
        if view.closed {
            say!("The wallet is closed.");
        }
        if view.balances.is_empty() {
            return say!("No balance yet.");
        }
        let [booked, held, available] =
            ["booked", "held", "available"].map(|it| (it, Align::Right));
        let mut table = Table::new(&[("token", Align::Left), booked, held, available]);
        for it in &view.balances {
            let [held, available] =
                [it.reserved, it.available].map(|sum| group_digits(&sum.to_decimal(it.decimals)));
            let available = if is_debit_normal(it) { "-".to_owned() } else { available };
            table.row([it.symbol.clone(), balance_text(it, it.booked), held, available]);
        }
        table.print();
        for it in &view.balances {
            remarks(it).iter().for_each(|line| say!("{}: {line}", it.symbol));
        }
        if let Some(token) = view.next_token {
            say!("… and more from token {token} on; choose one with --token");
        }
    })
}

/// Returns whether the wallet is in a category such as loans, whose balances normally are debits.
pub(crate) fn is_debit_normal(view: &BalanceView) -> bool {
    view.category.as_ref().is_some_and(|it| it.normal_side == Side::Debit)
}

/// Formats a balance: with its side if the normal side is debit, and otherwise with its sign.
pub(super) fn balance_text(view: &BalanceView, balance: SignedAmount) -> String {
    let digits = |amount: SignedAmount| group_digits(&amount.to_decimal(view.decimals));
    match (is_debit_normal(view), balance.gain()) {
        (false, _) => digits(balance),
        (true, 0) => format!("{} debit", digits(balance.negated())),
        (true, _) => format!("{} credit", digits(balance)),
    }
}

/// Describes a balance's category, and the claims and freezes that restrict it, one line each.
pub(super) fn remarks(view: &BalanceView) -> Vec<String> {
    let claims = (view.claims != Amount::ZERO).then(|| {
        let amount = group_digits(&view.claims.to_decimal(view.decimals));
        format!("owes {amount} {} in claims and cannot pay until they are settled", view.symbol)
    });
    let freeze = |it: &FreezeView| {
        let scope = match it.scope {
            FreezeScope::Wallet => "",
            FreezeScope::User => " in all wallets of its owner",
            FreezeScope::Token => " for all holders",
        };
        let until = it.until_ms.map(|ms| format!(" until {}", utc(ms))).unwrap_or_default();
        format!("{} payments are frozen{scope}{until}", direction_text(it.direction))
    };
    let category = view.category.as_ref().map(|it| format!("in the category {}", it.category));
    category.into_iter().chain(claims).chain(view.freezes.iter().map(freeze)).collect()
}
