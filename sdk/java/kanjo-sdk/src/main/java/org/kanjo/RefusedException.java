package org.kanjo;

import org.kanjo.types.Hash;

/**
 * The ledger refused a transaction and recorded nothing, for example as
 * {@code idempotency_conflict}.
 */
public final class RefusedException extends KanjoException {
  private final transient Hash transactionId;
  private final String field;

  RefusedException(Hash transactionId, String code, String message, String field) {
    super(code, "transaction " + transactionId + " was refused: " + message, null);
    this.transactionId = transactionId;
    this.field = field;
  }

  /** Returns the id of the refused transaction. */
  public Hash transactionId() {
    return transactionId;
  }

  /** Returns the field that caused the refusal, or an empty string. */
  public String field() {
    return field;
  }
}
