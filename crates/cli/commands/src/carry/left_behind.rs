//! What an export cannot carry: items that are still open, and what is bound to one ledger.
//!
//! Rows are read as JSON, because that of an earlier build has the few fields that matter here.

use kanjo_types::Table;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// A version of a row, as the API shows it.
pub(super) type Row = (Table, Value);

/// The tables whose rows can be left behind.
pub(super) const TABLES: [Table; 15] = [
    Table::PendingPayments,
    Table::PaymentRequests,
    Table::Bundles,
    Table::Schedules,
    Table::Actions,
    Table::Claims,
    Table::Nettings,
    Table::NettingLimits,
    Table::InterbankAgreements,
    Table::ZoneClients,
    Table::MirrorTokens,
    Table::Bridges,
    Table::BridgeTokens,
    Table::EvmAccounts,
    Table::Channels,
];

/// A kind of thing that is left behind.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Hold,
    PaymentRequest,
    Bundle,
    Schedule,
    Proposal,
    Claim,
    Netting,
    NettingLimit,
    InterbankAgreement,
    Zone,
    Bridge,
    BackedToken,
    Contract,
    TableChange,
    ForeignKey,
}

impl Kind {
    /// Returns what such things are called, and what becomes of them.
    pub(super) fn explain(self) -> (&'static str, &'static str) {
        match self {
            Self::Hold => ("open holds", "The money goes back to the payer."),
            Self::PaymentRequest => ("open payment requests", "They can no longer be paid."),
            Self::Bundle => ("open bundles", "Nothing of them is paid."),
            Self::Schedule => {
                ("scheduled payments", "They stop. Create them again, with new external ids.")
            }
            Self::Proposal => ("open proposals", "They must be proposed again."),
            Self::Claim => ("open claims", "The debtor no longer owes them."),
            Self::Netting => ("nettings", "Their funds stay in the books, but cannot be paid out."),
            Self::NettingLimit => ("limits on netting", "They must be set again."),
            Self::InterbankAgreement => (
                "agreements between banks",
                "What is unsettled is forgotten. Prefunding goes back.",
            ),
            Self::Zone => ("zones", "Zone wallets become ordinary wallets of their owners."),
            Self::Bridge => ("bridges", "Their escrow stays in a wallet that nobody can use."),
            Self::BackedToken => {
                ("tokens of a zone or bridge", "They keep their history, but are frozen.")
            }
            Self::Contract => ("contracts", "Their money stays in wallets that nobody can use."),
            Self::TableChange => ("unpublished changes of tables", "They are dropped."),
            Self::ForeignKey => {
                ("foreign keys to holds or the like", "The values stay, without the constraint.")
            }
        }
    }
}

/// A line of the file of what was left behind.
#[derive(Serialize, Deserialize)]
pub(super) struct Thing {
    pub kind: Kind,
    /// Its id, or what else identifies it.
    pub id: String,
    /// Its last version.
    pub row: Value,
}

/// The things that are open, or that exist, after the rows so far.
#[derive(Default)]
pub(super) struct LeftBehind(BTreeMap<(Kind, String), Value>);

fn field<'a>(row: &'a Value, name: &str) -> &'a Value {
    row.get(name).unwrap_or(&Value::Null)
}

fn amount(row: &Value, name: &str) -> u128 {
    field(row, name).as_str().and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Returns the kind of a row, the fields that identify it, and whether it stands.
fn classify((table, row): &Row) -> Option<(Kind, &'static [&'static str], bool)> {
    let status = field(row, "status");
    let has = |name| !field(row, name).is_null();
    Some(match table {
        Table::PendingPayments => (Kind::Hold, &["id"], status == "open"),
        Table::PaymentRequests => (Kind::PaymentRequest, &["id"], status == "open"),
        Table::Bundles => (Kind::Bundle, &["id"], status == "open"),
        Table::Schedules => (Kind::Schedule, &["id"], status == "active" || status == "waiting"),
        Table::Actions => (Kind::Proposal, &["id"], status == "proposed" || status.is_object()),
        Table::Claims => {
            let ended = amount(row, "paid_minor").saturating_add(amount(row, "cancelled_minor"));
            (Kind::Claim, &["id"], ended < amount(row, "amount_minor"))
        }
        Table::Nettings => {
            (Kind::Netting, &["id"], amount(row, "held_minor") > 0 || !has("wound_down_ms"))
        }
        Table::NettingLimits => {
            (Kind::NettingLimit, &["token", "from", "to"], has("max_amount_minor"))
        }
        Table::InterbankAgreements => (Kind::InterbankAgreement, &["token", "other"], true),
        Table::ZoneClients => (Kind::Zone, &["id"], true),
        Table::Bridges => (Kind::Bridge, &["id"], true),
        Table::MirrorTokens => (Kind::BackedToken, &["token"], true),
        Table::BridgeTokens if has("guest") => (Kind::BackedToken, &["token"], true),
        Table::EvmAccounts => (Kind::Contract, &["address"], has("code_hash")),
        _ => return None,
    })
}

impl LeftBehind {
    /// Notes a new version of a row.
    pub(super) fn update(&mut self, row: Row) {
        let Some((kind, key, stands)) = classify(&row) else { return };
        let text = |name: &&str| match field(&row.1, name) {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let id = key.iter().map(text).collect::<Vec<_>>().join("/");
        if stands {
            self.add(kind, id, row.1);
        } else {
            self.0.remove(&(kind, id));
        }
    }

    pub(super) fn add(&mut self, kind: Kind, id: String, row: Value) {
        self.0.insert((kind, id), row);
    }

    pub(super) fn has(&self, kind: Kind, id: String) -> bool {
        self.0.contains_key(&(kind, id))
    }

    /// Returns what stands at `time_ms`, by kind.
    pub(super) fn at(self, time_ms: u64) -> Vec<Thing> {
        // Under genesis version 1, these kept their status after their deadline.
        let has_lapsed = |it: &Thing| {
            matches!(it.kind, Kind::Bundle | Kind::Proposal)
                && field(&it.row, "status").is_string()
                && field(&it.row, "expires_ms").as_u64().is_some_and(|it| it < time_ms)
        };
        let things = self.0.into_iter().map(|((kind, id), row)| Thing { kind, id, row });
        things.filter(|it| !has_lapsed(it)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::carry::CARRIED_TABLES;

    /// A new table must be carried, listed as left behind, or named here.
    #[test]
    fn a_move_drops_only_what_is_derived_or_belongs_to_something_listed() {
        let is_placed = |it: &&Table| CARRIED_TABLES.contains(it) || TABLES.contains(it);
        let others = Table::ALL.iter().filter(|it| !is_placed(it)).map(|it| it.name());
        let expected = [
            "wallet_states",
            "memberships",
            "rows",
            "netting_accounts",
            "zone_packets",
            "zone_receipts",
            "zone_permits",
            "bindings",
            "mirrors",
            "evm_code",
            "evm_storage",
            "evm_receipts",
            "bridge_transfers",
            "revocations",
            "origins",
            "channel_packets",
            "routes",
        ];
        assert_eq!(Vec::from_iter(others), expected);
    }
}
