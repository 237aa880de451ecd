//! Compatibility with unmodified PostgreSQL clients: the slow suites.

use crate::client_tools::{Ledger, assert_loads, postgres_program, psql, succeed, suites};

suites! {
    #[ignore = "slow: cargo xtask e2e sql"]
    pgbench_is_compatible: [("pgbench", "")],
        "`pgbench -i`, and the default run with four clients in each query mode",
        run_pgbench;
    #[ignore = "slow: cargo xtask e2e sql"]
    django_is_compatible: [("Django", "Django")],
        "Migrations of the default apps and of changing models, the ORM, the admin site, \
         `inspectdb`, `dumpdata`, `flush`, `loaddata`",
        |ledger| ledger.python("test_django");
    #[ignore = "slow: cargo xtask e2e sql"]
    sqlalchemy_and_alembic_are_compatible: [("SQLAlchemy", "SQLAlchemy"), ("psycopg2", "psycopg2-binary"), ("Alembic", "alembic")],
        "The ORM, upserts, streaming and reflection; autogenerate, upgrade, check and downgrade",
        |ledger| ledger.python("test_sqlalchemy");
    #[ignore = "slow: cargo xtask e2e sql"]
    drizzle_is_compatible: [("Drizzle ORM", "drizzle-orm"), ("drizzle-kit", "drizzle-kit")],
        "`push`, which finds no changes when repeated; `generate` and `migrate`; relational queries",
        |ledger| ledger.node("drizzle.test.js");
    #[ignore = "slow: cargo xtask e2e sql"]
    spring_data_jpa_and_flyway_are_compatible:
        [("Spring Boot", "spring-boot-starter-parent"), ("Hibernate", "hibernate"), ("Flyway", "flyway")],
        "Migrations, `ddl-auto=validate`, Spring Data JPA repositories, paging, locking",
        |ledger| ledger.maven("spring-boot");
    #[ignore = "slow: cargo xtask e2e sql"]
    pgx_is_compatible: [("pgx", "pgx/v5")],
        "A pool, three query modes, batches, `CopyFrom`, `database/sql`",
        |ledger| ledger.run("go", "go", &["test", "-count=1"]);
    #[ignore = "slow: cargo xtask e2e sql"]
    rails_is_compatible: [("Ruby on Rails", "railties")],
        "`db:create`, `db:migrate`, `db:rollback`, `db:schema:dump` and `load`; Active Record with \
         associations, upserts, savepoints, locking, enums, JSON and intervals",
        |ledger| ledger.run("rails", "ruby", &["rails_test.rb"]);
    #[ignore = "slow: cargo xtask e2e sql"]
    dbt_is_compatible: [("dbt Core", "dbt-core"), ("dbt-postgres", "dbt-postgres")],
        "`debug`, `seed`, `run` with views, tables and incremental models, `snapshot`, `test` and \
         `docs generate`, each twice",
        |ledger| ledger.run("dbt", "python3", &["-m", "unittest", "--quiet", "test_dbt"]);
}

fn run_pgbench(ledger: &Ledger) {
    succeed(postgres_program("pgbench").args(["--initialize", &ledger.url]));
    for mode in ["simple", "extended", "prepared"] {
        let arguments = ["--client", "4", "--protocol", mode, &ledger.url];
        let report = succeed(postgres_program("pgbench").args(arguments));
        assert!(report.contains("actually processed: 40/40"), "{report}");
    }
    let totals = "SELECT count(*), sum(abalance) = (SELECT sum(tbalance) FROM pgbench_tellers), \
        sum(abalance) = (SELECT bbalance FROM pgbench_branches), (SELECT count(*) FROM pgbench_history) \
        FROM pgbench_accounts";
    assert_eq!(
        psql(&ledger.url, &["--tuples-only", "--csv", "--command", totals]),
        "100000,t,t,40\n"
    );
}

/// The sample databases are not part of this repository. `KANJO_SQL_SAMPLES` names a directory
/// that holds their scripts.
#[test]
#[ignore = "needs KANJO_SQL_SAMPLES: cargo xtask e2e sql"]
fn chinook_and_northwind_load() {
    let directory = std::env::var("KANJO_SQL_SAMPLES").expect("KANJO_SQL_SAMPLES is set");
    assert_loads(&format!("{directory}/Chinook_PostgreSql.sql"), "chinook");
    assert_loads(&format!("{directory}/northwind.sql"), "postgres");
}
