/**
 * The values of the ledger: ids, operations, records, headers and proofs. Most are generated from
 * {@code spec/types.json}.
 *
 * <p>Values are immutable. Amounts are in a token's smallest unit, times are milliseconds since
 * 1970-01-01 UTC, and an absent optional value is null.
 */
package org.kanjo.types;
