package org.kanjo;

import java.net.http.HttpRequest;
import java.nio.ByteBuffer;
import java.util.concurrent.Flow;

/**
 * The body of a submission, which knows whether any of it can have left this process. That decides
 * between "not sent" and "outcome unknown" more reliably than the type of an exception.
 */
final class RequestBody implements HttpRequest.BodyPublisher {
  private final HttpRequest.BodyPublisher bytes;
  private boolean isSent;
  private boolean isWithdrawn;

  RequestBody(byte[] bytes) {
    this.bytes = HttpRequest.BodyPublishers.ofByteArray(bytes);
  }

  /** Prevents the body from being sent. Returns false if it is too late for that. */
  synchronized boolean withdraw() {
    isWithdrawn = true;
    return !isSent;
  }

  @Override
  public long contentLength() {
    return bytes.contentLength();
  }

  @Override
  public void subscribe(Flow.Subscriber<? super ByteBuffer> subscriber) {
    (start() ? bytes : HttpRequest.BodyPublishers.noBody()).subscribe(subscriber);
  }

  private synchronized boolean start() {
    isSent |= !isWithdrawn;
    return !isWithdrawn;
  }
}
