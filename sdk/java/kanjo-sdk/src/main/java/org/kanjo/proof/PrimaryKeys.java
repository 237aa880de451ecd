package org.kanjo.proof;

import java.io.ByteArrayOutputStream;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.regex.Pattern;
import org.bouncycastle.util.BigIntegers;
import org.kanjo.codec.Codecs;
import org.kanjo.types.Hash;
import org.kanjo.types.PrimaryKeyFilter;
import org.kanjo.types.Table;
import org.kanjo.types.Value;

/** The row keys of user-defined tables, as {@code spec/format-tables.md} defines them. */
final class PrimaryKeys {
  private static final int KEY_BYTES_MAX = 1_024;
  private static final Pattern DECIMAL = Pattern.compile("(?!-0(\\.0+)?$)-?(0|[1-9][0-9]{0,16382})(\\.[0-9]{1,16383})?");
  private static final BigInteger DAY_MICROSECONDS = BigInteger.valueOf(86_400_000_000L);
  private static final long INFINITY_BITS = 0x7ffL << 52;

  private PrimaryKeys() {}

  /**
   * Returns the keys that a filter selects in the table of the row key {@code member}, or null if
   * it is invalid.
   */
  static KeyRange bounds(PrimaryKeyFilter filter, Hash member) {
    int relation = Integer.reverse(ByteBuffer.wrap(member.toArray()).getInt());
    if (filter instanceof PrimaryKeyFilter.Between between) {
      byte[] from = ordered(between.value().first());
      byte[] to = ordered(between.value().second());
      return from == null || to == null ? null : new KeyRange(Table.ROWS, fill(relation, from, 0), fill(relation, to, 0xff));
    }
    byte[] ordered = ordered(((PrimaryKeyFilter.Key) filter).value());
    return ordered == null || ordered.length > KEY_BYTES_MAX ? null : KeyRange.of(new RowId(Table.ROWS, rowKey(relation, ordered)));
  }

  static Hash rowKey(int relation, byte[] ordered) {
    byte[] key = fill(relation, ordered, 0).toArray();
    System.arraycopy(Hash.tagged("kanjo/row-key/1", Codecs.I32.encode(relation), ordered).toArray(), 0, key, 16, 16);
    return new Hash(key);
  }

  /** Returns an encoding whose bytes sort as the values do, or null if one is null or JSON. */
  static byte[] ordered(List<Value> values) {
    if (values.stream().anyMatch(value -> value instanceof Value.Null || value instanceof Value.Json)) {
      return null;
    }
    var out = new ByteArrayOutputStream();
    values.forEach(value -> append(value, out));
    return out.toByteArray();
  }

  private static Hash fill(int relation, byte[] ordered, int filler) {
    byte[] key = new byte[32];
    Arrays.fill(key, (byte) filler);
    return new Hash(ByteBuffer.wrap(key).putInt(Integer.reverse(relation)).put(ordered, 0, Math.min(ordered.length, 12)).array());
  }

  private static void append(Value value, ByteArrayOutputStream out) {
    if (value instanceof Value.Boolean it) {
      out.write(it.value() ? 1 : 0);
    } else if (value instanceof Value.Integer it) {
      appendSigned(it.value(), 8, out);
    } else if (value instanceof Value.Timestamp it) {
      appendSigned(it.value(), 8, out);
    } else if (value instanceof Value.Time it) {
      appendSigned(it.value(), 8, out);
    } else if (value instanceof Value.Date it) {
      appendSigned(it.value(), 4, out);
    } else if (value instanceof Value.Float it) {
      long magnitude = it.value() & Long.MAX_VALUE;
      appendSigned(magnitude > INFINITY_BITS ? Long.MAX_VALUE : it.value() < 0 ? -magnitude : magnitude, 8, out);
    } else if (value instanceof Value.Interval it) {
      BigInteger span = BigInteger.valueOf(30L * it.months() + it.days()).multiply(DAY_MICROSECONDS).add(BigInteger.valueOf(it.micros()));
      out.writeBytes(BigIntegers.asUnsignedByteArray(10, span.add(BigInteger.ONE.shiftLeft(79))));
    } else if (value instanceof Value.Numeric it) {
      appendDecimal(it.value(), out);
    } else if (value instanceof Value.Uuid it) {
      out.writeBytes(it.value().toArray());
    } else if (value instanceof Value.Text it) {
      appendTerminated(it.value().getBytes(StandardCharsets.UTF_8), out);
    } else if (value instanceof Value.Json it) {
      appendTerminated(it.value().getBytes(StandardCharsets.UTF_8), out);
    } else if (value instanceof Value.Bytes it) {
      appendTerminated(it.value().toArray(), out);
    } else if (value instanceof Value.Array it) {
      for (Value element : it.value()) {
        out.write(element instanceof Value.Null ? 2 : 1);
        append(element, out);
      }
      out.write(0);
    }
  }

  /** Appends a number big-endian, with its sign bit flipped. */
  private static void appendSigned(long value, int width, ByteArrayOutputStream out) {
    out.write(ByteBuffer.allocate(8).putLong(value ^ 1L << 8 * width - 1).array(), 8 - width, width);
  }

  private static void appendTerminated(byte[] bytes, ByteArrayOutputStream out) {
    for (byte next : bytes) {
      out.write(next);
      if (next == 0) {
        out.write(0xff);
      }
    }
    out.writeBytes(new byte[2]);
  }

  private static void appendDecimal(String text, ByteArrayOutputStream out) {
    if (!DECIMAL.matcher(text).matches()) {
      out.write(text.equals("-Infinity") ? 0 : text.equals("Infinity") ? 4 : 5);
      return;
    }
    var number = new BigDecimal(text);
    out.write(2 + number.signum());
    if (number.signum() == 0) {
      return;
    }
    var magnitude = new ByteArrayOutputStream();
    appendSigned(number.precision() - number.scale(), 2, magnitude);
    String digits = number.unscaledValue().abs().toString().replaceFirst("(?<=[1-9])0+$", "") + "0";
    for (int index = 0; index + 1 < digits.length(); index += 2) {
      magnitude.write(1 + Integer.parseInt(digits, index, index + 2, 10));
    }
    magnitude.write(0);
    for (byte next : magnitude.toByteArray()) {
      out.write(number.signum() < 0 ? ~next : next);
    }
  }
}
