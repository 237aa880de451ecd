package org.kanjo;

import java.math.BigDecimal;
import java.math.BigInteger;

/**
 * An exact amount of a token. Create one with {@link Token#amount(String)}.
 *
 * @param units the amount in the token's smallest unit; negative only for an overdrawn balance
 * @param token the token
 */
public record Money(BigInteger units, Token token) {
  /** Returns the amount in display units, with the token's decimal places. */
  public BigDecimal toDecimal() {
    return new BigDecimal(units, token.decimals());
  }

  /** Returns the amount in display units and the symbol, such as {@code 12.50 GBP}. */
  @Override
  public String toString() {
    return toDecimal().toPlainString() + " " + token.symbol();
  }
}
