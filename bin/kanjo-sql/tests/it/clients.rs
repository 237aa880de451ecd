//! Compatibility with unmodified PostgreSQL clients: the quick suites, and the published table.

use crate::client_tools::{Ledger, Reference, assert_loads, psql, repo_path, suites};
use std::fs;

suites! {
    psql_describe_commands_work: [("psql", "")],
        "`\\d`, `\\dt`, `\\di`, `\\dv`, `\\du`, `\\dn`, `\\l`, `\\df`, `\\dp`, `\\sv` and similar",
        describe_with_psql;
    dumps_are_restored_in_both_directions: [("pg_dump and pg_restore", "")],
        "Schemas, tables, constraints, indexes, sequences, views, comments, grants and rows, to \
         PostgreSQL and back, in the plain and custom formats",
        dump_and_restore;
    pgcli_is_compatible: [("pgcli", "pgcli")],
        "Statements, backslash commands, completion of tables, columns and joins",
        |ledger| ledger.python("test_pgcli");
    psycopg_is_compatible: [("psycopg", "psycopg")],
        "Server-side binding, `COPY`, pipelines, `executemany`, savepoints",
        |ledger| ledger.python("test_psycopg");
    asyncpg_is_compatible: [("asyncpg", "asyncpg")],
        "A pool, nested transactions, cursors, binary `COPY`, type introspection",
        |ledger| ledger.python("test_asyncpg");
    pandas_is_compatible: [("pandas", "pandas")],
        "`to_sql` (create, append, replace) and `read_sql` (tables, queries, chunks)",
        |ledger| ledger.python("test_pandas");
    node_postgres_is_compatible: [("node-postgres", "pg")],
        "Pools, prepared statements, transactions",
        |ledger| ledger.node("pg.test.js");
    typeorm_is_compatible: [("TypeORM", "typeorm")],
        "`synchronize`, which finds no changes when repeated; repositories; a generated migration",
        |ledger| ledger.node("typeorm.test.js");
    knex_is_compatible: [("Knex", "knex")],
        "Migrations up and down, `columnInfo`, upserts, nested transactions, enums, JSON paths",
        |ledger| ledger.node("knex.test.js");
    sequelize_is_compatible: [("Sequelize", "sequelize")],
        "`sync` with `alter`, migrations, `describeTable`, associations, `findOrCreate`, upserts, \
         savepoints, enums, JSON",
        |ledger| ledger.node("sequelize.test.js");
    jdbc_and_spring_data_are_compatible:
        [("PostgreSQL JDBC", "postgresql"), ("HikariCP", "HikariCP"), ("Spring Data JDBC", "spring-data-jdbc")],
        "Repositories, `@Transactional`, batches, `DatabaseMetaData`",
        |ledger| ledger.maven("java");
}

/// Returns the version of a package that the manifests in `testing/pg-clients` pin.
fn pinned_version(package: &str) -> String {
    let before_version = [
        ("python/requirements.txt", format!("\n{package}==")),
        ("dbt/requirements.txt", format!("\n{package}==")),
        ("rails/config/application.rb", format!("gem \"{package}\", \"~> ")),
        ("node/package.json", format!("\"{package}\": \"")),
        ("go/go.mod", format!("{package} v")),
        ("java/pom.xml", format!(">{package}</artifactId>\n<version>")),
        ("spring-boot/pom.xml", format!(">{package}</artifactId>\n<version>")),
        ("spring-boot/pom.xml", format!("<{package}.version>")),
    ];
    let version = before_version.into_iter().find_map(|(file, before)| {
        let text = fs::read_to_string(repo_path("testing/pg-clients").join(file)).unwrap();
        let text: String = text.lines().flat_map(|line| ["\n", line.trim()]).collect();
        Some(text.split_once(&before)?.1.split(['\n', '"', '<']).next()?.to_owned())
    });
    version.unwrap_or_else(|| panic!("{package} is not pinned"))
}

#[test]
fn the_compatibility_table_lists_the_suites() {
    let mut table = "| Tools | What is exercised | Suite |\n|---|---|---|\n".to_owned();
    for (suites, tier) in [(SUITES, "`test`"), (crate::sql_clients::SUITES, "`e2e sql`")] {
        for suite in suites {
            let version = |package: &str| {
                if package.is_empty() { "15".to_owned() } else { pinned_version(package) }
            };
            let tools: Vec<String> = suite
                .tools
                .iter()
                .map(|(name, package)| format!("{name} {}", version(package)))
                .collect();
            table.extend(["| ", &tools.join(", "), " | ", suite.exercised, " | ", tier, " |\n"]);
        }
    }
    let page = fs::read_to_string(repo_path("docs/reference/sql.md")).unwrap();
    assert!(
        page.contains(&format!("\n\n{table}\n")),
        "docs/reference/sql.md must have this table:\n{table}"
    );
}

#[test]
fn scripts_like_chinook_and_northwind_load() {
    assert_loads("music.sql", "music");
    assert_loads("trade.sql", "postgres");
}

fn dump_and_restore(ledger: &Ledger) {
    let mut reference = Reference::start();
    let original = reference.create_database();
    for url in [&original, &ledger.url] {
        psql(url, &["--file", "shop.sql"]);
    }
    reference.assert_same(ledger, &original, "plain");
    for format in ["plain", "custom"] {
        Ledger::with(|restored| {
            reference.copy(&original, &restored.url, format);
            reference.assert_same(restored, &original, format);
            let insert = "INSERT INTO sales.\"Orders\" (buyer, net) VALUES (1, 10) RETURNING id, ticket, gross";
            assert_eq!(
                psql(&restored.url, &["--quiet", "--tuples-only", "--csv", "--command", insert]),
                "7,120,11.000\n"
            );
        });
    }
}

/// Expected output of `\d orders` in psql, the same as with PostgreSQL.
const ORDERS: &str = r#"                   Table "public.orders"
  Column  |     Type      | Collation | Nullable | Default 
----------+---------------+-----------+----------+---------
 id       | integer       |           | not null | 
 customer | bigint        |           | not null | 
 amount   | numeric(20,2) |           | not null | 
 paid     | boolean       |           | not null | false
Indexes:
    "orders_pkey" PRIMARY KEY, btree (id)
    "once" UNIQUE CONSTRAINT, btree (customer, amount)
    "orders_amount" btree (amount)
Check constraints:
    "orders_amount_check" CHECK (amount > 0::numeric)
Foreign-key constraints:
    "orders_customer_fkey" FOREIGN KEY (customer) REFERENCES customers(id) ON DELETE CASCADE
"#;

fn describe_with_psql(ledger: &Ledger) {
    let ask = |text: &str| psql(&ledger.url, &["--command", text]);
    ask(
        "CREATE TABLE customers (id bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, name text)",
    );
    ask("CREATE TABLE orders (id int PRIMARY KEY, \
         customer bigint NOT NULL REFERENCES customers ON DELETE CASCADE, \
         amount numeric(20, 2) NOT NULL CHECK (amount > 0), paid boolean NOT NULL DEFAULT false, \
         CONSTRAINT once UNIQUE (customer, amount))");
    ask("CREATE INDEX orders_amount ON orders (amount)");
    ask("CREATE VIEW paid AS SELECT id, amount FROM orders WHERE paid");
    ask("GRANT SELECT ON orders TO PUBLIC");
    ask("CREATE TYPE size AS ENUM ('small', 'large')");
    assert_eq!(ask("\\d orders").trim_end(), ORDERS.trim_end());
    for (command, shown) in [
        ("\\d", "public | paid "),
        ("\\d customers", "generated by default as identity"),
        ("\\d customers", "TABLE \"orders\" CONSTRAINT \"orders_customer_fkey\""),
        ("\\d+ paid", "SELECT id, amount FROM public.orders WHERE paid"),
        ("\\d orders_pkey", "primary key, btree, for table \"public.orders\""),
        ("\\d wallet_states", "\"wallet_states_pkey\" PRIMARY KEY, btree (wallet, token)"),
        ("\\d balances", "Table \"kanjo.balances\""),
        ("\\dt kanjo.*", "kanjo  | wallets "),
        ("\\d customers_id_seq", "Sequence for identity column: public.customers.id"),
        ("\\dt+", "| permanent   |"),
        ("\\dt ord*", "| orders | table | operator"),
        ("\\di", "orders_amount"),
        ("\\dv", "| paid | view | operator"),
        ("\\dn+", "public"),
        ("\\du", "operator"),
        ("\\l+", "| UTF8     |"),
        ("\\df kanjo.*", "from_wallet text, to_wallet text"),
        ("\\dp orders", "operator=arwdDxt/operator"),
        ("\\dT+", "public | size | size          | 4    | small   +| operator"),
        ("\\dx", "kanjo | 1 "),
        ("\\do +", "| timestamp with time zone "),
        ("\\dC", "List of casts"),
        ("\\db", "pg_default"),
        ("\\dS pg_class", "pg_class"),
        ("\\sv paid", "CREATE OR REPLACE VIEW public.paid AS"),
    ] {
        let printed = ask(command);
        assert!(printed.contains(shown), "{command}: {shown}\n{printed}");
    }
}
