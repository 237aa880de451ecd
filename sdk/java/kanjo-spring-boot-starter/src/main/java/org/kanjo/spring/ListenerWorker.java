package org.kanjo.spring;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.kanjo.EventStream;
import org.kanjo.Kanjo;
import org.kanjo.api.Event;
import org.kanjo.types.WalletId;

/**
 * The thread that delivers events to one listener. It runs once, from {@link #start} to
 * {@link #stop}.
 *
 * <p>Invariants: the cursor never passes an event whose handler has not returned normally, and the
 * thread is interrupted only while it waits, never inside the handler or the cursor store.
 */
final class ListenerWorker {
  private static final Log LOG = LogFactory.getLog(KanjoListener.class);
  private static final Duration SAVE_INTERVAL = Duration.ofSeconds(1);

  /** A listener method. {@code wallet} is null for all wallets. */
  record Endpoint(String id, WalletId wallet, String after, Consumer<Event> handler) {}

  private final Endpoint endpoint;
  private final Kanjo kanjo;
  private final CursorStore store;
  private final Duration retryDelay;
  private final String cursorName;
  private final Thread thread;
  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private String cursor;
  private String savedCursor;
  private volatile Throwable failure;
  private boolean isWaiting;
  private volatile boolean isStopping;

  /**
   * Loads the cursor, or saves the first one, so that "now" is fixed before the application handles
   * requests.
   */
  ListenerWorker(Endpoint endpoint, Kanjo kanjo, CursorStore store, Duration retryDelay) {
    this.endpoint = endpoint;
    this.kanjo = kanjo;
    this.store = store;
    this.retryDelay = retryDelay;
    // An event id means nothing on another ledger.
    cursorName = endpoint.id + "." + kanjo.chain();
    thread = new Thread(this::run, "kanjo-listener-" + endpoint.id);
    thread.setDaemon(true);
    try {
      savedCursor = store.load(cursorName).orElse(null);
      cursor = savedCursor != null ? savedCursor : endpoint.after.equals("now") ? Long.toString(kanjo.status().height()) : endpoint.after;
      save();
    } catch (IOException error) {
      throw new UncheckedIOException("cannot access the cursor of listener " + endpoint.id, error);
    }
  }

  String id() {
    return endpoint.id;
  }

  Optional<Throwable> failure() {
    return Optional.ofNullable(failure);
  }

  void start() {
    thread.start();
  }

  /** Asks the thread to end. The future completes after it has saved its cursor. */
  synchronized CompletableFuture<Void> stop() {
    isStopping = true;
    if (isWaiting) {
      thread.interrupt();
    }
    return ended;
  }

  private void run() {
    try {
      while (!isStopping) {
        try {
          deliver();
        } catch (Throwable error) {
          // Even an Error: a listener that ended silently would lose every later event.
          pauseAfter(error);
        }
      }
    } finally {
      ended.complete(null);
    }
  }

  private void deliver() throws Exception {
    try (EventStream events = interruptibly(() -> kanjo.events(cursor, endpoint.wallet))) {
      long savedAt = System.nanoTime();
      while (!isStopping) {
        interruptibly(() -> events.poll(SAVE_INTERVAL)).ifPresent(endpoint.handler);
        cursor = events.cursor();
        if (System.nanoTime() - savedAt >= SAVE_INTERVAL.toNanos()) {
          save();
          savedAt = System.nanoTime();
        }
        failure = null;
      }
    } finally {
      save();
    }
  }

  private void pauseAfter(Throwable error) {
    if (isStopping && (error instanceof InterruptedException || error.getCause() instanceof InterruptedException)) {
      return;
    }
    failure = error;
    // Listeners that lost their streams together must not reconnect together.
    long waitMs = (long) (retryDelay.toMillis() * ThreadLocalRandom.current().nextDouble(1, 1.5));
    LOG.error("Listener " + endpoint.id + " failed, and resumes after event " + cursor + " in " + waitMs + " ms", error);
    try {
      interruptibly(() -> {
        Thread.sleep(waitMs);
        return null;
      });
    } catch (Exception stopped) {
      LOG.debug("Listener " + endpoint.id + " stopped while it waited to retry");
    }
  }

  private void save() throws IOException {
    if (!cursor.equals(savedCursor)) {
      store.save(cursorName, cursor);
      savedCursor = cursor;
    }
  }

  private <T> T interruptibly(Callable<T> wait) throws Exception {
    setWaiting(true);
    try {
      if (isStopping) {
        throw new InterruptedException();
      }
      return wait.call();
    } finally {
      setWaiting(false);
    }
  }

  private synchronized void setWaiting(boolean waiting) {
    isWaiting = waiting;
    Thread.interrupted();
  }
}
