//! Zone wallets in the financial zone: permits, bindings, charges and recalls.
//!
//! Two functions keep all other rules away from zone money. Every ordinary way of paying calls
//! [`Transaction::check_not_zone_money`]. Whatever else moves money in a zone wallet (a charge,
//! recall, refund, reversal, claim or interest) is found among the operation's postings by
//! [`add_postings_to_bindings`].
//!
//! # Invariants
//! - A zone wallet's balance is its binding's `put_in − taken_out`, plus what its zone's orders
//!   paid to it in its own token, less what they paid from it.
//! - A zone wallet has no terms, so no credit, and never has reserved funds.
//! - Nothing here needs a free slot or an active client.

use crate::ops::zone::client::{all_clients, find_client};
use crate::ops::zone::custody::{check_out_of_use, follow_custodian};
use crate::ops::zone::mirror::check_not_mirror_user;
use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::write_set::WalletWrite;
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::journal::{AccountPair, Posting, PostingKind, Side};
use kanjo_types::money::Role;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey, Table};
use kanjo_types::zone::binding::{
    BINDINGS_MAX, BindingRecord, SyncStatus, ZonePermitRecord, ZoneTotals, zone_wallet,
    zone_wallet_number,
};
use kanjo_types::{Address, Amount, ClientId, TokenId, UserId, WalletId};

pub(super) fn allow_zone(
    tx: &mut Transaction<'_>,
    client: ClientId,
    token: TokenId,
    allowed: bool,
) -> OperationResult {
    find_client(tx, client)?;
    tx.check_role(token, Role::Issuer)?;
    tx.check_not_zone_money(token, &[])?;
    let (links, custodian, contracts, contracts_max) = (Links::default(), None, 0, 0);
    let first =
        ZonePermitRecord { client, token, links, allowed, custodian, contracts, contracts_max };
    let permit = find_permit(tx, client, token).cloned().unwrap_or(first);
    tx.put(ZonePermitRecord { allowed, ..permit });
    Ok(())
}

pub(super) fn find_permit<'t>(
    tx: &'t Transaction<'_>,
    client: ClientId,
    token: TokenId,
) -> Option<&'t ZonePermitRecord> {
    tx.get(RowKey::zone_permit(client, token))
}

pub(super) fn check_zone_allowed(
    tx: &Transaction<'_>,
    client: ClientId,
    token: TokenId,
) -> OperationResult {
    let is_allowed = find_permit(tx, client, token).is_some_and(|permit| permit.allowed);
    if is_allowed { Ok(()) } else { Err(ResultCode::ZoneNotAllowed) }
}

pub(super) fn bind(
    tx: &mut Transaction<'_>,
    client: ClientId,
    token: TokenId,
    home: WalletId,
) -> OperationResult {
    find_client(tx, client)?;
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let owner = tx.owner_of(home).ok_or(ResultCode::UnknownWallet)?;
    if !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    check_zone_allowed(tx, client, token)?;
    tx.check_open(token, &[home])?;
    check_not_mirror_user(tx, owner)?;
    let wallet = zone_wallet(tx.chain(), client, owner);
    if let Some(old) = find_binding(tx, client, owner, token).cloned() {
        if old.is_bound {
            return Err(ResultCode::AlreadyBound);
        }
        // The money could otherwise leave through a wallet that lacks the old home's freeze.
        if old.home != home && tx.current_state(wallet, token).0 > Amount::ZERO {
            return Err(ResultCode::ZoneWalletNotEmpty);
        }
        stage_changed_binding(tx, BindingRecord { home, is_bound: true, ..old });
        return Ok(());
    }
    if count_bindings(tx, owner)? >= BINDINGS_MAX {
        return Err(ResultCode::TooManyBindings);
    }
    stage_new_binding(tx, client, owner, token, home, None);
    Ok(())
}

/// Stages a user's first binding to a zone in a token, and its zone wallet if it has none.
pub(super) fn stage_new_binding(
    tx: &mut Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
    home: WalletId,
    contract: Option<Address>,
) {
    let wallet = zone_wallet(tx.chain(), client, owner);
    if tx.owner_of(wallet).is_none() {
        tx.stage_wallet(wallet, WalletWrite { owner, number: zone_wallet_number(client) });
    }
    tx.put(BindingRecord {
        client,
        owner,
        token,
        links: Links::default(),
        wallet,
        home,
        totals: ZoneTotals::default(),
        status: SyncStatus::Due(0),
        failures: 0,
        error: None,
        is_bound: true,
        contract,
    });
}

pub(super) fn unbind(
    tx: &mut Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
) -> OperationResult {
    let binding = bound_by_signer(tx, client, owner, token)?;
    let (balance, _) = tx.current_state(binding.wallet, token);
    if balance > Amount::ZERO {
        move_own_money(tx, PostingKind::Recall, &binding, balance)?;
    }
    stage_changed_binding(tx, BindingRecord { is_bound: false, ..binding });
    Ok(())
}

pub(super) fn charge_zone(
    tx: &mut Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
    amount: Amount,
) -> OperationResult {
    let binding = bound_by_signer(tx, client, owner, token)?;
    check_zone_allowed(tx, client, token)?;
    move_own_money(tx, PostingKind::Charge, &binding, amount)
}

pub(super) fn recall(
    tx: &mut Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
    amount: Option<Amount>,
) -> OperationResult {
    follow_custodian(tx, client, owner, token);
    let binding = own_binding(tx, client, owner, token)?;
    if binding.contract.is_some() {
        check_out_of_use(tx, client, token)?;
    }
    let amount = amount.unwrap_or(tx.current_state(binding.wallet, token).0);
    if amount == Amount::ZERO {
        return Err(ResultCode::InsufficientFunds);
    }
    move_own_money(tx, PostingKind::Recall, &binding, amount)
}

/// Returns a binding that its owner has made and not ended. That excludes a contract's.
fn bound_by_signer(
    tx: &Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
) -> Result<BindingRecord, ResultCode> {
    let binding = own_binding(tx, client, owner, token)?;
    if binding.contract.is_some() {
        return Err(ResultCode::NotWalletOwner);
    }
    if binding.is_bound { Ok(binding) } else { Err(ResultCode::NotBound) }
}

/// Returns a binding if the owner of its home wallet has signed.
fn own_binding(
    tx: &Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
) -> Result<BindingRecord, ResultCode> {
    find_client(tx, client)?;
    tx.token_record(token).ok_or(ResultCode::UnknownToken)?;
    let binding = find_binding(tx, client, owner, token).ok_or(ResultCode::NotBound)?;
    let holder = tx.owner_of_actor(binding.home);
    if tx.signed_by(&holder) { Ok(binding.clone()) } else { Err(ResultCode::NotWalletOwner) }
}

/// Charges or recalls. The money changes no hands, so there is no fee, approval or limit on
/// payments: those apply when an order spends it.
fn move_own_money(
    tx: &mut Transaction<'_>,
    kind: PostingKind,
    binding: &BindingRecord,
    amount: Amount,
) -> OperationResult {
    let BindingRecord { token, wallet, home, .. } = *binding;
    let (reason, from, to) = if kind == PostingKind::Charge {
        (MoveReason::ZoneCharge, home, wallet)
    } else {
        (MoveReason::ZoneRecall, wallet, home)
    };
    let posting = Posting::new(kind, token, AccountPair::balances(from, to), amount);
    tx.move_money(Movement { homes: Some((home, home)), ..Movement::new(reason, posting) })
        .map(drop)
}

/// Adds the postings from number `first` on to the totals of the zone wallets that they touch,
/// except those of orders, which the business zone books itself.
pub(crate) fn add_postings_to_bindings(tx: &mut Transaction<'_>, first: usize) -> OperationResult {
    let postings = tx.postings().get(first..).unwrap_or_default();
    // Transfers, issuances and redemptions refuse zone wallets.
    if postings.iter().all(Posting::is_implied) || !tx.may_have_rows(Table::Bindings) {
        return Ok(());
    }
    let mut changes = Vec::new();
    for posting in postings {
        // No zone wallet receives fees, and only an order makes one pay a fee.
        if !matches!(posting.kind, PostingKind::Order | PostingKind::Fee) {
            let sides = posting.sides().into_iter();
            let wallets = sides.filter_map(|(side, account)| Some((side, account.wallet()?)));
            let bound = wallets.filter(|(_, wallet)| tx.is_zone_wallet(*wallet));
            changes.extend(bound.map(|(side, it)| (it, posting.token, side, posting.amount)));
        }
    }
    for (wallet, token, side, amount) in changes {
        add_to_totals(tx, binding_of_wallet(tx, wallet, token)?.clone(), side, amount);
    }
    Ok(())
}

/// Adds a debit or credit of a zone wallet to its totals, and makes a sync due.
pub(super) fn add_to_totals(
    tx: &mut Transaction<'_>,
    mut binding: BindingRecord,
    side: Side,
    amount: Amount,
) {
    let ZoneTotals { put_in, taken_out } = &mut binding.totals;
    let total = if side == Side::Credit { put_in } else { taken_out };
    total.0 = total.0.wrapping_add(amount.0);
    stage_changed_binding(tx, binding);
}

/// Returns the home wallet of a zone wallet, and any other wallet itself.
pub(crate) fn home_of(
    tx: &Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
) -> Result<WalletId, ResultCode> {
    if tx.is_zone_wallet(wallet) {
        Ok(binding_of_wallet(tx, wallet, token)?.home)
    } else {
        Ok(wallet)
    }
}

/// Makes a sync due for each of a user's bindings, after its keys or suspension changed or it
/// revoked its standing authority. That of a new binding is due anyway.
pub(crate) fn touch_bindings_of(tx: &mut Transaction<'_>, owner: UserId) -> OperationResult {
    let bindings: Vec<_> = earlier_bindings(tx, owner)?.into_iter().cloned().collect();
    bindings.into_iter().for_each(|binding| stage_changed_binding(tx, binding));
    Ok(())
}

fn stage_changed_binding(tx: &mut Transaction<'_>, binding: BindingRecord) {
    tx.put(BindingRecord { status: SyncStatus::Due(0), ..binding });
}

pub(super) fn find_binding<'t>(
    tx: &'t Transaction<'_>,
    client: ClientId,
    owner: UserId,
    token: TokenId,
) -> Option<&'t BindingRecord> {
    tx.get(RowKey::binding(client, owner, token))
}

/// Returns the binding of a zone wallet.
fn binding_of_wallet<'t>(
    tx: &'t Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
) -> Result<&'t BindingRecord, ResultCode> {
    let owner = tx.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
    let clients = all_clients(tx).into_iter();
    let mut bindings = clients.filter_map(|client| find_binding(tx, client.id, owner, token));
    bindings.find(|binding| binding.wallet == wallet).ok_or(ResultCode::ZoneWallet)
}

/// Returns the latest versions of a user's bindings from earlier transactions, in all zones.
fn earlier_bindings<'t>(
    tx: &'t Transaction<'_>,
    owner: UserId,
) -> Result<Vec<&'t BindingRecord>, ResultCode> {
    if tx.committed().is_empty(Table::Bindings) {
        return Ok(Vec::new());
    }
    let rows = all_clients(tx).into_iter().flat_map(|client| {
        let key = |token| RowKey::binding(client.id, owner, TokenId(token));
        tx.committed().range(Table::Bindings, key(0), key(u32::MAX))
    });
    Ok(rows.filter_map(|row| tx.get(row.key)).collect())
}

/// Returns the number of a user's bindings, including those of this transaction.
fn count_bindings(tx: &Transaction<'_>, owner: UserId) -> Result<usize, ResultCode> {
    let writes = || tx.staged();
    let new = writes().filter_map(|(_, record)| BindingRecord::from_record(record));
    let new = new.filter(|it| it.owner == owner && it.links.version == 1);
    tx.charge_work(ROW_SCANNED * (BINDINGS_MAX + writes().count()))?;
    Ok(earlier_bindings(tx, owner)?.len() + new.count())
}
