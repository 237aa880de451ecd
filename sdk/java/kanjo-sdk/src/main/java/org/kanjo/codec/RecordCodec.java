package org.kanjo.codec;

import java.lang.reflect.Constructor;
import java.lang.reflect.RecordComponent;
import java.util.List;
import java.util.Objects;
import java.util.function.IntFunction;
import java.util.stream.Stream;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.JsonNodeFactory;

/**
 * The codec of a Java record, whose components are encoded in order.
 *
 * @param <T> the record
 */
public final class RecordCodec<T> extends Codec<T> {
  /** The JSON form of a record. */
  public enum Shape {
    /** An object; other members are ignored. */
    OBJECT,
    /** An object; other members are refused. */
    STRICT_OBJECT,
    /** An array of the components. */
    TUPLE,
    /** The form of its only component. */
    WRAPPER
  }

  /**
   * One component of a record.
   *
   * @param name the name of the JSON member
   * @param codec the codec of the component
   * @param fallback the JSON text that an absent member stands for, or null if it is required
   * @param omit whether the member is left out when it equals {@code fallback}
   */
  public record Field(String name, Codec<?> codec, String fallback, boolean omit) {
    /** Creates a required field. */
    public Field(String name, Codec<?> codec) {
      this(name, codec, null, false);
    }
  }

  private final Class<T> type;
  private final Shape shape;
  private final List<Field> fields;
  private final RecordComponent[] components;
  private final Object[] defaults;
  private final Constructor<T> constructor;

  /** Creates the codec of {@code type}, which has one component for each of {@code fields}. */
  @SuppressWarnings("unchecked") // A generated record has only its canonical constructor.
  public RecordCodec(Class<T> type, Shape shape, Field... fields) {
    this.type = type;
    this.shape = shape;
    this.fields = List.of(fields);
    components = type.getRecordComponents();
    constructor = (Constructor<T>) type.getConstructors()[0];
    defaults = Stream.of(fields).map(field -> field.fallback == null ? null : field.codec.parse(field.fallback)).toArray();
  }

  Class<T> type() {
    return type;
  }

  boolean isEmpty() {
    return fields.isEmpty();
  }

  @Override
  void write(T value, BorshWriter out) {
    for (int index = 0; index < components.length; index++) {
      try {
        codec(index).write(component(value, index), out);
      } catch (CodecException error) {
        throw error.within(fields.get(index).name);
      }
    }
  }

  @Override
  T read(BorshReader in) {
    return create(index -> codec(index).read(in));
  }

  @Override
  public JsonNode toJson(T value) {
    var json = JsonNodeFactory.instance.objectNode();
    for (int index = 0; index < components.length; index++) {
      Object component = component(value, index);
      if (!fields.get(index).omit || !Objects.equals(component, defaults[index])) {
        json.set(fields.get(index).name, codec(index).toJson(component));
      }
    }
    return switch (shape) {
      case OBJECT, STRICT_OBJECT -> json;
      case TUPLE -> json.arrayNode().addAll(json.values());
      case WRAPPER -> json.iterator().next();
    };
  }

  @Override
  public T fromJson(JsonNode json) {
    return fromJson(json, null);
  }

  /** Reads the record from an object that also has the member {@code tag}, unless that is null. */
  T fromJson(JsonNode json, String tag) {
    if (shape == Shape.WRAPPER) {
      return create(index -> codec(index).fromJson(json));
    }
    if (shape == Shape.TUPLE) {
      Codecs.expect(json, json.isArray() && json.size() == components.length, "an array of " + components.length);
      return create(index -> codec(index).fromJson(json.get(index)));
    }
    Codecs.expect(json, json.isObject(), "an object");
    if (shape == Shape.STRICT_OBJECT) {
      for (String name : json.propertyNames()) {
        if (!name.equals(tag) && fields.stream().noneMatch(field -> field.name.equals(name))) {
          throw new CodecException("unknown field").within(name);
        }
      }
    }
    return create(index -> {
      JsonNode member = json.get(fields.get(index).name);
      CodecException.check(member != null || fields.get(index).fallback != null, "missing");
      return member == null ? defaults[index] : codec(index).fromJson(member);
    });
  }

  @SuppressWarnings("unchecked") // The generator gives each component the codec of its type.
  private Codec<Object> codec(int index) {
    return (Codec<Object>) fields.get(index).codec;
  }

  private Object component(T value, int index) {
    try {
      return components[index].getAccessor().invoke(value);
    } catch (ReflectiveOperationException error) {
      throw new IllegalStateException(type + " is not accessible", error);
    }
  }

  private T create(IntFunction<Object> component) {
    var values = new Object[components.length];
    for (int index = 0; index < values.length; index++) {
      try {
        values[index] = component.apply(index);
      } catch (CodecException error) {
        throw error.within(fields.get(index).name);
      }
    }
    try {
      return constructor.newInstance(values);
    } catch (ReflectiveOperationException error) {
      throw new IllegalStateException(type + " does not match its codec", error);
    }
  }
}
