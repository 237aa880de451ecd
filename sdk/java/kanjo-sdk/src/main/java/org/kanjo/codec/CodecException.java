package org.kanjo.codec;

import org.kanjo.InvalidArgumentException;

/** A value that cannot be encoded, or an input that is not a valid encoding. */
public final class CodecException extends InvalidArgumentException {
  private final String path;
  private final String problem;

  /** Creates an exception that describes what is wrong with the value. */
  public CodecException(String problem) {
    this("", problem);
  }

  private CodecException(String path, String problem) {
    super(path.isEmpty() ? problem : path + ": " + problem);
    this.path = path;
    this.problem = problem;
  }

  /** Returns this error as seen from the object that has the faulty value in {@code field}. */
  CodecException within(String field) {
    return new CodecException(path.isEmpty() ? field : field + "." + path, problem);
  }

  static void check(boolean condition, String problem) {
    if (!condition) {
      throw new CodecException(problem);
    }
  }
}
