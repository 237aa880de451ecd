package org.kanjo;

/**
 * A webhook request is not authentic, too old or malformed. The code is {@code invalid_webhook}.
 */
public final class WebhookException extends KanjoException {
  WebhookException(Exception cause) {
    super("invalid_webhook", "invalid webhook: " + cause.getMessage(), cause);
  }
}
