package org.kanjo;

/** An argument or setting is invalid. Nothing was sent. The code is {@code invalid_argument}. */
public class InvalidArgumentException extends KanjoException {
  /** Creates an error that says what is wrong. */
  public InvalidArgumentException(String message) {
    super("invalid_argument", message, null);
  }

  static void check(boolean condition, String message) {
    if (!condition) {
      throw new InvalidArgumentException(message);
    }
  }
}
