//! Carrying: a new ledger takes over the rows and the history of its origin.
//!
//! The origin has judged its transactions, so no rule of a token and no quota applies again. What
//! is checked here is what the other rules take for granted, such as that a wallet's owner exists.
//!
//! # Invariants
//! - An operator signs every step. One without the next number is refused before it gets here, so
//!   none is made twice or left out.
//! - No step changes the keys, the guardians or the suspension of an operator or a governor. One
//!   operator therefore gains no power over the others.

use crate::ops::money::supply::check_fee_wallets;
use crate::ops::tables::define::carry_relation;
use crate::ops::tables::write::carry_rows;
use crate::transaction::rows::TokenDescription;
use crate::transaction::write_set::{UserWrite, WalletWrite};
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::books::{AccrualRecord, BooksRecord, ClassificationRecord};
use kanjo_types::carry::{CarriedBalance, CarriedTransaction, CarryStep, Origin, OriginRecord};
use kanjo_types::label::{ExternalIdRecord, LabelSubject};
use kanjo_types::money::{FreezeTarget, Scope};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::{Policy, TokenRules};
use kanjo_types::quota::Resource;
use kanjo_types::record::auxiliary::{Links, ReversalRecord};
use kanjo_types::record::{RowKey, TokenRecord, UserRecord, WalletRecord};
use kanjo_types::zone::binding::is_zone_wallet_number;
use kanjo_types::{Amount, Hash, Record, Table, TokenId, UserId, WalletId};

pub(crate) fn carry(tx: &mut Transaction<'_>, step: &CarryStep) -> OperationResult {
    tx.signing_operator().ok_or(ResultCode::NotPermitted)?;
    if let CarryStep::Begin(origin) = step {
        return begin(tx, *origin);
    }
    let mut record = tx.committed().origin().ok_or(ResultCode::CarryMismatch)?.clone();
    tx.ignores_quotas = true;
    match step {
        CarryStep::Transaction(carried) => {
            if !(record.time_ms..=tx.time_ms()).contains(&carried.time_ms) {
                return Err(ResultCode::CarryMismatch);
            }
            record.time_ms = carried.time_ms;
            tx.at_time(carried.time_ms, |tx| carry_transaction(tx, carried))?;
        }
        CarryStep::Rows { relation, rows } => carry_rows(tx, *relation, rows)?,
        CarryStep::Balances(balances) => {
            balances.iter().try_for_each(|it| check_balance(tx, it))?
        }
        CarryStep::Begin(_) | CarryStep::Finish => record.is_finished = true,
    }
    tx.put(record);
    Ok(())
}

fn begin(tx: &mut Transaction<'_>, origin: Origin) -> OperationResult {
    let state = tx.committed();
    let is_empty = state.tokens().next().is_none()
        && state.user_count() == tx.settings().genesis_user_count
        && [
            Table::Origins,
            Table::Relations,
            Table::ZoneClients,
            Table::Bridges,
            Table::EvmAccounts,
        ]
        .into_iter()
        .all(|table| state.is_empty(table));
    if !is_empty {
        return Err(ResultCode::LedgerNotEmpty);
    }
    let (number, links) = (OriginRecord::NUMBER, Links::default());
    tx.put(OriginRecord { number, links, origin, time_ms: 0, is_finished: false });
    Ok(())
}

fn carry_transaction(tx: &mut Transaction<'_>, carried: &CarriedTransaction) -> OperationResult {
    // These describe a wallet as the postings have left it.
    let is_late = |row: &&Record| matches!(row, Record::Accrual(_) | Record::Closure(_));
    carried.rows.iter().filter(|it| !is_late(it)).try_for_each(|it| carry_row(tx, it))?;
    tx.move_carried(&carried.postings)?;
    carried.rows.iter().filter(is_late).try_for_each(|it| carry_row(tx, it))
}

fn check_balance(tx: &Transaction<'_>, expected: &CarriedBalance) -> OperationResult {
    let (balance, extra) = tx.current_state(expected.wallet, expected.token);
    let is_same = [balance, extra.overdraft, extra.reserved]
        == [expected.balance, expected.overdraft, Amount::ZERO];
    if is_same { Ok(()) } else { Err(ResultCode::CarryMismatch) }
}

fn check_unprotected(tx: &Transaction<'_>, user: UserId) -> OperationResult {
    let is_protected = tx.settings().is_operator(&user) || tx.settings().governors.contains(&user);
    if is_protected { Err(ResultCode::ProtectedUser) } else { Ok(()) }
}

fn carry_user(tx: &mut Transaction<'_>, user: &UserRecord) -> OperationResult {
    if tx.keys_of(user.id) == Some(&user.access) {
        return Ok(());
    }
    check_unprotected(tx, user.id)?;
    let sponsor = tx.sponsor_of(&user.id);
    if sponsor.is_none() && user.sponsor != user.id {
        tx.check_users_known(&[user.sponsor])?;
        tx.use_quota(user.sponsor, Resource::Users, 1);
    }
    let sponsor = sponsor.unwrap_or(user.sponsor);
    tx.stage_user(user.id, UserWrite { access: user.access.clone(), sponsor });
    Ok(())
}

fn carry_wallet(tx: &mut Transaction<'_>, wallet: &WalletRecord) -> OperationResult {
    let &WalletRecord { id, owner, number, .. } = wallet;
    tx.check_users_known(&[owner])?;
    if is_zone_wallet_number(number) {
        return Err(ResultCode::ZoneWallet);
    }
    if id != WalletId::derive(tx.chain(), owner, number) {
        return Err(ResultCode::UnknownWallet);
    }
    // The genesis has a wallet for each of its users.
    if tx.owner_of(id).is_none() {
        if number != 0 {
            tx.use_quota(owner, Resource::Wallets, 1);
        }
        tx.stage_wallet(id, WalletWrite { owner, number });
    }
    Ok(())
}

/// Creates a token or changes its policy. Its totals follow from the postings.
fn carry_token(tx: &mut Transaction<'_>, token: &TokenRecord) -> OperationResult {
    let plain = Policy::default();
    let charter = token.rules.as_ref().map_or(&plain, |rules| &rules.charter);
    if tx.token_record(token.id).is_none() {
        tx.check_users_known(&[token.issuer])?;
        let (symbol, name, decimals) = (&token.symbol, &token.name, token.decimals);
        let description = TokenDescription { symbol, name, decimals };
        if tx.stage_new_token(description, token.issuer, charter)? != token.id {
            return Err(ResultCode::CarryMismatch);
        }
        tx.use_quota(token.issuer, Resource::Tokens, 1);
    }
    let Some(TokenRules { policy, scheduled_policy, .. }) = token.rules.as_deref() else {
        return Ok(());
    };
    let mut policies = scheduled_policy.iter().map(|it| &it.policy).chain([policy]);
    policies.try_for_each(|it| check_fee_wallets(tx, it))?;
    let rules = tx.token_rules_mut(token.id).filter(|it| it.charter == *charter);
    let rules = rules.ok_or(ResultCode::AgainstCharter)?;
    (rules.policy, rules.scheduled_policy) = (policy.clone(), scheduled_policy.clone());
    Ok(())
}

/// Checks that the users, wallets and tokens exist to which a row belongs.
fn check_subjects(tx: &Transaction<'_>, row: &Record) -> OperationResult {
    let user = |id: UserId| tx.check_users_known(&[id]);
    let wallet = |id| tx.owner_of(id).map(drop).ok_or(ResultCode::UnknownWallet);
    let token = |id: TokenId| tx.token_record(id).map(drop).ok_or(ResultCode::UnknownToken);
    let books = |id| tx.books(id).map(drop);
    let labelled = |subject| match subject {
        LabelSubject::User(id) => user(id),
        LabelSubject::Wallet(id) => wallet(id),
        LabelSubject::Payment { .. } => Ok(()),
    };
    match row {
        Record::Authority(it) => tx.check_users_known(&it.holders).and(match it.scope {
            Scope::Token(id) => token(id),
            Scope::User(id) => user(id).and(check_unprotected(tx, id)),
        }),
        Record::Freeze(it) => token(it.token).and(match it.target {
            FreezeTarget::Wallet(id) => wallet(id),
            FreezeTarget::User(id) => user(id),
            FreezeTarget::Token => Ok(()),
        }),
        Record::Action(it) => user(it.maker),
        Record::Terms(it) => wallet(it.wallet).and(token(it.token)),
        Record::Attribute(it) => user(it.user).and(user(it.custodian)),
        Record::Quota(it) => user(it.user),
        Record::Suspension(it) => user(it.user).and(check_unprotected(tx, it.user)),
        Record::Label(it) => user(it.namespace).and(labelled(it.subject)),
        Record::ExternalId(it) => user(it.namespace).and(labelled(it.subject)),
        Record::Refund(it) => wallet(it.payer).and(wallet(it.payee)).and(token(it.token)),
        Record::Reversal(it) => {
            it.moves.iter().try_for_each(|it| wallet(it.wallet)).and(token(it.token))
        }
        Record::Closure(it) => wallet(it.wallet),
        Record::Books(it) => token(it.token),
        Record::Category(it) => books(it.token),
        Record::Classification(it) => wallet(it.wallet).and(books(it.token)),
        Record::Accrual(it) => wallet(it.wallet).and(token(it.token)),
        Record::Close(it) => books(it.token),
        Record::WalletBank(it) => {
            wallet(it.wallet).and(it.tokens.iter().copied().try_for_each(token))
        }
        _ => Ok(()),
    }
}

fn carry_row(tx: &mut Transaction<'_>, row: &Record) -> OperationResult {
    check_subjects(tx, row)?;
    // Heights of the origin mean nothing here.
    let height = tx.block().height;
    match row {
        Record::User(it) => carry_user(tx, it)?,
        Record::Wallet(it) => carry_wallet(tx, it)?,
        Record::Token(it) => carry_token(tx, it)?,
        Record::Relation(it) => carry_relation(tx, it)?,
        Record::Quota(it) => {
            tx.quota_overrides(it.user).into_iter().for_each(|own| own.clone_from(&it.overrides));
        }
        Record::Terms(it) => {
            tx.recount_credit(it.wallet, it.token, it.credit)?;
            tx.put(row.clone());
        }
        Record::ExternalId(it) => carry_external_id(tx, it)?,
        Record::Reversal(it) => {
            let (original_record, token_record) = (Hash::ZERO, Hash::ZERO);
            tx.put(ReversalRecord { original_record, token_record, ..(**it).clone() });
        }
        Record::Books(it) => tx.put(BooksRecord { backdated_height: height, ..(**it).clone() }),
        Record::Classification(it) => {
            let before = tx
                .committed()
                .get::<ClassificationRecord>(RowKey::wallet_state(it.wallet, it.token));
            tx.put(ClassificationRecord {
                replaced: before.map(ClassificationRecord::as_replaced),
                ..(**it).clone()
            });
        }
        Record::Accrual(it) => {
            let own = tx.accrual(it.wallet, it.token);
            let (backdated_height, overdrawn) =
                (own.backdated_height, it.overdrawn.or(own.overdrawn));
            tx.put(AccrualRecord { backdated_height, overdrawn, ..(**it).clone() });
        }
        _ => tx.put(row.clone()),
    }
    Ok(())
}

/// Assigns an external id. That of a payment names an operation of the carried transaction.
fn carry_external_id(tx: &mut Transaction<'_>, row: &ExternalIdRecord) -> OperationResult {
    let key = RowKey::external_id(row.subject.kind(), &row.external_id, row.namespace);
    if tx.get::<ExternalIdRecord>(key).is_some() {
        return Err(ResultCode::ExternalIdTaken);
    }
    let subject = match row.subject {
        LabelSubject::Payment { operation, .. } => {
            LabelSubject::Payment { transaction: tx.id(), operation }
        }
        other => other,
    };
    tx.put(ExternalIdRecord { subject, ..row.clone() });
    Ok(())
}
