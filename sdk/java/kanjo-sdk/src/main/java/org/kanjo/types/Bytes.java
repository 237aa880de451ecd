package org.kanjo.types;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonValue;
import java.util.Arrays;
import java.util.HexFormat;
import org.kanjo.codec.CodecException;

/**
 * An immutable byte string, ordered as unsigned bytes. Subclasses are equal only to their own kind.
 */
public class Bytes implements Comparable<Bytes> {
  private final byte[] bytes;

  /** Copies {@code bytes}. */
  public Bytes(byte[] bytes) {
    this.bytes = bytes.clone();
  }

  Bytes(byte[] bytes, int length) {
    this(bytes);
    withLength(length);
  }

  /** Parses hexadecimal digits. */
  @JsonCreator
  public static Bytes parse(String hex) {
    try {
      return new Bytes(HexFormat.of().parseHex(hex));
    } catch (IllegalArgumentException error) {
      throw new CodecException("expected pairs of hexadecimal digits");
    }
  }

  /** Returns a copy of the bytes. */
  public final byte[] toArray() {
    return bytes.clone();
  }

  /** Returns the number of bytes. */
  public final int length() {
    return bytes.length;
  }

  /** Returns this value, and throws {@link CodecException} unless it has {@code length} bytes. */
  public final Bytes withLength(int length) {
    if (bytes.length != length) {
      throw new CodecException("expected " + length + " bytes, but found " + bytes.length);
    }
    return this;
  }

  @Override
  public final int compareTo(Bytes other) {
    return Arrays.compareUnsigned(bytes, other.bytes);
  }

  @Override
  public final boolean equals(Object other) {
    return other != null && other.getClass() == getClass() && Arrays.equals(bytes, ((Bytes) other).bytes);
  }

  @Override
  public final int hashCode() {
    return Arrays.hashCode(bytes);
  }

  /** Returns the text form, which is hexadecimal except for ids and keys. */
  @JsonValue
  @Override
  public String toString() {
    return HexFormat.of().formatHex(bytes);
  }
}
