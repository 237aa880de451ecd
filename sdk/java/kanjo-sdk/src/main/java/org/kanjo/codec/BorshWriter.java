package org.kanjo.codec;

import java.util.Arrays;

/** The output of an encoder. */
final class BorshWriter {
  private byte[] buffer = new byte[256];
  private int size;

  /** Appends the low {@code width} bytes of {@code value}, little-endian. */
  void integer(long value, int width) {
    reserve(width);
    for (int index = 0; index < width; index++) {
      buffer[size++] = (byte) (value >>> 8 * index);
    }
  }

  void bytes(byte[] bytes) {
    reserve(bytes.length);
    System.arraycopy(bytes, 0, buffer, size, bytes.length);
    size += bytes.length;
  }

  byte[] toByteArray() {
    return Arrays.copyOf(buffer, size);
  }

  private void reserve(int more) {
    if (size + more > buffer.length) {
      buffer = Arrays.copyOf(buffer, Math.max(size + more, 2 * buffer.length));
    }
  }
}
