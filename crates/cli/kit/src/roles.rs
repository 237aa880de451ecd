//! The holders of a token's roles, as co-signers of a transaction.

use crate::context::{Context, Session};
use crate::error::{CliError, CliResult};
use crate::submit::{SignArgs, pick_signer};
use kanjo_api::TokenView;
use kanjo_types::UserId;
use kanjo_types::money::Role;

/// Returns the holders of a token's role, and how many of them must sign.
pub fn holders(token: &TokenView, role: Role) -> (Vec<UserId>, u8) {
    let found = token.authorities.iter().find(|one| one.role == role);
    found.map_or_else(|| (vec![token.issuer], 1), |one| (one.holders.clone(), one.threshold))
}

/// Adds holders who have a local key to `signers`, until these meet the threshold of each role.
pub fn add_holders(
    ctx: &Context,
    session: &Session,
    (token, roles): (&TokenView, &[Role]),
    signers: &mut Vec<UserId>,
    sign: &SignArgs,
) -> CliResult {
    for role in roles {
        let (mut others, threshold) = holders(token, *role);
        let needed = others.len().saturating_sub(threshold.into());
        others.retain(|user| !signers.contains(user));
        while others.len() > needed {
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
