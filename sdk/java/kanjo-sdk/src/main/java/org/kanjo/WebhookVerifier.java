package org.kanjo;

import com.standardwebhooks.Webhook;
import com.standardwebhooks.exceptions.EmptyWebhookSecretException;
import com.standardwebhooks.exceptions.WebhookVerificationException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import org.kanjo.api.Event;
import org.kanjo.api.Notification;

/**
 * Checks the requests of {@code kanjo events --webhook}, which follow Standard Webhooks.
 * Thread-safe.
 *
 * <p>Delivery is at least once: use {@link Event#id()} to recognise a repeat.
 */
public final class WebhookVerifier {
  private final List<Webhook> secrets = new ArrayList<>();

  /**
   * Creates a verifier for a secret of the form {@code whsec_…}, or during a rotation for several,
   * one per line.
   */
  public WebhookVerifier(String secret) {
    try {
      for (String line : secret.strip().split("\\s+")) {
        secrets.add(new Webhook(line));
      }
    } catch (EmptyWebhookSecretException | IllegalArgumentException error) {
      throw new InvalidArgumentException("a webhook secret must be whsec_ and base64; create one with 'kanjo events secret'");
    }
  }

  /**
   * Returns the event of an authentic request that was sent within the last five minutes.
   *
   * @param header returns the value of a request header by its lower-case name, or null
   * @param body the body exactly as it was received
   * @throws WebhookException otherwise
   */
  public Event verify(Function<String, String> header, byte[] body) {
    Map<String, List<String>> headers = new HashMap<>();
    for (String name : List.of("webhook-id", "webhook-timestamp", "webhook-signature")) {
      Optional.ofNullable(header.apply(name)).ifPresent(value -> headers.put(name, List.of(value)));
    }
    String text = new String(body, StandardCharsets.UTF_8);
    Exception failure = null;
    for (Webhook secret : secrets) {
      try {
        secret.verify(text, headers);
        return Notification.CODEC.parse(text).data();
      } catch (WebhookVerificationException | RuntimeException error) {
        failure = error;
      }
    }
    throw new WebhookException(failure);
  }
}
