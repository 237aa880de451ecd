package org.kanjo;

/** A read-only call reverted. The code is {@code reverted}. */
public final class RevertedException extends KanjoException {
  private final transient Revert revert;

  RevertedException(String message, Revert revert) {
    super("reverted", message, null);
    this.revert = revert;
  }

  /** Returns the contract's error. */
  public Revert revert() {
    return revert;
  }
}
