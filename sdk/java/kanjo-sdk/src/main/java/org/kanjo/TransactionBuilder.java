package org.kanjo;

import java.math.BigInteger;
import java.security.SecureRandom;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.kanjo.api.Accrual;
import org.kanjo.api.AccrualPage;
import org.kanjo.api.PaymentRequestView;
import org.kanjo.api.PaymentView;
import org.kanjo.api.TrialBalance;
import org.kanjo.types.*;

/**
 * Collects operations that take effect together or not at all. Nothing is sent before
 * {@link #submit}. Not thread-safe.
 *
 * <pre>{@code
 * buyer.transaction("order-17")
 *     .pay(seller, gbp.amount("95.00")).label(Label.of("order-17"))
 *     .pay(platform, gbp.amount("5.00"), "commission")
 *     .submit();
 * }</pre>
 */
public final class TransactionBuilder extends PlainOperations {
  private static final SecureRandom RANDOM = new SecureRandom();
  private static final Duration APPROVAL_TIME = Duration.ofDays(7);

  private final Account author;
  private final String idempotencyKey;
  private final List<Operation> operations = new ArrayList<>();
  private final SortedMap<UserId, Account> parties = new TreeMap<>();
  /** What {@link #label} applies to. */
  private List<LabelTarget> lastTargets = List.of();

  TransactionBuilder(Kanjo kanjo, Account author, String idempotencyKey) {
    super(kanjo, author.wallet());
    InvalidArgumentException.check(idempotencyKey == null || idempotencyKey.matches("\\p{Graph}{1,128}"),
        "an idempotency key has 1 to 128 visible ASCII characters");
    this.author = author;
    this.idempotencyKey = idempotencyKey;
  }

  /** Adds any operation of the ledger, such as an administrative action. */
  @Override
  public TransactionBuilder add(Operation operation) {
    lastTargets = List.of(new LabelTarget.Operation(operations.size()));
    operations.add(operation);
    return this;
  }

  /**
   * Sets the wallet that the following operations pay from. Initially it is
   * {@link Account#wallet()}.
   */
  public TransactionBuilder from(WalletId wallet) {
    from = wallet;
    return this;
  }

  /**
   * Lets another user sign too, so that the operations can pay from its wallets. The list of
   * parties becomes operation 0.
   */
  public TransactionBuilder signedBy(Account party) {
    if (!party.user().equals(author.user())) {
      parties.put(party.user(), party);
    }
    return this;
  }

  /** Labels the payment, user or wallet of the preceding call. */
  public TransactionBuilder label(Label label) {
    InvalidArgumentException.check(!lastTargets.isEmpty(), "a label must directly follow a payment, a user or a wallet");
    if (!label.equals(Label.NONE)) {
      lastTargets.forEach(target -> operations.add(new Operation.Label(target, label.externalId(), label.category(), label.metadata())));
    }
    lastTargets = List.of();
    return this;
  }

  /** Registers a user and its wallet number 0. The author becomes its sponsor. */
  public TransactionBuilder createUser(Access access) {
    UserId user = Ids.user(kanjo.chain(), access, 0);
    add(new Operation.CreateUser(access, 0)).createWallet(user, 0);
    lastTargets = List.of(new LabelTarget.User(user), lastTargets.get(0));
    return this;
  }

  /** Creates a wallet with a number that its owner has not used. */
  public TransactionBuilder createWallet(UserId owner, long number) {
    add(new Operation.CreateWallet(owner, number));
    lastTargets = List.of(new LabelTarget.Wallet(Ids.wallet(kanjo.chain(), owner, number)));
    return this;
  }

  /**
   * Creates a token that the author issues. The policy is its permanent charter: with {@link
   * Policy#DEFAULT}, nobody can ever freeze, seize, reverse or limit it.
   */
  public TransactionBuilder createToken(String symbol, String name, int decimals, Policy policy) {
    return createToken(symbol, name, decimals, author.user(), policy, List.of());
  }

  /** Pays without a reference. */
  public TransactionBuilder pay(WalletId to, Money amount) {
    return pay(to, amount, "");
  }

  /** Pays, with a reference of at most 64 bytes that appears in both statements. */
  public TransactionBuilder pay(WalletId to, Money amount, String reference) {
    return add(new Operation.Transfer(amount.token().id(), from, to, amount.units(), reference));
  }

  /**
   * Pays several wallets at once. Each part is a payment with its own id and fee, and all share the
   * reference and the label. {@code total} excludes the fees.
   */
  public TransactionBuilder split(Money total, List<Part> parts, String reference) {
    return split(total.token(), total.units(), parts, reference);
  }

  /** Like {@link #split}, for all that the wallet can pay without credit. */
  public TransactionBuilder splitAll(Token token, List<Part> parts, String reference) {
    return split(token, null, parts, reference);
  }

  private TransactionBuilder split(Token token, BigInteger total, List<Part> parts, String reference) {
    return add(new Operation.Split(token.id(), from, total, parts.stream().map(part -> part.in(token)).toList(), reference));
  }

  /** Pays whatever a request asks for. This fetches its terms, which the ledger checks. */
  public TransactionBuilder payRequest(PaymentRequestId request) {
    PaymentRequestView terms = kanjo.paymentRequest(request);
    return add(new Operation.PayRequest(request, terms.token(), from, terms.to(), terms.amountMinor()));
  }

  /** Pays a request, provided that these are its terms. */
  public TransactionBuilder payRequest(PaymentRequestId request, WalletId to, Money amount) {
    return add(new Operation.PayRequest(request, amount.token().id(), from, to, amount.units()));
  }

  /**
   * Reserves funds that the owner of {@code to} can capture until {@code expiresAt}. See
   * {@link TransactionReceipt#holdId()}.
   */
  public TransactionBuilder hold(WalletId to, Money amount, Instant expiresAt) {
    return hold(to, amount, expiresAt, "");
  }

  /** Reserves funds, with a reference. */
  public TransactionBuilder hold(WalletId to, Money amount, Instant expiresAt, String reference) {
    return hold(to, amount, expiresAt, reference, amount.token().units(BigInteger.ZERO));
  }

  /** Reserves funds. The payee may capture {@code tolerance} more, which is not set aside. */
  public TransactionBuilder hold(WalletId to, Money amount, Instant expiresAt, String reference, Money tolerance) {
    return hold(to, amount, expiresAt, null, false, reference, tolerance);
  }

  /** Sets more money aside for a hold of which the author is the payer. */
  public TransactionBuilder increaseHold(PendingId hold, Money amount) {
    return add(new Operation.IncreaseHold(hold, amount.token().id(), amount.units()));
  }

  /** Returns a part of a hold to the payer. This fetches a proof of the hold's token. */
  public TransactionBuilder decreaseHold(PendingId hold, Money amount) {
    return add(new Operation.DecreaseHold(hold, unitsOfHold(hold, amount)));
  }

  /** Captures all that is on hold. */
  public TransactionBuilder capture(PendingId hold) {
    return add(new Operation.Post(hold, null, false));
  }

  /**
   * Captures part of a hold, or more within its tolerance, and releases the rest. This fetches a
   * proof of the hold's token.
   */
  public TransactionBuilder capture(PendingId hold, Money amount) {
    return add(new Operation.Post(hold, unitsOfHold(hold, amount), false));
  }

  /** Like {@link #capture(PendingId, Money)}, but keeps the rest on hold for further captures. */
  public TransactionBuilder captureKeepingRest(PendingId hold, Money amount) {
    return add(new Operation.Post(hold, unitsOfHold(hold, amount), true));
  }

  /** Checks an amount's token, which the ledger cannot do for an operation that names none. */
  private BigInteger unitsOfHold(PendingId hold, Money amount) {
    return unitsIn(kanjo.prove().hold(hold).value().token(), amount);
  }

  /**
   * Refunds what earlier refunds and reversals have left of a payment that the author received.
   * This fetches the payment's present state.
   */
  public TransactionBuilder refund(PaymentView payment) {
    PaymentView present = kanjo.payment(receivedId(payment));
    // If nothing is left, the ledger's failure says why.
    var units = present.refundableMinor().signum() > 0 ? present.refundableMinor() : present.amountMinor();
    // A retry must repeat the amount of the first attempt, which has changed what is left.
    for (Operation operation : firstAttempt()) {
      if (operation instanceof Operation.Refund first && first.payment().equals(present.id())) {
        units = first.amountMinor();
      }
    }
    return refund(present, kanjo.token(present.token()).units(units));
  }

  /** Between banks, the payee refunds its own leg, which directly precedes the payer's. */
  private static PaymentId receivedId(PaymentView payment) {
    PaymentId id = payment.id();
    return payment.payeeToken() == null || payment.failure() != null ? id : new PaymentId(id.transaction(), id.posting() - 1);
  }

  /** Returns the operations of the transaction that has used the idempotency key, if any. */
  private List<Operation> firstAttempt() {
    TransactionReceipt first;
    try {
      first = idempotencyKey == null ? null : kanjo.outcomeOfKey(author.user(), idempotencyKey).orElse(null);
    } catch (FailedException failure) {
      first = failure.receipt();
    }
    return first == null ? List.of() : kanjo.transaction(first.id()).transaction().body().operations();
  }

  /**
   * Refunds part of a payment. The ledger ensures that all its refunds together do not exceed it.
   */
  public TransactionBuilder refund(PaymentView paid, Money amount) {
    PaymentView payment = receivedId(paid).equals(paid.id()) ? paid : kanjo.payment(receivedId(paid));
    checkToken(payment.token(), amount);
    InvalidArgumentException.check(payment.failure() == null, "the payment failed, so it cannot be refunded");
    // The payments of a list, such as the parts of a split, come without their evidence.
    String evidence = payment.evidence() != null ? payment.evidence() : kanjo.payment(payment.id()).evidence();
    InvalidArgumentException.check(evidence != null, "this client may not read the wallet that received the payment");
    return add(new Operation.Refund(payment.id(), payment.token(), payment.to(), payment.from(), amount.units(), "",
        Bytes.parse(evidence)));
  }

  /**
   * Schedules a payment that is skipped on a date without funds. For other rules, {@link #add} an
   * {@link Operation.Schedule}.
   *
   * @param to the wallet to pay
   * @param amount the amount of each payment
   * @param firstAt the time of the first payment
   * @param every the interval, such as {@link Kanjo#every}; null for a single payment
   */
  public TransactionBuilder schedule(WalletId to, Money amount, Instant firstAt, Recurrence every) {
    var skip = new OnInsufficientFunds.Skip();
    return add(new Operation.Schedule(amount.token().id(), from, to, amount.units(), firstAt.toEpochMilli(), every, null, skip, ""));
  }

  /** Makes the transaction fail unless {@code condition} holds at this point. */
  public TransactionBuilder require(Condition condition) {
    return add(new Operation.Require(condition));
  }

  /**
   * Makes the transaction fail with {@code fee_too_high} if the fee for paying or holding
   * {@code amount} exceeds {@code maxFee}.
   */
  public TransactionBuilder capFee(Money amount, Money maxFee) {
    checkToken(amount.token().id(), maxFee);
    return require(new Condition.FeeAtMost(from, amount.token().id(), amount.units(), maxFee.units()));
  }

  /** Proposes payments that take place together once all {@code parties} have agreed. */
  public TransactionBuilder proposeBundle(Collection<UserId> parties, List<Leg> legs, List<Condition> conditions, Instant expiresAt) {
    return add(new Operation.ProposeBundle(List.copyOf(new TreeSet<>(parties)), conditions, legs, expiresAt.toEpochMilli()));
  }

  /**
   * Dates the payments, splits, issuances, redemptions and interest that follow. For a day before
   * today, the token's accountant must sign.
   */
  public TransactionBuilder valueDate(LocalDate date) {
    return add(new Operation.ValueDate(date));
  }

  /**
   * Books a wallet's entries from another ledger, as the token's issuer and accountant. Their
   * amounts are in smallest units.
   */
  public TransactionBuilder importEntries(Token token, WalletId wallet, List<ImportedEntry> entries) {
    return add(new Operation.ImportEntries(token.id(), wallet, entries, 0));
  }

  /**
   * Closes the books for good through the date of a trial balance, as an accountant. If the role
   * needs further approvals, this proposes the close for 7 days.
   */
  public TransactionBuilder closePeriod(TrialBalance trialBalance, String reference) {
    long expiresMs = Instant.now().plus(APPROVAL_TIME).toEpochMilli();
    var request = new ActionRequest(Books.closingAction(trialBalance), new Reason("PERIOD_END", reference), expiresMs);
    return add(new Operation.Action(request, List.of()));
  }

  /**
   * Pays the {@link Books#dueAccruals} of a page from the paying wallet, or on the debit side
   * charges them to its credit, as the token's issuer. The owners of the wallets that pay must sign
   * too. The amounts are the node's word.
   */
  public TransactionBuilder payInterest(AccrualPage page) {
    List<Accrual> due = Books.dueAccruals(page);
    InvalidArgumentException.check(!due.isEmpty(), "no interest is due");
    due.forEach(it -> add(new Operation.PayInterest(page.token(), it.wallet(), page.side(), from, page.terms(), it.amountMinor(), page.height())));
    return this;
  }

  /**
   * Sets the terms of the bank that issues the token of {@code limit}, which is the most that the
   * other bank may owe it. It settles from and to the paying wallet. Unless the terms are
   * {@code enabled}, no payment passes in either direction.
   */
  public TransactionBuilder setInterbankTerms(Token other, Money limit, Token settlementToken, SettlementMode mode, boolean enabled) {
    var terms = new InterbankTerms(enabled, limit.units(), settlementToken.id(), from, mode);
    return add(new Operation.SetInterbankTerms(limit.token().id(), other.id(), terms));
  }

  /**
   * Names the bank of the paying wallet by its token, or by one for each currency. What the wallet
   * is paid in another bank's token then arrives in that of its own.
   */
  public TransactionBuilder setBank(List<Token> tokens) {
    return add(new Operation.SetBank(from, tokens.stream().map(Token::id).toList()));
  }

  /**
   * Signs with a new salt and expiry. Store the result with {@link SignedTransaction#CODEC} to
   * submit it again after a crash.
   */
  public SignedTransaction sign() {
    TransactionBody body = body();
    Hash id = Ids.transaction(body);
    List<KeySignature> signatures = new ArrayList<>();
    int position = author.sign(id, 0, signatures);
    for (Account party : parties.values()) {
      position = party.sign(id, position, signatures);
    }
    return new SignedTransaction(body, signatures);
  }

  /** Signs the transaction and submits it like {@link Kanjo#submit}. */
  public TransactionReceipt submit() {
    return kanjo.submit(sign());
  }

  /** Signs the transaction on this thread, and submits it like {@link Kanjo#submitAsync}. */
  public CompletableFuture<TransactionReceipt> submitAsync() {
    return kanjo.submitAsync(sign());
  }

  /** Returns the body of a new transaction. */
  TransactionBody body() {
    InvalidArgumentException.check(!operations.isEmpty(), "a transaction needs an operation");
    List<Operation> all = parties.isEmpty()
        ? operations
        : Stream.concat(Stream.of(new Operation.Parties(List.copyOf(parties.keySet()))), operations.stream().map(this::shifted)).toList();
    boolean removesGuardians = all.stream().anyMatch(it -> it instanceof Operation.SetGuardians set && set.grant().holders().isEmpty());
    return new TransactionBody(removesGuardians ? 2 : 1, kanjo.chain(), author.user(), kanjo.validUntilMs(), RANDOM.nextLong(), all, idempotencyKey);
  }

  /** Adjusts a label to the list of parties, which moves every operation by one. */
  private Operation shifted(Operation operation) {
    return operation instanceof Operation.Label label && label.target() instanceof LabelTarget.Operation index
        ? new Operation.Label(new LabelTarget.Operation(index.value() + 1), label.externalId(), label.category(), label.metadata())
        : operation;
  }

  /** Returns the smallest units of an amount that must be in this token. */
  static BigInteger unitsIn(long token, Money amount) {
    checkToken(token, amount);
    return amount.units();
  }

  static void checkToken(long expected, Money amount) {
    InvalidArgumentException.check(amount.token().id() == expected,
        "the amount must be in token " + expected + ", not " + amount.token().symbol());
  }
}
