//! What `kanjo status` warns of: settings that are fine in development, but unfit for real money.
//!
//! A check that the client's scopes do not allow is reported as missing. It is not tried, because
//! each denial would be recorded as an attack.
//!
//! # Invariant
//! Following a piece of advice, in the order of its commands, stops no running business. Each
//! command has a line of its own, and its capitals are for the reader to fill in.

use kanjo_api::health::Problem;
use kanjo_api::{AuthorityView, QuotasView, TokenView};
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::home::{AddressBook, Home};
use kanjo_cli_kit::submit::access_of;
use kanjo_client::{Client, Optional as _, now_ms};
use kanjo_types::money::Role;
use kanjo_types::policy::ClassLimits;
use kanjo_types::quota::Resource;
use kanjo_types::{Genesis, UserId};
use std::collections::BTreeSet;

/// The usage of a quota, in percent, from which it is reported.
const QUOTA_PERCENT: u128 = 80;
/// The age from which a backup with failed rounds is reported, in seconds.
const BACKUP_AGE_MAX_S: u64 = 600;
/// Maximum number of tokens, and of users with local names, that are checked.
const CHECKED_MAX: usize = 64;
/// The roles with which one person could create or take money.
const POWERFUL_ROLES: [Role; 3] = [Role::Issuer, Role::Reverser, Role::Governor];

type Warnings = CliResult<Vec<Problem>>;

/// Returns the warnings about the ledger of `client`.
pub(super) fn warnings(client: &Client, home: &Home, book: &AddressBook) -> Warnings {
    let (identity, genesis) = (client.identity()?, client.genesis()?);
    let has = |scope| identity.scopes.iter().any(|it| it == scope);
    let mut tokens = client.tokens()?;
    // The ledger's own token is not meant for customers' money.
    tokens.retain(|it| it.symbol != "VSM");
    // A token's home sets its rules. A node of an earlier release has no channels.
    let (channels, chain) =
        (client.channels(None).unwrap_or_default().channels, genesis.chain_id());
    tokens.retain(|token| !channels.iter().any(|it| it.token == token.id && it.home != chain));
    tokens.truncate(CHECKED_MAX);
    // A node of an earlier release does not know that table.
    if client.origin().ok().flatten().is_some_and(|it| !it.is_finished) {
        let message = "An import has not finished, so the ledger is incomplete and refuses \
            transactions. Repeat 'kanjo import DIR'.";
        return Ok(vec![Problem::new("ledger_loading", message)]);
    }
    let mut found = Vec::from_iter(rules(&genesis));
    // This comes before the roles, while one officer can still do it.
    found.extend(tokens.iter().filter_map(|token| treasury_fee(token, book)));
    found.extend(tokens.iter().flat_map(|token| sole_officers(token, book)));
    found.extend(tokens.iter().flat_map(|token| too_few_officers(token, book)));
    if identity.name.is_none() {
        // A first key would lock out every service that runs without one.
        let message = "This is a development ledger, which every account on this machine can use. \
            For real money, create another with 'kanjo init'.";
        found.push(Problem::new("no_credentials", message));
    }
    let unchecked = |why| vec![Problem::new("not_checked", why)];
    found.extend(match has("monitor") && !identity.gateway {
        true => Vec::from_iter(backup(&client.metrics()?, now_ms())),
        false => unchecked("The backup was not checked: ask a node, with the scope monitor."),
    });
    found.extend(match has("read-all") {
        true => [unsaved_keys(client, home, &genesis, &tokens)?, quotas(client, book)?].concat(),
        false => unchecked("Keys and quotas were not checked: that takes the scope read-all."),
    });
    Ok(found)
}

fn rules(genesis: &Genesis) -> Option<Problem> {
    let message = "Anyone can register users or create tokens. A ledger from 'kanjo init' lets only \
        operators do that.";
    let is_open = genesis.rules.open_registration || genesis.rules.open_tokens;
    is_open.then(|| Problem::new("open_ledger", message))
}

fn backup(metrics: &str, now_ms: u64) -> Option<Problem> {
    let value = |name: &str| {
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok())
    };
    let Some(succeeded_s) = value("kanjo_backup_success_timestamp_seconds") else {
        return Some(Problem::new(
            "no_backup",
            "This node has no backup. Create its keys, and restart the node with --backup-to and \
             --backup-key:\nkanjo backup keygen DIR",
        ));
    };
    let is_old = (now_ms / 1_000).saturating_sub(succeeded_s) > BACKUP_AGE_MAX_S;
    let message = "The backup fails. The node's log has the reason.";
    (is_old && value("kanjo_backup_failures_total") > Some(0))
        .then(|| Problem::new("backup_failing", message))
}

/// Returns the local name and the user of the Wallets Manager.
fn manager(book: &AddressBook) -> Option<(&String, &UserId)> {
    book.users.iter().find(|(name, _)| is_manager(book, name))
}

fn manager_issues(TokenView { symbol, policy, .. }: &TokenView, name: &str) -> Problem {
    let unlimited = (0..=u8::MAX).find(|class| policy.limits(*class) == ClassLimits::default());
    let class = unlimited.filter(|class| *class > 0).map(|class| format!(" --class {class}"));
    let options = String::from_iter(
        policy.allow_list.then(|| " --approve".to_owned()).into_iter().chain(class),
    );
    let terms = match options.is_empty() {
        true => String::new(),
        false => format!("kanjo terms set {name} --token {symbol}{options}\n"),
    };
    let limits_payments = |it: &ClassLimits| it.max_payment.is_some() || it.max_day.is_some();
    let caveat = match policy.classes.iter().any(limits_payments) {
        true => " A withdrawal is then a payment, so first check that your limits allow those.",
        false => "",
    };
    let message = format!(
        "The Wallets Manager alone is the issuer of {symbol}, so its key can create money. Have it \
         pay top-ups from its treasury instead.{caveat} Take the role away only once that is \
         funded:\n\
         kanjo token role set {symbol} issuer={name},USER\n\
         {terms}kanjo token issue {symbol} {name} AMOUNT\n\
         kanjo token role set {symbol} issuer=USER,USER:2"
    );
    Problem::new("manager_issues", message)
}

fn sole_officers(token: &TokenView, book: &AddressBook) -> Vec<Problem> {
    let symbol = &token.symbol;
    let is_sole = |it: &&AuthorityView| it.threshold == 1 && POWERFUL_ROLES.contains(&it.role);
    let sole = Vec::from_iter(token.authorities.iter().filter(is_sole));
    let issuing_manager = manager(book).map(|(name, user)| {
        (name, sole.iter().any(|it| it.role == Role::Issuer && it.holders.contains(user)))
    });
    let issuing_manager = issuing_manager.and_then(|(name, issues)| issues.then_some(name));
    let mut found = Vec::from_iter(issuing_manager.map(|name| manager_issues(token, name)));
    let roles = sole.iter().map(|it| it.role);
    let roles = Vec::from_iter(roles.filter(|it| *it != Role::Issuer || issuing_manager.is_none()));
    if !roles.is_empty() {
        let names = Vec::from_iter(roles.iter().map(|it| it.name()));
        let exception = match roles.contains(&Role::Issuer) {
            true => ", except for the issuer of a bank link, which must sign alone",
            false => "",
        };
        // The manager could otherwise no longer propose a chargeback.
        let proposer = |role| {
            let holds = |user| sole.iter().any(|it| it.role == role && it.holders.contains(user));
            let manager = manager(book).filter(|it| role == Role::Reverser && holds(it.1));
            manager.map_or_else(String::new, |(name, _)| format!("{name},"))
        };
        let commands = String::from_iter(roles.iter().map(|it| {
            format!("\nkanjo token role set {symbol} {}={}USER,USER:2", it.name(), proposer(*it))
        }));
        let message = format!(
            "One officer alone is the {} of {symbol}. Require two{exception}:{commands}",
            names.join(", ")
        );
        found.push(Problem::new("sole_officer", message));
    }
    found
}

fn too_few_officers(token: &TokenView, book: &AddressBook) -> Vec<Problem> {
    let manager = manager(book).map(|(_, user)| user);
    // The manager proposes freezes and chargebacks, but approves nothing.
    let needs_manager = |it: &&AuthorityView| {
        let officers = it.holders.iter().filter(|user| Some(*user) != manager).count();
        it.threshold > 1
            && officers < usize::from(it.threshold)
            && ![Role::Freezer, Role::Reverser].contains(&it.role)
    };
    let problem = |it: &AuthorityView| {
        let (role, symbol) = (it.role.name(), &token.symbol);
        let message = format!(
            "The {role}s of {symbol} need the approval of the Wallets Manager, which never gives \
             it. Add an officer:\nkanjo token role set {symbol} {role}=USER,USER:2"
        );
        Problem::new("too_few_officers", message)
    };
    token.authorities.iter().filter(needs_manager).map(problem).collect()
}

fn treasury_fee(token: &TokenView, book: &AddressBook) -> Option<Problem> {
    let (treasury, symbol) = (book.treasury?, &token.symbol);
    token.policy.fee.filter(|fee| fee.treasury.is_none())?;
    let name = book.wallet_name(treasury).map_or_else(|| treasury.to_string(), str::to_owned);
    let message = format!(
        "Withdrawals of {symbol} have a fee, so no full balance can be withdrawn. Exempt the \
         treasury:\nkanjo token policy set {symbol} --fee-treasury {name}"
    );
    Some(Problem::new("treasury_pays_fee", message))
}

/// Asks for a copy of each key of an operator or officer that only this home directory has.
fn unsaved_keys(client: &Client, home: &Home, genesis: &Genesis, tokens: &[TokenView]) -> Warnings {
    let (mut keys, saved) = (home.keys().list()?, home.saved_keys()?);
    keys.retain(|key| !saved.contains(&key.public()));
    let officers = tokens.iter().flat_map(|it| &it.authorities).flat_map(|it| &it.holders);
    let operators = genesis.rules.operators.iter().filter_map(|name| genesis.user_id(name));
    let users: BTreeSet<UserId> = operators.chain(officers.copied()).collect();
    let mut in_use = Vec::new();
    for user in users.into_iter().take(CHECKED_MAX).filter(|_| !keys.is_empty()) {
        in_use.extend_from_slice(access_of(client, user)?.keys());
    }
    let names = keys.iter().filter(|key| in_use.contains(&key.public())).map(|key| key.name());
    let names = Vec::from_iter(names);
    let message = format!(
        "No backup has the signing key of {}, without which nothing can be issued or governed \
         after a restore. Copy it from the home directory, {}, to a safe place, and say so:\n\
         kanjo backup confirm {}",
        names.join(", "),
        home.keys().directory().display(),
        names.join(" ")
    );
    Ok(Vec::from_iter((!names.is_empty()).then(|| Problem::new("key_not_backed_up", message))))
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
                    "{name} has used {used} of its quota of {limit} {quota}. Raise it:\n\
                     kanjo user quota {name} --set {quota}=LIMIT"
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
