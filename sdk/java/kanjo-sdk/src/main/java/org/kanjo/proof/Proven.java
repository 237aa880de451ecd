package org.kanjo.proof;

import java.util.function.Function;

/**
 * A fact that a proof has established.
 *
 * @param <T> the type of the fact
 * @param value the fact
 * @param at the final header at which it holds; a proof says nothing about later heights
 * @param trust the evidence that it rests on
 */
public record Proven<T>(T value, VerifiedHeader at, TrustReport trust) {
  /** Returns a fact that follows from this one. */
  public <U> Proven<U> map(Function<T, U> conclusion) {
    return new Proven<>(conclusion.apply(value), at, trust);
  }
}
