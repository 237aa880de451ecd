//! The rows and postings of genesis version 1 in today's form.

use super::{OldNode, parse, unexpected};
use crate::carry::left_behind::Row;
use crate::carry::source::Recorded;
use kanjo_cli_kit::error::CliResult;
use kanjo_types::books::{ClosingBalances, ClosingLine};
use kanjo_types::carry::CARRIED_TABLES;
use kanjo_types::journal::Posting;
use kanjo_types::policy::{Policy, TokenRules};
use kanjo_types::record::auxiliary::{Links, RefundRecord, ReversalMove};
use kanjo_types::record::{TokenRecord, UserRecord, WalletRecord, WalletStateRecord};
use kanjo_types::{
    Access, Amount, ChainId, Date, Hash, PaymentId, Record, Table, TokenId, TransactionId, UserId,
    WalletId,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The members that were amounts if they held text or null, and whose names now end in `_minor`.
const AMOUNTS: [&str; 25] = [
    "amount",
    "balance",
    "captured",
    "claims",
    "counted",
    "credit",
    "debit",
    "fee_paid",
    "flat",
    "floor",
    "given",
    "held",
    "issued",
    "max_amount",
    "max_balance",
    "max_day",
    "max_payment",
    "overdraft",
    "paid",
    "paid_today",
    "redeemed",
    "refunded",
    "reserved",
    "reversed",
    "taken",
];

/// The tables whose rows have text of users, and no amounts.
const VERBATIM: [Table; 3] = [Table::Relations, Table::Rows, Table::Labels];

/// The table of each kind of row that an export reads.
const TABLES: [(&str, Table); 36] = [
    ("user", Table::Users),
    ("wallet", Table::Wallets),
    ("token", Table::Tokens),
    ("wallet_state", Table::WalletStates),
    ("pending", Table::PendingPayments),
    ("bundle", Table::Bundles),
    ("schedule", Table::Schedules),
    ("authority", Table::Authorities),
    ("action", Table::Actions),
    ("terms", Table::Terms),
    ("freeze", Table::Freezes),
    ("reversal", Table::Reversals),
    ("claim", Table::Claims),
    ("attribute", Table::Attributes),
    ("relation", Table::Relations),
    ("row", Table::Rows),
    ("netting", Table::Nettings),
    ("netting_limit", Table::NettingLimits),
    ("quota", Table::Quotas),
    ("suspension", Table::Suspensions),
    ("label", Table::Labels),
    ("external_id", Table::ExternalIds),
    ("refund", Table::Refunds),
    ("closure", Table::Closures),
    ("zone_client", Table::ZoneClients),
    ("mirror_token", Table::MirrorTokens),
    ("evm_account", Table::EvmAccounts),
    ("bridge", Table::Bridges),
    ("bridge_token", Table::BridgeTokens),
    ("payment_request", Table::PaymentRequests),
    ("books", Table::Books),
    ("category", Table::Categories),
    ("classification", Table::Classifications),
    ("accrual", Table::Accruals),
    ("close", Table::Closes),
    ("interbank", Table::InterbankAgreements),
];

/// Renames the amounts in `value`, and gives each policy the terms that it had implicitly.
fn rename(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(rename),
        Value::Object(members) => {
            let is_policy = members.contains_key("supply_cap");
            *members = Map::from_iter(std::mem::take(members).into_iter().map(|(name, mut it)| {
                rename(&mut it);
                let is_named = AMOUNTS.contains(&name.as_str()) || name == "supply_cap";
                // `{"balance": "kjw1…"}` is an account.
                let is_number = it.as_str().is_some_and(|it| it.parse::<u128>().is_ok());
                (
                    if is_named && (is_number || it.is_null()) {
                        format!("{name}_minor")
                    } else {
                        name
                    },
                    it,
                )
            }));
            // No policy could become stricter than its charter.
            members.extend(is_policy.then(|| ("amendments".to_owned(), json!("nothing"))));
        }
        _ => {}
    }
}

/// Adds members to the object at `pointer`, if there is one.
fn extend(value: &mut Value, pointer: &str, members: Value) {
    if let (Some(Value::Object(old)), Value::Object(new)) = (value.pointer_mut(pointer), members) {
        old.extend(new);
    }
}

fn member(value: &Value, pointer: &str) -> Value {
    value.pointer(pointer).cloned().unwrap_or_default()
}

/// Returns the rows that an export reads with their tables, and with today's names for amounts.
pub(super) fn with_tables(rows: Vec<Value>) -> Vec<Row> {
    let with_table = |mut row: Value| {
        let name = row.get("table")?.as_str()?;
        let (_, table) = *TABLES.iter().find(|(known, _)| *known == name)?;
        if !VERBATIM.contains(&table) {
            rename(&mut row);
        }
        Some((table, row))
    };
    rows.into_iter().filter_map(with_table).collect()
}

/// Returns a posting of a transaction that wrote `rows`.
pub(super) fn posting(mut posting: Value, rows: &[Row]) -> CliResult<Posting> {
    rename(&mut posting);
    let period = member(&posting, "/item/period");
    if !period.is_null() {
        // Interest was earned if the payee's credit side has now accrued up to the period's end.
        let (payee, last) = (member(&posting, "/to/balance"), member(&period, "/last"));
        let has_earned = |(table, row): &Row| {
            *table == Table::Accruals
                && [member(row, "/wallet"), member(row, "/paid_through")]
                    == [payee.clone(), last.clone()]
        };
        let side = if rows.iter().any(has_earned) { "credit" } else { "debit" };
        let previous = parse::<Date>("a period", member(&period, "/first"))?.plus_days(-1);
        let accrued = json!({ "period": period, "side": side, "previous": previous });
        extend(&mut posting, "/item", json!({ "period": accrued }));
    }
    parse("a posting", posting)
}

#[derive(Deserialize)]
struct User {
    name: String,
    access: Access,
}

#[derive(Deserialize)]
struct Token {
    symbol: String,
    name: String,
    decimals: u8,
    issuer: String,
    #[serde(default)]
    policy: Policy,
}

#[derive(Deserialize)]
struct Wallet {
    owner: String,
    #[serde(default, with = "kanjo_types::wide_integer")]
    number: u64,
    #[serde(default)]
    balances: BTreeMap<String, Amount>,
}

#[derive(Deserialize)]
struct Genesis {
    time_ms: u64,
    users: Vec<User>,
    tokens: Vec<Token>,
    wallets: Vec<Wallet>,
}

/// Returns the rows that a genesis defines.
pub(super) fn genesis(chain: ChainId, mut genesis: Value) -> CliResult<Recorded> {
    genesis.get_mut("tokens").into_iter().for_each(rename);
    let Genesis { time_ms, users, tokens, wallets } = parse("the genesis", genesis)?;
    let (version, previous, transaction, none) = (1, Hash::ZERO, chain.0, Hash::ZERO);
    let (mut rows, mut ids) = (Vec::new(), HashMap::new());
    for User { name, access } in users {
        let id = UserId::derive(chain, &access, 0);
        ids.insert(name, id);
        rows.push(Record::User(UserRecord {
            id,
            version,
            access,
            sponsor: id,
            previous,
            transaction,
        }));
    }
    let user =
        |name: &String| ids.get(name).copied().ok_or_else(|| unexpected("the genesis", name));
    let mut symbols = Vec::new();
    for (number, Token { symbol, name, decimals, issuer, policy }) in (1..).zip(tokens) {
        symbols.push((TokenId(number), symbol.clone()));
        rows.push(Record::Token(Box::new(TokenRecord {
            id: TokenId(number),
            version,
            symbol,
            name,
            decimals,
            issuer: user(&issuer)?,
            issued: Amount::ZERO,
            redeemed: Amount::ZERO,
            rules: TokenRules::new(&policy),
            previous,
            transaction,
            issuer_record: none,
        })));
    }
    for Wallet { owner, number, balances } in wallets {
        let owner = user(&owner)?;
        let id = WalletId::derive(chain, owner, number);
        rows.push(Record::Wallet(WalletRecord {
            id,
            version,
            owner,
            number,
            previous,
            transaction,
            owner_record: none,
        }));
        let held =
            symbols.iter().filter_map(|(token, symbol)| Some((*token, *balances.get(symbol)?)));
        rows.extend(held.filter(|(_, it)| *it > Amount::ZERO).map(|(token, balance)| {
            Record::WalletState(WalletStateRecord {
                wallet: id,
                token,
                version,
                balance,
                extra: None,
                previous,
                transaction,
                wallet_record: none,
                journal: none,
            })
        }));
    }
    Ok(Recorded::genesis(chain, time_ms, rows))
}

/// What the old ledger kept of the reversals of one transaction in one token.
#[derive(Deserialize)]
struct Reversal {
    original: TransactionId,
    token: TokenId,
    kind: String,
    moves: Vec<ReversalMove>,
}

/// What earlier rows have said that today's rows repeat.
pub(super) struct Upgrade<'a> {
    node: &'a OldNode,
    /// The action that has frozen each target last, by token and target.
    freezes: HashMap<String, Value>,
    refunds: BTreeMap<PaymentId, RefundRecord>,
    reversals: BTreeMap<(TransactionId, TokenId), Reversal>,
}

impl<'a> Upgrade<'a> {
    pub(super) fn new(node: &'a OldNode) -> Self {
        let (freezes, refunds, reversals) = Default::default();
        Self { node, freezes, refunds, reversals }
    }

    /// Returns those of a transaction's rows that are carried or counted.
    pub(super) fn rows(&mut self, rows: Vec<Row>, time_ms: u64) -> CliResult<Vec<Record>> {
        let returns = self.returns(&rows)?;
        let is_wanted = |table: &Table| {
            (CARRIED_TABLES.contains(table) && *table != Table::Refunds)
                || matches!(table, Table::WalletStates | Table::Rows)
        };
        let mut records = Vec::new();
        for (table, mut row) in rows.into_iter().filter(|(table, _)| is_wanted(table)) {
            match table {
                Table::Tokens => {
                    extend(
                        &mut row,
                        "/rules",
                        json!({ "credit_minor": "0", "credit_peak_minor": "0" }),
                    );
                }
                Table::Actions => self.complete_action(&mut row, &returns)?,
                Table::Freezes => {
                    let action = member(&row, "/action");
                    extend(&mut row, "/freeze", json!({ "action": action }));
                    let freeze = Some(member(&row, "/freeze")).filter(|it| !it.is_null());
                    extend(&mut row, "", json!({ "freezes": Vec::from_iter(freeze) }));
                }
                Table::Accruals => {
                    extend(&mut row, "", json!({ "backdated_height": 0, "imports": [] }))
                }
                Table::Closes => {
                    let lines = self.closing_lines(&row)?;
                    extend(&mut row, "", json!({ "lines": lines, "time_ms": time_ms }));
                }
                _ => {}
            }
            records.push(parse(format!("a row of {}", table.name()), row)?);
        }
        records.extend(returns.into_iter().map(Record::from));
        Ok(records)
    }

    fn complete_action(&mut self, row: &mut Value, returns: &[RefundRecord]) -> CliResult {
        let (action, is_done) = (member(row, "/action"), member(row, "/status") == "done");
        let (id, token) = (member(row, "/id"), member(&action, "/token"));
        let target = || format!("{token}/{}", member(&action, "/target"));
        extend(row, "", json!({ "replaces": Hash::ZERO }));
        match action.get("type").and_then(Value::as_str) {
            Some("freeze") if is_done => _ = self.freezes.insert(target(), id),
            Some("unfreeze") => {
                let freeze = self.freezes.get(&target()).unwrap_or(&id);
                extend(row, "/action", json!({ "freeze": freeze }));
            }
            Some("close_period") => {
                let lines = if is_done { self.closing_lines(&action)? } else { Vec::new() };
                extend(row, "/action", json!({ "lines": lines }));
            }
            // They named transactions, and now name the payments.
            Some("reverse" | "reverse_part") => {
                let reversed = returns.iter().filter(|it| is_done && it.reversed > Amount::ZERO);
                let payments: Vec<_> =
                    reversed.map(|it| json!({ "payment": it.payment })).collect();
                let action = json!({ "type": "reverse", "token": token, "payments": payments });
                extend(row, "", json!({ "action": action }));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the trial balance of a close, of which the old ledger kept only the digest.
    fn closing_lines(&self, close: &Value) -> CliResult<Vec<ClosingLine>> {
        #[derive(Deserialize)]
        struct Line {
            account: String,
            category: Option<String>,
            debit: Amount,
            credit: Amount,
        }
        let (token, date) =
            (member(close, "/token"), parse::<Date>("a close", member(close, "/through"))?);
        let report: Value =
            self.node.get(&format!("/v1/trial-balance?token={token}&date={date}"))?;
        let mut balances = ClosingBalances::default();
        for it in parse::<Vec<Line>>("a trial balance", member(&report, "/lines"))? {
            let added = balances
                .add((&it.account, &it.category.unwrap_or_default()), (it.debit, it.credit));
            added.ok_or_else(|| unexpected("a trial balance", "a sum overflows"))?;
        }
        Ok(balances.lines())
    }

    /// Returns the records of what has gone back of each payment that `rows` concern. The old
    /// ledger counted most reversals by transaction, and none must go back again after the move.
    fn returns(&mut self, rows: &[Row]) -> CliResult<Vec<RefundRecord>> {
        let (mut changed, mut touched) = (BTreeMap::new(), BTreeSet::new());
        for (table, row) in rows {
            if *table == Table::Refunds {
                let mut row = row.clone();
                extend(
                    &mut row,
                    "",
                    json!({ "seized_minor": "0", "unrecovered_minor": "0", "claims": [] }),
                );
                let record: RefundRecord = parse("a row of refunds", row)?;
                touched.insert((record.payment.transaction, record.token));
                self.refunds.insert(record.payment, record.clone());
                changed.insert(record.payment, record);
            } else if *table == Table::Reversals {
                let reversal: Reversal = parse("a row of reversals", row.clone())?;
                touched.insert((reversal.original, reversal.token));
                self.reversals.insert((reversal.original, reversal.token), reversal);
            }
        }
        for reversal in touched.iter().filter_map(|key| self.reversals.get(key)) {
            changed.extend(self.reversed(reversal)?.into_iter().map(|it| (it.payment, it)));
        }
        Ok(changed.into_values().collect())
    }

    /// Counts what a reversal has taken from each wallet against its payments, in their order.
    fn reversed(&self, reversal: &Reversal) -> CliResult<Vec<RefundRecord>> {
        let postings = self.node.postings(reversal.original, &[])?;
        let reversible =
            (0..).zip(&postings).filter(|(_, it)| it.token == reversal.token && it.is_reversible());
        let record = |(posting, it): (u32, &Posting)| {
            let payment = PaymentId { transaction: reversal.original, posting };
            self.refunds.get(&payment).cloned().or(Some(RefundRecord {
                payment,
                links: Links::default(),
                token: it.token,
                payer: it.from.party()?,
                payee: it.to.party()?,
                paid: it.amount,
                refunded: Amount::ZERO,
                reversed: Amount::ZERO,
                seized: Amount::ZERO,
                unrecovered: Amount::ZERO,
                claims: Vec::new(),
            }))
        };
        let mut records: Vec<_> = reversible.filter_map(record).collect();
        let mut uncounted: HashMap<_, _> =
            reversal.moves.iter().map(|it| (it.wallet, it.taken.0)).collect();
        for it in &records {
            uncounted.entry(it.payee).and_modify(|rest| *rest = rest.saturating_sub(it.reversed.0));
        }
        for it in &mut records {
            let rest = uncounted.entry(it.payee).or_default();
            let part =
                if reversal.kind == "reversed" { it.left().0 } else { it.left().0.min(*rest) };
            *rest = rest.saturating_sub(part);
            it.reversed.0 += part;
        }
        records.retain(|it| it.reversed > Amount::ZERO);
        Ok(records)
    }
}
