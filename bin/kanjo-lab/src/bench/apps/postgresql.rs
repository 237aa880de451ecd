//! The same payments in PostgreSQL, as a team would write them without a ledger.
//!
//! A payment inserts a row whose idempotency key and order number are unique, and updates two
//! balances that must not become negative. The commit is synced to disk. There are no signatures,
//! hashes, TLS or application server, so this is a lower bound on the cost of such a system.

use super::loads::{BATCH_CONNECTIONS, BATCH_SIZE, Load, Rate, WARM_UP_DIVISOR, on_connections};
use super::payments::{BALANCE_UNIT, Order, pairs};
use crate::bench::sql::client::{Session, to_cli_error};
use kanjo_cli_devnet::load::Outcome;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_testing::postgres::{self, Postgres};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use tokio_postgres::Statement;

/// The size of the connection pool. On two cores, PostgreSQL was slower with 8 and with 32.
pub const CONNECTIONS_MAX: usize = 16;

/// The function locks wallets in the order of their ids, so that it cannot deadlock. A batch
/// changes each balance once, by the sum of its payments. It joins the ids, because an index scan
/// for `= ANY` sorts them again for each row that another batch has changed.
const SCHEMA: &str = "
    CREATE TABLE wallets (id bigint PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0))
        WITH (fillfactor = 70);
    CREATE TABLE payments (idempotency_key text PRIMARY KEY, external_id text NOT NULL UNIQUE,
        payer bigint NOT NULL, payee bigint NOT NULL, amount bigint NOT NULL,
        time timestamptz NOT NULL DEFAULT now());
    CREATE FUNCTION pay(keys text[], ids text[], payers bigint[], payees bigint[]) RETURNS void
    LANGUAGE plpgsql AS $$ BEGIN
        IF cardinality(keys) = 1 THEN
            INSERT INTO payments VALUES (keys[1], ids[1], payers[1], payees[1], 1);
            UPDATE wallets SET balance = balance + CASE id WHEN payers[1] THEN -1 ELSE 1 END
                WHERE id = least(payers[1], payees[1]);
            UPDATE wallets SET balance = balance + CASE id WHEN payers[1] THEN -1 ELSE 1 END
                WHERE id = greatest(payers[1], payees[1]);
            RETURN;
        END IF;
        INSERT INTO payments SELECT *, 1 FROM unnest(keys, ids, payers, payees);
        PERFORM FROM wallets JOIN (SELECT DISTINCT unnest(payers || payees) AS id) it USING (id)
            ORDER BY id FOR NO KEY UPDATE OF wallets;
        UPDATE wallets SET balance = balance + change FROM (
            SELECT wallet, sum(change) AS change FROM (
                SELECT unnest(payers), -1 UNION ALL SELECT unnest(payees), 1
            ) legs (wallet, change) GROUP BY wallet
        ) sums WHERE id = wallet;
    END $$";

/// Counts the wallets whose balance is not what their payments leave.
const WRONG_BALANCES: &str = "
    SELECT count(*) FROM wallets LEFT JOIN (
        SELECT wallet, sum(change) AS change FROM (
            SELECT payer, -amount FROM payments UNION ALL SELECT payee, amount FROM payments
        ) legs (wallet, change) GROUP BY wallet
    ) sums ON wallet = id WHERE balance - coalesce(change, 0) <>";

/// A temporary server with default settings, and funded wallets.
pub struct Baseline {
    server: Postgres,
    accounts: usize,
    rng: ChaCha8Rng,
    next_order: usize,
}

/// The arguments of one call: the keys, order numbers, payers and payees.
type Call = ((Vec<String>, Vec<String>), (Vec<i64>, Vec<i64>));

impl Baseline {
    /// Starts PostgreSQL, unless it is not installed.
    pub fn start(accounts: usize) -> CliResult<Option<Self>> {
        let Some(binaries) = postgres::find() else { return Ok(None) };
        let server = Postgres::start_in(&binaries, &std::env::temp_dir());
        let server = server.map_err(|error| CliError::new("postgresql", error))?;
        let this = Self { server, accounts, rng: ChaCha8Rng::seed_from_u64(0), next_order: 0 };
        let session = this.connect()?;
        session.run(SCHEMA)?;
        let wallets = format!("SELECT n - 1, {BALANCE_UNIT} FROM generate_series(1, {accounts}) n");
        session.run(&format!("INSERT INTO wallets {wallets}"))?;
        session.run("VACUUM ANALYZE wallets").map(|()| Some(this))
    }

    /// Returns the server's name and version.
    pub fn name(&self) -> String {
        self.server.name.clone()
    }

    fn connect(&self) -> CliResult<Session> {
        Session::open(&self.server.url().parse().map_err(|error| to_cli_error(&error))?)
    }

    /// Warms up, and measures `count` payments, if PostgreSQL has a counterpart of `load`.
    pub fn run(&mut self, load: Load, clients: usize, count: usize) -> CliResult<Option<Rate>> {
        let (connections, each) = match load {
            Load::Http1 | Load::Manager => (clients.min(CONNECTIONS_MAX), 1),
            Load::Lone => (1, 1),
            Load::Batch => (BATCH_CONNECTIONS, BATCH_SIZE),
            Load::Http2 | Load::Reconnect | Load::Rust | Load::Webhook | Load::Customers => {
                return Ok(None);
            }
        };
        let pool = self.pool(connections)?;
        self.pay(&pool, each, count / WARM_UP_DIVISOR)?;
        Ok(Some(Rate::of(&self.pay(&pool, each, count)?)))
    }

    /// Makes `count` payments as in [`Load::Batch`].
    pub fn pay_in_batches(&mut self, count: usize) -> CliResult<Outcome> {
        self.pay(&self.pool(BATCH_CONNECTIONS)?, BATCH_SIZE, count)
    }

    fn pool(&self, connections: usize) -> CliResult<Vec<(Statement, Session)>> {
        let open = |_| {
            let session = self.connect()?;
            let statement = session.wait(session.client.prepare("SELECT pay($1, $2, $3, $4)"));
            Ok((statement.map_err(|error| to_cli_error(&error))?, session))
        };
        (0..connections).map(open).collect()
    }

    /// Makes `count` payments in calls of `each`.
    fn pay(
        &mut self,
        pool: &[(Statement, Session)],
        each: usize,
        count: usize,
    ) -> CliResult<Outcome> {
        let calls = self.calls(count, each);
        on_connections(pool, &calls, |(statement, session), ((keys, ids), (from, to))| {
            let paid = session.wait(session.client.execute(statement, &[keys, ids, from, to]));
            paid.map(|_| keys.len() as u64).map_err(|error| to_cli_error(&error))
        })
    }

    /// Returns the next `count` payments, in calls of `each`.
    fn calls(&mut self, count: usize, each: usize) -> Vec<Call> {
        let pairs = pairs(&mut self.rng, self.accounts, count);
        let mut payment = |&(payer, payee): &(usize, usize)| {
            let Order { idempotency_key, external_id } = Order::new(&mut self.rng, self.next_order);
            self.next_order += 1;
            ((idempotency_key, external_id), (payer as i64, payee as i64))
        };
        pairs.chunks(each).map(|call| call.iter().map(&mut payment).unzip()).collect()
    }

    /// Checks that every payment is there, and that the balances follow from them.
    pub fn check(&self) -> CliResult {
        let query = format!("SELECT count(*), ({WRONG_BALANCES} {BALANCE_UNIT}) FROM payments");
        match self.connect()?.rows(&query)? {
            rows if rows == [[self.next_order.to_string(), "0".to_owned()]] => Ok(()),
            rows => Err(CliError::new(
                "wrong_balance",
                format!("PostgreSQL has these numbers of payments and wrong balances: {rows:?}"),
            )),
        }
    }
}
