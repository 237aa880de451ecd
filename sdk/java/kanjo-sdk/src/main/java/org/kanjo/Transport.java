package org.kanjo;

import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.URISyntaxException;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.StringJoiner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.UnaryOperator;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import org.kanjo.codec.Codec;
import org.kanjo.codec.CodecException;
import org.kanjo.codec.Codecs;
import tools.jackson.databind.JsonNode;

/**
 * HTTP to the nodes or gateways of one ledger. Uses one address at a time and fails over to the
 * next. Follows no redirects and uses no proxy, so the API key goes only to these addresses.
 */
final class Transport implements AutoCloseable {
  private static final int RESPONSE_BYTES_MAX = 64 << 20;
  private static final String TIMELINE_HEADER = "kanjo-timeline";
  private static final int NODES_MAX = 64;
  private static final Duration CONNECT_TIMEOUT = Duration.ofSeconds(5);
  private static final long BACKOFF_FIRST_MS = 50;
  private static final long BACKOFF_MAX_MS = 2_000;
  private static final long RETRY_AFTER_MAX_S = 60;
  private static final long UPLOAD_BYTES_PER_S = 32 << 10;
  private static final Pattern LOOPBACK = Pattern.compile("localhost|127(\\.(25[0-5]|2[0-4]\\d|1?\\d?\\d)){3}|\\[::1]");

  /** A complete response. */
  record Response(int status, byte[] body, long retryAfterMs) {
    /** Returns the error that a response other than 200 describes. */
    ApiException problem() {
      try {
        JsonNode json = Codecs.JSON.parse(body);
        String code = Codecs.STRING.fromJson(json.path("code"));
        String detail = json.path("detail").asString("");
        String field = json.path("field").asString("");
        return code.equals(LedgerRestoredException.CODE)
            ? new LedgerRestoredException(detail, field, json.path("common_height").asLong(0), Codecs.STRING.fromJson(json.path("resume_after")))
            : new ApiException(status, code, detail, field);
      } catch (CodecException error) {
        return ApiException.badResponse(status, "HTTP " + status + " without a Kanjo error; is this the address of a Kanjo node?");
      }
    }
  }

  /**
   * What reads require of a node: the highest block seen in an outcome or event, and the timeline
   * of the first response or of the last restore that the caller was told of.
   */
  private record Seen(long height, String timeline) {}

  private final List<URI> nodes;
  private final String apiKey;
  private final Duration timeout;
  private final HttpClient http;
  private final AtomicInteger current = new AtomicInteger();
  private final AtomicReference<Seen> seen = new AtomicReference<>(new Seen(0, ""));
  private final Set<ResponseBody> openBodies = ConcurrentHashMap.newKeySet();
  private volatile boolean isClosed;

  Transport(List<String> urls, String apiKey, SSLContext tls, Duration timeout) {
    InvalidArgumentException.check(!urls.isEmpty() && urls.size() <= NODES_MAX, "give 1 to 64 node addresses");
    InvalidArgumentException.check(apiKey == null || apiKey.matches("\\p{Graph}+"), "an API key has only visible ASCII characters");
    nodes = urls.stream().map(url -> address(url, apiKey != null)).toList();
    this.apiKey = apiKey;
    this.timeout = timeout;
    var builder = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY);
    http = (tls == null ? builder : builder.sslContext(tls)).connectTimeout(CONNECT_TIMEOUT).build();
  }

  /** Returns the index of the node in use. */
  int node() {
    return current.get();
  }

  int nodeCount() {
    return nodes.size();
  }

  /** Switches to the next node, unless another thread has already moved on from {@code failed}. */
  void failOver(int failed) {
    current.compareAndSet(failed, (failed + 1) % nodes.size());
  }

  void noteHeight(long height) {
    seen.updateAndGet(it -> new Seen(Math.max(it.height, height), it.timeline));
  }

  /**
   * Returns the wait after {@code failures} failed attempts, which grows once every node was tried.
   * Jitter is added to {@code minimumMs}, so that clients that were refused together return apart.
   */
  long backoffMs(int failures, long minimumMs) {
    return backoffMs(Math.max(0, failures - nodes.size()), minimumMs, ThreadLocalRandom.current().nextDouble());
  }

  /** Computes that wait for a {@code random} number from 0 to 1. */
  static long backoffMs(int doublings, long minimumMs, double random) {
    long ms = minimumMs + Math.min(BACKOFF_MAX_MS, BACKOFF_FIRST_MS << Math.min(doublings, 16)) / 2;
    return ms + (long) (random * Math.min(ms, BACKOFF_MAX_MS));
  }

  /** Returns whether so many refused connections in a row show that waiting is pointless. */
  boolean isDown(int refusedConnections) {
    return refusedConnections >= 2 * nodes.size();
  }

  /**
   * Returns the time limit of one attempt, so that a node that hangs leaves time for another. It
   * includes the time to upload {@code bytes} over a slow link.
   */
  long attemptNanos(Duration total, int bytes) {
    long share = total.toNanos() / (nodes.size() > 1 ? 3 : 1);
    return share + Math.min(total.toNanos() - share, TimeUnit.SECONDS.toNanos(bytes) / UPLOAD_BYTES_PER_S);
  }

  UnreachableException unreachable(int node, Exception cause) {
    return new UnreachableException("unreachable", "no response from " + nodes.get(node) + ": " + cause, cause);
  }

  /** Reads and decodes a resource, with retries. */
  <T> T get(String path, Codec<T> codec) {
    return decode(get(path), codec);
  }

  /** Posts a request that is safe to repeat, with the retries of a read. */
  <T> T ask(String path, JsonNode request, Codec<T> codec) {
    return decode(read(path, request.toString(), UnaryOperator.identity()), codec);
  }

  /** Like {@link #get(String, Codec)}, but returns nothing if the ledger has no such item. */
  <T> Optional<T> find(String path, Codec<T> codec) {
    try {
      return Optional.of(get(path, codec));
    } catch (ApiException error) {
      if (error.status() == 404 && error.code().startsWith("unknown_") && !error.code().equals("unknown_path")) {
        return Optional.empty();
      }
      throw error;
    }
  }

  byte[] get(String path) {
    return read(path, null, UnaryOperator.identity());
  }

  /**
   * Reads with retries: a POST of {@code json}, or a GET if that is null. {@code unwrap} can turn a
   * response into the error that its body reports.
   */
  byte[] read(String path, String json, UnaryOperator<Response> unwrap) {
    return retry((node, deadline) -> {
      var request = readRequest(node, path, deadline);
      if (json != null) {
        request.header("Content-Type", "application/json").POST(HttpRequest.BodyPublishers.ofString(json));
      }
      Response response = unwrap.apply(finish(send(request), deadline));
      return response.status == 200 ? new Attempt<>(response.body, null) : new Attempt<>(null, response);
    });
  }

  /** Opens a stream of server-sent events, with retries. Pass it to {@link #release} when done. */
  ResponseBody stream(String path) {
    return retry((node, deadline) -> {
      var response = send(readRequest(node, path, deadline).header("Accept", "text/event-stream"));
      return response.statusCode() == 200 ? new Attempt<>(response.body(), null) : new Attempt<>(null, finish(response, deadline));
    });
  }

  /** Posts transaction frames once. */
  Response post(int node, RequestBody frames, long deadline) throws IOException, InterruptedException {
    var request = request(node, "/v1/transactions", deadline).POST(frames);
    return finish(send(request.header("Content-Type", "application/octet-stream").header("Accept", "application/json")), deadline);
  }

  void release(ResponseBody body) {
    openBodies.remove(body);
    body.close();
  }

  static <T> T decode(byte[] json, Codec<T> codec) {
    try {
      return codec.parse(json);
    } catch (CodecException error) {
      throw ApiException.badResponse(200, error.getMessage());
    }
  }

  /** Appends the pairs of names and values whose value is not null, as a query. */
  static String query(String path, Object... pairs) {
    var query = new StringJoiner("&", path.contains("?") ? "&" : "?", "").setEmptyValue("");
    for (int index = 0; index < pairs.length; index += 2) {
      if (pairs[index + 1] != null) {
        query.add(pairs[index] + "=" + escape(pairs[index + 1].toString()));
      }
    }
    return path + query;
  }

  static String escape(String text) {
    return URLEncoder.encode(text, StandardCharsets.UTF_8).replace("+", "%20").replace(".", "%2E");
  }

  @Override
  public void close() {
    isClosed = true;
    openBodies.forEach(this::release);
  }

  /** The result of one attempt to read: a value, or the node's error response. */
  private record Attempt<T>(T value, Response error) {}

  private interface Read<T> {
    Attempt<T> attempt(int node, long deadline) throws IOException, InterruptedException;
  }

  private <T> T retry(Read<T> read) {
    long deadline = System.nanoTime() + timeout.toNanos();
    // One node's reason for refusing says more than that another one is down.
    KanjoException error = null;
    try {
      for (int failures = 1, refusedConnections = 0; !isClosed; failures++) {
        int node = node();
        long waitMs = backoffMs(failures, 0);
        try {
          Attempt<T> attempt = read.attempt(node, System.nanoTime() + Math.min(attemptNanos(timeout, 0), deadline - System.nanoTime()));
          if (attempt.error == null) {
            return attempt.value;
          }
          refusedConnections = 0;
          error = attempt.error.problem();
          waitMs = backoffMs(failures, attempt.error.retryAfterMs);
          if (attempt.error.status == 421 || attempt.error.status >= 500) {
            failOver(node);
          } else if (attempt.error.status != 429) {
            throw error;
          }
        } catch (IOException lost) {
          refusedConnections = lost instanceof ConnectException || lost instanceof SSLException ? refusedConnections + 1 : 0;
          error = error instanceof ApiException ? error : unreachable(node, lost);
          failOver(node);
        }
        if (isDown(refusedConnections) || deadline - System.nanoTime() <= TimeUnit.MILLISECONDS.toNanos(waitMs)) {
          throw error;
        }
        Thread.sleep(waitMs);
      }
    } catch (InterruptedException interrupt) {
      throw UnreachableException.interrupted(interrupt);
    }
    throw UnreachableException.closed();
  }

  private HttpRequest.Builder request(int node, String path, long deadline) {
    var request = HttpRequest.newBuilder(URI.create(nodes.get(node) + path));
    request.timeout(Duration.ofNanos(Math.max(1, deadline - System.nanoTime())));
    if (apiKey != null) {
      request.header("Authorization", "Bearer " + apiKey);
    }
    return request;
  }

  private HttpRequest.Builder readRequest(int node, String path, long deadline) {
    var request = request(node, path, deadline);
    Seen required = seen.get();
    if (!required.timeline.isEmpty()) {
      request.header(TIMELINE_HEADER, required.timeline);
    }
    return required.height > 0 ? request.header("kanjo-at-least", Long.toString(required.height)) : request;
  }

  private static String timelineOf(HttpResponse<?> response) {
    return response.headers().firstValue(TIMELINE_HEADER).orElse("");
  }

  private HttpResponse<ResponseBody> send(HttpRequest.Builder request) throws IOException, InterruptedException {
    var response = http.send(request.build(), head -> new ResponseBody());
    seen.updateAndGet(it -> it.timeline.isEmpty() ? new Seen(it.height, timelineOf(response)) : it);
    openBodies.add(response.body());
    if (isClosed) {
      release(response.body());
    }
    return response;
  }

  private Response finish(HttpResponse<ResponseBody> response, long deadline) throws IOException, InterruptedException {
    try {
      String seconds = response.headers().firstValue("Retry-After").filter(value -> value.matches("[0-9]{1,9}")).orElse("0");
      // With other statuses the pause is meant for this node, and the next attempt goes to another.
      long retryAfterMs = response.statusCode() == 429 ? 1_000 * Math.min(Long.parseLong(seconds), RETRY_AFTER_MAX_S) : 0;
      var complete = new Response(response.statusCode(), response.body().readAll(deadline, RESPONSE_BYTES_MAX), retryAfterMs);
      if (complete.status == 409 && complete.problem() instanceof LedgerRestoredException) {
        seen.updateAndGet(it -> it.timeline.equals(timelineOf(response)) ? it : new Seen(0, timelineOf(response)));
      }
      return complete;
    } finally {
      release(response.body());
    }
  }

  private static URI address(String url, boolean hasKey) {
    String problem = "a node address has only a scheme, host and port, such as http://127.0.0.1:8480";
    URI address;
    try {
      address = new URI(url.strip().replaceFirst("/$", ""));
    } catch (URISyntaxException error) {
      throw new InvalidArgumentException(problem);
    }
    boolean isPlain = address.toString().matches("https?://[^/?#@]+") && address.getHost() != null && address.getPort() <= 65_535;
    InvalidArgumentException.check(isPlain, problem);
    boolean isPrivate = address.getScheme().equals("https") || LOOPBACK.matcher(address.getHost()).matches();
    InvalidArgumentException.check(isPrivate || !hasKey, "an API key is sent to another machine only with https, not to " + address);
    return address;
  }
}
