//! Mirror tokens, users and wallets in a business zone, and the syncs that maintain them.
//!
//! A mirror never goes below zero. What the financial zone took out and the mirror wallet lacks,
//! because orders in flight hold it or have yet to bring it, waits as the *shortfall*.
//!
//! # Invariants
//! - A mirror wallet's balance + reserved funds − shortfall is `put_in − taken_out` of its newest
//!   sync, plus the effect of the delivered orders.
//! - A mirror token has no rules and no overdrafts, so no sum of its balances can overflow.
//! - A sync writes only the rows of its own mirror user and mirror token.

use crate::ops::contract::address::wallet_at_address;
use crate::ops::governance::membership::check_governors_or_operator;
use crate::ops::governance::revocation::stage_revocation;
use crate::ops::governance::suspension::follow_suspension;
use crate::ops::zone::client::find_client;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::rows::TokenDescription;
use crate::transaction::write_set::{UserWrite, WalletWrite};
use crate::transaction::{OperationResult, Transaction};
use crate::work::{CURVE_OPERATION, ROW_SCANNED};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::Policy;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table, TokenRecord};
use kanjo_types::zone::binding::{
    MIRROR_TOKENS_MAX, MirrorBalance, MirrorRecord, MirrorTokenRecord, ZoneTotals, contract_user,
    mirror_user,
};
use kanjo_types::zone::payload::SyncPayload;
use kanjo_types::{Address, Amount, ClientId, TokenId, UserId, WalletId};

/// The reason code of a suspension that follows the financial zone's.
const FINANCIAL_ZONE: &str = "FINANCIAL_ZONE";

pub(crate) fn find_mirror<'t>(tx: &'t Transaction<'_>, user: UserId) -> Option<&'t MirrorRecord> {
    tx.get(RowKey::user(user))
}

pub(crate) fn check_not_mirror_user(tx: &Transaction<'_>, user: UserId) -> OperationResult {
    find_mirror(tx, user).map_or(Ok(()), |_| Err(ResultCode::MirrorUser))
}

/// Returns the latest versions of all mirror tokens.
fn mirror_tokens<'t>(tx: &'t Transaction<'_>) -> Vec<&'t MirrorTokenRecord> {
    let (first, last) = (RowKey::token(TokenId(1)), RowKey::token(TokenId(u32::MAX)));
    let earlier = tx.committed().range(Table::MirrorTokens, first, last);
    let earlier =
        earlier.filter_map(|row| Some(MirrorTokenRecord::from_record(&row.record)?.token));
    let staged = tx.staged_tokens().filter(|(_, record)| record.version == 1);
    let tokens: Vec<_> = earlier.chain(staged.map(|(token, _)| *token)).collect();
    tx.work().add(ROW_SCANNED * tokens.len());
    tokens.into_iter().filter_map(|token| tx.mirror_token(token)).collect()
}

fn mirror_of<'t>(
    tx: &'t Transaction<'_>,
    client: ClientId,
    origin: TokenId,
) -> Option<&'t MirrorTokenRecord> {
    mirror_tokens(tx).into_iter().find(|it| (it.client, it.origin) == (client, origin))
}

pub(super) fn create_mirror_token(
    tx: &mut Transaction<'_>,
    client: ClientId,
    origin: TokenId,
    description: TokenDescription<'_>,
    wallets_max: u32,
) -> OperationResult {
    find_client(tx, client)?;
    check_governors_or_operator(tx)?;
    let record = if let Some(existing) = mirror_of(tx, client, origin) {
        let token = tx.token_record(existing.token).ok_or(ResultCode::UnknownToken)?;
        let TokenRecord { symbol, name, decimals, .. } = token;
        if (TokenDescription { symbol, name, decimals: *decimals }) != description {
            return Err(ResultCode::MirrorDiffers);
        }
        MirrorTokenRecord { wallets_max, ..existing.clone() }
    } else {
        if mirror_tokens(tx).len() >= MIRROR_TOKENS_MAX {
            return Err(ResultCode::MirrorLimit);
        }
        // The author is the issuer in name only: see `check_not_zone_money`.
        let token = tx.stage_new_token(description, tx.author(), &Policy::default())?;
        let links = Links::default();
        MirrorTokenRecord { token, links, client, origin, wallets: 0, wallets_max }
    };
    tx.put(record);
    Ok(())
}

/// Applies those parts of a sync that no newer one has overtaken.
pub(super) fn receive_sync(
    tx: &mut Transaction<'_>,
    client: ClientId,
    sequence: u64,
    sync: &SyncPayload,
) -> OperationResult {
    let (user, contract) =
        (mirror_user(find_client(tx, client)?.peer, sync.owner), Address::of_keyless(&sync.access));
    let mut mirror = match (find_mirror(tx, user), contract) {
        (Some(mirror), _) => mirror.clone(),
        (None, Some(contract)) => {
            let mirror = new_contract_mirror(tx, client, contract);
            mirror.filter(|it| it.user == user).ok_or(ResultCode::InvalidPacket)?
        }
        (None, None) => MirrorRecord {
            revocations: sync.revocations,
            ..new_mirror(client, sync.owner, user, WalletId::derive(tx.chain(), user, 0))
        },
    };
    let position = mirror.balances.iter().position(|it| it.origin == sync.token);
    let mut balance = match position.and_then(|position| mirror.balances.get(position)) {
        Some(balance) if balance.sequence >= sequence => return Ok(()),
        Some(balance) => *balance,
        None => admit_mirror_wallet(tx, client, sync.token)?,
    };
    if tx.token_record(balance.token).map(|token| token.decimals) != Some(sync.decimals) {
        return Err(ResultCode::MirrorDiffers);
    }
    // A contract is this ledger's own, so the financial zone has no say over its user.
    if contract.is_none() && mirror.balances.iter().all(|other| other.sequence < sequence) {
        follow_keys(tx, &mirror, sync)?;
        follow_suspension(tx, user, sync.suspended, FINANCIAL_ZONE);
        mirror.suspended = sync.suspended;
        if std::mem::replace(&mut mirror.revocations, sync.revocations) != sync.revocations {
            stage_revocation(tx, user);
        }
    }
    let change = sync.totals.since(balance.totals).checked_sub(balance.shortfall.into());
    let change = change.ok_or(ResultCode::SupplyOverflow)?;
    issue_mirror_money(tx, mirror.wallet, balance.token, Amount(change.gain()))?;
    (balance.sequence, balance.totals, balance.is_bound) = (sequence, sync.totals, sync.is_bound);
    balance.shortfall = Amount(change.loss());
    take_shortfall(tx, mirror.wallet, &mut balance);
    match position.and_then(|position| mirror.balances.get_mut(position)) {
        Some(earlier) => *earlier = balance,
        None => mirror.balances.push(balance),
    }
    tx.put(mirror);
    Ok(())
}

fn new_mirror(client: ClientId, owner: UserId, user: UserId, wallet: WalletId) -> MirrorRecord {
    let (links, balances) = (Links::default(), Vec::new());
    MirrorRecord { user, links, client, owner, wallet, suspended: false, balances, revocations: 0 }
}

/// Returns the first mirror of a contract, or `None` if the contract has no wallet.
fn new_contract_mirror(
    tx: &Transaction<'_>,
    client: ClientId,
    contract: Address,
) -> Option<MirrorRecord> {
    let zone = find_client(tx, client).ok()?;
    let owner = contract_user(zone.peer, zone.counterparty, contract);
    let user = mirror_user(zone.peer, owner);
    Some(new_mirror(client, owner, user, wallet_at_address(tx, contract)?))
}

/// Makes sure that a contract has a mirror in `token`, for an order that the bank has paid. That
/// can arrive before the first sync, and cannot be refused.
pub(super) fn mirror_contract(tx: &mut Transaction<'_>, contract: Address, token: TokenId) {
    let record = guaranteed(tx.mirror_token(token), "an order is in a mirror token").clone();
    let new = new_contract_mirror(tx, record.client, contract);
    let new = guaranteed(new, "the contract got its wallet with the order");
    let mut mirror = find_mirror(tx, new.user).cloned().unwrap_or(new);
    if mirror.balance(token).is_none() {
        mirror.balances.push(count_mirror_wallet(tx, record));
        tx.put(mirror);
    }
}

/// Like [`count_mirror_wallet`], within the governors' limit.
fn admit_mirror_wallet(
    tx: &mut Transaction<'_>,
    client: ClientId,
    origin: TokenId,
) -> Result<MirrorBalance, ResultCode> {
    let record = mirror_of(tx, client, origin).ok_or(ResultCode::NotMirrored)?.clone();
    if record.wallets >= record.wallets_max {
        return Err(ResultCode::MirrorLimit);
    }
    Ok(count_mirror_wallet(tx, record))
}

/// Counts another wallet of a mirror token, and returns its entry before the first sync.
fn count_mirror_wallet(tx: &mut Transaction<'_>, record: MirrorTokenRecord) -> MirrorBalance {
    let (token, origin, totals) = (record.token, record.origin, ZoneTotals::default());
    tx.put(MirrorTokenRecord { wallets: record.wallets.saturating_add(1), ..record });
    MirrorBalance { token, origin, sequence: 0, totals, shortfall: Amount::ZERO, is_bound: true }
}

/// Creates the mirror user and its wallet, or replaces its keys if they differ.
fn follow_keys(
    tx: &mut Transaction<'_>,
    mirror: &MirrorRecord,
    sync: &SyncPayload,
) -> OperationResult {
    let (user, is_new) = (mirror.user, mirror.balances.is_empty());
    if is_new && tx.user_known(&user) {
        return Err(ResultCode::UserExists);
    }
    if tx.keys_of(user) != Some(&sync.access) {
        sync.access.check().map_err(|_| ResultCode::InvalidPacket)?;
        tx.work().add(CURVE_OPERATION * sync.access.keys().len());
        tx.stage_user(user, UserWrite { access: sync.access.clone(), sponsor: user });
    }
    if is_new {
        tx.stage_wallet(mirror.wallet, WalletWrite { owner: user, number: 0 });
    }
    Ok(())
}

fn issue_mirror_money(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    amount: Amount,
) -> OperationResult {
    if amount == Amount::ZERO {
        return Ok(());
    }
    let issued = tx.token_record(token).ok_or(ResultCode::UnknownToken)?.issued;
    issued.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
    let accounts = AccountPair { from: Account::Issuance, to: Account::Balance(wallet) };
    let posting = Posting::new(PostingKind::Sync, token, accounts, amount);
    tx.move_money(Movement::new(MoveReason::MirrorUpdate, posting)).map(drop)
}

/// Redeems as much of the shortfall as the wallet's balance covers.
fn take_shortfall(tx: &mut Transaction<'_>, wallet: WalletId, balance: &mut MirrorBalance) {
    let token = balance.token;
    let taken = balance.shortfall.min(tx.current_state(wallet, token).0);
    if taken > Amount::ZERO {
        balance.shortfall.0 -= taken.0;
        let accounts = AccountPair { from: Account::Balance(wallet), to: Account::Issuance };
        let posting = Posting::new(PostingKind::Sync, token, accounts, taken);
        tx.move_guaranteed(Movement::new(MoveReason::MirrorUpdate, posting));
    }
}

/// Covers a mirror user's shortfall, if it has one, with money that an order has brought.
pub(super) fn cover_shortfall(tx: &mut Transaction<'_>, user: UserId, token: TokenId) {
    let is_short = |it: &MirrorBalance| it.token == token && it.shortfall > Amount::ZERO;
    let mirror = find_mirror(tx, user).filter(|mirror| mirror.balances.iter().any(is_short));
    let Some(mut mirror) = mirror.cloned() else { return };
    for balance in mirror.balances.iter_mut().filter(|balance| is_short(balance)) {
        take_shortfall(tx, mirror.wallet, balance);
    }
    tx.put(mirror);
}
