//! The command-line forms of row keys and of a proof's expected subject.

use kanjo_api::journal::Period;
use kanjo_cli_kit::args::parse_role;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::home::AddressBook;
use kanjo_cli_kit::parse::ArgError;
use kanjo_proof::Subject;
use kanjo_types::bridge::BridgeDirection::{Inbound, Outbound};
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::money::{FreezeTarget, Role, Scope};
use kanjo_types::record::{KeyForm, RowKey};
use kanjo_types::{Genesis, Hash, RelationId, Table, TokenId};
use std::num::ParseIntError;
use std::str::FromStr;

/// The names that keys may use.
pub(super) struct Names<'a> {
    /// Local names of users and wallets.
    pub book: &'a AddressBook,
    /// Resolves a token's symbol or number.
    pub token: &'a dyn Fn(&str) -> CliResult<TokenId>,
}

/// Resolves a token without a node: a number, or the symbol of a token in the genesis.
pub(super) fn genesis_token(genesis: &Genesis, text: &str) -> CliResult<TokenId> {
    let mut tokens = (1..).zip(&genesis.tokens);
    let named = tokens.find(|(_, token)| token.symbol.eq_ignore_ascii_case(text));
    let number = named.map(|(number, _)| number).or_else(|| text.parse().ok());
    number.map(TokenId).ok_or_else(|| {
        CliError::new("unknown_token", format!("neither the genesis nor the proof has '{text}'"))
            .hint("give the token's number instead")
    })
}

/// Parses `--expect KIND:KEY`.
pub(super) fn parse_subject(names: &Names<'_>, text: &str) -> CliResult<Subject> {
    let usage = || {
        CliError::usage(format!("--expect '{text}' is not understood"))
            .hint("the forms are listed in 'kanjo help proof check'")
    };
    let (kind, key) = text.split_once(':').ok_or_else(usage)?;
    let table = match kind {
        "wallet" => return Ok(Subject::Wallet { wallet: names.book.wallet(key)? }),
        "tx" => {
            let id = key.parse().map_err(bad_id)?;
            return Ok(Subject::Transaction { id });
        }
        "block" => return Ok(Subject::Block { height: number(key)? }),
        "extends" => {
            let (from, to) = key.split_once("..").ok_or_else(usage)?;
            return Ok(Subject::Extends { from: number(from)?, to: number(to)? });
        }
        "statement" => {
            let (key, zone) =
                key.split_once('@').map_or((key, None), |(key, zone)| (key, Some(zone)));
            let [wallet, token, dates] = key.split('/').collect::<Vec<_>>()[..] else {
                return Err(usage());
            };
            let (from, to) = dates.split_once("..").ok_or_else(usage)?;
            let [from, to] = [from, to].map(|date| Some(date).filter(|date| !date.is_empty()));
            let Period { from_ms, to_ms, .. } =
                Period::parse(from, to, zone).map_err(CliError::usage)?;
            let wallet = names.book.wallet(wallet)?;
            let token = (names.token)(token)?;
            return Ok(Subject::Statement { wallet, token, from_ms, to_ms });
        }
        "state" => Table::WalletStates,
        "user" => Table::Users,
        "token" => Table::Tokens,
        "reversal" => Table::Reversals,
        table => parse_table(table).map_err(|_| usage())?,
    };
    let row = |key| row_key(names, table, key);
    // An external id is free text, such as an email address.
    if table.descriptor().key_form == KeyForm::ExternalId && key.contains('/') {
        return Ok(Subject::Row { table, key: row(key)? });
    }
    Ok(match (key.split_once(".."), key.rsplit_once('@')) {
        (Some((from, to)), _) => Subject::Range { table, from: row(from)?, to: row(to)? },
        (_, Some((key, version))) => {
            Subject::Version { table, key: row(key)?, version: number(version)? }
        }
        (None, None) => Subject::Row { table, key: row(key)? },
    })
}

pub(super) fn parse_table(text: &str) -> Result<Table, ArgError> {
    Table::from_name(text).ok_or(ArgError::Table)
}

fn number<T: FromStr<Err = ParseIntError>>(text: &str) -> CliResult<T> {
    text.parse().map_err(|error| CliError::usage(format!("'{text}': {error}")))
}

fn bad_id(error: impl std::fmt::Display) -> CliError {
    CliError::new("bad_id", error)
}

fn freeze_target(Names { book, .. }: &Names<'_>, name: &str) -> CliResult<FreezeTarget> {
    if name == "*" {
        return Ok(FreezeTarget::Token);
    }
    match (book.wallet(name), book.user(name)) {
        (Ok(wallet), _) => Ok(FreezeTarget::Wallet(wallet)),
        (_, Ok(user)) => Ok(FreezeTarget::User(user)),
        (Err(error), _) => Err(error.hint("name a wallet, a user, or *")),
    }
}

fn authority_key(names: &Names<'_>, scope: &str, role: &str) -> CliResult<RowKey> {
    if role == "guardian" {
        return Ok(RowKey::authority(Scope::User(names.book.user(scope)?), Role::Guardian));
    }
    let role =
        parse_role(role).ok_or_else(|| CliError::usage(format!("'{role}' is not a token role")))?;
    Ok(RowKey::authority(Scope::Token((names.token)(scope)?), role))
}

fn label_key(book: &AddressBook, kind: &str, name: &str) -> CliResult<RowKey> {
    Ok(RowKey::label(match kind {
        "user" => LabelSubject::User(book.user(name)?),
        "wallet" => LabelSubject::Wallet(book.wallet(name)?),
        _ => return Err(CliError::usage("a key of labels is user/NAME or wallet/NAME")),
    }))
}

/// Parses `NAMESPACE/KIND/ID`. The id may have slashes of its own.
fn external_id_key(book: &AddressBook, text: &str) -> CliResult<RowKey> {
    let (namespace, kind, id) = match text.splitn(3, '/').collect::<Vec<_>>()[..] {
        [namespace, "user", id] => (namespace, LabelKind::User, id),
        [namespace, "wallet", id] => (namespace, LabelKind::Wallet, id),
        [namespace, "payment", id] => (namespace, LabelKind::Payment, id),
        _ => return Err(not_a_key(Table::ExternalIds, text)),
    };
    Ok(RowKey::external_id(kind, id, book.user(namespace)?))
}

fn not_a_key(table: Table, text: &str) -> CliError {
    CliError::usage(format!("'{text}' is not a key of {}", table.name()))
        .hint("the forms are listed in 'kanjo help proof record'")
}

/// Splits a key into exactly `N` parts.
fn split_key<const N: usize>(table: Table, text: &str) -> CliResult<[&str; N]> {
    text.split('/').collect::<Vec<_>>().try_into().map_err(|_| not_a_key(table, text))
}

/// Parses the command-line form of a row key for `table`.
pub(super) fn row_key(names: &Names<'_>, table: Table, text: &str) -> CliResult<RowKey> {
    if text.len() == 64
        && let Ok(key) = text.parse::<Hash>()
    {
        return Ok(RowKey(key));
    }
    let Names { book, token } = names;
    let only_part = || split_key(table, text).map(|[part]| part);
    let parts = || {
        text.split_once('/').ok_or_else(|| {
            CliError::usage(format!(
                "a key of {} has two parts, such as alice/JPY: see 'kanjo help proof record'",
                table.name()
            ))
        })
    };
    match table.descriptor().key_form {
        KeyForm::User => Ok(RowKey::user(book.user(text)?)),
        KeyForm::Wallet => Ok(RowKey::wallet(book.wallet(text)?)),
        KeyForm::Token => Ok(RowKey::token(token(text)?)),
        KeyForm::Item(format) => format.parse(text).map(RowKey::item).map_err(bad_id),
        KeyForm::EvmAccount => only_part()?.parse().map(RowKey::evm_account).map_err(bad_id),
        KeyForm::EvmHash => {
            only_part()?.trim_start_matches("0x").parse().map(RowKey).map_err(bad_id)
        }
        KeyForm::EvmStorage => match split_key(table, text)? {
            [_, ""] => Err(not_a_key(table, text)),
            [account, slot] => Ok(RowKey::evm_storage(
                account.parse().map_err(bad_id)?,
                slot.parse().map(kanjo_evm_abi::word).map_err(bad_id)?,
            )),
        },
        KeyForm::Bridge => Ok(RowKey::item(book.bridge(only_part()?).0)),
        KeyForm::BridgeToken => {
            let [name, symbol] = split_key(table, text)?;
            Ok(RowKey::bridge_token(book.bridge(name), token(symbol)?))
        }
        KeyForm::BridgeTransfer => {
            let (name, direction, sequence) = match split_key(table, text)? {
                [name, "outbound", sequence] => (name, Outbound, sequence),
                [name, "inbound", sequence] => (name, Inbound, sequence),
                _ => return Err(not_a_key(table, text)),
            };
            Ok(RowKey::bridge_transfer(book.bridge(name), direction, number(sequence)?))
        }
        KeyForm::NettingAccount => {
            let (netting, member) = parts()?;
            let netting = netting.parse().map_err(bad_id)?;
            Ok(RowKey::netting_account(netting, number(member)?))
        }
        KeyForm::Epoch => Ok(RowKey::epoch(number(text)?)),
        KeyForm::Relation => Ok(RowKey::relation(RelationId(number(text)?))),
        KeyForm::Payment => Ok(RowKey::refund(text.parse().map_err(bad_id)?)),
        KeyForm::Label => parts().and_then(|(kind, name)| label_key(book, kind, name)),
        KeyForm::ExternalId => external_id_key(book, text),
        KeyForm::UserRow | KeyForm::Opaque => {
            let table = table.name();
            Err(CliError::usage(format!("a key of {table} must be 64 hexadecimal digits")))
        }
        KeyForm::Balance => {
            let (wallet, symbol) = parts()?;
            Ok(RowKey::wallet_state(book.wallet(wallet)?, token(symbol)?))
        }
        KeyForm::Authority => parts().and_then(|(scope, role)| authority_key(names, scope, role)),
        KeyForm::Freeze => {
            let (symbol, target) = parts()?;
            Ok(RowKey::freeze(token(symbol)?, freeze_target(names, target)?))
        }
        KeyForm::Reversal => {
            let (tx, symbol) = parts()?;
            let tx = tx.parse().map_err(bad_id)?;
            Ok(RowKey::reversal(tx, token(symbol)?))
        }
        KeyForm::Attribute => {
            let (user, name) = parts()?;
            Ok(RowKey::attribute(book.user(user)?, name))
        }
    }
}
