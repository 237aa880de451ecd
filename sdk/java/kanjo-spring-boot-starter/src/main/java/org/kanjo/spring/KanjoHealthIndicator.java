package org.kanjo.spring;

import org.kanjo.Kanjo;
import org.kanjo.api.Status;
import org.springframework.boot.health.contributor.AbstractHealthIndicator;
import org.springframework.boot.health.contributor.Health;

/**
 * Reports UP if a node of the configured ledger answers and is ready. Failing listeners appear in
 * the details.
 */
public final class KanjoHealthIndicator extends AbstractHealthIndicator {
  private final Kanjo kanjo;
  private final KanjoListenerRegistry listeners;

  /** Creates an indicator that asks {@code kanjo} for a node's status. */
  public KanjoHealthIndicator(Kanjo kanjo, KanjoListenerRegistry listeners) {
    super("Kanjo health check failed");
    this.kanjo = kanjo;
    this.listeners = listeners;
  }

  @Override
  protected void doHealthCheck(Health.Builder health) {
    health.withDetail("failingListeners", listeners.failures());
    Status status = kanjo.status();
    health.withDetail("ledger", status.ledger()).withDetail("height", status.height());
    if (!status.chain().equals(kanjo.chain())) {
      health.down().withDetail("problem", "wrong_chain");
    } else if (status.notReady() != null) {
      health.down().withDetail("problem", status.notReady().code());
    } else if (!status.state().equals("running")) {
      health.down().withDetail("problem", status.state());
    } else {
      health.up();
    }
  }
}
