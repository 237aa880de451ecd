package org.kanjo;

import java.math.BigInteger;
import java.time.Duration;
import java.util.Optional;
import org.kanjo.api.*;
import org.kanjo.types.*;

/**
 * A business zone together with its financial zone. Holders are accounts of the financial zone
 * throughout. Immutable and thread-safe.
 *
 * <p>All ids follow from the two genesis files, so no node can redirect money to another zone.
 *
 * <pre>{@code
 * var retail = new Zone(financial, business);
 * alice.transaction().add(retail.bind(alice, yen)).add(retail.charge(alice, yen.amount("5000"))).submit();
 * retail.order(alice, shop.user(), business.token("JPY").amount("1200")).reference("tea").pay();
 * }</pre>
 */
public final class Zone {
  private static final int BINDINGS_MAX = 256;
  private static final long POLL_INTERVAL_MS = 50;
  private static final long TRUSTING_PERIOD_MS = Duration.ofDays(14).toMillis();

  private final Kanjo financial;
  private final Kanjo business;
  private final ClientId id;
  private final ClientId counterparty;

  /** Combines the clients of the two ledgers. It sends no request. */
  public Zone(Kanjo financial, Kanjo business) {
    InvalidArgumentException.check(!financial.chain().equals(business.chain()), "the two zones are the same ledger");
    this.financial = financial;
    this.business = business;
    id = Ids.client(financial.chain(), business.chain());
    counterparty = Ids.client(business.chain(), financial.chain());
  }

  /** Returns the id of the financial zone's light client of the business zone. */
  public ClientId id() {
    return id;
  }

  /** Returns the operation with which the financial zone's governors register the business zone. */
  public Operation registerBusinessZone(String name) {
    return register(name, business);
  }

  /** Returns the operation with which the business zone's governors register the financial zone. */
  public Operation registerFinancialZone(String name) {
    return register(name, financial);
  }

  /** Returns the operation with which an issuer allows its token in the zone, or stops doing so. */
  public Operation allow(Token token, boolean allowed) {
    return new Operation.Zone(new ZoneOperation.Allow(id, token.id(), allowed));
  }

  /** Returns the operation with which an issuer and the custodian let the zone's contracts hold a token. */
  public Operation allowContracts(Token token, WalletId custodian, long contractsMax) {
    return new Operation.Zone(new ZoneOperation.AllowContracts(id, token.id(), custodian, contractsMax));
  }

  /** Returns the operation with which the business zone's governors create a token's mirror. */
  public Operation createMirrorToken(Token original, String symbol, long walletsMax) {
    String name = "Mirror of " + original.symbol();
    return new Operation.Zone(new ZoneOperation.MirrorToken(counterparty, original.id(), symbol, name, original.decimals(), walletsMax));
  }

  /** Returns the operation that binds a wallet to the zone, which can then spend what is charged. */
  public Operation bind(Account holder, Token token) {
    return new Operation.Zone(new ZoneOperation.Bind(id, token.id(), holder.wallet()));
  }

  /** Returns the operation that moves money into the zone. */
  public Operation charge(Account holder, Money amount) {
    return new Operation.Zone(new ZoneOperation.Charge(id, amount.token().id(), holder.user(), amount.units()));
  }

  /** Returns the operation that takes money back. The business zone need not be running. */
  public Operation recall(Account holder, Money amount) {
    return new Operation.Zone(new ZoneOperation.Recall(id, amount.token().id(), holder.user(), amount.units()));
  }

  /** Returns the operation that takes all of a token back. */
  public Operation recall(Account holder, Token token) {
    return new Operation.Zone(new ZoneOperation.Recall(id, token.id(), holder.user(), null));
  }

  /**
   * Returns the operation that recalls all of a token, and ends the zone's right to spend it or to
   * pay it to the holder.
   */
  public Operation unbind(Account holder, Token token) {
    return new Operation.Zone(new ZoneOperation.Unbind(id, token.id(), holder.user()));
  }

  /** Waits until the business zone knows of all of a holder's changes. False after {@code wait}. */
  public boolean synced(Account holder, Duration wait) throws InterruptedException {
    String path = "/v1/zones/" + id + "/bindings?limit=" + BINDINGS_MAX + "&owner=" + holder.user();
    for (long start = System.nanoTime(); ; Thread.sleep(POLL_INTERVAL_MS)) {
      var bindings = financial.transport().get(path, BindingPage.CODEC).bindings();
      InvalidArgumentException.check(!bindings.isEmpty(), holder + " has no binding to this zone");
      boolean isSynced = bindings.stream().allMatch(binding -> Boolean.TRUE.equals(binding.synced()));
      if (isSynced || hasPassed(start, wait)) {
        return isSynced;
      }
    }
  }

  /** Returns the holder's account in the business zone, which has the same keys. */
  public Account mirror(Account holder) {
    InvalidArgumentException.check(holder.chain().equals(financial.chain()), holder + " is not of the financial zone");
    return holder.on(business, Ids.mirrorUser(financial.chain(), holder.user()));
  }

  /** Returns the wallet that holds a user's mirror money and goods in the business zone. */
  public WalletId mirrorWallet(UserId user) {
    return Ids.wallet(business.chain(), Ids.mirrorUser(financial.chain(), user), 0);
  }

  /** Starts a payment in a mirror token to a user in this zone, by its id in the financial zone. */
  public OrderBuilder order(Account payer, UserId to, Money amount) {
    return new OrderBuilder(this, payer, new Payee.User(to), amount);
  }

  /** Starts a payment in a mirror token to an ordinary wallet of the financial zone. */
  public OrderBuilder order(Account payer, WalletId to, Money amount) {
    return new OrderBuilder(this, payer, new Payee.Wallet(to), amount);
  }

  /**
   * Returns an order: the business zone's view if it is delivered or returned there, or else the
   * financial zone's if that has settled or refused it, or else the accepted order.
   */
  public OrderView status(OrderId order) {
    OrderView view = follow(order, Duration.ZERO);
    return view.status() != OrderStatus.ACCEPTED
        ? view
        : financial.transport().find("/v1/orders/" + order + "?zone=" + id, OrderView.CODEC).orElse(view);
  }

  /** Waits until an order is delivered or returned. After {@code wait}, returns it as accepted. */
  public OrderView follow(OrderId order, Duration wait) {
    for (long start = System.nanoTime(); ; ) {
      boolean waits = !hasPassed(start, wait);
      OrderView view = business.transport().get("/v1/orders/" + order + "?wait=" + waits, OrderView.CODEC);
      if (view.status() != OrderStatus.ACCEPTED || !waits) {
        return view;
      }
    }
  }

  /**
   * Returns the payment with which the financial zone has credited the payee of an order. The payee
   * can {@link TransactionBuilder#refund} it, and the payer then gets the money back in the zone.
   */
  public PaymentView payment(OrderId order) {
    OrderView view = financial.transport().get("/v1/orders/" + order + "?zone=" + id, OrderView.CODEC);
    if (view.payment() == null) {
      throw new ApiException(404, "unknown_payment", "the order was not paid", "");
    }
    return financial.payment(view.payment());
  }

  Kanjo financial() {
    return financial;
  }

  Kanjo business() {
    return business;
  }

  /** The quote is unproven. A false one cannot change the fee, which the ledger's policy sets. */
  BigInteger quoteFee(Money amount) {
    long origin = business.transport().get("/v1/zones/" + counterparty, ZoneView.CODEC).tokens().stream()
        .filter(it -> it.role() == ZoneTokenRole.MIRROR && it.token() == amount.token().id()).findFirst()
        .orElseThrow(() -> new InvalidArgumentException(amount.token().symbol() + " is not a mirror token")).origin();
    return Optional.ofNullable(financial.transport().get("/v1/tokens/" + origin, TokenView.CODEC).policy().fee())
        .map(fee -> amount.units().multiply(BigInteger.valueOf(fee.basisPoints())).divide(BigInteger.valueOf(10_000)).add(fee.flatMinor()))
        .orElse(BigInteger.ZERO);
  }

  private static boolean hasPassed(long startNanos, Duration wait) {
    return Duration.ofNanos(System.nanoTime() - startNanos).compareTo(wait) >= 0;
  }

  private static Operation register(String name, Kanjo peer) {
    Membership first = peer.prove().firstMembership();
    return new Operation.RegisterZone(name, peer.chain(), new ClientTrust(0, Ids.record(first), 0, first.rules().floor(), TRUSTING_PERIOD_MS), null);
  }
}
