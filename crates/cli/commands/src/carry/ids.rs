//! The ids that users, wallets and payments have on the new ledger.
//!
//! A user keeps its id, unless that followed from its key and the old chain id: programs derive
//! such an id, so it becomes the one that follows on the new ledger. The id of a wallet always
//! follows from the chain id, and that of a payment from the transaction that carries it.
//!
//! A contract keeps its id although it is derived. Otherwise its deployer could put other code at
//! the same address of the new ledger, and take its money.

use kanjo_types::carry::CarryStep;
use kanjo_types::record::auxiliary::ReversalRecord;
use kanjo_types::record::{UserRecord, WalletRecord};
use kanjo_types::{Address, ChainId, PaymentId, Record, TransactionId, UserId, WalletId};
use serde::Deserialize as _;
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// The members whose text is an application's own, whatever it looks like.
const KEPT: [&str; 3] = ["external_id", "reference", "metadata"];

pub(super) struct Ids {
    old_chain: ChainId,
    new_chain: ChainId,
    contracts: HashSet<UserId>,
    users: HashMap<UserId, UserId>,
    wallets: HashMap<WalletId, WalletId>,
    /// For each transaction whose payments a later one names, the number of the first posting of
    /// each of its parts, and the transaction that has carried that part.
    named: HashMap<TransactionId, Vec<(u32, TransactionId)>>,
}

/// An id that has changed.
pub(super) enum Change {
    User(UserId, UserId),
    Wallet(WalletId, WalletId),
}

impl Ids {
    pub(super) fn new(old_chain: ChainId, new_chain: ChainId, contracts: &[Address]) -> Self {
        let contracts = contracts.iter().map(|it| it.user(old_chain)).collect();
        let (users, wallets, named) = Default::default();
        Self { old_chain, new_chain, contracts, users, wallets, named }
    }

    /// Prepares for reading the export again, now that the named transactions are known.
    pub(super) fn rewind(&mut self) {
        self.users.clear();
        self.wallets.clear();
    }

    pub(super) fn user(&self, old: UserId) -> UserId {
        self.users.get(&old).copied().unwrap_or(old)
    }

    pub(super) fn wallet(&self, old: WalletId) -> Option<WalletId> {
        self.wallets.get(&old).copied()
    }

    /// Notes that `new` has carried the postings of `old` from the number `first` on.
    pub(super) fn carried(&mut self, old: TransactionId, first: u32, new: TransactionId) {
        self.named.get_mut(&old).into_iter().for_each(|parts| parts.push((first, new)));
    }

    fn payment(&mut self, old: PaymentId) -> Option<PaymentId> {
        let parts = self.named.entry(old.transaction).or_default();
        let (first, transaction) = *parts.iter().rfind(|(first, _)| *first <= old.posting)?;
        Some(PaymentId { transaction, posting: old.posting - first })
    }

    /// Gives a new user or wallet its id.
    fn assign(&mut self, row: &Value) -> Option<Change> {
        match row.get("table")?.as_str()? {
            "user" => {
                let UserRecord { id, access, version, .. } = UserRecord::deserialize(row).ok()?;
                let is_derived = version == 1
                    && !self.contracts.contains(&id)
                    && id == UserId::derive(self.old_chain, &access, 0);
                let new = is_derived.then(|| UserId::derive(self.new_chain, &access, 0))?;
                self.users.insert(id, new);
                Some(Change::User(id, new))
            }
            "wallet" => {
                let WalletRecord { id, owner, number, .. } = WalletRecord::deserialize(row).ok()?;
                let new = WalletId::derive(self.new_chain, self.user(owner), number);
                self.wallets.insert(id, new);
                Some(Change::Wallet(id, new))
            }
            _ => None,
        }
    }

    /// Replaces every text that is a changed id. `name` is the member that holds `value`.
    fn replace(&mut self, name: &str, value: &mut Value) {
        match value {
            Value::String(text) => {
                let new = match text.get(..3) {
                    Some("kju") => {
                        text.parse().ok().and_then(|it| self.users.get(&it)).map(UserId::to_string)
                    }
                    Some("kjw") => {
                        text.parse().ok().and_then(|it| self.wallet(it)).map(|it| it.to_string())
                    }
                    _ if name == "payment" => {
                        text.parse().ok().and_then(|it| self.payment(it)).map(|it| it.to_string())
                    }
                    _ => None,
                };
                new.into_iter().for_each(|new| *text = new);
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.replace(name, item)),
            Value::Object(members) => {
                let mapped = members.iter_mut().filter(|(name, _)| !KEPT.contains(&name.as_str()));
                mapped.for_each(|(name, member)| self.replace(name, member));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// Makes each row of `reversals` name the carrying transaction. If there are several, it is
    /// repeated for each from which the same rows record a return.
    fn move_reversals(&mut self, rows: &mut Vec<Record>) {
        let reversals = Vec::from_iter(rows.extract_if(.., |it| matches!(it, Record::Reversal(_))));
        for row in reversals {
            let Record::Reversal(reversal) = row else { continue };
            let parts = self.named.entry(reversal.original).or_default();
            let has_return = |id: &TransactionId| {
                rows.iter()
                    .any(|it| matches!(it, Record::Refund(it) if it.payment.transaction == *id))
            };
            let mut ids = Vec::from_iter(parts.iter().map(|(_, id)| *id).filter(has_return));
            if ids.is_empty() {
                ids.push(parts.first().map_or(reversal.original, |(_, id)| *id));
            }
            let moved = |original| ReversalRecord { original, ..(*reversal).clone() }.into();
            rows.extend(ids.into_iter().map(moved));
        }
    }

    /// Returns the step in a line of an export with the new ids, and the ids that it introduces.
    pub(super) fn step(&mut self, mut line: Value) -> serde_json::Result<(CarryStep, Vec<Change>)> {
        let rows = line.pointer("/transaction/rows").and_then(Value::as_array);
        let changes = rows.into_iter().flatten().filter_map(|row| self.assign(row)).collect();
        self.replace("", &mut line);
        let mut step = serde_json::from_value(line)?;
        if let CarryStep::Transaction(it) = &mut step {
            self.move_reversals(&mut it.rows);
            for row in &mut it.rows {
                // These are in the order of the users' ids.
                match row {
                    Record::Authority(it) => it.holders.sort_unstable(),
                    Record::Relation(it) => it.grants.sort_unstable_by_key(|grant| grant.to),
                    _ => {}
                }
            }
        }
        Ok((step, changes))
    }
}
