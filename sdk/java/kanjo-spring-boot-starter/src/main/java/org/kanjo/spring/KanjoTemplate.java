package org.kanjo.spring;

import java.math.BigDecimal;
import java.time.Instant;
import java.util.List;
import java.util.function.Consumer;
import org.kanjo.Account;
import org.kanjo.Balance;
import org.kanjo.Kanjo;
import org.kanjo.Label;
import org.kanjo.Money;
import org.kanjo.Part;
import org.kanjo.Signer;
import org.kanjo.TransactionBuilder;
import org.kanjo.TransactionReceipt;
import org.kanjo.api.DryRun;
import org.kanjo.api.PaymentView;
import org.kanjo.types.Hash;
import org.kanjo.types.PaymentId;
import org.kanjo.types.PaymentRequestId;
import org.kanjo.types.PendingId;
import org.kanjo.types.WalletId;
import org.springframework.util.Assert;

/**
 * The usual money operations, one call each, signed by the application's account. Thread-safe.
 *
 * <p>Every write blocks until it is final, and takes an idempotency key: a repeat with the same key
 * and arguments moves no money and returns the first receipt. Use the id of the business event,
 * such as an order number, or null for none. Errors are those of {@link Kanjo#submit}.
 *
 * <p>The ledger takes no part in Spring's transactions: rolling one back does not undo a payment.
 */
public class KanjoTemplate {
  private final Kanjo kanjo;
  private final Account account;

  /** Creates a template that signs as {@code account}, or that only reads if it is null. */
  public KanjoTemplate(Kanjo kanjo, Account account) {
    this.kanjo = kanjo;
    this.account = account;
  }

  /** Returns the client, for all other reads and for proofs. */
  public Kanjo client() {
    return kanjo;
  }

  /** Returns the account that signs. */
  public Account account() {
    Assert.state(account != null, "no account to sign with: set kanjo.key-file, or define one Signer or Account bean");
    return account;
  }

  /** Returns a template that signs as another account, such as a customer's. */
  public KanjoTemplate as(Account other) {
    return new KanjoTemplate(kanjo, other);
  }

  /** Returns an amount in display units, such as {@code money("12.50", "GBP")}. */
  public Money money(String amount, String symbol) {
    return kanjo.token(symbol).amount(amount);
  }

  /** Returns an amount in display units. It is never rounded. */
  public Money money(BigDecimal amount, String symbol) {
    return kanjo.token(symbol).amount(amount);
  }

  /** Submits the operations that {@code operations} adds as one atomic transaction. */
  public TransactionReceipt execute(String idempotencyKey, Consumer<TransactionBuilder> operations) {
    TransactionBuilder transaction = account().transaction(idempotencyKey);
    operations.accept(transaction);
    return transaction.submit();
  }

  /** Returns what {@link #execute} would do now; see {@link Kanjo#dryRun}. */
  public DryRun dryRun(Consumer<TransactionBuilder> operations) {
    TransactionBuilder transaction = account().transaction();
    operations.accept(transaction);
    return kanjo.dryRun(transaction);
  }

  /** See {@link Account#createUser}. */
  public Account createUser(String idempotencyKey, Signer signer, Label label) {
    return account().createUser(idempotencyKey, signer, label);
  }

  /** See {@link TransactionBuilder#issue}. */
  public TransactionReceipt issue(String idempotencyKey, WalletId to, Money amount) {
    return execute(idempotencyKey, transaction -> transaction.issue(to, amount));
  }

  /** See {@link TransactionBuilder#pay(WalletId, Money, String)}. */
  public TransactionReceipt pay(String idempotencyKey, WalletId to, Money amount, String reference) {
    return execute(idempotencyKey, transaction -> transaction.pay(to, amount, reference));
  }

  /** See {@link TransactionBuilder#split}. */
  public TransactionReceipt split(String idempotencyKey, Money total, List<Part> parts, String reference) {
    return execute(idempotencyKey, transaction -> transaction.split(total, parts, reference));
  }

  /**
   * Asks for a payment to the account's wallet, and returns the id of the request; see
   * {@link TransactionBuilder#requestPayment}.
   */
  public PaymentRequestId requestPayment(String idempotencyKey, Money amount, Instant expiresAt, String reference) {
    return execute(idempotencyKey, transaction -> transaction.requestPayment(account().wallet(), amount, expiresAt, reference)).requestId();
  }

  /** See {@link TransactionBuilder#payRequest(PaymentRequestId, WalletId, Money)}. */
  public TransactionReceipt payRequest(String idempotencyKey, PaymentRequestId request, WalletId to, Money amount) {
    return execute(idempotencyKey, transaction -> transaction.payRequest(request, to, amount));
  }

  /**
   * Reserves funds and returns the id of the hold; see
   * {@link TransactionBuilder#hold(WalletId, Money, Instant)}.
   */
  public PendingId hold(String idempotencyKey, WalletId to, Money amount, Instant expiresAt) {
    return execute(idempotencyKey, transaction -> transaction.hold(to, amount, expiresAt)).holdId();
  }

  /** See {@link TransactionBuilder#capture(PendingId, Money)}. */
  public TransactionReceipt capture(String idempotencyKey, PendingId hold, Money amount) {
    return execute(idempotencyKey, transaction -> transaction.capture(hold, amount));
  }

  /** See {@link TransactionBuilder#release}. */
  public TransactionReceipt release(String idempotencyKey, PendingId hold) {
    return execute(idempotencyKey, transaction -> transaction.release(hold));
  }

  /**
   * Refunds some or all of the only payment of a transaction; see
   * {@link TransactionBuilder#refund(PaymentView, Money)}.
   */
  public TransactionReceipt refund(String idempotencyKey, Hash transactionId, Money amount) {
    return execute(idempotencyKey, transaction -> transaction.refund(kanjo.payment(transactionId), amount));
  }

  /** Refunds some or all of one payment, such as a part of a split. */
  public TransactionReceipt refund(String idempotencyKey, PaymentId payment, Money amount) {
    return execute(idempotencyKey, transaction -> transaction.refund(kanjo.payment(payment), amount));
  }

  /** Returns a wallet's balance in a token. */
  public Balance balance(WalletId wallet, String symbol) {
    return kanjo.balance(wallet, kanjo.token(symbol));
  }
}
