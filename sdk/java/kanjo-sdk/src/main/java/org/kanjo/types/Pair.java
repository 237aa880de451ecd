package org.kanjo.types;

import org.kanjo.codec.Codec;
import org.kanjo.codec.RecordCodec;

/**
 * Two values; an array of two in JSON.
 *
 * @param <A> the type of the first value
 * @param <B> the type of the second value
 * @param first the first value
 * @param second the second value
 */
public record Pair<A, B>(A first, B second) {
  /**
   * Returns the codec of a pair. It is for {@link RecordCodec.Field}, which needs no type
   * arguments.
   */
  static Codec<?> codec(Codec<?> first, Codec<?> second) {
    return new RecordCodec<>(Pair.class, RecordCodec.Shape.TUPLE, new RecordCodec.Field("0", first), new RecordCodec.Field("1", second));
  }
}
