//! Lookup of a wallet or user by its external id, such as a customer of a Wallets Manager.
//!
//! Anyone can assign any external id in its own namespace. Only commands that sign nothing may
//! therefore use this module, and they say whose external id they have found.

use kanjo_api::accounts::{ACCOUNTS_PAGE_MAX, AccountQuery, LabelView, WalletSummary};
use kanjo_cli_kit::context::Session;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::note;
use kanjo_types::{UserId, WalletId};
use std::fmt::Display;

/// Maximum number of users with one external id whose wallets are fetched.
const USERS_MAX: usize = 16;

fn query(external_id: &str) -> AccountQuery {
    let (external_id, limit) = (Some(external_id.to_owned()), Some(ACCOUNTS_PAGE_MAX));
    AccountQuery { external_id, limit, ..AccountQuery::default() }
}

/// Returns the wallets of the users that match `query`, each with its owner's label. It leaves out
/// the owners of `labelled`, whose wallets have the external id themselves.
pub(crate) fn wallets_of_users(
    session: &Session,
    query: &AccountQuery,
    labelled: &[WalletSummary],
) -> CliResult<Vec<(WalletSummary, Option<LabelView>)>> {
    let of_users = AccountQuery { parent: None, limit: Some(USERS_MAX), ..query.clone() };
    let mut found = Vec::new();
    for user in session.client.users(&of_users)?.users {
        let is_wanted = query.parent.is_none_or(|owner| owner == user.id);
        if is_wanted && labelled.iter().all(|wallet| wallet.owner != user.id) {
            let (parent, limit) = (Some(user.id), Some(ACCOUNTS_PAGE_MAX));
            let own =
                session.client.wallets(&AccountQuery { parent, limit, ..Default::default() })?;
            found.extend(own.wallets.into_iter().map(|wallet| (wallet, user.label.clone())));
        }
    }
    Ok(found)
}

/// Resolves a wallet's id or local name, or else its external id or that of its owner.
pub(crate) fn wallet(session: &Session, text: &str) -> CliResult<WalletId> {
    session.book.wallet(text).or_else(|unknown| {
        only_match(session, text, unknown, |query| {
            let labelled = session.client.wallets(query)?.wallets;
            let owned = wallets_of_users(session, query, &labelled)?;
            let labelled = labelled.into_iter().map(|wallet| (wallet.id, wallet.label));
            Ok(labelled.chain(owned.into_iter().map(|(it, label)| (it.id, label))).collect())
        })
    })
}

/// Resolves a user's id or local name, or else its external id.
pub(crate) fn user(session: &Session, text: &str) -> CliResult<UserId> {
    session.book.user(text).or_else(|unknown| {
        only_match(session, text, unknown, |query| {
            let users = session.client.users(query)?.users;
            Ok(users.into_iter().map(|user| (user.id, user.label)).collect())
        })
    })
}

/// Returns the only account that `search` finds for an external id, or `unknown` if there is none.
fn only_match<Id: Copy + Display>(
    session: &Session,
    text: &str,
    unknown: CliError,
    search: impl FnOnce(&AccountQuery) -> CliResult<Vec<(Id, Option<LabelView>)>>,
) -> CliResult<Id> {
    // A mistyped id is not a name, and anyone could have taken it as an external id.
    if unknown.code == "bad_id" {
        return Err(unknown);
    }
    let describe = |(id, label): &(Id, Option<LabelView>)| match label {
        Some(label) => format!("{id}, labelled by {}", session.user_label(label.namespace)),
        None => id.to_string(),
    };
    match search(&query(text))?.as_slice() {
        [] => Err(unknown),
        [only] => {
            note(&format!("{text:?} is the external id of {}", describe(only)));
            Ok(only.0)
        }
        several => {
            let shown: Vec<String> = several.iter().take(USERS_MAX).map(describe).collect();
            let message = format!("the external id {text:?} names several: {}", shown.join("; "));
            Err(CliError::new("ambiguous_name", message).hint("pass the id of the one you mean"))
        }
    }
}
