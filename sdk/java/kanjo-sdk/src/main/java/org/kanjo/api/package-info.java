/**
 * The responses of a node's HTTP API, generated from {@code spec/types.json}.
 *
 * <p>Amounts are in a token's smallest unit; {@link org.kanjo.Token#units} converts them.
 */
package org.kanjo.api;
