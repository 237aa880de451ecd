package org.kanjo.codec;

import java.util.HashMap;
import java.util.Map;
import java.util.function.ToIntFunction;
import java.util.stream.Stream;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.JsonNodeFactory;
import tools.jackson.databind.node.ObjectNode;

/**
 * The codec of a sealed interface: the number of the variant, and then its content.
 *
 * @param <T> the interface
 */
public final class VariantCodec<T> extends Codec<T> {
  /**
   * One implementation of the interface.
   *
   * @param number its first byte in the binary form
   * @param name its name in JSON
   * @param codec the codec of its content
   */
  public record Variant(int number, String name, RecordCodec<?> codec) {}

  private final String tag;
  private final Map<Object, Variant> byNumberNameOrClass = new HashMap<>();

  /**
   * Creates a codec whose JSON names the variant in the member {@code tag} or, if that is null, as
   * its only key.
   */
  public VariantCodec(String tag, Variant... variants) {
    this.tag = tag;
    for (Variant variant : variants) {
      Stream.of(variant.number, variant.name, variant.codec.type()).forEach(key -> byNumberNameOrClass.put(key, variant));
    }
  }

  /** Returns the codec of variants without content, which are named by their {@code toString()}. */
  public static <T> Codec<T> ofConstants(T[] constants, ToIntFunction<T> number) {
    Map<Object, T> byNumberOrName = new HashMap<>();
    for (T constant : constants) {
      byNumberOrName.put(number.applyAsInt(constant), constant);
      byNumberOrName.put(constant.toString(), constant);
    }
    return Codecs.U8.map(key -> find(byNumberOrName, key), number::applyAsInt).withText(name -> find(byNumberOrName, name));
  }

  @Override
  void write(T value, BorshWriter out) {
    Variant variant = find(byNumberNameOrClass, value.getClass());
    out.integer(variant.number, 1);
    content(variant).write(value, out);
  }

  @Override
  T read(BorshReader in) {
    return content(find(byNumberNameOrClass, Codecs.U8.read(in))).read(in);
  }

  @Override
  public JsonNode toJson(T value) {
    Variant variant = find(byNumberNameOrClass, value.getClass());
    JsonNode content = content(variant).toJson(value);
    var json = JsonNodeFactory.instance.objectNode();
    if (tag != null) {
      return json.put(tag, variant.name).setAll((ObjectNode) content);
    }
    return variant.codec.isEmpty() ? json.stringNode(variant.name) : json.set(variant.name, content);
  }

  @Override
  public T fromJson(JsonNode json) {
    if (tag != null) {
      Codecs.expect(json, json.path(tag).isString(), "an object with the member " + tag);
      return content(find(byNumberNameOrClass, json.get(tag).stringValue())).fromJson(json, tag);
    }
    Codecs.expect(json, json.isString() || json.isObject() && json.size() == 1, "a name, or an object with one member");
    Variant variant = find(byNumberNameOrClass, json.isString() ? json.stringValue() : json.propertyNames().iterator().next());
    CodecException.check(json.isString() == variant.codec.isEmpty(), "the content does not fit the variant");
    return content(variant).fromJson(json.isString() ? JsonNodeFactory.instance.objectNode() : json.get(variant.name));
  }

  @SuppressWarnings("unchecked") // Every variant's record implements T.
  private RecordCodec<T> content(Variant variant) {
    return (RecordCodec<T>) variant.codec;
  }

  private static <V> V find(Map<Object, V> variants, Object key) {
    V variant = variants.get(key);
    if (variant == null) {
      throw new CodecException(String.format("unknown variant %.64s", key));
    }
    return variant;
  }
}
