package org.kanjo;

import org.kanjo.types.Hash;
import org.kanjo.types.Ids;
import org.kanjo.types.SignedTransaction;

/**
 * A transaction may or may not have been recorded: it was sent, and no answer arrived before a
 * timeout, an interrupt, a cancellation or the closing of the client.
 *
 * <p>Do not build the payment anew without an idempotency key. Submit {@link #transaction()} again,
 * repeat the call with the same key, or look the id up with {@link Kanjo#outcome}.
 */
public final class OutcomeUnknownException extends KanjoException {
  private final transient SignedTransaction transaction;

  OutcomeUnknownException(SignedTransaction transaction, Throwable cause) {
    super("outcome_unknown", "the outcome of transaction " + Ids.transaction(transaction.body())
        + " is unknown; submit it again or look it up (" + cause.getMessage() + ")", cause);
    this.transaction = transaction;
  }

  /** Returns the id of the transaction. */
  public Hash transactionId() {
    return Ids.transaction(transaction.body());
  }

  /** Returns the transaction, which is safe to submit again. */
  public SignedTransaction transaction() {
    return transaction;
  }
}
