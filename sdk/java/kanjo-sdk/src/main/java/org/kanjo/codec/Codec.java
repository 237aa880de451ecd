package org.kanjo.codec;

import java.nio.charset.StandardCharsets;
import java.util.function.BiConsumer;
import java.util.function.Function;
import tools.jackson.core.JacksonException;
import tools.jackson.core.StreamReadFeature;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/**
 * Converts values of one type to and from their canonical bytes and their JSON form.
 *
 * <p>Every method throws {@link CodecException} for a value or an input that the format does not
 * allow. Codecs are immutable and thread-safe.
 *
 * @param <T> the type of the values
 */
public abstract class Codec<T> {
  private static final JsonMapper JSON = JsonMapper.builder().enable(StreamReadFeature.STRICT_DUPLICATE_DETECTION).build();

  Codec() {}

  abstract void write(T value, BorshWriter out);

  abstract T read(BorshReader in);

  /** Returns the JSON form of a value. */
  public abstract JsonNode toJson(T value);

  /** Reads a value from its JSON form. */
  public abstract T fromJson(JsonNode json);

  /** Returns the canonical bytes of a value. */
  public final byte[] encode(T value) {
    var out = new BorshWriter();
    write(value, out);
    return out.toByteArray();
  }

  /** Reads a value from exactly its canonical bytes. */
  public final T decode(byte[] bytes) {
    var in = new BorshReader(bytes);
    T value = read(in);
    in.finish();
    return value;
  }

  /** Reads a value from JSON text. */
  public final T parse(String json) {
    return parse(json.getBytes(StandardCharsets.UTF_8));
  }

  /** Reads a value from JSON text in UTF-8. */
  public final T parse(byte[] json) {
    JsonNode tree;
    try {
      tree = JSON.readTree(json);
    } catch (JacksonException error) {
      // The parser's message quotes the input, which can be a key file.
      var location = error.getLocation();
      throw new CodecException("invalid JSON" + (location == null ? "" : " in line " + location.getLineNr()));
    }
    return fromJson(tree);
  }

  /** Returns the codec of a type that has the same encodings as this one. */
  public final <U> Codec<U> map(Function<T, U> wrap, Function<U, T> unwrap) {
    return of((value, out) -> write(unwrap.apply(value), out), in -> wrap.apply(read(in)),
        value -> toJson(unwrap.apply(value)), json -> wrap.apply(fromJson(json)));
  }

  /**
   * Returns a codec with the same binary form, whose JSON form is the value's {@code toString()}.
   */
  public final Codec<T> withText(Function<String, T> parse) {
    return of(this::write, this::read, value -> Codecs.STRING.toJson(value.toString()), json -> parse.apply(Codecs.STRING.fromJson(json)));
  }

  static <T> Codec<T> of(
      BiConsumer<T, BorshWriter> write, Function<BorshReader, T> read, Function<T, JsonNode> toJson, Function<JsonNode, T> fromJson) {
    return new Codec<>() {
      @Override
      void write(T value, BorshWriter out) {
        write.accept(value, out);
      }

      @Override
      T read(BorshReader in) {
        return read.apply(in);
      }

      @Override
      public JsonNode toJson(T value) {
        return toJson.apply(value);
      }

      @Override
      public T fromJson(JsonNode json) {
        return fromJson.apply(json);
      }
    };
  }
}
