//! The functions that register zones and move money in them. Like `kanjo.pay`, each adds one
//! operation per result row to the transaction, which the session's user signs at commit.

use super::Store;
use super::pay::{Arguments, KEY, NO_KEY, define};
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use kanjo_client::zones::MIRROR_WALLETS_DEFAULT;
use kanjo_mvcc::{Content, Version};
use kanjo_sql_types::function::{Call, Function};
use kanjo_sql_types::{Datum, Type};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::{Amount, ClientId, Genesis, Membership, Operation, TokenId, UserId};
use serde::de::DeserializeOwned;
use std::ops::Bound;

const REGISTER: &str = "kanjo.register_zone";
const REVIVE: &str = "kanjo.revive_zone";
const ALLOW: &str = "kanjo.allow_zone";
const MIRROR: &str = "kanjo.mirror_token";
const BIND: &str = "kanjo.bind";
const UNBIND: &str = "kanjo.unbind";
const CHARGE: &str = "kanjo.charge";
const RECALL: &str = "kanjo.recall";
const ORDER: &str = "kanjo.pay_in_zone";

pub(super) fn functions() -> Vec<Function> {
    use Type as T;
    let mirror = [T::TEXT, T::INT8, T::TEXT, T::TEXT, T::INT8, T::INT8];
    let mirror_names = &["zone", "origin", "symbol", "name", "decimals", "wallets_max"];
    let mut all = vec![
        define(REGISTER, &["name", "genesis"], &[T::TEXT; 2], register),
        define(REGISTER, &["name", "peer", "trust"], &[T::TEXT; 3], register),
        define(REVIVE, &["zone", "trust"], &[T::TEXT; 2], revive),
        define(MIRROR, mirror_names, &mirror, mirror_token).with_defaults(&["1000000"]),
    ];
    const _: () = assert!(MIRROR_WALLETS_DEFAULT == 1_000_000);
    for token in [T::TEXT, T::INT8] {
        let order = [T::TEXT, token, T::NUMERIC, T::TEXT, T::NUMERIC, T::TEXT];
        let (moving, names) =
            ([T::TEXT, token, T::NUMERIC, T::TEXT], &["zone", "token", "amount", KEY]);
        all.extend([
            define(ALLOW, &["zone", "token", "allowed"], &[T::TEXT, token, T::BOOL], allow)
                .with_defaults(&["true"]),
            define(BIND, &["zone", "token", "wallet"], &[T::TEXT, token, T::TEXT], bind),
            define(UNBIND, &["zone", "token"], &[T::TEXT, token], unbind),
            define(CHARGE, names, &moving, charge).with_defaults(&[NO_KEY]),
            define(RECALL, &["zone", "token"], &[T::TEXT, token], recall),
            define(RECALL, names, &moving, recall).with_defaults(&[NO_KEY]),
            define(ORDER, &["payee", "token", "amount", "reference", "max_fee", KEY], &order, pay)
                .with_defaults(&["", "0", NO_KEY]),
        ]);
    }
    all
}

fn record_of(version: &Version) -> Option<&Record> {
    match &version.content {
        Content::Record(record) => Some(record),
        _ => None,
    }
}

impl Store<'_> {
    /// Looks up the client of a zone by its name or id.
    fn zone(self, name: &str) -> Result<Option<ClientId>> {
        let (snapshot, first) = (&self.scope.snapshot, Bound::Included(RowKey::MIN));
        let (rows, _) = snapshot.scan(Table::ZoneClients, first, RowKey::MAX, usize::MAX).sql()?;
        let id = name.parse().ok();
        Ok(rows.iter().find_map(|(_, version)| match record_of(version)? {
            Record::ZoneClient(it) if it.name == name || Some(it.id) == id => Some(it.id),
            _ => None,
        }))
    }

    /// Returns the id that a mirror user has in its financial zone.
    fn mirrored_user(self, user: UserId) -> Result<Option<UserId>> {
        let version = self.scope.snapshot.get(Table::Mirrors, &RowKey::user(user)).sql()?;
        Ok(match version.as_ref().and_then(record_of) {
            Some(Record::Mirror(mirror)) => Some(mirror.owner),
            _ => None,
        })
    }
}

impl Arguments<'_> {
    /// Returns the zone that the first argument names.
    fn zone(&self) -> Result<ClientId> {
        let name = self.call.text(0)?;
        self.store.zone(name)?.ok_or_else(|| {
            let error = self.error("42704", format!("zone '{name}' does not exist"));
            error.hint("SELECT id, name FROM kanjo.zone_clients")
        })
    }

    fn json<T: DeserializeOwned>(&self, index: usize, what: &str) -> Result<T> {
        let parsed = serde_json::from_str(self.call.text(index)?);
        parsed.map_err(|error| self.error(code::BAD_TEXT, format!("invalid {what}: {error}")))
    }

    fn number<T: TryFrom<i64>>(&self, index: usize) -> Result<T> {
        let number = self.call.int(index)?;
        let error = || self.error(code::OUT_OF_RANGE, format!("{number} is out of range"));
        T::try_from(number).map_err(|_| error())
    }

    fn add_zone(&self, operation: ZoneOperation) -> Result<Datum> {
        self.add(Operation::Zone { operation: Box::new(operation) })
    }
}

fn register(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(REGISTER, call, call.args.len())?;
    let (peer, trust) = if call.args.len() == 2 {
        let genesis: Genesis = arguments.json(1, "genesis")?;
        let invalid = |error| arguments.error(code::BAD_VALUE, format!("invalid genesis: {error}"));
        genesis.check().map_err(invalid)?;
        (genesis.chain_id(), ClientTrust::new(&Membership::from_genesis(&genesis), 0))
    } else {
        (arguments.id(1, "chain id")?, arguments.json(2, "trust")?)
    };
    let (name, trust) = (call.text(0)?.to_owned(), Box::new(trust));
    arguments.add(Operation::RegisterZone { name, peer, trust, slots: None })
}

fn revive(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(REVIVE, call, 2)?;
    let (client, trust) = (arguments.zone()?, arguments.json(1, "trust")?);
    arguments.add(Operation::ReviveZone { client, trust })
}

fn allow(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(ALLOW, call, 3)?;
    let (client, token) = (arguments.zone()?, arguments.token(1)?.id);
    arguments.add_zone(ZoneOperation::Allow { client, token, allowed: call.bool(2)? })
}

fn mirror_token(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(MIRROR, call, 6)?;
    arguments.add_zone(ZoneOperation::MirrorToken {
        client: arguments.zone()?,
        origin: TokenId(arguments.number(1)?),
        symbol: call.text(2)?.to_owned(),
        name: call.text(3)?.to_owned(),
        decimals: arguments.number(4)?,
        wallets_max: arguments.number(5)?,
    })
}

fn bind(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(BIND, call, 3)?;
    let (client, token) = (arguments.zone()?, arguments.token(1)?.id);
    arguments.add_zone(ZoneOperation::Bind { client, token, home: arguments.id(2, "wallet")? })
}

fn unbind(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(UNBIND, call, 2)?;
    let (client, token, owner) = (arguments.zone()?, arguments.token(1)?.id, arguments.user);
    arguments.add_zone(ZoneOperation::Unbind { client, token, owner })
}

fn charge(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(CHARGE, call, 3)?;
    let (client, token, owner) = (arguments.zone()?, arguments.token(1)?, arguments.user);
    let amount = arguments.amount(2, &token)?;
    arguments.use_key()?;
    arguments.add_zone(ZoneOperation::Charge { client, token: token.id, owner, amount })
}

fn recall(call: &Call<'_>) -> Result<Datum> {
    // A null amount is an error, and never means the whole balance.
    let arguments = Arguments::of(RECALL, call, call.args.len())?;
    let (client, token, owner) = (arguments.zone()?, arguments.token(1)?, arguments.user);
    let amount = call.args.get(2).map(|_| arguments.amount(2, &token)).transpose()?;
    if amount.is_some() {
        arguments.use_key()?;
    }
    arguments.add_zone(ZoneOperation::Recall { client, token: token.id, owner, amount })
}

fn pay(call: &Call<'_>) -> Result<Datum> {
    let arguments = Arguments::of(ORDER, call, 3)?;
    let payee = match call.text(0)?.parse() {
        Ok(user) => Payee::User(user),
        Err(_) => Payee::Wallet(arguments.id(0, "payee")?),
    };
    let token = arguments.token(1)?;
    let max_fee = match call.optional(4, Call::numeric)? {
        Some(fee) if fee.to_scaled(0) != Some(0) => arguments.amount(4, &token)?,
        _ => Amount::ZERO,
    };
    arguments.use_key()?;
    arguments.add_zone(ZoneOperation::Order {
        token: token.id,
        payer: arguments.store.mirrored_user(arguments.user)?.ok_or_else(not_mirrored)?,
        payee,
        amount: arguments.amount(2, &token)?,
        max_fee,
        reference: call.optional(3, Call::text)?.unwrap_or_default().to_owned(),
        goods: Vec::new(),
    })
}

fn not_mirrored() -> SqlError {
    let message = format!("{ORDER}: the role's user does not mirror a user of a financial zone");
    SqlError::new(code::NOT_PERMITTED, message).hint("use a role of a user in kanjo.mirror_users")
}
