package org.kanjo;

/**
 * The base class of all errors of this SDK.
 *
 * <p>After a submission, only {@link OutcomeUnknownException} means that money may have moved.
 */
public class KanjoException extends RuntimeException {
  private final String code;

  /** Creates an error with a stable code; {@code cause} may be null. */
  protected KanjoException(String code, String message, Throwable cause) {
    super(message, cause);
    this.code = code;
  }

  /** Returns the stable code, such as {@code insufficient_funds}. See {@code spec/codes.md}. */
  public String code() {
    return code;
  }
}
