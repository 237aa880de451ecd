package org.kanjo;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/**
 * The body of an HTTP response, pulled piece by piece. Unlike the JDK's input stream, a read has a
 * deadline, can be interrupted, and ends when another thread closes the body.
 */
final class ResponseBody implements HttpResponse.BodySubscriber<ResponseBody>, AutoCloseable {
  private static final Object END = new Object();

  /** Buffers, then an error or {@link #END}. At most one list of buffers is requested at a time. */
  private final BlockingQueue<Object> signals = new LinkedBlockingQueue<>();
  private final CompletableFuture<Flow.Subscription> subscription = new CompletableFuture<>();
  private volatile boolean isComplete;

  /**
   * Returns the next bytes, or null at the end. {@code deadline} is a {@link System#nanoTime()}.
   */
  byte[] read(long deadline) throws IOException, InterruptedException {
    long left = deadline - System.nanoTime();
    Object signal = left > 0 ? signals.poll(left, TimeUnit.NANOSECONDS) : null;
    if (signal == null) {
      throw new HttpTimeoutException("the response timed out");
    }
    if (signal instanceof Throwable error) {
      throw new IOException("the connection was lost", error);
    }
    if (signal == END) {
      return null;
    }
    subscription.join().request(1);
    return (byte[]) signal;
  }

  /** Returns the whole body, and fails if it exceeds {@code bytesMax}. */
  byte[] readAll(long deadline, int bytesMax) throws IOException, InterruptedException {
    var all = new ByteArrayOutputStream();
    for (byte[] piece = read(deadline); piece != null; piece = read(deadline)) {
      if (piece.length > bytesMax - all.size()) {
        throw new IOException("the response exceeds " + bytesMax + " bytes");
      }
      all.writeBytes(piece);
    }
    return all.toByteArray();
  }

  @Override
  public void close() {
    if (!isComplete) {
      subscription.thenAccept(Flow.Subscription::cancel);
      signals.add(new IOException("closed"));
    }
  }

  @Override
  public CompletionStage<ResponseBody> getBody() {
    return CompletableFuture.completedStage(this);
  }

  @Override
  public void onSubscribe(Flow.Subscription started) {
    subscription.complete(started);
    started.request(1);
  }

  @Override
  public void onNext(List<ByteBuffer> buffers) {
    var piece = ByteBuffer.allocate(buffers.stream().mapToInt(ByteBuffer::remaining).sum());
    buffers.forEach(piece::put);
    signals.add(piece.array());
  }

  @Override
  public void onError(Throwable error) {
    signals.add(error);
  }

  @Override
  public void onComplete() {
    isComplete = true;
    signals.add(END);
  }
}
