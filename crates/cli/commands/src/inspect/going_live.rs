//! What `kanjo status` warns of: settings that are fine in development, but unfit for real money.
//!
//! A check that the client's scopes do not allow is reported as missing. It is not tried, because
//! each denial would be recorded as an attack.

use kanjo_api::health::Problem;
use kanjo_api::{AuthorityView, QuotasView, TokenView};
use kanjo_cli_kit::home::AddressBook;
use kanjo_client::{Client, ClientError, Optional as _, now_ms};
use kanjo_types::money::Role;
use kanjo_types::quota::Resource;

/// The usage of a quota, in percent, from which it is reported.
const QUOTA_PERCENT: u128 = 80;
/// The age from which a backup with failed rounds is reported, in seconds.
const BACKUP_AGE_MAX_S: u64 = 600;
/// Maximum number of tokens, and of users with local names, that are checked.
const CHECKED_MAX: usize = 64;
/// The roles with which one person could create or take money.
const POWERFUL_ROLES: [Role; 3] = [Role::Issuer, Role::Reverser, Role::Governor];

type Warnings = Result<Vec<Problem>, ClientError>;

/// Returns the warnings about the ledger of `client`.
pub(super) fn warnings(client: &Client, book: &AddressBook) -> Warnings {
    let identity = client.identity()?;
    let has = |scope| identity.scopes.iter().any(|it| it == scope);
    let mut found = [rules(client)?, tokens(client, book)?].concat();
    if identity.name.is_none() {
        let message = "Every account on this machine can use the API. Run 'kanjo api-key create'.";
        found.push(Problem::new("no_credentials", message));
    }
    let unchecked = |why| vec![Problem::new("not_checked", why)];
    found.extend(match has("monitor") && !identity.gateway {
        true => Vec::from_iter(backup(&client.metrics()?, now_ms())),
        false => unchecked("The backup was not checked: ask a node, with the scope monitor."),
    });
    found.extend(match has("read-all") {
        true => quotas(client, book)?,
        false => unchecked("The quotas were not checked: that takes the scope read-all."),
    });
    Ok(found)
}

fn rules(client: &Client) -> Warnings {
    let rules = client.genesis()?.rules;
    let message = "Anyone can register users or create tokens. A ledger from 'kanjo init' lets only \
        operators do that.";
    let is_open = rules.open_registration || rules.open_tokens;
    Ok(Vec::from_iter(is_open.then(|| Problem::new("open_ledger", message))))
}

fn backup(metrics: &str, now_ms: u64) -> Option<Problem> {
    let value = |name: &str| {
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok())
    };
    let Some(succeeded_s) = value("kanjo_backup_success_timestamp_seconds") else {
        return Some(Problem::new(
            "no_backup",
            "This node has no backup. Set backup-to and backup-key.",
        ));
    };
    let is_old = (now_ms / 1_000).saturating_sub(succeeded_s) > BACKUP_AGE_MAX_S;
    let message = "The backup fails. The node's log has the reason.";
    (is_old && value("kanjo_backup_failures_total") > Some(0))
        .then(|| Problem::new("backup_failing", message))
}

fn tokens(client: &Client, book: &AddressBook) -> Warnings {
    let tokens = client.tokens()?;
    // The ledger's own token is not meant for customers' money.
    let currencies = || tokens.iter().filter(|it| it.symbol != "VSM").take(CHECKED_MAX);
    let charges_treasury = |token: &&TokenView| {
        book.treasury.is_some() && token.policy.fee.is_some_and(|fee| fee.treasury.is_none())
    };
    let sole = currencies().filter_map(|TokenView { symbol, authorities, .. }| {
        let sole = authorities.iter().filter(|it| it.threshold == 1).map(|it| it.role);
        let roles = Vec::from_iter(sole.filter(|it| POWERFUL_ROLES.contains(it)).map(Role::name));
        let message = format!(
            "One officer alone is the {} of {symbol}. Require two: kanjo token role set {symbol} \
             ROLE=USER,USER:2",
            roles.join(", ")
        );
        (!roles.is_empty()).then(|| Problem::new("sole_officer", message))
    });
    let manager = book.users.iter().find(|(name, _)| is_manager(book, name)).map(|(_, id)| id);
    let unreachable = currencies().flat_map(|token| {
        // The manager proposes freezes and chargebacks, but approves nothing.
        let needs_manager = move |it: &&AuthorityView| {
            let officers = it.holders.iter().filter(|user| Some(*user) != manager).count();
            it.threshold > 1
                && officers < usize::from(it.threshold)
                && ![Role::Freezer, Role::Reverser].contains(&it.role)
        };
        token.authorities.iter().filter(needs_manager).map(|it| {
            let (role, symbol) = (it.role.name(), &token.symbol);
            let message = format!(
                "The {role}s of {symbol} need the approval of the Wallets Manager, which never \
                 gives it. Add an officer: kanjo token role set {symbol} {role}=USER,USER:2"
            );
            Problem::new("too_few_officers", message)
        })
    });
    let charging = currencies().filter(charges_treasury).map(|TokenView { symbol, .. }| {
        let message = format!(
            "Withdrawals of {symbol} have a fee, so no full balance can be withdrawn. Run: kanjo \
             token policy set {symbol} --fee-treasury MANAGER"
        );
        Problem::new("treasury_pays_fee", message)
    });
    Ok(sole.chain(unreachable).chain(charging).collect())
}

/// Returns whether the user with this local name is the Wallets Manager's.
fn is_manager(book: &AddressBook, name: &str) -> bool {
    book.treasury.is_some() && book.wallets.get(name) == book.treasury.as_ref()
}

fn quotas(client: &Client, book: &AddressBook) -> Warnings {
    let mut users = Vec::from_iter(&book.users);
    users.sort_by_key(|(name, _)| !is_manager(book, name));
    let mut found = Vec::new();
    for (name, user) in users.into_iter().take(CHECKED_MAX) {
        let quotas = client.user(*user).optional()?.and_then(|it| it.quotas);
        let Some(QuotasView { used, limits }) = quotas else { continue };
        for resource in Resource::ALL {
            let (used, limit, quota) = (used.get(resource), limits.get(resource), resource.name());
            if used > 0 && u128::from(used) * 100 >= u128::from(limit) * QUOTA_PERCENT {
                let message = format!(
                    "{name} has used {used} of its quota of {limit} {quota}. Raise it: kanjo user \
                     quota {name} --set {quota}=LIMIT"
                );
                found.push(Problem::new("quota_near_end", message));
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_reported_if_it_is_missing_or_keeps_failing() {
        let code = |succeeded_s: u64, failures: u64| {
            let metrics = format!(
                "kanjo_backup_success_timestamp_seconds {succeeded_s}\n\
                 kanjo_backup_failures_total {failures}\n"
            );
            backup(&metrics, 1_000_000).map(|it| it.code)
        };
        assert_eq!(backup("kanjo_height 1\n", 0).unwrap().code, "no_backup");
        assert_eq!([code(0, 0), code(990, 3)], [None, None]);
        assert_eq!(code(0, 1).unwrap(), "backup_failing");
    }
}
