package org.kanjo;

import java.math.BigInteger;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.kanjo.api.OrderView;
import org.kanjo.types.*;

/** A payment in a business zone. Get one from {@link Zone#order}. Not thread-safe. */
public final class OrderBuilder {
  /** Longer than an order's timeout, so that one that the bank never sees comes back in this time. */
  private static final Duration WAIT = Duration.ofSeconds(90);

  private final Zone zone;
  private final Account payer;
  private final Payee payee;
  private final Money amount;
  private final List<Leg> goods = new ArrayList<>();
  private final List<Account> sellers = new ArrayList<>();
  private String reference = "";
  private String idempotencyKey;
  private BigInteger maxFee;

  OrderBuilder(Zone zone, Account payer, Payee payee, Money amount) {
    this.zone = zone;
    this.payer = payer;
    this.payee = payee;
    this.amount = local(amount);
  }

  /** Sets a reference of at most 64 bytes, which is public in both zones. */
  public OrderBuilder reference(String reference) {
    this.reference = reference;
    return this;
  }

  /** Makes a repeat return the first order, like {@link Account#transaction(String)}. */
  public OrderBuilder idempotencyKey(String key) {
    idempotencyKey = key;
    return this;
  }

  /** Sets the greatest fee that the payer accepts. By default, the financial zone is asked. */
  public OrderBuilder maxFee(Money fee) {
    InvalidArgumentException.check(fee.token().equals(amount.token()), "the fee must be in " + amount.token().symbol());
    maxFee = fee.units();
    return this;
  }

  /**
   * Adds a payment in one of the business zone's own tokens, which is made only if the bank pays.
   * The seller, an account of either zone, signs too.
   */
  public OrderBuilder goods(Account seller, WalletId to, Money quantity) {
    Account owner = seller.chain().equals(zone.business().chain()) ? seller : zone.mirror(seller);
    goods.add(new Leg(local(quantity).token().id(), owner.wallet(), to, quantity.units(), ""));
    sellers.add(owner);
    return this;
  }

  /** Orders the payment, and returns once it is accepted. The bank may still refuse it. */
  public OrderId submit() {
    return accept(sign());
  }

  /** Works like {@link #pay(Duration)}, waiting up to 90 seconds. */
  public OrderView pay() {
    return pay(WAIT);
  }

  /**
   * Pays, and returns once the order is delivered.
   *
   * @throws OrderReturnedException if the bank refused, or the order timed out
   * @throws OutcomeUnknownException if it may still be paid; otherwise as {@link Kanjo#submit}
   */
  public OrderView pay(Duration wait) {
    InvalidArgumentException.check(!wait.isNegative(), "the wait must not be negative");
    SignedTransaction transaction = sign();
    OrderId id = accept(transaction);
    OrderView order;
    try {
      order = zone.follow(id, wait);
    } catch (RuntimeException error) {
      throw new OutcomeUnknownException(transaction, error);
    }
    return switch (order.status()) {
      case DELIVERED -> order;
      case RETURNED -> throw new OrderReturnedException(order);
      default -> throw new OutcomeUnknownException(transaction, new IllegalStateException("order " + id + " is not finished"));
    };
  }

  private OrderId accept(SignedTransaction transaction) {
    return zone.business().submit(transaction).created(OrderId.class).get(0);
  }

  private SignedTransaction sign() {
    TransactionBuilder transaction = zone.mirror(payer).transaction(idempotencyKey);
    sellers.forEach(transaction::signedBy);
    BigInteger fee = maxFee != null ? maxFee : zone.quoteFee(amount);
    var order = new ZoneOperation.Order(amount.token().id(), payer.user(), payee, amount.units(), fee, reference, List.copyOf(goods));
    return transaction.add(new Operation.Zone(order)).sign();
  }

  /** Token numbers differ between ledgers, so one of the financial zone could name another token. */
  private Money local(Money money) {
    InvalidArgumentException.check(zone.business().token(money.token().id()).equals(money.token()),
        "get the token " + money.token().symbol() + " from the business zone's client");
    return money;
  }
}
