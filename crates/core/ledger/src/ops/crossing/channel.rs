//! Opening channels, and naming the ledger of a payee.
//!
//! # Invariants
//! - A token's home is that of its first channel, for good.
//! - Nothing but its home's rules decides about a joined token. Until they arrive, it has no money.
//! - A transaction that opens a channel does nothing else, so other rules read committed channels.

use crate::ops::governance::membership::check_governors_or_operator;
use crate::ops::zone::client::find_client;
use crate::transaction::rows::TokenDescription;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::crossing::{
    CHANNELS_MAX, ChannelRecord, Currency, FollowedUser, SHARED_USERS_MAX,
};
use kanjo_types::money::Role;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey};
use kanjo_types::{Amount, ClientId, Policy, TokenId, UserId, WalletId};

pub(crate) fn locate(tx: &mut Transaction<'_>, wallet: WalletId, ledger: ClientId) {
    match tx.writes.located.get_mut(&wallet) {
        Some(earlier) => *earlier = ledger,
        None => _ = tx.writes.located.push(wallet, ledger),
    }
}

/// Returns the token and the currency of every channel, including this transaction's.
fn currencies(tx: &Transaction<'_>) -> Vec<(TokenId, Currency)> {
    let staged = tx.staged().filter_map(|(_, record)| ChannelRecord::from_record(record));
    let all = tx.committed().channels().chain(staged.filter(|it| it.links.version == 1));
    let all: Vec<_> = all.map(|it| (it.token, it.currency)).collect();
    tx.work().add(ROW_SCANNED * all.len());
    all
}

pub(crate) fn open_channel(
    tx: &mut Transaction<'_>,
    token: TokenId,
    client: ClientId,
    daily_limit: Amount,
) -> OperationResult {
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let (peer, all) = (find_client(tx, client)?.peer, currencies(tx));
    let known = all.iter().find(|(other, _)| *other == token).map(|(_, currency)| *currency);
    let currency = known.unwrap_or(Currency { home: tx.chain(), token });
    if currency.home == tx.chain() {
        // The other ledger can then bring money into the token, up to the limit.
        tx.check_role(token, Role::Issuer)?;
    } else {
        check_governors_or_operator(tx)?;
    }
    let channel = match tx.get::<ChannelRecord>(RowKey::channel(token, client)) {
        // If the cause of a halt is still there, the next evidence shows it again.
        Some(channel) => ChannelRecord { daily_limit, halt: None, ..channel.clone() },
        None => {
            // Banks, zones and bridges change the supply of these by rules of their own.
            let is_bound = tx.committed().is_deposit_token(token)
                || tx.mirror_token(token).is_some()
                || tx.is_guest_token(token);
            if is_bound || all.len() >= CHANNELS_MAX {
                return Err(ResultCode::NotShareable);
            }
            ChannelRecord::new(token, (client, peer), currency, daily_limit)
        }
    };
    tx.put(channel);
    Ok(())
}

pub(crate) fn join_token(
    tx: &mut Transaction<'_>,
    client: ClientId,
    original: TokenId,
    description: TokenDescription<'_>,
    daily_limit: Amount,
) -> OperationResult {
    let home = find_client(tx, client)?.peer;
    check_governors_or_operator(tx)?;
    let (currency, all) = (Currency { home, token: original }, currencies(tx));
    if all.len() >= CHANNELS_MAX || all.iter().any(|(_, other)| *other == currency) {
        return Err(ResultCode::NotShareable);
    }
    let token = tx.stage_new_token(description, tx.author(), &Policy::default())?;
    tx.put(ChannelRecord::new(token, (client, home), currency, daily_limit));
    Ok(())
}

pub(crate) fn share_user(
    tx: &mut Transaction<'_>,
    token: TokenId,
    user: UserId,
) -> OperationResult {
    check_governors_or_operator(tx)?;
    tx.check_at_home(token)?;
    tx.keys_of(user).ok_or(ResultCode::UnknownUser)?;
    let channels = tx.committed().channels_of(token);
    let channels =
        channels.filter_map(|it| tx.get::<ChannelRecord>(RowKey::channel(token, it.client)));
    let channels: Vec<_> = channels.collect();
    tx.work().add(ROW_SCANNED * channels.len());
    let shared: Vec<_> = channels.iter().flat_map(|it| &it.users).map(|it| it.id).collect();
    if shared.contains(&user) {
        return Ok(());
    }
    let mut channel = (*channels.first().ok_or(ResultCode::NoChannel)?).clone();
    if shared.len() >= SHARED_USERS_MAX {
        return Err(ResultCode::NotShareable);
    }
    channel.users.push(FollowedUser { id: user, revocations: 0 });
    tx.put(channel);
    Ok(())
}
