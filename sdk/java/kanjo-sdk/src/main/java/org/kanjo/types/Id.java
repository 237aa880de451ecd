package org.kanjo.types;

import org.bitcoinj.base.Bech32;
import org.kanjo.codec.CodecException;

/** A 16-byte id. Its text form is bech32m, with a prefix that names its kind. */
public abstract class Id extends Bytes {
  private final String prefix;

  Id(String prefix, byte[] bytes) {
    super(bytes, 16);
    this.prefix = prefix;
  }

  static byte[] decode(String prefix, String text) {
    try {
      return Bech32.decodeBytes(text, prefix, Bech32.Encoding.BECH32M);
    } catch (IllegalArgumentException error) {
      throw new CodecException(String.format("'%.64s' is not a valid id with the prefix %s", text, prefix));
    }
  }

  @Override
  public final String toString() {
    return Bech32.encodeBytes(Bech32.Encoding.BECH32M, prefix, toArray());
  }
}
