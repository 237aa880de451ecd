package org.kanjo;

import java.math.BigDecimal;
import java.math.BigInteger;

/**
 * The properties of a token that give its amounts their meaning. They never change.
 *
 * @param id the token's number
 * @param symbol its unique short name, such as {@code GBP}
 * @param decimals the decimal places of its display unit
 */
public record Token(long id, String symbol, int decimals) {
  /**
   * Returns an amount in display units, such as 12.50.
   *
   * @throws InvalidArgumentException if it is negative, too large, or would have to be rounded
   */
  public Money amount(BigDecimal amount) {
    // Before any arithmetic: scaling 1E+999999999 would exhaust the heap.
    InvalidArgumentException.check(amount.precision() <= 100 && Math.abs((long) amount.scale()) <= 100, "the amount has too many digits");
    BigDecimal units = amount.scaleByPowerOfTen(decimals).stripTrailingZeros();
    if (units.scale() > 0) {
      throw new InvalidArgumentException(symbol + " has " + decimals + " decimal places, so " + amount + " cannot be paid");
    }
    InvalidArgumentException.check(units.signum() >= 0 && units.toBigInteger().bitLength() <= 128, "the amount is negative or too large");
    return units(units.toBigInteger());
  }

  /**
   * Returns an amount in display units, such as {@code "12.50"}; see {@link #amount(BigDecimal)}.
   */
  public Money amount(String amount) {
    InvalidArgumentException.check(amount.matches("[0-9]{1,39}(\\.[0-9]{1,39})?"), "an amount must look like 12.50");
    return amount(new BigDecimal(amount));
  }

  /** Returns an amount in smallest units, as the node's responses have them. */
  public Money units(BigInteger units) {
    return new Money(units, this);
  }
}
