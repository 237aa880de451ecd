/**
 * The binary (Borsh) and JSON encodings of {@code spec/format.md}. Every type in {@link
 * org.kanjo.types} has a constant {@code CODEC} that is assembled from the parts here.
 */
package org.kanjo.codec;
