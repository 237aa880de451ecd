package org.kanjo;

/**
 * The ledger was restored, and may have lost what this client has seen above {@link
 * #commonHeight()}, acknowledged payments too. Later reads of the client succeed, but an event id
 * above that height stays refused. The code is {@code ledger_restored}.
 */
public final class LedgerRestoredException extends ApiException {
  static final String CODE = "ledger_restored";

  private final long commonHeight;
  private final String resumeAfter;

  LedgerRestoredException(String message, String field, long commonHeight, String resumeAfter) {
    super(409, CODE, message, field);
    this.commonHeight = commonHeight;
    this.resumeAfter = resumeAfter;
  }

  /** Returns the last block that is known to be unchanged. */
  public long commonHeight() {
    return commonHeight;
  }

  /** Returns the event id of the end of that block. */
  public String resumeAfter() {
    return resumeAfter;
  }
}
