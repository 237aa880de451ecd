package org.kanjo.codec;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.time.DateTimeException;
import java.time.LocalDate;
import java.time.format.DateTimeFormatter;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.BiFunction;
import java.util.function.Function;
import java.util.function.LongUnaryOperator;
import java.util.function.Supplier;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.kanjo.types.Bytes;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.JsonNodeFactory;

/** The codecs of primitives and collections. */
public final class Codecs {
  private static final JsonNodeFactory NODES = JsonNodeFactory.instance;
  private static final Pattern DIGITS = Pattern.compile("-?[0-9]{1,39}");
  private static final int JSON_NUMBER_BITS = 53;

  public static final Codec<Integer> U8 = narrow(integer(1, 0, 0xff));
  public static final Codec<Integer> U16 = narrow(integer(2, 0, 0xffff));
  public static final Codec<Integer> I16 = narrow(integer(2, Short.MIN_VALUE, Short.MAX_VALUE));
  public static final Codec<Integer> I32 = narrow(integer(4, Integer.MIN_VALUE, Integer.MAX_VALUE));
  public static final Codec<Long> U32 = integer(4, 0, 0xffff_ffffL);
  public static final Codec<Long> I64 = integer(8, Long.MIN_VALUE, Long.MAX_VALUE);

  /** An unsigned 64-bit number. Its top bit, which no real height or time has, is the sign bit. */
  public static final Codec<Long> U64 = Codec.of(I64::write, I64::read,
      value -> value >= 0 ? NODES.numberNode(value) : NODES.numberNode(new BigInteger(Long.toUnsignedString(value))),
      json -> inRange(expect(json, json.isIntegralNumber(), "an integer").bigIntegerValue(), false, 64).longValue());

  /** A signed 64-bit number that is a string in JSON. */
  public static final Codec<Long> WIDE_I64 = Codec.of(I64::write, I64::read, value -> NODES.stringNode(value.toString()),
      json -> digits(json, true, 63).longValue());

  /**
   * An unsigned 64-bit number that is a string in JSON. Its top bit is the sign bit of the long.
   */
  public static final Codec<Long> WIDE_U64 = Codec.of(I64::write, I64::read, value -> NODES.stringNode(Long.toUnsignedString(value)),
      json -> digits(json, false, 64).longValue());

  /** An amount in a token's smallest unit: 0 to 2<sup>128</sup> - 1. */
  public static final Codec<BigInteger> AMOUNT = Codec.of(
      (value, out) -> {
        CodecException.check(value.signum() >= 0 && value.bitLength() <= 128, "an amount must be 0 to 2^128 - 1 smallest units");
        out.integer(value.longValue(), 8);
        out.integer(value.shiftRight(64).longValue(), 8);
      },
      in -> new BigInteger(1, org.bouncycastle.util.Arrays.reverse(in.bytes(16))),
      value -> NODES.stringNode(value.toString()),
      json -> digits(json, false, 128));

  /**
   * An amount that can be negative, such as the balance of an overdrawn wallet. It has no binary
   * form.
   */
  public static final Codec<BigInteger> SIGNED_AMOUNT =
      jsonOnly(value -> NODES.stringNode(value.toString()), json -> digits(json, true, 129));

  public static final Codec<Boolean> BOOL = Codec.of(
      (value, out) -> out.integer(value ? 1 : 0, 1),
      in -> {
        long value = in.integer(1);
        CodecException.check(value <= 1, "expected 00 or 01");
        return value == 1;
      },
      NODES::booleanNode,
      json -> expect(json, json.isBoolean(), "true or false").booleanValue());

  public static final Codec<String> STRING = Codec.of(
      (value, out) -> Codecs.BYTES.write(new Bytes(utf8(value)), out),
      in -> {
        try {
          return StandardCharsets.UTF_8.newDecoder().decode(ByteBuffer.wrap(in.bytes(in.count()))).toString();
        } catch (CharacterCodingException error) {
          throw new CodecException("invalid UTF-8");
        }
      },
      NODES::stringNode,
      json -> expect(json, json.isString(), "a string").stringValue());

  /** Any number of bytes; hexadecimal in JSON. */
  public static final Codec<Bytes> BYTES = Codec.of(
      (value, out) -> {
        out.integer(value.length(), 4);
        out.bytes(value.toArray());
      },
      in -> new Bytes(in.bytes(in.count())),
      value -> NODES.stringNode(value.toString()),
      json -> Bytes.parse(STRING.fromJson(json)));

  /** A day of the years 1900 to 9998. Its binary form is the number {@code YYYYMMDD}. */
  public static final Codec<LocalDate> DATE = Codec.of(
      (value, out) -> U32.write(Long.valueOf(inRange(value).format(DateTimeFormatter.BASIC_ISO_DATE)), out),
      in -> date(U32.read(in).toString(), DateTimeFormatter.BASIC_ISO_DATE),
      value -> NODES.stringNode(inRange(value).toString()),
      json -> date(STRING.fromJson(json), DateTimeFormatter.ISO_LOCAL_DATE));

  /** Any JSON value, unchanged. It has no binary form. */
  public static final Codec<JsonNode> JSON = jsonOnly(json -> json, json -> json);

  private Codecs() {}

  /** Returns the codec of exactly {@code length} bytes; hexadecimal in JSON. */
  public static Codec<Bytes> bytes(int length) {
    return Codec.of((value, out) -> out.bytes(value.withLength(length).toArray()), in -> new Bytes(in.bytes(length)), BYTES::toJson,
        json -> BYTES.fromJson(json).withLength(length));
  }

  /** Returns the codec of a value that may be null. */
  public static <T> Codec<T> option(Codec<T> item) {
    return Codec.of(
        (value, out) -> {
          BOOL.write(value != null, out);
          if (value != null) {
            item.write(value, out);
          }
        },
        in -> BOOL.read(in) ? item.read(in) : null,
        value -> value == null ? NODES.nullNode() : item.toJson(value),
        json -> json.isNull() ? null : item.fromJson(json));
  }

  /** Returns the codec of a list. */
  public static <T> Codec<List<T>> list(Codec<T> item) {
    return Codec.of(
        (values, out) -> {
          out.integer(values.size(), 4);
          values.forEach(value -> item.write(value, out));
        },
        in -> IntStream.range(0, in.count()).mapToObj(index -> item.read(in)).toList(),
        values -> NODES.arrayNode().addAll(values.stream().map(item::toJson).toList()),
        json -> expect(json, json.isArray(), "an array").values().stream().map(item::fromJson).toList());
  }

  /** Returns the codec of a map, whose binary form is ordered by the UTF-8 bytes of its keys. */
  public static <T> Codec<Map<String, T>> map(Codec<T> item) {
    Comparator<String> order = Comparator.comparing(Codecs::utf8, Arrays::compareUnsigned);
    return Codec.of(
        (values, out) -> {
          out.integer(values.size(), 4);
          values.keySet().stream().sorted(order).forEach(key -> {
            STRING.write(key, out);
            item.write(values.get(key), out);
          });
        },
        in -> {
          var values = new TreeMap<String, T>(order);
          for (int left = in.count(); left > 0; left--) {
            String key = STRING.read(in);
            CodecException.check(values.ceilingKey(key) == null, "the keys of a map must ascend");
            values.put(key, item.read(in));
          }
          return values;
        },
        values -> {
          var json = NODES.objectNode();
          values.keySet().stream().sorted(order).forEach(key -> json.set(key, item.toJson(values.get(key))));
          return json;
        },
        json -> expect(json, json.isObject(), "an object").propertyStream()
            .collect(Collectors.toMap(Map.Entry::getKey, entry -> item.fromJson(entry.getValue()))));
  }

  /**
   * Returns the binary codec of two parts, the first of which selects the codec of the second. Add
   * {@link Codec#withText}.
   */
  public static <T, A, B> Codec<T> dependent(
      Codec<A> head, Function<A, Codec<B>> tail, BiFunction<A, B, T> join, Function<T, A> first, Function<T, B> second) {
    return Codec.of(
        (value, out) -> {
          head.write(first.apply(value), out);
          tail.apply(first.apply(value)).write(second.apply(value), out);
        },
        in -> {
          A selector = head.read(in);
          return join.apply(selector, tail.apply(selector).read(in));
        },
        null, null);
  }

  /** Returns the codec of a type for use inside its own definition. */
  public static <T> Codec<T> recursive(Supplier<Codec<T>> codec) {
    return Codec.of((value, out) -> codec.get().write(value, out), in -> in.nested(codec.get()), value -> codec.get().toJson(value),
        json -> codec.get().fromJson(json));
  }

  /** Returns the codec of a type that has no binary form. */
  public static <T> Codec<T> jsonOnly(Function<T, JsonNode> toJson, Function<JsonNode, T> fromJson) {
    Function<BorshReader, T> refuse = in -> {
      throw new CodecException("this type has no binary form");
    };
    return Codec.of((value, out) -> refuse.apply(null), refuse, toJson, fromJson);
  }

  static JsonNode expect(JsonNode json, boolean isValid, String expected) {
    if (!isValid) {
      throw new CodecException("expected " + expected);
    }
    return json;
  }

  /**
   * Encodes strictly: {@link String#getBytes} would sign a question mark for half a surrogate pair.
   */
  private static byte[] utf8(String text) {
    byte[] bytes = text.getBytes(StandardCharsets.UTF_8);
    CodecException.check(new String(bytes, StandardCharsets.UTF_8).equals(text), "the text is not valid Unicode");
    return bytes;
  }

  private static Codec<Long> integer(int width, long min, long max) {
    String expected = "an integer from " + min + " to " + max;
    LongUnaryOperator checked = value -> {
      expect(null, min <= value && value <= max, expected);
      return value;
    };
    int signShift = min < 0 ? 64 - 8 * width : 0;
    return Codec.of(
        (value, out) -> out.integer(checked.applyAsLong(value), width),
        in -> checked.applyAsLong(in.integer(width) << signShift >> signShift),
        NODES::numberNode,
        json -> checked.applyAsLong(expect(json, json.isIntegralNumber() && json.canConvertToLong(), expected).longValue()));
  }

  private static Codec<Integer> narrow(Codec<Long> codec) {
    return codec.map(Long::intValue, Integer::longValue);
  }

  private static BigInteger digits(JsonNode json, boolean isSigned, int bits) {
    boolean isNumber = json.isIntegralNumber() && json.bigIntegerValue().bitLength() <= JSON_NUMBER_BITS;
    expect(json, isNumber || json.isString() && DIGITS.matcher(json.stringValue()).matches(), "a string of digits");
    return inRange(new BigInteger(json.asString()), isSigned, bits);
  }

  private static LocalDate date(String text, DateTimeFormatter format) {
    try {
      return inRange(LocalDate.parse(text, format));
    } catch (DateTimeException error) {
      throw new CodecException("expected a date such as 2026-03-01, which exists");
    }
  }

  private static LocalDate inRange(LocalDate date) {
    CodecException.check(1900 <= date.getYear() && date.getYear() <= 9998, "a date must be in the years 1900 to 9998");
    return date;
  }

  private static BigInteger inRange(BigInteger value, boolean isSigned, int bits) {
    CodecException.check(value.bitLength() <= bits && (isSigned || value.signum() >= 0), "the number is out of range");
    return value;
  }
}
