//! Payee names: the name that a user's sponsor attests, which anyone sees who knows its wallet.
//!
//! A name is the attribute `payee_name`. The nodes keep published names outside their backups, so
//! the sponsor's attribute store is their source after a restore.

use crate::attributes::AttributeStore;
use kanjo_api::payee_name::{
    PAYEE_NAME, PayeeName, PayeeNameOpening, PayeeNameStatus, PublishedName, is_valid_payee_name,
};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{bold, note};
use kanjo_cli_kit::say;
use kanjo_client::{AttributeOpening, Client};
use kanjo_types::{UserId, WalletId};
use serde::Serialize;
use serde_json::json;

/// A view with the payee name of its wallet, as JSON.
#[derive(Serialize)]
pub(crate) struct Named<'a, T> {
    #[serde(flatten)]
    pub view: &'a T,
    /// `null` if the node could not be asked.
    pub payee_name: Option<&'a PayeeName>,
}

/// Returns the opening of a new payee name.
///
/// # Errors
/// A usage error if the nodes would not publish the name.
pub fn opening(name: &str) -> CliResult<AttributeOpening> {
    if !is_valid_payee_name(name) {
        return Err(CliError::usage(
            "a payee name has 1 to 140 characters, no control or invisible ones, and no space at \
             either end",
        ));
    }
    Ok(AttributeOpening::generate(PAYEE_NAME, name)?)
}

/// Checks that the nodes will accept the word of `sponsor` for the name of `user`.
pub(super) fn check_sponsor(session: &Session, user: UserId, sponsor: UserId) -> CliResult {
    if super::quota::operators(session)?.contains(&sponsor)
        || (sponsor != user && super::quota::may_register_users(session, sponsor)?)
    {
        return Ok(());
    }
    let message = format!(
        "{} cannot attest this payee name: only the user's sponsor can, if it is an operator or \
         has a quota of users from one",
        session.user_label(sponsor)
    );
    Err(CliError::new("name_not_attested", message)
        .hint("register a user with its name: kanjo user create NAME --key KEY --payee-name NAME"))
}

/// Gives the nodes a name whose commitment is on the ledger.
pub fn publish(client: &Client, user: UserId, name: &AttributeOpening) -> CliResult<PublishedName> {
    let opening = PayeeNameOpening { user, name: name.value.clone(), salt: name.salt };
    client.publish_payee_name(&opening).map_err(|error| {
        let error = CliError::from(error);
        let message = format!(
            "the payee name of {user} is stored locally, but 'kanjo attribute publish' must still \
             publish it: {}",
            error.message
        );
        CliError { message, ..error }
    })
}

/// Runs `kanjo attribute publish`.
pub(super) fn publish_stored(ctx: &Context, user: Option<&String>) -> CliResult {
    let session = ctx.session()?;
    let store = AttributeStore::new(ctx.home.directory(), session.status.chain);
    let users = match user {
        Some(user) => vec![session.book.user(user)?],
        None => store.users_with(PAYEE_NAME)?,
    };
    let (mut published, mut not_attested) = (0u64, Vec::new());
    for user in users {
        let Some(name) = store.load(user, PAYEE_NAME)? else {
            let message = format!("no payee name of {} is stored here", session.user_label(user));
            return Err(CliError::new("unknown_attribute", message));
        };
        match publish(&session.client, user, &name) {
            Ok(_) => published += 1,
            Err(error) if error.code == "name_not_attested" => not_attested.push(user),
            Err(error) => return Err(error),
        }
    }
    ctx.output(&json!({ "published": published, "not_attested": not_attested }), || {
        say!("Payee names published: {published}.");
        not_attested.iter().for_each(|it| say!("  not attested: {}", session.user_label(*it)));
    })?;
    if not_attested.is_empty() {
        return Ok(());
    }
    let code = if ctx.json { ALREADY_REPORTED } else { "name_not_attested" };
    Err(CliError::new(code, "the ledger attests another name for these users, or none").hint(
        "set each again with 'kanjo attribute set', or erase it with 'kanjo attribute erase'",
    ))
}

/// Fetches a wallet's payee name to show with something else, so a failure is only a warning.
pub(crate) fn fetch(session: &Session, wallet: WalletId) -> Option<PayeeName> {
    let warn = |error| note(&format!("warning: cannot fetch the payee name: {error}"));
    session.client.payee_name(wallet).map_err(warn).ok()
}

/// Describes a payee name and who attests it, or why there is none.
pub(crate) fn describe(session: &Session, name: Option<&PayeeName>) -> String {
    match name {
        Some(PayeeName { name: Some(name), sponsor: Some(sponsor), .. })
            if is_valid_payee_name(name) =>
        {
            format!(
                "{}, attested by {}",
                bold(&format!("\"{name}\"")),
                session.user_label(*sponsor)
            )
        }
        Some(PayeeName { status: PayeeNameStatus::Unregistered, .. }) => {
            "not registered".to_owned()
        }
        _ => "not available".to_owned(),
    }
}
