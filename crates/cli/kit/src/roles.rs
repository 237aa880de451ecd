//! The holders of a token's roles, as co-signers of a transaction.

use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::submit::{ApprovalRule, SignArgs, pick_signer};
use kanjo_api::TokenView;
use kanjo_types::UserId;
use kanjo_types::money::Role;

/// Returns the holders of a token's role, and how many of them must sign.
pub fn holders(token: &TokenView, role: Role) -> ApprovalRule {
    match token.authorities.iter().find(|one| one.role == role) {
        Some(one) => ApprovalRule { users: one.holders.clone(), threshold: one.threshold },
        None => ApprovalRule::any_of(vec![token.issuer]),
    }
}

/// Adds holders who have a local key to `signers`, until these meet the threshold of each role.
pub fn add_holders(
    ctx: &Context,
    session: &Session,
    token: &TokenView,
    roles: &[Role],
    signers: &mut Vec<UserId>,
    sign: &SignArgs,
) -> CliResult {
    for role in roles {
        let rule = holders(token, *role);
        let mut others = rule.users.clone();
        others.retain(|user| !signers.contains(user));
        for _ in 0..rule.missing(signers) {
            let next = pick_signer(ctx, session, &others, None, sign).map_err(|error| {
                let message = format!("as the {}, {}", role.name(), error.message);
                if error.code == "no_key" { CliError { message, ..error } } else { error }
            })?;
            others.retain(|user| *user != next);
            signers.push(next);
        }
    }
    Ok(())
}
