package prepaid;

import java.math.BigDecimal;
import java.time.Instant;
import java.time.YearMonth;
import java.time.ZoneId;
import java.util.List;
import org.kanjo.Account;
import org.kanjo.DateRange;
import org.kanjo.KanjoException;
import org.kanjo.Label;
import org.kanjo.OutcomeUnknownException;
import org.kanjo.Token;
import org.kanjo.TransactionReceipt;
import org.kanjo.UnreachableException;
import org.kanjo.spring.KanjoTemplate;
import org.kanjo.types.Hash;
import org.kanjo.types.Ids;
import org.kanjo.types.PendingId;
import org.kanjo.types.WalletId;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.ProblemDetail;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/**
 * A shop's prepaid cards. The shop owns one wallet per card, so it needs one key and no database.
 */
@SpringBootApplication
@RestController
public class PrepaidApplication {
  private final KanjoTemplate kanjo;
  private final Account shop;
  private final Token yen;

  PrepaidApplication(KanjoTemplate kanjo) {
    this.kanjo = kanjo;
    shop = kanjo.account();
    yen = kanjo.client().token("JPY");
  }

  public static void main(String[] arguments) {
    SpringApplication.run(PrepaidApplication.class, arguments);
  }

  @PostMapping("/customers/{number}")
  TransactionReceipt createCustomer(@PathVariable long number) {
    return kanjo.execute("customer-" + number, it -> it.createWallet(shop.user(), number).label(Label.of("card-" + number, "customer")));
  }

  @PostMapping("/customers/{number}/top-ups")
  TransactionReceipt topUp(@RequestHeader("Idempotency-Key") String key, @PathVariable long number, @RequestParam BigDecimal amount) {
    return kanjo.issue(key, card(number), yen.amount(amount));
  }

  @PostMapping("/customers/{number}/payments")
  TransactionReceipt pay(@RequestHeader("Idempotency-Key") String key, @PathVariable long number, @RequestParam BigDecimal amount) {
    return kanjo.execute(key, it -> it.from(card(number)).pay(shop.wallet(), yen.amount(amount)));
  }

  @PostMapping("/customers/{number}/holds")
  TransactionReceipt hold(@RequestHeader("Idempotency-Key") String key, @PathVariable long number, @RequestParam BigDecimal amount) {
    return kanjo.execute(key, it -> it.from(card(number)).hold(shop.wallet(), yen.amount(amount), Instant.now().plusSeconds(3_600)));
  }

  @PostMapping("/holds/{hold}/capture")
  TransactionReceipt capture(@RequestHeader("Idempotency-Key") String key, @PathVariable String hold, @RequestParam BigDecimal amount) {
    return kanjo.capture(key, PendingId.parse(hold), yen.amount(amount));
  }

  @PostMapping("/payments/{id}/refunds")
  TransactionReceipt refund(@RequestHeader("Idempotency-Key") String key, @PathVariable String id, @RequestParam BigDecimal amount) {
    return kanjo.refund(key, Hash.parse(id), yen.amount(amount));
  }

  /** Returns this month's statement, verified from the genesis. */
  @GetMapping("/customers/{number}/statement")
  List<String> statement(@PathVariable long number) {
    ZoneId tokyo = ZoneId.of("Asia/Tokyo");
    return kanjo.client().prove().statement(card(number), yen, DateRange.of(YearMonth.now(tokyo), tokyo)).value().entries().stream()
        .filter(entry -> entry.isBooked())
        .map(entry -> entry.posting()
            .kind() + " " + yen.units(entry.posting().amountMinor()) + ", balance " + yen.units(entry.after().bookedMinor()))
        .toList();
  }

  /** Answers 503 where the caller should repeat the request with the same key. */
  @ExceptionHandler
  ProblemDetail problem(KanjoException error) {
    boolean isTemporary = error instanceof OutcomeUnknownException || error instanceof UnreachableException;
    var problem = ProblemDetail.forStatus(isTemporary ? 503 : 422);
    problem.setDetail(error.getMessage());
    problem.setProperty("code", error.code());
    return problem;
  }

  private WalletId card(long number) {
    return Ids.wallet(kanjo.client().chain(), shop.user(), number);
  }
}
