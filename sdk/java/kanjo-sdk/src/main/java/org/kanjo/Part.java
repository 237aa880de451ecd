package org.kanjo;

import org.kanjo.types.Portion;
import org.kanjo.types.SplitPart;
import org.kanjo.types.WalletId;

/** A payee of a {@linkplain TransactionBuilder#split split}, and how much it receives. */
public final class Part {
  private final SplitPart part;
  /** Null unless the part is a fixed amount. */
  private final Money amount;

  private Part(WalletId to, Portion portion, Money amount) {
    part = new SplitPart(to, portion);
    this.amount = amount;
  }

  /** Returns a part of exactly this amount. */
  public static Part amount(WalletId to, Money amount) {
    return new Part(to, new Portion.AmountMinor(amount.units()), amount);
  }

  /** Returns a part that is a fraction of the total, such as 1/3, or 25/1000 for 2.5 %. */
  public static Part share(WalletId to, long numerator, long denominator) {
    return new Part(to, new Portion.Share(numerator, denominator), null);
  }

  /** Returns the part that receives what the others leave. A split has at most one. */
  public static Part remainder(WalletId to) {
    return new Part(to, new Portion.Remainder(), null);
  }

  /** Returns the ledger's form, for a split in {@code token}. */
  SplitPart in(Token token) {
    if (amount != null) {
      TransactionBuilder.checkToken(token.id(), amount);
    }
    return part;
  }
}
