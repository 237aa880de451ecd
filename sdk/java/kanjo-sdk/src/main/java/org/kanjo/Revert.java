package org.kanjo;

import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.util.Optional;
import org.kanjo.types.Bytes;

/**
 * Why a contract reverted, in its own words.
 *
 * @param data the ABI-encoded error
 */
public record Revert(Bytes data) {
  private static final String ERROR_STRING = "08c379a0%064x".formatted(32);
  private static final int TEXT_OFFSET = 68;

  /** Returns the message, if the data is Solidity's {@code Error(string)}. */
  public Optional<String> reason() {
    if (data.length() < TEXT_OFFSET || !data.toString().startsWith(ERROR_STRING)) {
      return Optional.empty();
    }
    return Optional.of(new BigInteger(1, data.toArray(), TEXT_OFFSET - 32, 32))
        .filter(length -> length.compareTo(BigInteger.valueOf(data.length() - TEXT_OFFSET)) <= 0)
        .map(length -> new String(data.toArray(), TEXT_OFFSET, length.intValue(), StandardCharsets.UTF_8));
  }
}
