package prepaid;

import org.kanjo.WebhookException;
import org.kanjo.WebhookVerifier;
import org.kanjo.api.Event;
import org.kanjo.spring.KanjoListener;
import org.springframework.http.HttpHeaders;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RestController;

/** Two ways to learn of transactions. An application needs only one. */
@RestController
class Notifications {
  private final WebhookVerifier verifier;

  Notifications(WebhookVerifier verifier) {
    this.verifier = verifier;
  }

  @PostMapping("/webhook")
  ResponseEntity<Void> webhook(@RequestHeader HttpHeaders headers, @RequestBody byte[] body) {
    try {
      report("webhook", verifier.verify(headers::getFirst, body));
      return ResponseEntity.noContent().build();
    } catch (WebhookException forged) {
      return ResponseEntity.status(401).build();
    }
  }

  @KanjoListener(id = "notifications")
  void listener(Event event) {
    report("listener", event);
  }

  private static void report(String source, Event event) {
    event.entries().forEach(entry -> System.out.printf("%s: %s %s %s%n", source, entry.kind(), entry.direction(), entry.amountMinor()));
  }
}
