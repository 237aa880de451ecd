//! The rules of a token on all of its ledgers. Its home sends its policies, its roles and the
//! freezes of the whole token, with the users and wallets that they name.
//!
//! # Invariants
//! - A home ledger changes the keys only of users that it has brought here itself.
//! - The first rules fix the charter.

use crate::ops::governance::approval::stage_grant;
use crate::ops::governance::revocation::stage_revocation;
use crate::ops::governance::suspension::follow_suspension;
use crate::ops::zone::binding::touch_bindings_of;
use crate::transaction::write_set::{UserWrite, WalletWrite};
use crate::transaction::{OperationResult, Transaction};
use crate::work::CURVE_OPERATION;
use kanjo_types::crossing::{
    ChannelRecord, FollowedUser, RouteRecord, RouteSubject, SharedRules, SharedUser, SharedWallet,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::money::{FreezeTarget, Grant, Role, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{AuthorityRecord, Freeze, FreezeRecord, Links};
use kanjo_types::{Address, Amount, Hash, TokenId, UserId, WalletId};
use std::collections::BTreeSet;

/// The reason code of a suspension that follows the home ledger's.
const HOME_LEDGER: &str = "HOME_LEDGER";

fn grant_of(tx: &Transaction<'_>, token: TokenId, role: Role) -> Option<Grant> {
    let record = tx.get::<AuthorityRecord>(RowKey::authority(Scope::Token(token), role))?;
    Some(Grant { role, holders: record.holders.clone(), threshold: record.threshold })
}

fn freezes_of<'t>(tx: &'t Transaction<'_>, token: TokenId) -> &'t [Freeze] {
    let record = tx.get::<FreezeRecord>(RowKey::freeze(token, FreezeTarget::Token));
    record.map_or(&[], |it| &it.freezes)
}

/// Returns the rules of a token whose home this ledger is.
pub(super) fn rules_of(tx: &Transaction<'_>, token: TokenId) -> SharedRules {
    let record = guaranteed(tx.token_record(token), "a channel has a token");
    let (mut rules, mut named) = (record.rules.clone(), BTreeSet::new());
    if let Some(rules) = &mut rules {
        (rules.credit, rules.credit_peak) = (Amount::ZERO, Amount::ZERO);
        named.extend(rules.fee_wallets_mut().map(|wallet| *wallet));
    }
    let wallet = |id: WalletId| {
        let owner = guaranteed(tx.owner_of(id), "the wallets of a fee exist");
        // The state does not keep a wallet's number, so any but 0 is replaced by the end of its id.
        let [.., a, b, c, d] = id.0;
        let is_first = id == WalletId::derive(tx.chain(), owner, 0);
        let number = if is_first { 0 } else { 1 + u64::from(u32::from_be_bytes([a, b, c, d])) };
        SharedWallet { id, owner, number }
    };
    let wallets: Vec<_> = named.into_iter().map(wallet).collect();
    let grants = Role::TOKEN_ROLES.into_iter().filter_map(|role| grant_of(tx, token, role));
    let grants: Vec<_> = grants.collect();
    let holders = grants.iter().flat_map(|grant| grant.holders.iter().copied());
    let users = holders.chain(wallets.iter().map(|it| it.owner)).chain([record.issuer]);
    let users =
        users.chain(tx.committed().channels_of(token).flat_map(|it| &it.users).map(|it| it.id));
    let user = |id: UserId| SharedUser {
        id,
        access: guaranteed(tx.keys_of(id), "the users of a token exist").clone(),
        suspended: tx.is_suspended(id),
        revocations: tx.revocations(id),
    };
    let users = BTreeSet::from_iter(users).into_iter().map(user).collect();
    let (decimals, issuer) = (record.decimals, record.issuer);
    let freezes = freezes_of(tx, token).to_vec();
    SharedRules { decimals, issuer, rules, grants, freezes, users, wallets }
}

/// Applies the rules that have arrived on `channel`, and returns the users that follow the home
/// ledger from now on. After an error, the caller must roll back.
pub(super) fn adopt_rules(
    tx: &mut Transaction<'_>,
    channel: &ChannelRecord,
    shared: &SharedRules,
) -> Result<Vec<FollowedUser>, ResultCode> {
    let token = channel.token;
    if !shared.is_valid() || tx.token_record(token).map(|it| it.decimals) != Some(shared.decimals) {
        return Err(ResultCode::InvalidPacket);
    }
    let mut followed = Vec::new();
    for user in &shared.users {
        followed.extend(follow_user(tx, channel, user)?);
    }
    let mut rules = shared.rules.clone();
    for id in rules.iter_mut().flat_map(|it| it.fee_wallets_mut()) {
        let original = shared.wallets.iter().find(|it| it.id == *id);
        let SharedWallet { owner, number, .. } = *guaranteed(original, "the rules are valid");
        *id = WalletId::derive(tx.chain(), owner, number);
        if tx.owner_of(*id).is_none() {
            tx.stage_wallet(*id, WalletWrite { owner, number });
        }
    }
    tx.replace_rules(token, shared.issuer, rules, channel.rules == Hash::ZERO)?;
    for grant in &shared.grants {
        if grant_of(tx, token, grant.role).as_ref() != Some(grant) {
            stage_grant(tx, Scope::Token(token), grant, 0);
        }
    }
    adopt_freezes(tx, token, &shared.freezes);
    Ok(followed)
}

/// Creates or updates the copy of a user. One that has not come from the home ledger stays as it
/// is, such as an officer of this ledger who has a role there.
fn follow_user(
    tx: &mut Transaction<'_>,
    channel: &ChannelRecord,
    user: &SharedUser,
) -> Result<Option<FollowedUser>, ResultCode> {
    let &SharedUser { id, suspended, revocations, .. } = user;
    let route = RouteRecord::new(RouteSubject::User(id), channel.client, None);
    if !tx.user_known(&id) {
        tx.put(route);
    } else if tx.get::<RouteRecord>(route.key).is_none_or(|it| it.ledger != route.ledger) {
        return Ok(None);
    } else if channel.users.iter().find(|it| it.id == id).map_or(0, |it| it.revocations)
        != revocations
    {
        stage_revocation(tx, id);
    }
    follow_keys(tx, user)?;
    follow_suspension(tx, id, suspended, HOME_LEDGER);
    touch_bindings_of(tx, id)?;
    Ok(Some(FollowedUser { id, revocations }))
}

fn follow_keys(
    tx: &mut Transaction<'_>,
    SharedUser { id, access, .. }: &SharedUser,
) -> OperationResult {
    if tx.keys_of(*id) == Some(access) {
        return Ok(());
    }
    if Address::of_keyless(access).is_none() {
        access.check().or(Err(ResultCode::InvalidPacket))?;
    }
    tx.work().add(CURVE_OPERATION * access.keys().len());
    tx.stage_user(*id, UserWrite { access: access.clone(), sponsor: *id });
    Ok(())
}

/// Replaces the home ledger's freezes of the whole token. Those imposed here stay, so that the
/// freezer can stop this ledger while the home is down.
fn adopt_freezes(tx: &mut Transaction<'_>, token: TokenId, shared: &[Freeze]) {
    let before = freezes_of(tx, token);
    let is_own = |it: &&Freeze| tx.has_action(it.action);
    let theirs = shared.iter().filter(|it| !is_own(it));
    let freezes: Vec<_> = theirs.chain(before.iter().filter(is_own)).copied().collect();
    let changed = freezes.iter().find(|it| !before.contains(it));
    let changed = changed.or_else(|| before.iter().find(|it| !freezes.contains(it)));
    if let Some(action) = changed.map(|it| it.action) {
        let (target, links) = (FreezeTarget::Token, Links::default());
        tx.put(FreezeRecord { token, target, links, freezes, action });
    }
}
