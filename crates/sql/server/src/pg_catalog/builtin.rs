//! Primary and foreign keys of the built-in ledger tables, which clients use to draw relationships.
//!
//! Only constraints that always hold are declared. For example, a failed payment can name a wallet
//! that does not exist, so `transfers` references only its transaction.

/// The keys of one built-in table.
pub(crate) struct BuiltinTable {
    pub name: &'static str,
    /// The primary key; empty if the table's columns do not contain one.
    pub key: &'static [&'static str],
    /// An additional unique column.
    pub unique: Option<&'static str>,
    /// Foreign keys, as (column, referenced table).
    pub references: &'static [(&'static str, &'static str)],
}

const fn builtin(
    name: &'static str,
    key: &'static [&'static str],
    references: &'static [(&'static str, &'static str)],
) -> BuiltinTable {
    BuiltinTable { name, key, unique: None, references }
}

const PAYMENT_REFERENCES: &[(&str, &str)] =
    &[("token", "tokens"), ("from_wallet", "wallets"), ("to_wallet", "wallets")];
const BALANCE_REFERENCES: &[(&str, &str)] = &[("wallet", "wallets"), ("token", "tokens")];
const BLOCK_REFERENCES: &[(&str, &str)] = &[("height", "blocks")];
const CLIENT: (&str, &str) = ("client", "zone_clients");

/// All built-in tables. A table's index determines its OID, so append new ones at the end.
pub(crate) const BUILTIN_TABLES: &[BuiltinTable] = &[
    builtin("users", &["id"], &[]),
    builtin("wallets", &["id"], &[("owner", "users")]),
    BuiltinTable { unique: Some("symbol"), ..builtin("tokens", &["id"], &[("issuer", "users")]) },
    builtin("wallet_states", &["wallet", "token"], BALANCE_REFERENCES),
    builtin("balances", &["wallet", "token"], BALANCE_REFERENCES),
    builtin("pending_payments", &["id"], PAYMENT_REFERENCES),
    builtin("bundles", &["id"], &[]),
    builtin("schedules", &["id"], PAYMENT_REFERENCES),
    builtin("authorities", &[], &[]),
    builtin("actions", &["id"], &[]),
    builtin("terms", &["wallet", "token"], BALANCE_REFERENCES),
    builtin("freezes", &[], &[("token", "tokens")]),
    builtin("reversals", &["original", "token"], &[("token", "tokens")]),
    builtin("claims", &["id"], &[("token", "tokens")]),
    builtin("attributes", &["user_id", "name"], &[("user_id", "users")]),
    builtin("memberships", &["epoch"], &[]),
    builtin("blocks", &["height"], &[]),
    builtin("certificates", &["height", "voter"], BLOCK_REFERENCES),
    builtin("transactions", &["id"], BLOCK_REFERENCES),
    builtin("transfers", &["transaction_id", "operation"], &[("transaction_id", "transactions")]),
    builtin("receipts", &["transaction_id"], &[("transaction_id", "transactions")]),
    builtin("nettings", &["id"], &[("token", "tokens")]),
    builtin(
        "netting_accounts",
        &["netting", "number"],
        &[("netting", "nettings"), ("user_id", "users")],
    ),
    builtin("netting_limits", &[], &[("token", "tokens"), ("from_wallet", "wallets")]),
    builtin("quotas", &["user_id"], &[("user_id", "users")]),
    builtin("suspensions", &["user_id"], &[("user_id", "users"), ("operator", "users")]),
    builtin("revocations", &["user_id"], &[("user_id", "users")]),
    builtin("access", &[], &[]),
    builtin("labels", &["subject"], &[("namespace", "users")]),
    builtin("external_ids", &["kind", "namespace", "external_id"], &[("namespace", "users")]),
    builtin(
        "refunds",
        &["payment_id"],
        &[("token", "tokens"), ("payer", "wallets"), ("payee", "wallets")],
    ),
    builtin("closures", &["wallet"], &[("wallet", "wallets")]),
    builtin(
        "journal",
        &["height", "position", "posting", "direction"],
        &[("transaction_id", "transactions"), ("wallet", "wallets"), ("token", "tokens")],
    ),
    builtin("trial_balance", &[], &[("token", "tokens")]),
    BuiltinTable { unique: Some("name"), ..builtin("zone_clients", &["id"], &[]) },
    builtin("zone_packets", &["client", "slot"], &[CLIENT]),
    builtin("zone_receipts", &["client", "slot"], &[CLIENT]),
    builtin("zone_permits", &["client", "token"], &[CLIENT, ("token", "tokens")]),
    builtin(
        "zone_bindings",
        &["client", "owner", "token"],
        &[
            CLIENT,
            ("owner", "users"),
            ("token", "tokens"),
            ("wallet", "wallets"),
            ("home", "wallets"),
        ],
    ),
    builtin("mirror_tokens", &["token"], &[CLIENT, ("token", "tokens")]),
    builtin("mirror_users", &["user_id"], &[CLIENT, ("user_id", "users"), ("wallet", "wallets")]),
    builtin("zone_orders", &[], &[CLIENT, ("transaction_id", "transactions")]),
    builtin("evm_accounts", &["address"], &[("code_hash", "evm_code")]),
    builtin("evm_code", &["code_hash"], &[]),
    builtin("evm_storage", &["address", "slot"], &[]),
    builtin("evm_receipts", &["hash"], &[]),
    builtin("evm_logs", &["transaction_id", "number"], &[("transaction_id", "transactions")]),
    builtin("bridges", &["id"], &[("escrow", "wallets")]),
    builtin("bridge_tokens", &["bridge", "token"], &[("bridge", "bridges"), ("token", "tokens")]),
    builtin("bridge_transfers", &["bridge", "direction", "sequence"], &[("bridge", "bridges")]),
    builtin("payment_statuses", &["id"], &[("transaction_id", "transactions")]),
    builtin("payment_requests", &["id"], PAYMENT_REFERENCES),
    builtin("token_books", &["token"], &[("token", "tokens")]),
    builtin("chart_categories", &["token", "category"], &[("token", "token_books")]),
    builtin("classifications", &["wallet", "token"], BALANCE_REFERENCES),
    builtin("accruals", &["wallet", "token"], BALANCE_REFERENCES),
    builtin("closed_periods", &["token", "through"], &[("token", "token_books")]),
    builtin(
        "interbank_agreements",
        &["token", "other_token"],
        &[
            ("token", "tokens"),
            ("other_token", "tokens"),
            ("settlement_token", "tokens"),
            ("wallet", "wallets"),
        ],
    ),
    builtin("wallet_banks", &["wallet"], &[("wallet", "wallets")]),
    builtin("movements", &["id"], &[("transaction_id", "transactions")]),
];
