package org.kanjo;

/**
 * A node answered a request with an error, or with a response that is not valid
 * ({@code bad_response}).
 */
public sealed class ApiException extends KanjoException permits LedgerRestoredException {
  private final int status;
  private final String field;

  ApiException(int status, String code, String message, String field) {
    super(code, field.isEmpty() ? message : message + " (field: " + field + ")", null);
    this.status = status;
    this.field = field;
  }

  static ApiException badResponse(int status, String problem) {
    return new ApiException(status, "bad_response", "invalid response from the node: " + problem, "");
  }

  /** Returns the HTTP status. */
  public int status() {
    return status;
  }

  /** Returns the parameter or field that caused the error, or an empty string. */
  public String field() {
    return field;
  }
}
