package org.kanjo;

import static org.kanjo.Transport.escape;
import static org.kanjo.Transport.query;

import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.time.LocalDate;
import java.time.ZoneId;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.kanjo.api.*;
import org.kanjo.codec.Codec;
import org.kanjo.proof.ProofException;
import org.kanjo.proof.RowId;
import org.kanjo.types.*;
import tools.jackson.databind.node.ObjectNode;

/**
 * The client of one ledger. It is thread-safe; share one, so that concurrent submissions share
 * requests.
 *
 * <pre>{@code
 * try (Kanjo kanjo = Kanjo.builder().nodes(url).genesis(genesisFile).connect()) {
 *   Account alice = kanjo.account(Key.fromFile(keyFile));
 *   alice.transaction("order-1").pay(shop, kanjo.token("JPY").amount("1200")).submit();
 * }
 * }</pre>
 *
 * <p>Reads see this client's own writes, and retry on other nodes. They throw {@link ApiException}
 * or {@link UnreachableException}. Their answers are the node's word, except those of
 * {@link #token(String)} and {@link #prove()}. A {@link Stream} fetches its pages as it is
 * consumed.
 */
public final class Kanjo implements AutoCloseable {
  /** The address of {@code kanjo dev}. */
  public static final String DEFAULT_NODE = "http://127.0.0.1:8480";

  private final Transport transport;
  private final Genesis genesis;
  private final Hash chain;
  private final long validForMs;
  private final Integer pageSize;
  private final Prover prover;
  private final Submitter submitter;
  /** Proven tokens, by number and by symbol. */
  private final Map<Object, Token> tokens = new ConcurrentHashMap<>();

  Kanjo(KanjoBuilder settings) {
    transport = new Transport(settings.nodes, settings.apiKey, settings.tls, settings.timeout);
    genesis = settings.genesis != null
        ? settings.genesis
        : Transport.decode(UnsupportedGenesisException.checked(transport.get("/v1/genesis")), Genesis.CODEC);
    chain = Ids.chain(genesis);
    validForMs = Math.min(settings.validFor.toMillis(), genesis.rules().replayWindowMs() / 2);
    pageSize = settings.pageSize;
    prover = new Prover(transport, genesis, settings.trust, settings.maxProofAge);
    for (int index = 0; index < genesis.tokens().size(); index++) {
      remember(new Token(index + 1, genesis.tokens().get(index).symbol(), genesis.tokens().get(index).decimals()));
    }
    submitter = new Submitter(transport, settings.submitTimeout, settings.maxBatch);
  }

  /** Returns the settings of a new client. */
  public static KanjoBuilder builder() {
    return new KanjoBuilder();
  }

  /** Returns the chain id: the hash of the genesis. */
  public Hash chain() {
    return chain;
  }

  /** Returns the account of the user who registered with this one key. */
  public Account account(Signer signer) {
    var access = new Access.Single(signer.publicKey());
    return account(Ids.user(chain, access, 0), access, List.of(signer));
  }

  /**
   * Returns the account of a user whose keys have changed or are shared. {@code access} is its
   * current keys.
   */
  public Account account(UserId user, Access access, List<? extends Signer> signers) {
    return new Account(this, user, access, signers);
  }

  /**
   * Submits a transaction and blocks until it is final. Retries resend the same bytes, which the
   * ledger records at most once.
   *
   * @throws FailedException if the ledger recorded it as failed
   * @throws RefusedException if the ledger recorded nothing
   * @throws UnreachableException if this call sent nothing
   * @throws OutcomeUnknownException if it may have been recorded. After an interrupt, the thread's
   *     interrupt status is set.
   */
  public TransactionReceipt submit(SignedTransaction transaction) {
    return submitter.submit(transaction);
  }

  /**
   * Submits like {@link #submit} without blocking. Concurrent submissions have no order.
   *
   * <p>Cancelling succeeds only while nothing has been sent; later, the future fails with {@link
   * OutcomeUnknownException}. A timeout of your own on the future does not stop the submission.
   */
  public CompletableFuture<TransactionReceipt> submitAsync(SignedTransaction transaction) {
    return submitter.submitAsync(transaction);
  }

  /**
   * Returns the receipt of a transaction; empty if it is not in a final block, which it can still
   * enter until it expires. Throws {@link FailedException} if it failed.
   */
  public Optional<TransactionReceipt> outcome(Hash transactionId) {
    return transport.get("/v1/transactions?ids=" + transactionId, BatchSubmitResponse.CODEC).outcomes().stream().findFirst()
        .map(this::receipt);
  }

  /** Like {@link #outcome}, for the first of an author's transactions with an idempotency key. */
  public Optional<TransactionReceipt> outcomeOfKey(UserId author, String idempotencyKey) {
    return transport.find("/v1/users/" + author + "/idempotency-keys/" + escape(idempotencyKey), SubmitOutcome.CODEC).map(this::receipt);
  }

  /** Returns the reads that are verified from the genesis. */
  public Prover prove() {
    return prover;
  }

  /**
   * Returns a token by its symbol. Its decimals decide what is signed, so they come from the
   * genesis or a proof.
   */
  public Token token(String symbol) {
    Token known = tokens.get(symbol);
    if (known != null) {
      return known;
    }
    InvalidArgumentException.check(symbol.matches("[A-Z][A-Z0-9]{0,11}"), "a symbol has 1 to 12 of A-Z and 0-9, starting with a letter");
    Token token = token(transport.get("/v1/tokens/" + symbol, TokenView.CODEC).id());
    if (!token.symbol().equals(symbol)) {
      throw new ProofException("wrong_subject", "token " + token.id() + " is " + token.symbol() + ", not " + symbol);
    }
    return token;
  }

  /** Returns a token by its number, from the genesis or a proof. */
  public Token token(long id) {
    Token known = tokens.get(id);
    if (known != null) {
      return known;
    }
    InvalidArgumentException.check(id == (id & 0xffff_ffffL), "a token's number has 32 bits");
    var record = (TokenRecord) prover.anyVersionOfToken(id)
        .orElseThrow(() -> new ApiException(404, "unknown_token", "there is no token " + id, ""));
    return remember(new Token(id, record.symbol(), record.decimals()));
  }

  /**
   * Returns an interval of days or months in the calendar of a time zone, for
   * {@link TransactionBuilder#schedule}.
   */
  public Recurrence every(int count, CalendarUnit unit, ZoneId zone) {
    return new Recurrence.Local(unit, count, timeZoneRule(zone));
  }

  /** Returns the POSIX TZ rule of a time zone, which is what the ledger stores. */
  String timeZoneRule(ZoneId zone) {
    return transport.get(query("/v1/time-zones", "name", DateRange.name(zone)), TimeZoneView.CODEC).rule();
  }

  /** Returns the height and readiness of the node in use. */
  public Status status() {
    return transport.get("/v1/status", Status.CODEC);
  }

  /** Returns a user. */
  public UserView user(UserId user) {
    return transport.get("/v1/users/" + user, UserView.CODEC);
  }

  /** Returns a wallet and its first 1,000 balances. */
  public WalletView wallet(WalletId wallet) {
    return transport.get("/v1/wallets/" + wallet, WalletView.CODEC);
  }

  /** Returns a wallet's funds in a token; zero if it has never held any. */
  public Balance balance(WalletId wallet, Token token) {
    Money zero = token.units(BigInteger.ZERO);
    return transport.get("/v1/wallets/" + wallet + "?from_token=" + token.id(), WalletView.CODEC).balances().stream()
        .filter(it -> it.token() == token.id())
        .map(it -> new Balance(token.units(it.balanceMinor()), token.units(it.reservedMinor()), token.units(it.availableMinor()),
            token.units(it.bookedMinor()), it.frozen(), it.freezes()))
        .findFirst().orElse(new Balance(zero, zero, zero, zero, null, List.of()));
  }

  /** Returns a transaction with its journal entries. */
  public TransactionView transaction(Hash id) {
    return transport.get("/v1/transactions/" + id, TransactionView.CODEC);
  }

  /**
   * Runs a call without recording it, and returns its output. {@code sender} may be null.
   *
   * @throws RevertedException if the contract reverts
   */
  public Bytes readContract(Address to, Bytes input, Address sender) {
    return new ContractReader(transport).call(to, input, sender);
  }

  /** Returns a payment. Check its status: it may have failed, or have been refunded or reversed. */
  public PaymentView payment(PaymentId id) {
    return payment(id.toString(), id::equals);
  }

  /** Returns the only payment of a transaction. */
  public PaymentView payment(Hash transactionId) {
    return payment(transactionId.toString(), id -> id.transaction().equals(transactionId));
  }

  /**
   * Finds the payment to which the user {@code namespace} gave an external id. Of a bundle, a split
   * or a hold with several captures, it returns one, and {@link #payments} lists all.
   */
  public Optional<PaymentView> findPayment(UserId namespace, String externalId) {
    return transport.get(search("/v1/payments", namespace, externalId), PaymentPage.CODEC).payments().stream().findFirst();
  }

  /** Lists payments, newest first. Those that failed are listed only with that status. */
  public Stream<PaymentView> payments(PaymentFilter filter) {
    return pages(filter.query("/v1/payments", pageSize), PaymentPage.CODEC, PaymentPage::nextCursor)
        .flatMap(page -> page.payments().stream());
  }

  /** Returns a hold with its status and timeline. */
  public HoldView hold(PendingId id) {
    return transport.get("/v1/holds/" + id, HoldView.CODEC);
  }

  /** Lists holds, newest first. */
  public Stream<HoldView> holds(PaymentFilter filter) {
    return pages(filter.query("/v1/holds", pageSize), HoldPage.CODEC, HoldPage::nextCursor).flatMap(page -> page.holds().stream());
  }

  /** Returns the terms and the status of a payment request. */
  public PaymentRequestView paymentRequest(PaymentRequestId id) {
    return transport.get("/v1/payment-requests/" + id, PaymentRequestView.CODEC);
  }

  /** Returns the name that the sponsor of a wallet's owner attests. Show it before a payment. */
  public PayeeName payeeName(WalletId wallet) {
    return transport.get("/v1/wallets/" + wallet + "/payee-name", PayeeName.CODEC);
  }

  /**
   * Returns the outcome and the fees that a transaction would have now. Nothing is signed or
   * recorded. That it would fail is not an error: check {@link DryRun#result()}.
   */
  public DryRun dryRun(TransactionBuilder transaction) {
    var body = (ObjectNode) TransactionBody.CODEC.toJson(transaction.body());
    return transport.ask("/v1/dry-runs", body.retain("author", "operations"), DryRun.CODEC);
  }

  /** Finds the user to which the user {@code namespace} gave an external id. */
  public Optional<UserSummary> findUser(UserId namespace, String externalId) {
    return users(search("/v1/users", namespace, externalId)).findFirst();
  }

  /** Finds the wallet to which the user {@code namespace} gave an external id. */
  public Optional<WalletSummary> findWallet(UserId namespace, String externalId) {
    return wallets(search("/v1/wallets", namespace, externalId)).findFirst();
  }

  /** Lists users. Either filter may be null. */
  public Stream<UserSummary> users(UserId sponsor, String category) {
    return users(query("/v1/users", "sponsor", sponsor, "category", category, "limit", pageSize));
  }

  /** Lists wallets. Either filter may be null. */
  public Stream<WalletSummary> wallets(UserId owner, String category) {
    return wallets(query("/v1/wallets", "owner", owner, "category", category, "limit", pageSize));
  }

  /** Returns a wallet's journal in a token, oldest first. */
  public Stream<JournalEntry> journal(WalletId wallet, Token token) {
    String path = query("/v1/wallets/" + wallet + "/journal", "token", token.id(), "limit", pageSize);
    return pages(path, JournalPage.CODEC, JournalPage::nextCursor).flatMap(page -> page.entries().stream());
  }

  /**
   * Returns the pages of a statement; most have one. Each opens with the balances with which the
   * one before it closed.
   */
  public Stream<Statement> statementPages(WalletId wallet, Token token, DateRange dates) {
    return pages(statementPath(wallet, token, dates), Statement.CODEC, Statement::nextCursor);
  }

  /** Returns the same pages by booking date or by value date, which is the default in a token's books. */
  public Stream<Statement> statementPages(WalletId wallet, Token token, DateRange dates, DateBasis by) {
    return pages(query(statementPath(wallet, token, dates), "by", by), Statement.CODEC, Statement::nextCursor);
  }

  /** Returns a whole statement as CSV. It starts with a byte order mark, for Excel. */
  public String statementCsv(WalletId wallet, Token token, DateRange dates) {
    var csv = new StringBuilder();
    for (String cursor = null; ; ) {
      byte[] page = transport.get(query(statementPath(wallet, token, dates), "format", "csv", "cursor", cursor));
      // No field contains a line break, and those of the header and the last row contain no comma.
      List<String> rows = List.of(new String(page, StandardCharsets.UTF_8).split("(?<=\n)"));
      List<String> names = List.of(rows.get(0).strip().split(",", -1));
      List<String> last = List.of(rows.get(rows.size() - 1).strip().split(",", -1));
      if (rows.size() < 3 || last.size() != names.size() || !names.containsAll(List.of("kind", "item"))) {
        throw ApiException.badResponse(200, "the CSV is not a statement");
      }
      boolean isClosed = last.get(names.indexOf("kind")).equals("closing");
      // Between pages, leave out the balance carried forward, the header and the opening balance.
      rows.subList(cursor == null ? 0 : 2, rows.size() - (isClosed ? 0 : 1)).forEach(csv::append);
      if (isClosed) {
        return csv.toString();
      }
      cursor = last.get(names.indexOf("item"));
    }
  }

  /** Returns the balances of all accounts in a token, summed by category. */
  public TrialBalance trialBalance(Token token) {
    return trialBalance(token, null, null, null);
  }

  /** Returns the trial balance as of a value date. */
  public TrialBalance trialBalance(Token token, LocalDate date) {
    return trialBalance(token, date, null, null);
  }

  /**
   * Returns the trial balance of the entries up to a value date and a block. Either may be null for
   * all. {@code zone} is that of the date for a token without books, and otherwise null.
   */
  public TrialBalance trialBalance(Token token, LocalDate date, Long height, ZoneId zone) {
    return transport.get(query("/v1/trial-balance", "token", token.id(), "date", date, "height", height,
        "time_zone", zone == null ? null : DateRange.name(zone)), TrialBalance.CODEC);
  }

  /** Returns the chart and the closed periods of a token. */
  public BooksView books(Token token) {
    return transport.get("/v1/books?token=" + token.id(), BooksView.CODEC);
  }

  /** Returns the interest on the end-of-day balances of up to 100 wallets, for a period that is over. */
  public AccrualPage accruals(Token token, Collection<WalletId> wallets, Side side, InterestTerms terms) {
    String named = wallets.stream().map(WalletId::toString).collect(Collectors.joining(","));
    return transport.get(query(accrualPath(token, side, terms), "wallets", named), AccrualPage.CODEC);
  }

  /**
   * Returns pages of the interest of all wallets that are now in a category or below it. Pay each
   * before you take the next, because back-dated interest makes earlier reads out of date.
   */
  public Stream<AccrualPage> accruals(Token token, String category, Side side, InterestTerms terms) {
    return pages(query(accrualPath(token, side, terms), "category", category), AccrualPage.CODEC, AccrualPage::nextCursor);
  }

  /** Returns the agreements of the bank that issues a token, and what is owed under them. */
  public InterbankPosition interbankPosition(Token token) {
    return transport.get("/v1/interbank?token=" + token.id(), InterbankPosition.CODEC);
  }

  /**
   * Subscribes to the ledger's events. Close the stream when done.
   *
   * @param after the id of the last event that was handled, {@code "0"} for all events, or null for
   *     those from now on
   * @param wallet the only wallet whose events are wanted, or null for all
   */
  public EventStream events(String after, WalletId wallet) {
    if (after != null) {
      return new EventStream(transport, after, wallet);
    }
    var now = status();
    return new EventStream(transport, now.height() + (now.timeline() == 0 ? "" : "@" + now.timeline()), wallet);
  }

  /**
   * Ends all subscriptions and submissions at once. A submission that was sent ends with
   * {@link OutcomeUnknownException}.
   */
  @Override
  public void close() {
    submitter.close();
    transport.close();
  }

  Transport transport() {
    return transport;
  }

  boolean isOperator(UserId user) {
    return genesis.users().stream()
        .anyMatch(it -> genesis.rules().operators().contains(it.name()) && Ids.user(chain, it.access(), 0).equals(user));
  }

  long validUntilMs() {
    return System.currentTimeMillis() + validForMs;
  }

  private Token remember(Token token) {
    tokens.put(token.id(), token);
    tokens.put(token.symbol(), token);
    return token;
  }

  private TransactionReceipt receipt(SubmitOutcome outcome) {
    if (!(outcome instanceof SubmitOutcome.Recorded recorded)) {
      throw ApiException.badResponse(200, "a look-up returned a refusal");
    }
    return TransactionReceipt.of(recorded, recorded.replayed(), null);
  }

  /** Checks the id, or a node could obtain a signed refund of another payment. */
  private PaymentView payment(String id, Predicate<PaymentId> isWanted) {
    PaymentView payment = transport.get("/v1/payments/" + id, PaymentView.CODEC);
    if (!isWanted.test(payment.id())) {
      throw ApiException.badResponse(200, "the answer is about another payment");
    }
    return payment;
  }

  private String statementPath(WalletId wallet, Token token, DateRange dates) {
    return query("/v1/wallets/" + wallet + "/statement",
        "token", token.id(), "from", dates.from(), "to", dates.to(), "time_zone", DateRange.name(dates.zone()), "limit", pageSize);
  }

  private static String accrualPath(Token token, Side side, InterestTerms terms) {
    return query("/v1/accruals", "token", token.id(), "side", side, "from", terms.period().first(), "to", terms.period().last(),
        "rate_ppm", terms.ratePpm(), "day_count", terms.dayCount(), "rounding", terms.rounding());
  }

  private static String search(String path, UserId namespace, String externalId) {
    return query(path, "namespace", Objects.requireNonNull(namespace), "external_id", Objects.requireNonNull(externalId));
  }

  private Stream<UserSummary> users(String path) {
    return pages(path, UserPage.CODEC, UserPage::nextCursor).flatMap(page -> page.users().stream());
  }

  private Stream<WalletSummary> wallets(String path) {
    return pages(path, WalletPage.CODEC, WalletPage::nextCursor).flatMap(page -> page.wallets().stream());
  }

  private <P> Stream<P> pages(String path, Codec<P> codec, Function<P, String> nextCursor) {
    return Stream.iterate(transport.get(path, codec), Objects::nonNull,
        page -> nextCursor.apply(page) == null ? null : transport.get(query(path, "cursor", nextCursor.apply(page)), codec));
  }
}
