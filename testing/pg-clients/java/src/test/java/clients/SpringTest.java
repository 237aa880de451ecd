package clients;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.data.annotation.Id;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Sort;
import org.springframework.data.jdbc.repository.config.AbstractJdbcConfiguration;
import org.springframework.data.jdbc.repository.config.EnableJdbcRepositories;
import org.springframework.data.jdbc.repository.query.Modifying;
import org.springframework.data.jdbc.repository.query.Query;
import org.springframework.data.relational.core.mapping.Table;
import org.springframework.data.repository.ListCrudRepository;
import org.springframework.data.repository.PagingAndSortingRepository;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.namedparam.NamedParameterJdbcOperations;
import org.springframework.jdbc.core.namedparam.NamedParameterJdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.TransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;

/** An application with Spring Data JDBC, written as for PostgreSQL. */
class SpringTest {
    @Table("products")
    record Product(@Id Long id, UUID code, String name, BigDecimal price, boolean sold, Instant added) {}

    interface Products extends ListCrudRepository<Product, Long>, PagingAndSortingRepository<Product, Long> {
        List<Product> findByNameStartingWithOrderByPriceDesc(String start);

        List<Product> findByCode(UUID code);

        boolean existsByName(String name);

        long countBySold(boolean sold);

        @Modifying
        @Query("UPDATE products SET price = price * :factor WHERE name LIKE :names")
        int reprice(BigDecimal factor, String names);
    }

    /** Changes rows and pays in one transaction. */
    static class Shop {
        private final JdbcTemplate jdbc;
        private final Products products;

        Shop(JdbcTemplate jdbc, Products products) {
            this.jdbc = jdbc;
            this.products = products;
        }

        /** Atomically pays for a product and marks it as sold. */
        @Transactional
        public void buy(long id, boolean fails) {
            var product = products.findById(id).orElseThrow();
            jdbc.queryForObject(
                    "SELECT kanjo.pay(?, ?, 'VSM', ?, ?)",
                    Long.class, Ledger.WALLET, Ledger.OTHER_WALLET, product.price(), "product " + id);
            jdbc.update("UPDATE products SET sold = true WHERE id = ?", id);
            if (fails) {
                throw new IllegalStateException("the buyer went away");
            }
        }

        @Transactional(isolation = Isolation.SERIALIZABLE)
        public void count(String name) {
            var so = jdbc.queryForObject("SELECT value FROM counters WHERE name = ?", Integer.class, name);
            jdbc.update("UPDATE counters SET value = ? WHERE name = ?", so + 1, name);
        }
    }

    @Configuration
    @EnableJdbcRepositories(considerNestedRepositories = true)
    @EnableTransactionManagement(proxyTargetClass = true)
    static class Application extends AbstractJdbcConfiguration {
        @Bean
        HikariDataSource dataSource() {
            return Ledger.pool();
        }

        @Bean
        JdbcTemplate jdbcTemplate(DataSource source) {
            return new JdbcTemplate(source);
        }

        @Bean
        NamedParameterJdbcOperations namedParameterJdbcOperations(JdbcTemplate jdbc) {
            return new NamedParameterJdbcTemplate(jdbc);
        }

        @Bean
        TransactionManager transactionManager(DataSource source) {
            return new JdbcTransactionManager(source);
        }

        @Bean
        Shop shop(JdbcTemplate jdbc, Products products) {
            return new Shop(jdbc, products);
        }
    }

    private static AnnotationConfigApplicationContext context;
    private static Products products;
    private static JdbcTemplate jdbc;
    private static Shop shop;

    @BeforeAll
    static void start() {
        context = new AnnotationConfigApplicationContext(Application.class);
        products = context.getBean(Products.class);
        jdbc = context.getBean(JdbcTemplate.class);
        shop = context.getBean(Shop.class);
        jdbc.execute("CREATE TABLE products (id bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY,"
                + " code uuid NOT NULL, name text NOT NULL UNIQUE, price numeric(12, 2) NOT NULL CHECK (price > 0),"
                + " sold boolean NOT NULL, added timestamptz NOT NULL)");
        jdbc.execute("CREATE TABLE counters (name text PRIMARY KEY, value int NOT NULL)");
    }

    @AfterAll
    static void stop() {
        context.close();
    }

    private static Product product(String name, String price) {
        var now = Instant.parse("2026-01-02T03:04:05.678901Z");
        return new Product(null, UUID.randomUUID(), name, new BigDecimal(price), false, now);
    }

    @Test
    void repositoryRoundTripsEntities() {
        var saved = products.save(product("lamp", "12.50"));
        assertEquals(saved, products.findById(saved.id()).orElseThrow());
        assertEquals(List.of(saved), products.findByCode(saved.code()));
        assertTrue(products.existsByName("lamp"));
        assertFalse(products.existsByName("nothing"));
        var dearer = new Product(saved.id(), saved.code(), "lamp", new BigDecimal("13.00"), true, saved.added());
        products.save(dearer);
        assertEquals(List.of(dearer), products.findAllById(List.of(saved.id(), -1L)));
        products.deleteById(saved.id());
        assertTrue(products.findById(saved.id()).isEmpty());
    }

    @Test
    void rowsAreFoundSortedAndPaged() {
        products.saveAll(List.of(product("page a", "1.00"), product("page b", "3.00"), product("page c", "2.00")));
        var names = products.findByNameStartingWithOrderByPriceDesc("page").stream().map(Product::name).toList();
        assertEquals(List.of("page b", "page c", "page a"), names);
        var page = products.findAll(PageRequest.of(0, 2, Sort.by("name").descending()));
        assertEquals(2, page.getContent().size());
        assertTrue(page.getTotalElements() >= 3);
        assertEquals(3, products.reprice(new BigDecimal("2"), "page %"));
        assertEquals(new BigDecimal("6.00"), products.findByNameStartingWithOrderByPriceDesc("page").get(0).price());
    }

    @Test
    void batchInsertWritesAllRows() {
        var rows = IntStream.range(0, 500).mapToObj(at -> new Object[] {"batch " + at, at}).toList();
        var counts = jdbc.batchUpdate("INSERT INTO counters (name, value) VALUES (?, ?)", rows);
        assertEquals(500, counts.length);
        var sum = jdbc.queryForObject("SELECT sum(value) FROM counters WHERE name LIKE 'batch %'", Long.class);
        assertEquals(124_750L, sum);
    }

    @Test
    void failedTransactionRollsBack() {
        var id = products.save(product("bicycle", "7.25")).id();
        var before = balance();
        assertThrows(IllegalStateException.class, () -> shop.buy(id, true));
        assertFalse(products.findById(id).orElseThrow().sold());
        assertEquals(before, balance());
        shop.buy(id, false);
        assertTrue(products.findById(id).orElseThrow().sold());
        // Amounts have a variable scale.
        assertEquals(0, balance().compareTo(before.add(new BigDecimal("7.25"))));
    }

    private static BigDecimal balance() {
        var query = "SELECT coalesce(sum(amount), 0) FROM balances WHERE wallet = ? AND symbol = 'VSM'";
        return jdbc.queryForObject(query, BigDecimal.class, Ledger.OTHER_WALLET);
    }

    @Test
    void constraintViolationsMapToSpringExceptions() {
        products.save(product("once", "1.00"));
        assertThrows(DuplicateKeyException.class, () -> insert("once", "1.00"));
        assertThrows(DataIntegrityViolationException.class, () -> insert("free", "0.00"));
        assertThrows(DataIntegrityViolationException.class, () -> insert(null, "1.00"));
    }

    private static void insert(String name, String price) {
        jdbc.update(
                "INSERT INTO products (code, name, price, sold, added) VALUES (?, ?, ?, false, now())",
                UUID.randomUUID(), name, new BigDecimal(price));
    }

    /** A transaction that hits a serialization failure is retried, and no update is lost. */
    @Test
    void conflictsAreRetriedWithoutLostUpdates() throws Exception {
        jdbc.update("INSERT INTO counters VALUES ('race', 0)");
        var work = new ArrayList<Callable<Integer>>();
        for (var client = 0; client < 4; client++) {
            work.add(() -> {
                var repeated = 0;
                for (var done = 0; done < 10; ) {
                    try {
                        shop.count("race");
                        done++;
                    } catch (ConcurrencyFailureException lost) {
                        assertTrue(++repeated < 1_000, "it goes on");
                    }
                }
                return repeated;
            });
        }
        var threads = Executors.newFixedThreadPool(work.size());
        try {
            for (var result : threads.invokeAll(work)) {
                result.get();
            }
        } finally {
            threads.shutdown();
        }
        var value = jdbc.queryForObject("SELECT value FROM counters WHERE name = 'race'", Integer.class);
        assertEquals(40, value);
    }
}
