package org.kanjo;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.Stream;
import org.kanjo.api.BatchSubmitResponse;
import org.kanjo.api.SubmitOutcome;
import org.kanjo.codec.Codecs;
import org.kanjo.types.Genesis;
import org.kanjo.types.Hash;
import org.kanjo.types.Ids;
import org.kanjo.types.SignedTransaction;
import org.kanjo.types.UserId;
import tools.jackson.databind.JsonNode;

/**
 * A server that misbehaves as a test scripts it, in ways that a real node cannot be made to on
 * demand.
 */
final class FaultyNode implements AutoCloseable {
  /** Answers one request. Returning without a response breaks the connection. */
  interface Script {
    void answer(HttpExchange exchange, List<Hash> transactions) throws IOException, InterruptedException;
  }

  final List<List<Hash>> requests = new CopyOnWriteArrayList<>();
  private final HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
  private final ExecutorService threads = Executors.newCachedThreadPool();

  FaultyNode(Script script) throws IOException {
    server.setExecutor(threads);
    server.createContext("/", exchange -> {
      try (exchange) {
        var frames = ByteBuffer.wrap(exchange.getRequestBody().readAllBytes()).order(ByteOrder.LITTLE_ENDIAN);
        List<Hash> ids = new ArrayList<>();
        boolean isSubmission = exchange.getRequestURI().getPath().equals("/v1/transactions");
        while (isSubmission && frames.hasRemaining()) {
          byte[] frame = new byte[frames.getInt()];
          frames.get(frame);
          ids.add(Ids.transaction(SignedTransaction.CODEC.decode(frame).body()));
        }
        requests.add(ids);
        script.answer(exchange, ids);
      } catch (InterruptedException closed) {
        Thread.currentThread().interrupt();
      }
    });
    server.start();
  }

  /** Returns the settings of a client of this server. */
  KanjoBuilder client() throws IOException {
    JsonNode vectors = Codecs.JSON.parse(Files.readAllBytes(Path.of("../../../spec/vectors/encoding.json")));
    JsonNode genesis = vectors.valueStream().filter(it -> it.get("type").asString().equals("Genesis")).findFirst().orElseThrow()
        .get("json");
    return Kanjo.builder().nodes(url()).genesis(Genesis.CODEC.fromJson(genesis));
  }

  String url() {
    return "http://127.0.0.1:" + server.getAddress().getPort();
  }

  static void respond(HttpExchange exchange, int status, String body) throws IOException {
    exchange.sendResponseHeaders(status, 0);
    exchange.getResponseBody().write(body.getBytes(StandardCharsets.UTF_8));
    exchange.getResponseBody().flush();
  }

  static void outcomes(HttpExchange exchange, Stream<SubmitOutcome> outcomes) throws IOException {
    respond(exchange, 200, BatchSubmitResponse.CODEC.toJson(new BatchSubmitResponse(outcomes.toList())).toString());
  }

  static String event(String id) {
    return """
        {"id": "%s", "type": "transaction.succeeded", "transaction_id": "%s", "height": 1, "time_ms": 0, "author": "%s", \
        "result": "ok", "entries": [], "continued": false}""".formatted(id, Hash.ZERO, new UserId(new byte[16]));
  }

  @Override
  public void close() {
    threads.shutdownNow();
    server.stop(0);
  }
}
