package org.kanjo;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.sun.net.httpserver.HttpExchange;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.kanjo.api.Event;
import org.kanjo.api.SubmitOutcome;
import org.kanjo.types.Address;
import org.kanjo.types.Bytes;
import org.kanjo.types.Hash;
import org.kanjo.types.Ids;
import org.kanjo.types.Refusal;
import org.kanjo.types.ResultCode;
import org.kanjo.types.SignedTransaction;
import org.kanjo.types.WalletId;

/**
 * The client's behaviour when nodes fail or lie. The conformance scenario covers a real cluster.
 */
@Timeout(120)
class FaultsTest {
  @Test
  void anotherGenesisVersionIsRefusedWithoutAFurtherRequest(@TempDir Path directory) throws Exception {
    String genesis = "{\"version\": 200, \"unknown_to_this_build\": true}";
    try (var node = new FaultyNode((exchange, ids) -> FaultyNode.respond(exchange, 200, genesis))) {
      var refusal = assertThrows(UnsupportedGenesisException.class, Kanjo.builder().nodes(node.url())::connect);
      assertEquals("unsupported_format", refusal.code());
      assertEquals(200, refusal.version());
      assertEquals(1, node.requests.size());
    }
    Path file = Files.writeString(directory.resolve("genesis.json"), genesis);
    assertThrows(UnsupportedGenesisException.class, () -> Kanjo.builder().genesis(file));
  }

  @Test
  void aDeploymentSucceedsThoughItsResultsCannotBeRead() throws Exception {
    try (var node = new FaultyNode((exchange, ids) ->
        FaultyNode.outcomes(exchange, ids.stream().map(id -> new SubmitOutcome.Recorded(id, 1, 0, ResultCode.OK, null, false))));
        Kanjo kanjo = node.client().connect()) {
      assertEquals(List.of(), kanjo.account(Key.generate()).transaction().deployContract(Bytes.parse("00")).submit().calls());
      assertEquals(2, node.requests.size());
    }
  }

  @ParameterizedTest
  @CsvSource({
    "-32002, block_unavailable: Retry., true",
    "-32005, rate_limited: Wait., true",
    "-32002, dropped: Gone., false",
    "-32005, too large, false",
    "-32000, forbidden: No., false",
  })
  void onlyTemporaryJsonRpcErrorsAreRetried(String code, String message, boolean isRetried) throws Exception {
    String error = "{\"error\":{\"code\":%s,\"message\":\"%s\"}}".formatted(code, message);
    var answers = new ConcurrentLinkedQueue<>(List.of(error, "{\"result\":\"0x2a\"}"));
    try (var node = new FaultyNode((exchange, ids) -> FaultyNode.respond(exchange, 200, answers.remove()));
        Kanjo kanjo = node.client().connect()) {
      Supplier<Bytes> read = () -> kanjo.readContract(Address.ofToken(1), Bytes.parse("00"), null);
      if (isRetried) {
        assertEquals(Bytes.parse("2a"), read.get());
      } else {
        assertEquals("call_failed", assertThrows(ApiException.class, read::get).code());
      }
    }
  }

  /** Each row is the answers to successive attempts, the last of which repeats, and the result. */
  @ParameterizedTest
  @CsvSource({
    "ok, paid",
    "replayed, replayed",
    "lost replayed, paid",
    "already_used replayed, paid",
    "no_leader overloaded 429:rate_limited 421:witness ok, paid",
    "504:outcome_unknown expired ok, paid",
    "503:block_unavailable ok, paid",
    "failed, FailedException insufficient_funds",
    "expired, RefusedException expired",
    "no_leader expired, RefusedException expired",
    "401:unauthenticated, RefusedException unauthenticated",
    "lost zero_amount, RefusedException zero_amount",
    "lost expired, OutcomeUnknownException outcome_unknown",
    "lost growth_budget_exceeded ok, paid",
    "lost nonce_too_high nonce_too_low ok, paid",
    "lost 401:unauthenticated, OutcomeUnknownException outcome_unknown",
    "html no_leader, OutcomeUnknownException outcome_unknown",
    "429:overloaded ok, paid",
    "index expired, OutcomeUnknownException outcome_unknown",
    "stranger, OutcomeUnknownException outcome_unknown",
    "stalled, OutcomeUnknownException outcome_unknown",
  })
  void aTransactionInDoubtIsNeverReportedAsRefused(String answers, String expected) throws IOException {
    Queue<String> script = new ConcurrentLinkedQueue<>(List.of(answers.split(" ")));
    Duration timeout = Duration.ofSeconds(expected.startsWith("OutcomeUnknown") ? 1 : 60);
    try (var node = new FaultyNode((exchange, ids) -> answer(script.size() > 1 ? script.remove() : script.element(), exchange, ids));
        Kanjo kanjo = node.client().submitTimeout(timeout).connect()) {
      SignedTransaction payment = payment(kanjo);
      String result;
      try {
        result = kanjo.submit(payment).replayed() ? "replayed" : "paid";
      } catch (KanjoException error) {
        result = error.getClass().getSimpleName() + " " + error.code();
      }
      assertEquals(expected, result);
      node.requests.forEach(ids -> assertEquals(List.of(Ids.transaction(payment.body())), ids));
    }
  }

  @ParameterizedTest
  @ValueSource(strings = {"interrupt", "cancel", "close"})
  void givingUpOnASentTransactionReportsItsId(String how) throws Exception {
    var action = new CompletableFuture<Runnable>();
    try (var node = new FaultyNode((exchange, ids) -> {
          action.join().run();
          answer("stalled", exchange, ids);
        });
        Kanjo kanjo = node.client().connect()) {
      SignedTransaction payment = payment(kanjo);
      Throwable error;
      if (how.equals("cancel")) {
        var future = kanjo.submitAsync(payment);
        action.complete(() -> future.cancel(true));
        error = assertThrows(ExecutionException.class, future::get).getCause();
      } else {
        action.complete(how.equals("close") ? kanjo::close : Thread.currentThread()::interrupt);
        error = assertThrows(KanjoException.class, () -> kanjo.submit(payment));
      }
      assertEquals(how.equals("interrupt"), Thread.interrupted());
      assertEquals(Ids.transaction(payment.body()), assertInstanceOf(OutcomeUnknownException.class, error).transactionId());
    }
  }

  @Test
  void aTransactionThatNoNodeAcceptedAConnectionForIsNotInDoubt() throws IOException {
    try (var node = new FaultyNode(null); Kanjo kanjo = node.client().nodes("http://127.0.0.1:1").connect()) {
      assertThrows(UnreachableException.class, () -> kanjo.submit(payment(kanjo)));
      assertThrows(UnreachableException.class, kanjo::status);
    }
  }

  @Test
  void concurrentTransactionsShareRequestsAndAForbiddenOneFailsAlone() throws Exception {
    var allSubmitted = new CountDownLatch(1);
    var forbidden = new AtomicReference<Hash>();
    try (var node = new FaultyNode((exchange, ids) -> {
          allSubmitted.await();
          answer(ids.contains(forbidden.get()) ? "403:forbidden" : "ok", exchange, ids);
        });
        Kanjo kanjo = node.client().maxBatch(5).connect()) {
      List<SignedTransaction> payments = Stream.generate(() -> payment(kanjo)).limit(40).toList();
      forbidden.set(Ids.transaction(payments.get(30).body()));
      var futures = payments.stream().map(kanjo::submitAsync).toList();
      allSubmitted.countDown();
      for (int index = 0; index < payments.size(); index++) {
        String result = futures.get(index)
            .handle((receipt, error) -> error == null ? receipt.id().toString() : ((KanjoException) error).code()).get();
        assertEquals(index == 30 ? "forbidden" : Ids.transaction(payments.get(index).body()).toString(), result);
      }
      assertEquals(5, node.requests.stream().mapToInt(List::size).max().orElseThrow());
    }
  }

  @Test
  void aStreamThatBreaksInsideAnEventResumesAfterTheLastCompleteOne() throws IOException {
    UnaryOperator<String> event = id -> "event: transaction\nid: " + id + "\ndata: " + FaultyNode.event(id) + "\n";
    Map<String, String> streams = Map.of(
        "after=0", ": keep-alive\n\n" + event.apply("1-0-0") + "\n" + event.apply("1-1-0"),
        "after=1-0-0", event.apply("1-1-0") + "\r\nevent: progress\nid: 7\ndata: {}\n\n",
        "after=7", event.apply("8-0-0") + "\n");
    try (var node = new FaultyNode((exchange, ids) -> FaultyNode.respond(exchange, 200, streams.get(exchange.getRequestURI().getQuery())));
        Kanjo kanjo = node.client().connect();
        EventStream events = kanjo.events("0", null)) {
      Iterator<Event> iterator = events.iterator();
      assertEquals(List.of("1-0-0", "1-1-0", "8-0-0"), Stream.generate(iterator::next).limit(3).map(Event::id).toList());
      CompletableFuture.runAsync(kanjo::close).join();
      assertEquals("closed", assertThrows(UnreachableException.class, iterator::hasNext).code());
    }
  }

  private static SignedTransaction payment(Kanjo kanjo) {
    return kanjo.account(Key.generate()).transaction().pay(new WalletId(new byte[16]), kanjo.token(1).units(BigInteger.TEN)).sign();
  }

  private static void answer(String answer, HttpExchange exchange, List<Hash> ids) throws IOException, InterruptedException {
    if (answer.contains(":")) {
      FaultyNode.respond(exchange, Integer.parseInt(answer.split(":")[0]), "{\"code\": \"" + answer.split(":")[1] + "\"}");
    } else if (answer.equals("html")) {
      FaultyNode.respond(exchange, 502, "<html>Bad Gateway</html>");
    } else if (answer.equals("stalled")) {
      FaultyNode.respond(exchange, 200, "{");
      Thread.sleep(Long.MAX_VALUE);
    } else if (!answer.equals("lost")) {
      FaultyNode.outcomes(exchange, ids.stream().map(id -> switch (answer) {
        case "ok", "replayed" -> new SubmitOutcome.Recorded(id, 1, 0, ResultCode.OK, null, answer.equals("replayed"));
        case "failed" -> new SubmitOutcome.Recorded(id, 1, 0, ResultCode.INSUFFICIENT_FUNDS, 0L, false);
        case "stranger" -> new SubmitOutcome.Recorded(Hash.ZERO, 1, 0, ResultCode.OK, null, true);
        case "index" -> new SubmitOutcome.Refused(Refusal.OVERLOADED, "index");
        default -> new SubmitOutcome.Refused(Refusal.valueOf(answer.toUpperCase(Locale.ROOT)), "");
      }));
    }
  }
}
