package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.persistence.*;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.util.List;
import java.util.Optional;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.data.domain.Page;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Pageable;
import org.springframework.data.domain.Sort;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Lock;
import org.springframework.data.jpa.repository.Query;
import org.springframework.transaction.support.TransactionTemplate;

@SpringBootApplication
class Shop {}

@Entity
class Customer {
    @Id @GeneratedValue Long id;
    String firstName;
    String lastName;
    @Version int version;
}

@Entity
class Invoice {
    enum Status { OPEN, PAID }

    @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
    @ManyToOne Customer customer;
    BigDecimal amount = new BigDecimal("19.99");
    double rate = 0.1;
    @Enumerated(EnumType.STRING) Status status = Status.OPEN;
    LocalDate due = LocalDate.of(2026, 4, 1);
    LocalDateTime created = LocalDateTime.of(2026, 3, 1, 0, 30);
    Instant sent = Instant.parse("2026-03-01T00:30:00.000001Z");

    List<Object> values() {
        return List.of(amount, rate, status, due, created, sent);
    }
}

interface Customers extends JpaRepository<Customer, Long> {
    Page<Customer> findByLastNameIgnoreCase(String name, Pageable page);

    @Lock(LockModeType.PESSIMISTIC_WRITE)
    Optional<Customer> findByFirstName(String name);
}

interface Invoices extends JpaRepository<Invoice, Long> {
    @Query("select sum(i.amount) from Invoice i where i.customer.lastName = :name and i.due <= :day")
    BigDecimal owed(String name, LocalDate day);
}

/** Starting the application runs the migrations, and Hibernate validates the entities against them. */
@SpringBootTest(classes = Shop.class)
class ShopTest {
    @Autowired Flyway flyway;
    @Autowired Customers customers;
    @Autowired Invoices invoices;
    @Autowired TransactionTemplate transactions;

    private Customer save(String firstName, String lastName) {
        var customer = new Customer();
        customer.firstName = firstName;
        customer.lastName = lastName;
        return customers.save(customer);
    }

    @Test
    void migrationsAreAppliedOnce() {
        assertEquals(2, flyway.info().applied().length);
        assertEquals(0, flyway.migrate().migrationsExecuted);
    }

    @Test
    void customersArePagedAndLocked() {
        var jack = save("Jack", "Bauer");
        var page = customers.findByLastNameIgnoreCase("BAUER", PageRequest.of(1, 1, Sort.by("firstName").descending()));
        assertEquals(List.of(2L, jack.id), List.of(page.getTotalElements(), page.getContent().get(0).id));
        transactions.executeWithoutResult(status -> customers.findByFirstName("Jack").orElseThrow().firstName = "John");
        assertThrows(OptimisticLockingFailureException.class, () -> customers.save(jack));
    }

    @Test
    void invoicesAreSavedAndSummed() {
        var invoice = new Invoice();
        invoice.customer = save("David", "Palmer");
        invoices.save(invoice);
        assertEquals(invoice.values(), invoices.findById(invoice.id).orElseThrow().values());
        assertEquals(invoice.amount, invoices.owed("Palmer", invoice.due));
        assertThrows(DataIntegrityViolationException.class, () -> customers.delete(invoice.customer));
    }
}
