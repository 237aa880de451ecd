//! One test for each page that has commands.

macro_rules! pages {
    ($($test:ident: $path:literal,)*) => {
        pub const ALL: &[&str] = &[$($path),*];
        $(
            #[test]
            fn $test() {
                super::assert_runs_as_shown($path);
            }
        )*
    };
}

pages! {
    readme: "README.md",
    concepts_biometric_keys: "docs/concepts/biometric-keys.md",
    concepts_integrity: "docs/concepts/integrity.md",
    guides_approvals_and_freezes: "docs/guides/approvals-and-freezes.md",
    guides_bank: "docs/guides/bank.md",
    guides_bridge: "docs/guides/bridge.md",
    guides_bundles: "docs/guides/bundles.md",
    guides_cards: "docs/guides/cards.md",
    guides_console: "docs/guides/console.md",
    guides_contracts: "docs/guides/contracts.md",
    guides_currency_exchange: "docs/guides/currency-exchange.md",
    guides_e_money: "docs/guides/e-money.md",
    guides_events: "docs/guides/events.md",
    guides_holds: "docs/guides/holds.md",
    guides_http_api: "docs/guides/http-api.md",
    guides_import: "docs/guides/import.md",
    guides_interbank: "docs/guides/interbank.md",
    guides_java: "docs/guides/java.md",
    guides_key_recovery: "docs/guides/key-recovery.md",
    guides_ledgers: "docs/guides/ledgers.md",
    guides_lending: "docs/guides/lending.md",
    guides_limits: "docs/guides/limits.md",
    guides_marketplace: "docs/guides/marketplace.md",
    guides_mirror: "docs/guides/mirror.md",
    guides_month_end: "docs/guides/month-end.md",
    guides_netting: "docs/guides/netting.md",
    guides_personal_data: "docs/guides/personal-data.md",
    guides_proofs: "docs/guides/proofs.md",
    guides_python: "docs/guides/python.md",
    guides_quotas: "docs/guides/quotas.md",
    guides_reversals: "docs/guides/reversals.md",
    guides_scheduled_payments: "docs/guides/scheduled-payments.md",
    guides_sql_history: "docs/guides/sql-history.md",
    guides_sql: "docs/guides/sql.md",
    guides_statements: "docs/guides/statements.md",
    guides_tokens: "docs/guides/tokens.md",
    guides_typescript: "docs/guides/typescript.md",
    guides_wallet: "docs/guides/wallet.md",
    guides_wallets_manager: "docs/guides/wallets-manager.md",
    guides_zone_sdks: "docs/guides/zone-sdks.md",
    guides_zones: "docs/guides/zones.md",
    operating_backup: "docs/operating/backup.md",
    operating_cluster: "docs/operating/cluster.md",
    operating_message_queue: "docs/operating/message-queue.md",
    operating_monitoring: "docs/operating/monitoring.md",
    operating_move: "docs/operating/move.md",
    operating_node: "docs/operating/node.md",
    operating_overload: "docs/operating/overload.md",
    operating_relayer: "docs/operating/relayer.md",
    operating_security: "docs/operating/security.md",
    operating_sql: "docs/operating/sql.md",
    operating_wallets_manager: "docs/operating/wallets-manager.md",
    reference_cli: "docs/reference/cli.md",
    sources: "docs/sources.md",
    start: "docs/start.md",
}

/// Each translation and its original. Only the original is run, because their code is the same.
pub const TRANSLATIONS: &[(&str, &str)] = &[("docs/sources.ja.md", "docs/sources.md")];
