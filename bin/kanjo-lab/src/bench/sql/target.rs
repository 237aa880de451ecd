//! A server under test, and the schema that both servers share.

use super::client::Session;
use kanjo_cli_kit::error::CliResult;
use kanjo_types::invariant::narrow;
use std::sync::atomic::AtomicU64;
use tokio_postgres::Config;

/// Rows in the table used for point lookups.
pub const ITEMS: u64 = 50_000;
/// Number of those rows updated after the height that the `AS OF` case queries.
pub const PAST_ITEMS: u64 = 1_000;
/// Number of invoices, which are paid repeatedly.
pub const INVOICES: u64 = 20_000;
/// Rows inserted per statement, limited by the size of a ledger transaction.
const ROWS_PER_INSERT: u64 = 5_000;

/// The application's tables.
const TABLES: &str = "
    CREATE TABLE items (id bigint PRIMARY KEY, name text NOT NULL, stock bigint NOT NULL);
    CREATE TABLE events (id bigint PRIMARY KEY, item bigint NOT NULL, what text NOT NULL);
    CREATE TABLE views (id bigint PRIMARY KEY, item bigint NOT NULL, what text NOT NULL);
    CREATE TABLE copied (id bigint PRIMARY KEY, item bigint NOT NULL, what text NOT NULL);
    CREATE TABLE orders (id bigint PRIMARY KEY, item bigint NOT NULL, pieces bigint NOT NULL,
                         amount numeric(20, 6) NOT NULL);
    CREATE TABLE invoices (id bigint PRIMARY KEY, paid boolean NOT NULL, ordered bigint)";

/// PostgreSQL equivalents of the ledger's built-in tables and payment function.
pub const LEDGER_SCHEMA: &str = "
    CREATE TABLE tokens (id bigint PRIMARY KEY, symbol text NOT NULL UNIQUE, decimals int NOT NULL);
    INSERT INTO tokens VALUES (1, 'VSM', 6);
    CREATE TABLE wallet_states (wallet text, token bigint REFERENCES tokens,
        balance_minor numeric(39, 0) NOT NULL CHECK (balance_minor >= 0),
        PRIMARY KEY (wallet, token));
    CREATE TABLE transfers (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        time timestamptz NOT NULL DEFAULT now(), token bigint NOT NULL, from_wallet text NOT NULL,
        to_wallet text NOT NULL, amount_minor numeric(39, 0) NOT NULL, reference text NOT NULL);
    CREATE SCHEMA kanjo;
    CREATE FUNCTION kanjo.pay(payer text, payee text, paid text, amount numeric, reference text)
    RETURNS bigint LANGUAGE plpgsql AS $$
    DECLARE
        of tokens;
        units numeric(39, 0);
        number bigint;
    BEGIN
        SELECT * INTO STRICT of FROM tokens WHERE symbol = paid;
        units := amount * 10 ^ of.decimals;
        UPDATE wallet_states SET balance_minor = balance_minor - units
        WHERE wallet = payer AND token = of.id;
        IF NOT FOUND THEN RAISE 'no wallet %', payer; END IF;
        UPDATE wallet_states SET balance_minor = balance_minor + units
        WHERE wallet = payee AND token = of.id;
        IF NOT FOUND THEN RAISE 'no wallet %', payee; END IF;
        INSERT INTO transfers (token, from_wallet, to_wallet, amount_minor, reference)
        VALUES (of.id, payer, payee, units, reference) RETURNING id INTO number;
        RETURN number;
    END $$";

/// A server under test.
pub struct Target<'a> {
    /// Human-readable name.
    pub name: String,
    /// Connection settings.
    pub config: Config,
    /// Next sequence number, shared by all clients.
    pub next: AtomicU64,
    /// Number of transactions retried after a conflict.
    pub retries: AtomicU64,
    /// A height before the last update of some items, if the server supports `AS OF`.
    pub as_of_height: Option<u64>,
    /// Number of funded wallets.
    pub wallets: u64,
    /// Maps n to the id of the wallet whose initial balance is n base units.
    pub wallet: &'a (dyn Fn(u64) -> String + Sync),
}

impl<'a> Target<'a> {
    /// Describes a server whose wallets already exist.
    pub fn new(
        name: &str,
        config: Config,
        wallets: u64,
        wallet: &'a (dyn Fn(u64) -> String + Sync),
    ) -> Self {
        let (next, retries) = (AtomicU64::new(1), AtomicU64::new(0));
        Self { name: name.to_owned(), config, next, retries, as_of_height: None, wallets, wallet }
    }

    /// Creates and fills the application's tables.
    pub fn fill(&self, session: &Session) -> CliResult {
        session.run(TABLES)?;
        for (table, count, values) in
            [("items", ITEMS, "x, 'item ' || x, 0"), ("invoices", INVOICES, "x, false, NULL")]
        {
            for from in (1..=count).step_by(narrow(ROWS_PER_INSERT, "a small constant")) {
                let to = (from + ROWS_PER_INSERT - 1).min(count);
                let rows = format!("SELECT {values} FROM generate_series({from}, {to}) a(x)");
                session.run(&format!("INSERT INTO {table} {rows}"))?;
            }
        }
        Ok(())
    }

    /// Updates some items and, if the server supports `AS OF`, records the height before the
    /// update.
    pub fn update_items(&mut self, session: &Session) -> CliResult {
        let height = session.value("SELECT max(height) FROM blocks")?;
        session.run(&format!("UPDATE items SET stock = 1 WHERE id <= {PAST_ITEMS}"))?;
        let past = format!("SELECT stock FROM items FOR SYSTEM_TIME AS OF {height} WHERE id = 1");
        match session.value(&past) {
            Ok(_) => self.as_of_height = height.parse().ok(),
            // This build does not support `AS OF`, which the report will show.
            Err(fail) if fail.code == "0A000" || fail.code == "42601" => {}
            Err(fail) => return Err(fail),
        }
        Ok(())
    }
}
