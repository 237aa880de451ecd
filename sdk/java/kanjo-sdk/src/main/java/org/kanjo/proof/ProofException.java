package org.kanjo.proof;

import org.kanjo.KanjoException;

/**
 * A proof is invalid or does not meet the trust policy. Its codes are listed in
 * {@code spec/format-proofs.md}.
 */
public final class ProofException extends KanjoException {
  /** Creates an error with one of the codes of the specification. */
  public ProofException(String code, String problem) {
    super(code, "invalid proof (" + code + "): " + problem, null);
  }

  static void check(boolean condition, String code, String problem) {
    if (!condition) {
      throw new ProofException(code, problem);
    }
  }
}
