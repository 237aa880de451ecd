package clients;

import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Objects;

/** Where the ledger is, as the test that starts it says. */
final class Ledger {
    /** Nothing is set for Kanjo: these are PostgreSQL's own URLs. */
    static final String URL = "jdbc:" + variable("KANJO_SQL");
    /** The role that acts, and its wallet. */
    static final String ROLE = "operator";
    static final String WALLET = variable("KANJO_WALLET");
    static final String OTHER_WALLET = variable("KANJO_OTHER_WALLET");

    private Ledger() {}

    private static String variable(String name) {
        return Objects.requireNonNull(System.getenv(name), name + " is not set: cargo xtask clients");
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
