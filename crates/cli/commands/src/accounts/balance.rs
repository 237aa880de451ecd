//! `kanjo balance`: what a wallet has booked, held and available, and what restricts it.

use super::wallet;
use crate::lookup;
use clap::Args;
use kanjo_api::{BalanceView, FreezeScope, FreezeView};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::direction_text;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::output::text::{Align, Table, group_digits, utc};
use kanjo_cli_kit::say;
use kanjo_client::Optional as _;
use kanjo_types::journal::Side;
use kanjo_types::{Amount, SignedAmount, TokenId, WalletId};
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
    /// Only this token: its symbol or number. A holder of one of its roles reads any wallet in it.
    #[arg(long, value_name = "SYMBOL")]
    token: Option<String>,
}

/// Fetches a wallet's balance in one token, or `None` if it has never held that.
pub(crate) fn find(
    session: &Session,
    id: WalletId,
    token: TokenId,
) -> CliResult<Option<BalanceView>> {
    match session.client.wallet_balance(id, token) {
        Err(error) if error.code() == Some("unknown_state") => Ok(None),
        found => found.map(Some).map_err(|error| wallet::explain(session, id, error)),
    }
}

/// Runs `kanjo balance`.
pub fn balance(ctx: &Context, args: &BalanceArgs) -> CliResult {
    let session = ctx.session()?;
    let id = lookup::wallet(&session, &args.wallet)?;
    let (closed, balances, next_token) = if let Some(token) = &args.token {
        let balance = find(&session, id, session.token(token)?.id)?;
        // An officer reads the balance, but not the wallet.
        let closed = session.client.wallet(id).optional()?.map(|it| it.closed);
        (closed, Vec::from_iter(balance), None)
    } else {
        let view = wallet::find(&session, id)?;
        (Some(view.closed), view.balances, view.next_token)
    };
    let json =
        json!({ "wallet": id, "closed": closed, "balances": balances, "next_token": next_token });
    ctx.output(&json, || {
        if closed == Some(true) {
            say!("The wallet is closed.");
        }
        if balances.is_empty() {
            return say!("No balance yet.");
        }
        let [booked, held, available] =
            ["booked", "held", "available"].map(|it| (it, Align::Right));
        let mut table = Table::new(&[("token", Align::Left), booked, held, available]);
        for it in &balances {
            let [held, available] =
                [it.reserved, it.available].map(|sum| group_digits(&sum.to_decimal(it.decimals)));
            let available = if is_debit_normal(it) { "-".to_owned() } else { available };
            table.row([it.symbol.clone(), balance_text(it, it.booked), held, available]);
        }
        table.print();
        for it in &balances {
            remarks(it).iter().for_each(|line| say!("{}: {line}", it.symbol));
        }
        if let Some(token) = next_token {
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
