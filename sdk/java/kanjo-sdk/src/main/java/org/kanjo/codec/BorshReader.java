package org.kanjo.codec;

import java.util.Arrays;

/**
 * The input of a decoder. Lengths are checked against the remaining bytes before any allocation.
 */
final class BorshReader {
  private final byte[] input;
  private int position;
  private boolean isNested;

  BorshReader(byte[] input) {
    this.input = input;
  }

  /** Reads an unsigned little-endian integer of {@code width} bytes. */
  long integer(int width) {
    long value = 0;
    byte[] bytes = bytes(width);
    for (int index = 0; index < width; index++) {
      value |= (bytes[index] & 0xffL) << 8 * index;
    }
    return value;
  }

  /** Reads the number of items that follow, each of at least one byte. */
  int count() {
    long count = integer(4);
    CodecException.check(count <= input.length - position, "the input ends early");
    return (int) count;
  }

  byte[] bytes(int length) {
    CodecException.check(length <= input.length - position, "the input ends early");
    position += length;
    return Arrays.copyOfRange(input, position - length, position);
  }

  /** Reads a value inside another of the same type. The format allows one such level. */
  <T> T nested(Codec<T> codec) {
    CodecException.check(!isNested, "an array cannot contain arrays");
    isNested = true;
    T value = codec.read(this);
    isNested = false;
    return value;
  }

  void finish() {
    CodecException.check(position == input.length, "trailing bytes");
  }
}
