package org.kanjo;

import java.util.Optional;
import java.util.OptionalInt;

/**
 * The ledger recorded a transaction as failed, for example with {@code insufficient_funds}. None of
 * its operations took effect, and a repeat with the same idempotency key fails again.
 */
public final class FailedException extends KanjoException {
  private final transient TransactionReceipt receipt;
  private final int failedOperation;
  private final transient Revert revert;
  private final String duplicateOf;

  FailedException(String code, TransactionReceipt receipt, int failedOperation) {
    super(code, "transaction " + receipt.id() + " failed: " + code + (failedOperation < 0 ? "" : " in operation " + failedOperation), null);
    this.receipt = receipt;
    this.failedOperation = failedOperation;
    revert = null;
    duplicateOf = null;
  }

  FailedException(FailedException failure, Revert revert) {
    super(failure.code(), failure.getMessage() + revert.reason().map(it -> ": " + it.replaceAll("\\p{C}", " ")).orElse(""), null);
    receipt = failure.receipt;
    failedOperation = failure.failedOperation;
    this.revert = revert;
    duplicateOf = null;
  }

  FailedException(FailedException failure, String duplicateOf) {
    super(failure.code(), failure.getMessage() + ": it is a duplicate of " + duplicateOf + ", which stands", null);
    receipt = failure.receipt;
    failedOperation = failure.failedOperation;
    revert = null;
    this.duplicateOf = duplicateOf;
  }

  /**
   * Returns the id of the transaction, user or wallet that this one repeats, if the code is {@code
   * external_id_taken}, {@code already_captured} or {@code payment_request_paid} and the node could
   * be asked. That original stands.
   */
  public Optional<String> duplicateOf() {
    return Optional.ofNullable(duplicateOf);
  }

  /** Returns why a contract reverted, if the code is {@code reverted} and the node could be asked. */
  public Optional<Revert> revert() {
    return Optional.ofNullable(revert);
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
