package org.kanjo;

import java.util.OptionalInt;

/**
 * The ledger recorded a transaction as failed, for example with {@code insufficient_funds}. None of
 * its operations took effect, and a repeat with the same idempotency key fails again.
 */
public final class FailedException extends KanjoException {
  private final transient TransactionReceipt receipt;
  private final int failedOperation;

  FailedException(String code, TransactionReceipt receipt, int failedOperation) {
    super(code, "transaction " + receipt.id() + " failed: " + code + (failedOperation < 0 ? "" : " in operation " + failedOperation), null);
    this.receipt = receipt;
    this.failedOperation = failedOperation;
  }

  /** Returns the id of the transaction and its place in the ledger. */
  public TransactionReceipt receipt() {
    return receipt;
  }

  /** Returns the zero-based index of the operation that failed, if the failure is due to one. */
  public OptionalInt failedOperation() {
    return failedOperation < 0 ? OptionalInt.empty() : OptionalInt.of(failedOperation);
  }
}
