package org.kanjo;

/**
 * No node answered ({@code unreachable}), the thread was interrupted ({@code interrupted}), or the
 * client is closed ({@code closed}). A submission that ends with this error reached no ledger.
 */
public final class UnreachableException extends KanjoException {
  UnreachableException(String code, String message, Throwable cause) {
    super(code, message, cause);
  }

  /** Restores the thread's interrupt status, and returns the error to throw. */
  static UnreachableException interrupted(InterruptedException cause) {
    Thread.currentThread().interrupt();
    return new UnreachableException("interrupted", "the thread was interrupted", cause);
  }

  static UnreachableException closed() {
    return new UnreachableException("closed", "the client is closed", null);
  }
}
