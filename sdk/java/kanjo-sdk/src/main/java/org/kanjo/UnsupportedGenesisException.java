package org.kanjo;

import static org.kanjo.proof.ProofVerifier.GENESIS_VERSION;

import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;

/**
 * The ledger was created by a build of Kanjo whose formats this SDK cannot read or sign. The code
 * is {@code unsupported_format}.
 */
public final class UnsupportedGenesisException extends KanjoException {
  private final int version;

  private UnsupportedGenesisException(int version) {
    super("unsupported_format", "the ledger's genesis has version " + version + ", and this SDK reads only version "
        + GENESIS_VERSION + "; use the SDK of the build that created the ledger", null);
    this.version = version;
  }

  /** Returns the version of the ledger's genesis. */
  public int version() {
    return version;
  }

  static void check(int version) {
    if (version != GENESIS_VERSION) {
      throw new UnsupportedGenesisException(version);
    }
  }

  /** Checks a genesis before it is parsed, which may fail for that of another build. */
  static byte[] checked(byte[] json) {
    try {
      check(Codecs.JSON.parse(json).path("version").asInt(GENESIS_VERSION));
    } catch (CodecException malformed) {
      // The parser of the genesis reports it.
    }
    return json;
  }
}
