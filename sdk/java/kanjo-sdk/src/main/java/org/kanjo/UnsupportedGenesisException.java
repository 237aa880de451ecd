package org.kanjo;

import static org.kanjo.proof.ProofVerifier.STARTING_PROTOCOLS;

import java.util.TreeSet;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;

/**
 * The ledger was created by a build of Kanjo whose formats this SDK cannot read or sign. The code
 * is {@code unsupported_format}.
 */
public final class UnsupportedGenesisException extends KanjoException {
  private final int version;

  private UnsupportedGenesisException(int version) {
    super("unsupported_format", "the ledger's genesis has version " + version + ", and this SDK reads the versions "
        + new TreeSet<>(STARTING_PROTOCOLS.keySet()) + "; use the SDK of the build that created the ledger", null);
    this.version = version;
  }

  /** Returns the version of the ledger's genesis. */
  public int version() {
    return version;
  }

  static void check(int version) {
    if (!STARTING_PROTOCOLS.containsKey(version)) {
      throw new UnsupportedGenesisException(version);
    }
  }

  /** Checks a genesis before it is parsed, which may fail for that of another build. */
  static byte[] checked(byte[] json) {
    try {
      var version = Codecs.JSON.parse(json).path("version");
      if (version.isInt()) {
        check(version.intValue());
      }
    } catch (CodecException malformed) {
      // The parser of the genesis reports it.
    }
    return json;
  }
}
