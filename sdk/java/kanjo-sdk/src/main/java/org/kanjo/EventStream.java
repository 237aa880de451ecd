package org.kanjo;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.http.HttpTimeoutException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.Iterator;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.bouncycastle.util.Iterable;
import org.kanjo.api.Event;
import org.kanjo.types.WalletId;

/**
 * The events of the ledger in order, without gap or repeat. After a lost connection it resumes on
 * any node. One thread reads; any thread may {@link #close()}, which ends the iteration.
 *
 * <p>Reading throws {@link UnreachableException} or {@link ApiException} if no node resumes the
 * stream within the client's timeout, or if the thread is interrupted. Reading again retries. It
 * throws {@link LedgerRestoredException} if a restore has lost the block of the cursor.
 */
public final class EventStream implements Iterable<Event>, AutoCloseable {
  /** Nodes send a keep-alive comment every 15 s. */
  private static final Duration SILENCE_MAX = Duration.ofSeconds(45);
  private static final int MESSAGE_BYTES_MAX = 1 << 20;
  private static final long POLL_NANOS_MIN = Duration.ofMillis(1).toNanos();
  private static final long POLL_NANOS_MAX = Duration.ofDays(1).toNanos();

  private final Transport transport;
  private final WalletId wallet;
  private final ByteArrayOutputStream line = new ByteArrayOutputStream();
  /** The fields of the server-sent event that is being received. */
  private final Map<String, String> fields = new HashMap<>();
  private ByteBuffer input;
  private volatile ResponseBody body;
  private int node;
  private int failures;
  private long silenceDeadline;
  private volatile String cursor;
  private volatile boolean isClosed;

  EventStream(Transport transport, String after, WalletId wallet) {
    this.transport = transport;
    this.wallet = wallet;
    cursor = after;
    connect();
  }

  /**
   * Returns the place to resume after: that of the last event returned, or a later one with no
   * event in between.
   */
  public String cursor() {
    return cursor;
  }

  /**
   * Returns the next event, or nothing if none arrives in time or the stream is closed.
   * Reconnecting can take longer.
   */
  public Optional<Event> poll(Duration timeout) {
    long deadline = System.nanoTime() + Math.max(POLL_NANOS_MIN, Math.min(POLL_NANOS_MAX, TimeUnit.NANOSECONDS.convert(timeout)));
    try {
      while (!isClosed) {
        if (body == null) {
          Thread.sleep(transport.backoffMs(++failures, 0));
          connect();
        }
        Event event = nextBufferedEvent();
        if (event != null || deadline - System.nanoTime() <= 0) {
          return Optional.ofNullable(event);
        }
        receive(deadline);
      }
      return Optional.empty();
    } catch (InterruptedException interrupt) {
      throw UnreachableException.interrupted(interrupt);
    } catch (KanjoException error) {
      disconnect();
      throw error;
    }
  }

  /** Returns a blocking iterator, which ends only when the stream is closed. */
  @Override
  public Iterator<Event> iterator() {
    return Stream.generate(this::take).takeWhile(Objects::nonNull).iterator();
  }

  @Override
  public void close() {
    isClosed = true;
    ResponseBody open = body;
    if (open != null) {
      transport.release(open);
    }
  }

  private Event take() {
    Optional<Event> event = Optional.empty();
    while (event.isEmpty() && !isClosed) {
      event = poll(SILENCE_MAX);
    }
    return event.orElse(null);
  }

  private void connect() {
    input = ByteBuffer.allocate(0);
    line.reset();
    fields.clear();
    body = transport.stream(Transport.query("/v1/stream/events", "after", cursor, "wallet", wallet));
    node = transport.node();
    silenceDeadline = System.nanoTime() + SILENCE_MAX.toNanos();
    if (isClosed) {
      close();
    }
  }

  private void disconnect() {
    if (body != null) {
      transport.release(body);
      transport.failOver(node);
      body = null;
    }
  }

  private void receive(long deadline) throws InterruptedException {
    boolean endsInSilence = silenceDeadline - deadline < 0;
    try {
      byte[] piece = body.read(endsInSilence ? silenceDeadline : deadline);
      if (piece == null) {
        disconnect();
        return;
      }
      input = ByteBuffer.wrap(piece);
      silenceDeadline = System.nanoTime() + SILENCE_MAX.toNanos();
    } catch (IOException error) {
      if (endsInSilence || !(error instanceof HttpTimeoutException)) {
        disconnect();
      }
    }
  }

  /**
   * Parses server-sent events, for which the JDK has no reader. An event counts only once its blank
   * line has arrived.
   */
  private Event nextBufferedEvent() {
    while (input.hasRemaining()) {
      byte next = input.get();
      if (next != '\n') {
        line.write(next);
        checkSize(line.size());
        continue;
      }
      String[] field = line.toString(StandardCharsets.UTF_8).stripTrailing().split(": ?", 2);
      line.reset();
      if (field.length == 2 && Set.of("id", "event", "data").contains(field[0])) {
        checkSize(fields.merge(field[0], field[1], (earlier, later) -> earlier + "\n" + later).length());
      } else if (field.length == 1 && field[0].isEmpty()) {
        Event event = dispatch();
        if (event != null) {
          return event;
        }
      }
    }
    return null;
  }

  private Event dispatch() {
    boolean isEvent = "transaction".equals(fields.get("event"));
    Event event = isEvent ? Transport.decode(fields.getOrDefault("data", "").getBytes(StandardCharsets.UTF_8), Event.CODEC) : null;
    String id = isEvent ? event.id() : fields.getOrDefault("id", cursor);
    fields.clear();
    if (isEvent) {
      transport.noteHeight(event.height());
    }
    // A node that only accepts the connection, and then drops it, must not reset the backoff.
    failures = id.equals(cursor) ? failures : 0;
    cursor = id;
    return event;
  }

  private static void checkSize(int bytes) {
    if (bytes > MESSAGE_BYTES_MAX) {
      throw ApiException.badResponse(200, "an event exceeds 1 MiB");
    }
  }
}
