package clients;

import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;

/** Connection settings, which the Rust test that starts the ledger passes in the environment. */
final class Ledger {
    /** Plain PostgreSQL URLs, with no Kanjo-specific settings. */
    static final String URL = "jdbc:" + variable("KANJO_SQL");
    /** The role that signs, and its wallet. */
    static final String ROLE = "operator";
    static final String WALLET = variable("KANJO_WALLET");
    static final String OTHER_WALLET = variable("KANJO_OTHER_WALLET");

    private Ledger() {}

    private static String variable(String name) {
        return Objects.requireNonNull(System.getenv(name), name + " is not set");
    }

    static HikariDataSource pool() {
        var config = new HikariConfig();
        config.setJdbcUrl(URL);
        config.setUsername(ROLE);
        config.setMaximumPoolSize(8);
        return new HikariDataSource(config);
    }

    static void run(Connection connection, String... statements) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            for (var text : statements) {
                statement.execute(text);
            }
        }
    }
}
