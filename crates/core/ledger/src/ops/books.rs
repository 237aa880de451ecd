//! The books of a token: opening them, the chart, classification, imports and closing.
//!
//! # Invariants
//! - A category only says where a balance is reported. It gives a wallet no rights.
//! - An import takes no money from a wallet whose owner has not signed.

use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_types::books::{
    BooksRecord, CATEGORIES_MAX, CATEGORY_SEPARATOR, CategoryRecord, ClassificationRecord,
    CloseRecord, ClosingLine, ImportedDays, ImportedEntry, lineage,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind, Side};
use kanjo_types::money::Role;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{ActionId, Date, Hash, TokenId, WalletId};

pub(crate) fn open_books(
    tx: &mut Transaction<'_>,
    token: TokenId,
    time_zone: &str,
    default_category: &str,
) -> OperationResult {
    tx.check_role(token, Role::Accountant)?;
    tx.check_not_zone_money(token, &[])?;
    if tx.books(token).is_ok() {
        return Err(ResultCode::BooksExist);
    }
    tx.put(BooksRecord {
        token,
        links: Links::default(),
        time_zone: time_zone.to_owned(),
        default_category: default_category.to_owned(),
        categories: 0,
        closed_through: None,
        backdated_height: tx.block().height,
    });
    lineage(default_category).try_for_each(|it| define_category(tx, token, it, Side::Credit))
}

fn find_category<'t>(
    tx: &'t Transaction<'_>,
    token: TokenId,
    category: &str,
) -> Result<&'t CategoryRecord, ResultCode> {
    tx.get(RowKey::category(token, category)).ok_or(ResultCode::UnknownCategory)
}

pub(crate) fn define_category(
    tx: &mut Transaction<'_>,
    token: TokenId,
    category: &str,
    normal_side: Side,
) -> OperationResult {
    tx.check_role(token, Role::Accountant)?;
    let books = tx.books(token)?.clone();
    if find_category(tx, token, category).is_ok() {
        return Err(ResultCode::CategoryExists);
    }
    if let Some((parent, _)) = category.rsplit_once(CATEGORY_SEPARATOR) {
        find_category(tx, token, parent)?;
    }
    if books.categories >= CATEGORIES_MAX {
        return Err(ResultCode::ChartFull);
    }
    tx.put(BooksRecord { categories: books.categories + 1, ..books });
    let (category, links) = (category.to_owned(), Links::default());
    tx.put(CategoryRecord { token, category, links, normal_side });
    Ok(())
}

pub(crate) fn classify(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    category: &str,
    since: Option<Date>,
) -> OperationResult {
    tx.check_role(token, Role::Accountant)?;
    tx.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
    let since = since.unwrap_or(tx.today(token)?);
    let normal_side = find_category(tx, token, category)?.normal_side;
    tx.use_date(token, since)?;
    let (category, links) = (category.to_owned(), Links::default());
    let committed = tx.committed().get::<ClassificationRecord>(RowKey::wallet_state(wallet, token));
    let replaced = committed.map(ClassificationRecord::as_replaced);
    tx.put(ClassificationRecord { wallet, token, links, category, normal_side, since, replaced });
    Ok(())
}

pub(crate) fn import_entries(
    tx: &mut Transaction<'_>,
    wallet: WalletId,
    token: TokenId,
    entries: &[ImportedEntry],
    import: u64,
) -> OperationResult {
    tx.charge_work(OPERATION * entries.len())?;
    tx.check_role(token, Role::Issuer)?;
    tx.check_role(token, Role::Accountant)?;
    let owner = tx.wallet_owner(wallet, token).ok_or(ResultCode::UnknownWallet)?;
    let sum = |side| {
        let mut amounts = entries.iter().filter(|it| it.side == side).map(|it| it.amount.0);
        amounts.try_fold(0, u128::checked_add).ok_or(ResultCode::SupplyOverflow)
    };
    if sum(Side::Debit)? > sum(Side::Credit)? && !tx.signed_by(&owner) {
        return Err(ResultCode::NotWalletOwner);
    }
    let days = guaranteed(ImportedDays::of(import, entries.iter()), "an import has entries");
    let mut accrual = tx.accrual(wallet, token);
    if accrual.overlapped_import(days).is_some() {
        return Err(ResultCode::AlreadyImported);
    }
    accrual.add_import(days);
    tx.put_accrual(accrual);
    let dated = |entry: &ImportedEntry| {
        let accounts = match entry.side {
            Side::Credit => AccountPair { from: Account::Issuance, to: Account::Balance(wallet) },
            Side::Debit => AccountPair { from: Account::Balance(wallet), to: Account::Issuance },
        };
        let posting = Posting::new(PostingKind::Import, token, accounts, entry.amount);
        (posting.with_reference(&entry.reference), entry.date)
    };
    tx.move_imported(wallet, token, entries.iter().map(dated).collect())
}

/// Checks that `last` is over, and that `height` is that of an earlier block, not below
/// `backdated_height`. What was computed at that height about the days up to `last` is still true.
pub(crate) fn check_computed_from(
    tx: &Transaction<'_>,
    token: TokenId,
    last: Date,
    height: u64,
    backdated_height: u64,
) -> OperationResult {
    if last >= tx.today(token)? {
        return Err(ResultCode::PeriodNotOver);
    }
    let is_current = (backdated_height..tx.block().height).contains(&height);
    if is_current { Ok(()) } else { Err(ResultCode::BooksChanged) }
}

/// Checks that a period can be closed with a trial balance of `height`.
pub(crate) fn check_closable(
    tx: &Transaction<'_>,
    token: TokenId,
    through: Date,
    height: u64,
) -> OperationResult {
    let books = tx.books(token)?;
    if books.closed_through >= Some(through) {
        return Err(ResultCode::PeriodClosed);
    }
    check_computed_from(tx, token, through, height, books.backdated_height)
}

/// Closes a period that has passed [`check_closable`].
pub(crate) fn close_period(
    tx: &mut Transaction<'_>,
    action: ActionId,
    token: TokenId,
    through: Date,
    trial_balance: Hash,
    lines: &[ClosingLine],
) -> OperationResult {
    tx.put(BooksRecord { closed_through: Some(through), ..tx.books(token)?.clone() });
    tx.put(CloseRecord {
        token,
        through,
        links: Links::default(),
        trial_balance,
        action,
        time_ms: tx.time_ms(),
        lines: lines.to_vec(),
    });
    Ok(())
}
