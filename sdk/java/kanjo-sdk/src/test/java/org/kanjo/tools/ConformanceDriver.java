package org.kanjo.tools;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Instant;
import java.time.LocalDate;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.kanjo.Account;
import org.kanjo.Balance;
import org.kanjo.DateRange;
import org.kanjo.EventStream;
import org.kanjo.FailedException;
import org.kanjo.InvalidArgumentException;
import org.kanjo.Kanjo;
import org.kanjo.KanjoException;
import org.kanjo.Key;
import org.kanjo.Label;
import org.kanjo.LedgerRestoredException;
import org.kanjo.Money;
import org.kanjo.Part;
import org.kanjo.PaymentFilter;
import org.kanjo.Token;
import org.kanjo.TransactionBuilder;
import org.kanjo.TransactionReceipt;
import org.kanjo.api.Accrual;
import org.kanjo.api.AccrualPage;
import org.kanjo.api.BooksView;
import org.kanjo.api.DryRun;
import org.kanjo.api.Event;
import org.kanjo.api.FreezeView;
import org.kanjo.api.HoldView;
import org.kanjo.api.InterbankPosition;
import org.kanjo.api.JournalEntry;
import org.kanjo.api.PayeeName;
import org.kanjo.api.PaymentRequestView;
import org.kanjo.api.PaymentStatus;
import org.kanjo.api.PaymentView;
import org.kanjo.api.PublishedName;
import org.kanjo.api.Statement;
import org.kanjo.api.TrialBalance;
import org.kanjo.api.UserSummary;
import org.kanjo.api.WalletSummary;
import org.kanjo.codec.Codecs;
import org.kanjo.proof.ProvenStatement;
import org.kanjo.proof.RowId;
import org.kanjo.types.*;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/**
 * The driver of {@code spec/conformance.md}: turns JSON requests into calls of the SDK's public
 * API.
 */
final class ConformanceDriver {
  private static final JsonMapper JSON = new JsonMapper();

  private final Map<String, Account> accounts = new HashMap<>();
  private Kanjo kanjo;
  private EventStream subscription;
  private BlockingQueue<CompletableFuture<Event>> events;
  private List<CompletableFuture<List<Hash>>> payers;
  private volatile boolean isPaying;

  /** Does not close the client: the process must end nevertheless. */
  public static void main(String[] arguments) throws Exception {
    var driver = new ConformanceDriver();
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      System.out.writeBytes(JSON.writeValueAsBytes(driver.respond(JSON.readTree(line))));
      System.out.println();
    }
  }

  private Object respond(JsonNode request) throws Exception {
    try {
      return Collections.singletonMap("ok", call(request));
    } catch (KanjoException | CompletionException thrown) {
      var error = (KanjoException) (thrown instanceof CompletionException ? thrown.getCause() : thrown);
      if (error instanceof LedgerRestoredException it) {
        return Map.of("error",
            Map.of("kind", "ledger_restored", "code", it.code(), "common_height", it.commonHeight(), "resume_after", it.resumeAfter()));
      }
      if (error instanceof FailedException it && it.duplicateOf().isPresent()) {
        return Map.of("error", Map.of("kind", "failed", "code", it.code(), "duplicate_of", it.duplicateOf().get()));
      }
      String name = error instanceof InvalidArgumentException
          ? "InvalidArgument"
          : error.getClass().getSimpleName().replace("Exception", "");
      return Map.of("error", Map.of("kind", name.replaceAll("(?<=.)[A-Z]", "_$0").toLowerCase(Locale.ROOT), "code", error.code()));
    }
  }

  private Object call(JsonNode it) throws Exception {
    return switch (text(it, "call")) {
      case "connect" -> {
        List<String> nodes = Codecs.list(Codecs.STRING).fromJson(it.get("nodes"));
        // The page size is a setting of the client, so the smallest stands for every `limit`.
        kanjo = Kanjo.builder().nodes(nodes).genesis(Path.of(text(it, "genesis"))).pageSize(1).connect();
        yield remember("operator", kanjo.account(Key.fromFile(Path.of(text(it, "operator_key")))));
      }
      case "create_user" -> remember(text(it, "name"), author(it).createUser(text(it, "idempotency_key"), Key.generate(), label(it)));
      case "balance" -> {
        Balance funds = kanjo.balance(wallet(it, "wallet"), token(it));
        Map<String, Object> result = new HashMap<>(Map.of("balance", decimal(funds.balance()), "reserved", decimal(funds.reserved()),
            "available", decimal(funds.available()), "booked", decimal(funds.booked())));
        result.put("frozen", funds.frozen() == null ? null : Direction.CODEC.toJson(funds.frozen()));
        result.put("freezes", funds.freezes().stream().map(FreezeView.CODEC::toJson).toList());
        yield result;
      }
      case "books" -> BooksView.CODEC.toJson(kanjo.books(token(it)));
      case "trial_balance" ->
          TrialBalance.CODEC.toJson(kanjo.trialBalance(token(it), date(it, "date"), it.has("height") ? it.get("height").asLong() : null, null));
      case "accruals" -> accruals(it).flatMap(page -> page.accruals().stream()).map(Accrual.CODEC::toJson).toList();
      case "pay_interest" ->
          accruals(it).flatMap(page -> author(it).payInterest(page, wallet(it, "counterparty"), date(it, "value_date")).stream()).toList();
      case "interbank_position" -> InterbankPosition.CODEC.toJson(kanjo.interbankPosition(token(it)));
      case "journal" -> kanjo.journal(wallet(it, "wallet"), token(it)).map(JournalEntry.CODEC::toJson).toList();
      case "wallets" -> kanjo.wallets(user(it, "owner"), null).map(WalletSummary::id).toList();
      case "find_user" -> kanjo.findUser(user(it, "namespace"), text(it, "external_id")).map(UserSummary::id).orElse(null);
      case "find_payment" -> kanjo.findPayment(user(it, "namespace"), text(it, "external_id")).map(PaymentView::id).orElse(null);
      case "get_payment" -> PaymentView.CODEC.toJson(payment(text(it, "id")));
      case "get_hold" -> HoldView.CODEC.toJson(kanjo.hold(PendingId.parse(text(it, "id"))));
      case "get_request" -> PaymentRequestView.CODEC.toJson(kanjo.paymentRequest(PaymentRequestId.parse(text(it, "id"))));
      case "prove_request" -> kanjo.prove().record(RowId.of(Table.PAYMENT_REQUESTS, PaymentRequestId.parse(text(it, "id")))).value()
          .map(record -> ((PaymentRequestRecord) record).status()).orElseThrow();
      case "dry_run" -> DryRun.CODEC.toJson(kanjo.dryRun(build(it)));
      case "attest_payee_name" -> PublishedName.CODEC.toJson(author(it).attestPayeeName(user(it, "user"), text(it, "name")));
      case "payee_name" -> PayeeName.CODEC.toJson(kanjo.payeeName(wallet(it, "wallet")));
      case "payments" -> kanjo.payments(filter(it)).map(PaymentView.CODEC::toJson).toList();
      case "holds" -> kanjo.holds(filter(it)).map(HoldView.CODEC::toJson).toList();
      case "outcome_of_key" -> kanjo.outcomeOfKey(user(it, "user"), text(it, "key")).orElse(null);
      case "statement" -> {
        List<Statement> pages = kanjo.statementPages(wallet(it, "wallet"), token(it), dates(it)).toList();
        Statement last = pages.get(pages.size() - 1);
        yield summary(pages.get(0).openingBookedMinor(), last.closingBookedMinor(), last.closingAvailableMinor(),
            pages.stream().mapToInt(page -> page.entries().size()).sum());
      }
      case "prove_statement" -> {
        ProvenStatement proven = kanjo.prove().statement(wallet(it, "wallet"), token(it), dates(it)).value();
        yield summary(proven.opening().bookedMinor(), proven.closing().bookedMinor(), proven.closing().balanceMinor(),
            proven.entries().stream().filter(ProvenStatement.Entry::isBooked).count());
      }
      case "prove_wallet" -> kanjo.prove().wallet(wallet(it, "wallet")).value().orElse(Map.of()).values().stream()
          .collect(Collectors.toMap(WalletStateRecord::token, state -> state.balanceMinor().toString()));
      case "prove_transaction" -> kanjo.prove().transaction(Hash.parse(text(it, "id"))).value().result();
      case "subscribe" -> subscribe(it);
      case "events" -> takeEvents(it.get("count").asInt());
      case "start_payments" -> {
        isPaying = true;
        payers = IntStream.range(0, it.get("concurrency").asInt()).mapToObj(task -> inBackground(() -> pay(it, task % 2 == 1))).toList();
        yield null;
      }
      case "stop_payments" -> {
        isPaying = false;
        yield payers.stream().flatMap(payer -> payer.join().stream()).toList();
      }
      default -> submit(it);
    };
  }

  private TransactionBuilder build(JsonNode request) {
    TransactionBuilder transaction = author(request).transaction(text(request, "idempotency_key"));
    request.path("signed_by").forEach(party -> transaction.signedBy(accounts.get(party.asString())));
    for (JsonNode operation : request.has("operations") ? request.get("operations") : List.of(request)) {
      transaction.from(operation.has("from") ? wallet(operation, "from") : author(request).wallet());
      add(transaction, author(request), operation);
      // In these, `category` is one of the chart.
      if (!List.of("define_category", "classify").contains(text(operation, "call"))) {
        transaction.label(label(operation));
      }
    }
    return transaction;
  }

  private TransactionReceipt submit(JsonNode request) {
    SignedTransaction signed = build(request).sign();
    for (int repeat = 1; repeat < request.path("submissions").asInt(1); repeat++) {
      kanjo.submit(signed);
    }
    return kanjo.submit(signed);
  }

  private TransactionBuilder add(TransactionBuilder transaction, Account author, JsonNode it) {
    return switch (text(it, "call")) {
      case "create_wallet" -> transaction.createWallet(author.user(), it.get("number").asLong());
      case "create_token" -> transaction.createToken(text(it, "symbol"), text(it, "name"), it.get("decimals").asInt(), Policy.DEFAULT);
      case "issue" -> transaction.issue(wallet(it, "to"), money(it));
      case "redeem" -> transaction.redeem(money(it));
      case "pay" -> transaction.pay(wallet(it, "to"), money(it), reference(it));
      case "split" -> {
        List<Part> parts = it.get("parts").valueStream().map(part -> part(part, token(it))).toList();
        yield text(it, "amount").equals("all")
            ? transaction.splitAll(token(it), parts, reference(it))
            : transaction.split(money(it), parts, reference(it));
      }
      case "request_payment" -> transaction.requestPayment(author.wallet(), money(it), time(it, "expires_ms"), reference(it));
      case "pay_request" -> it.has("to")
          ? transaction.payRequest(request(it), wallet(it, "to"), money(it))
          : transaction.payRequest(request(it));
      case "cancel_request" -> transaction.cancelRequest(request(it));
      case "hold" -> it.has("tolerance")
          ? transaction.hold(wallet(it, "to"), money(it), time(it, "expires_ms"), "", token(it).amount(text(it, "tolerance")))
          : transaction.hold(wallet(it, "to"), money(it), time(it, "expires_ms"));
      case "increase_hold" -> transaction.increaseHold(hold(it), moneyOfHold(it));
      case "decrease_hold" -> transaction.decreaseHold(hold(it), moneyOfHold(it));
      case "extend_hold" -> transaction.extendHold(hold(it), time(it, "expires_ms"));
      case "capture" -> {
        if (it.has("keep_rest")) {
          yield transaction.captureKeepingRest(hold(it), moneyOfHold(it));
        }
        yield it.has("amount") ? transaction.capture(hold(it), moneyOfHold(it)) : transaction.capture(hold(it));
      }
      case "release" -> transaction.release(hold(it));
      case "refund" -> {
        PaymentView payment = payment(text(it, "payment"));
        yield it.has("amount") ? transaction.refund(payment, money(it, payment.token())) : transaction.refund(payment);
      }
      case "schedule" -> transaction.schedule(wallet(it, "to"), money(it), time(it, "first_ms"),
          it.has("months") ? kanjo.every(it.get("months").asInt(), CalendarUnit.MONTHS, ZoneId.of(text(it, "time_zone"))) : null);
      case "cancel_schedule" -> transaction.cancelSchedule(ScheduleId.parse(text(it, "schedule")));
      case "close_wallet" -> transaction.closeWallet(wallet(it, "wallet"));
      case "propose_bundle" -> transaction.proposeBundle(Codecs.list(UserId.CODEC).fromJson(it.get("parties")),
          it.get("legs").valueStream().map(leg -> new Leg(token(leg).id(), wallet(leg, "from"), wallet(leg, "to"), money(leg).units(), ""))
              .toList(),
          List.of(), time(it, "expires_ms"));
      case "agree_bundle" -> transaction.agreeBundle(BundleId.parse(text(it, "bundle")));
      case "decline_bundle" -> transaction.declineBundle(BundleId.parse(text(it, "bundle")));
      case "open_books" -> transaction.openBooks(token(it), ZoneId.of(text(it, "time_zone")), text(it, "default_category"));
      case "define_category" -> transaction.defineCategory(token(it), text(it, "category"), Side.CODEC.fromJson(it.get("normal_side")));
      case "classify" -> transaction.classify(token(it), wallet(it, "wallet"), text(it, "category"), date(it, "since"));
      case "value_date" -> transaction.valueDate(date(it, "date"));
      case "import_entries" -> transaction.importEntries(token(it), wallet(it, "wallet"), it.get("entries").valueStream()
          .map(entry -> new ImportedEntry(date(entry, "date"), Side.CODEC.fromJson(entry.get("side")), money(entry, token(it).id()).units(),
              reference(entry)))
          .toList());
      case "close_period" -> transaction.closePeriod(kanjo.trialBalance(token(it), date(it, "date")), "");
      case "set_interbank_terms" -> transaction.setInterbankTerms(token(it, "other"), token(it).amount(text(it, "limit")),
          token(it, "settlement_token"), SettlementMode.CODEC.fromJson(it.get("mode")), it.path("enabled").asBoolean(true));
      case "set_bank" -> transaction.setBank(it.get("tokens").valueStream().map(token -> kanjo.token(token.asText())).toList());
      case "net_interbank" -> transaction.netInterbank(token(it), token(it, "settlement_token"));
      case "confirm_settlement" -> transaction.confirmSettlement(token(it, "other"), token(it).amount(text(it, "settled")));
      case "require" -> transaction.require(Condition.CODEC.fromJson(it.get("condition")));
      case "add" -> transaction.add(Operation.CODEC.fromJson(it.get("operation")));
      default -> throw new IllegalArgumentException("unknown call: " + it);
    };
  }

  private List<Hash> pay(JsonNode it, boolean hasKeys) {
    List<Hash> ids = new ArrayList<>();
    while (isPaying) {
      ids.add(author(it).transaction(hasKeys ? UUID.randomUUID().toString() : null).pay(wallet(it, "to"), money(it)).submit().id());
    }
    return ids;
  }

  private Object subscribe(JsonNode it) {
    // The thread of the previous subscription may still add an event to its own queue.
    var queue = new LinkedBlockingQueue<CompletableFuture<Event>>();
    events = queue;
    EventStream stream = kanjo.events(text(it, "after"), wallet(it, "wallet"));
    subscription = stream;
    inBackground(() -> {
      stream.forEach(event -> queue.add(CompletableFuture.completedFuture(event)));
      return true;
    }).exceptionally(error -> queue.add(CompletableFuture.failedFuture(error)));
    return null;
  }

  private List<JsonNode> takeEvents(int count) throws InterruptedException {
    List<JsonNode> taken = new ArrayList<>();
    while (taken.size() < count) {
      taken.add(Event.CODEC.toJson(events.take().join()));
    }
    subscription.close();
    return taken;
  }

  private static <T> CompletableFuture<T> inBackground(Supplier<T> task) {
    return CompletableFuture.supplyAsync(task, runnable -> new Thread(runnable).start());
  }

  private Object remember(String name, Account account) {
    accounts.put(name, account);
    return Map.of("user", account.user(), "wallet", account.wallet());
  }

  private static Object summary(BigInteger opening, BigInteger closing, BigInteger available, long entries) {
    return Map.of("opening", opening.toString(), "closing", closing.toString(), "available", available.toString(), "entries", entries);
  }

  private static String decimal(Money money) {
    return money.toDecimal().toPlainString();
  }

  private static String text(JsonNode request, String name) {
    return request.hasNonNull(name) ? request.get(name).asString() : null;
  }

  private Account author(JsonNode request) {
    return accounts.get(text(request, "by"));
  }

  private Token token(JsonNode request) {
    return token(request, "token");
  }

  private Token token(JsonNode request, String name) {
    return kanjo.token(text(request, name));
  }

  private Stream<AccrualPage> accruals(JsonNode it) {
    var terms = new InterestTerms(new InterestPeriod(date(it, "from"), date(it, "to")), it.get("rate_ppm").asLong(),
        DayCount.CODEC.fromJson(it.get("day_count")), Rounding.CODEC.fromJson(it.get("rounding")));
    Side side = it.has("side") ? Side.CODEC.fromJson(it.get("side")) : Side.CREDIT;
    return it.has("category")
        ? kanjo.accruals(token(it), text(it, "category"), side, terms)
        : Stream.of(kanjo.accruals(token(it), Codecs.list(WalletId.CODEC).fromJson(it.get("wallets")), side, terms));
  }

  private static LocalDate date(JsonNode request, String name) {
    return Codecs.option(Codecs.DATE).fromJson(request.has(name) ? request.get(name) : JSON.nullNode());
  }

  private Money money(JsonNode request) {
    return money(request, token(request).id());
  }

  private Money money(JsonNode request, long token) {
    return kanjo.token(token).amount(text(request, "amount"));
  }

  private Money moneyOfHold(JsonNode request) {
    return money(request, kanjo.prove().hold(hold(request)).value().token());
  }

  private Part part(JsonNode it, Token token) {
    if (it.has("share")) {
      return Part.share(wallet(it, "to"), it.at("/share/0").asLong(), it.at("/share/1").asLong());
    }
    return it.has("amount") ? Part.amount(wallet(it, "to"), money(it, token.id())) : Part.remainder(wallet(it, "to"));
  }

  private static PendingId hold(JsonNode request) {
    return PendingId.parse(text(request, "hold"));
  }

  private static PaymentRequestId request(JsonNode it) {
    return PaymentRequestId.parse(text(it, "request"));
  }

  private static String reference(JsonNode request) {
    return request.path("reference").asString("");
  }

  private PaymentView payment(String id) {
    return id.contains("-") ? kanjo.payment(PaymentId.parse(id)) : kanjo.payment(Hash.parse(id));
  }

  private PaymentFilter filter(JsonNode it) {
    return PaymentFilter.ALL.withWallet(it.has("wallet") ? wallet(it, "wallet") : null)
        .withToken(it.has("token") ? token(it) : null)
        .withStatus(it.has("status") ? PaymentStatus.CODEC.fromJson(it.get("status")) : null)
        .withPeriod(it.has("since_ms") ? time(it, "since_ms") : null, it.has("until_ms") ? time(it, "until_ms") : null)
        .withAmount(it.has("min_amount") ? token(it).amount(text(it, "min_amount")) : null,
            it.has("max_amount") ? token(it).amount(text(it, "max_amount")) : null)
        .withExternalId(it.has("namespace") ? user(it, "namespace") : null, text(it, "external_id"));
  }

  private static WalletId wallet(JsonNode request, String name) {
    return WalletId.parse(text(request, name));
  }

  private static UserId user(JsonNode request, String name) {
    return UserId.parse(text(request, name));
  }

  private static Instant time(JsonNode request, String name) {
    return Instant.ofEpochMilli(request.get(name).asLong());
  }

  private static DateRange dates(JsonNode request) {
    return new DateRange(date(request, "from"), date(request, "to"), ZoneId.of(text(request, "time_zone")));
  }

  private static Label label(JsonNode request) {
    Map<String, String> metadata = request.has("metadata") ? Codecs.map(Codecs.STRING).fromJson(request.get("metadata")) : Map.of();
    return new Label(text(request, "external_id"), text(request, "category"), metadata);
  }
}
