package org.kanjo;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.time.Duration;
import java.util.ArrayList;
import java.util.EnumSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.BlockingDeque;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingDeque;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.kanjo.api.BatchSubmitResponse;
import org.kanjo.api.SubmitOutcome;
import org.kanjo.api.TransactionView;
import org.kanjo.types.Refusal;
import org.kanjo.types.SignedTransaction;

/**
 * Sends transactions, coalesced into binary frames, and retries by resending the same bytes, which
 * can never pay twice.
 *
 * <pre>
 * submit ─► queue ─► one of four senders ─► recorded, or refused for good ─► done
 *             ▲               │
 *             └── backoff ◄───┘ lost, no leader, overloaded, or refused while in doubt
 * </pre>
 *
 * <p>An idle sender takes a transaction at once. While all are busy, transactions gather in the
 * queue and share the next request. All threads are daemons.
 */
final class Submitter implements AutoCloseable {
  /** The results of a transaction whose order was paid before. */
  private static final Set<String> DUPLICATES = Set.of("external_id_taken", "already_captured", "payment_request_paid");
  private static final int SENDERS = 4;
  private static final int REQUEST_BYTES_MAX = 4 << 20;
  private static final int OPEN_MAX = 65_536;

  /**
   * Errors that are due to a node's state. The attempt had no effect, and another node may accept
   * it.
   */
  private static final Set<String> UNAVAILABLE =
      Set.of("witness", "no_leader", "no_node", "not_ready", "starting", "stopping", "storage_full");
  /** Errors after which the same node may accept the transaction a little later. */
  private static final Set<String> BUSY = Set.of("overloaded", "rate_limited", "request_timeout");
  /**
   * Refusals that depend on the time, the state or the node, so an earlier attempt may have been
   * recorded nevertheless.
   */
  private static final Set<Refusal> CIRCUMSTANTIAL = EnumSet.of(Refusal.WRONG_CHAIN, Refusal.UNSUPPORTED_VERSION, Refusal.EXPIRED,
      Refusal.VALID_TOO_LONG, Refusal.UNKNOWN_AUTHOR, Refusal.SIGNATURE_COUNT, Refusal.SIGNATURE_ORDER, Refusal.UNKNOWN_KEY,
      Refusal.BAD_SIGNATURE, Refusal.SIGNER_SUSPENDED, Refusal.ALREADY_USED, Refusal.OVERLOADED, Refusal.STORAGE_FULL, Refusal.STOPPING,
      Refusal.NO_LEADER, Refusal.GROWTH_BUDGET_EXCEEDED, Refusal.NONCE_TOO_LOW, Refusal.NONCE_TOO_HIGH, Refusal.LOG_BUDGET_EXCEEDED,
      Refusal.EVIDENCE_TOO_LARGE);

  private final Transport transport;
  private final Duration timeout;
  private final int batchMax;
  private final BlockingDeque<Submission> queue = new LinkedBlockingDeque<>();
  private final Set<Submission> open = ConcurrentHashMap.newKeySet();
  private final ExecutorService senders = Executors.newFixedThreadPool(SENDERS, daemons("kanjo-sender"));
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(1, daemons("kanjo-timer"), new ThreadPoolExecutor.DiscardPolicy());
  /**
   * Runs the callers' continuations, which may block, away from the senders. Idle threads end by
   * themselves.
   */
  private final Executor callbacks = new ForkJoinPool(SENDERS, ForkJoinPool.defaultForkJoinWorkerThreadFactory, null, true);
  private volatile boolean isClosed;

  Submitter(Transport transport, Duration timeout, int batchMax) {
    this.transport = transport;
    this.timeout = timeout;
    this.batchMax = batchMax;
    timer.setRemoveOnCancelPolicy(true);
    for (int sender = 0; sender < SENDERS; sender++) {
      senders.execute(this::sendUntilClosed);
    }
  }

  TransactionReceipt submit(SignedTransaction transaction) {
    return resolve(enqueue(transaction));
  }

  private TransactionReceipt resolve(Submission submission) {
    try {
      return new ContractReader(transport).withResults(submission.transaction, () -> await(submission));
    } catch (FailedException failure) {
      throw DUPLICATES.contains(failure.code()) ? withOriginal(failure) : failure;
    }
  }

  /** Names the original of a duplicate. A failure to read it never changes the outcome. */
  private FailedException withOriginal(FailedException failure) {
    try {
      String original = transport.get("/v1/transactions/" + failure.receipt().id(), TransactionView.CODEC).duplicateOf();
      return original == null ? failure : new FailedException(failure, original);
    } catch (KanjoException unreadable) {
      return failure;
    }
  }

  private static TransactionReceipt await(Submission submission) {
    try {
      try {
        return submission.result.get();
      } catch (InterruptedException interrupt) {
        submission.abandon(UnreachableException.interrupted(interrupt));
        return submission.result.join();
      }
    } catch (ExecutionException | CompletionException failure) {
      // The caller's stack says more than that of a sender.
      throw (RuntimeException) failure.getCause().fillInStackTrace();
    }
  }

  CompletableFuture<TransactionReceipt> submitAsync(SignedTransaction transaction) {
    Submission submission = enqueue(transaction);
    var future = new CompletableFuture<TransactionReceipt>() {
      @Override
      public boolean cancel(boolean mayInterrupt) {
        submission.abandon(new CancellationException("the submission was cancelled"));
        submission.result.whenComplete(this::finish);
        return isCancelled();
      }

      void finish(TransactionReceipt receipt, Throwable error) {
        if (error == null) {
          complete(receipt);
        } else {
          completeExceptionally(error);
        }
      }
    };
    submission.result.whenCompleteAsync((receipt, error) -> {
      try {
        future.complete(resolve(submission));
      } catch (RuntimeException failure) {
        future.completeExceptionally(failure);
      }
    }, callbacks);
    return future;
  }

  @Override
  public void close() {
    isClosed = true;
    open.forEach(submission -> submission.abandon(UnreachableException.closed()));
    senders.shutdownNow();
    timer.shutdownNow();
  }

  private Submission enqueue(SignedTransaction transaction) {
    var submission = new Submission(transaction);
    open.add(submission);
    Future<?> deadline = timer.schedule(submission::expire, timeout.toNanos(), TimeUnit.NANOSECONDS);
    submission.result.whenComplete((receipt, error) -> {
      open.remove(submission);
      deadline.cancel(false);
    });
    if (isClosed) {
      submission.abandon(UnreachableException.closed());
    } else if (open.size() > OPEN_MAX) {
      submission.abandon(new RefusedException(submission.id, "overloaded", "this client has 65,536 open submissions", ""));
    } else {
      queue.add(submission);
    }
    return submission;
  }

  private void sendUntilClosed() {
    try {
      while (!isClosed) {
        List<Submission> batch = takeBatch();
        if (!batch.isEmpty()) {
          send(batch);
        }
      }
    } catch (InterruptedException closed) {
      Thread.currentThread().interrupt();
    }
  }

  private List<Submission> takeBatch() throws InterruptedException {
    List<Submission> batch = new ArrayList<>();
    long bytes = 0;
    for (Submission next = queue.take(); next != null; next = queue.poll()) {
      bytes += Integer.BYTES + next.bytes.length;
      if (!batch.isEmpty() && (next.isAlone || batch.get(0).isAlone || batch.size() == batchMax || bytes > REQUEST_BYTES_MAX)) {
        queue.addFirst(next);
        break;
      }
      if (next.begin()) {
        batch.add(next);
      }
    }
    return batch;
  }

  private void send(List<Submission> batch) throws InterruptedException {
    var frames = ByteBuffer.allocate(batch.stream().mapToInt(it -> Integer.BYTES + it.bytes.length).sum()).order(ByteOrder.LITTLE_ENDIAN);
    batch.forEach(submission -> frames.putInt(submission.bytes.length).put(submission.bytes));
    var body = new RequestBody(frames.array());
    int node = transport.node();
    long waitMs = 0;
    try {
      Transport.Response response = transport.post(node, body, System.nanoTime() + transport.attemptNanos(timeout, frames.capacity()));
      waitMs = response.retryAfterMs();
      batch.forEach(submission -> submission.refusedConnections = 0);
      if (response.status() == 200) {
        onOutcomes(batch, node, Transport.decode(response.body(), BatchSubmitResponse.CODEC).outcomes());
      } else {
        onProblem(batch, node, response);
      }
    } catch (IOException | RuntimeException lost) {
      boolean isSent = !body.withdraw();
      KanjoException error = lost instanceof KanjoException known ? known : transport.unreachable(node, lost);
      transport.failOver(node);
      for (Submission submission : batch) {
        submission.note(error, isSent);
        submission.refusedConnections = isSent ? 0 : submission.refusedConnections + 1;
        retryUnless(transport.isDown(submission.refusedConnections), submission, waitMs);
      }
    }
  }

  private void onOutcomes(List<Submission> batch, int node, List<SubmitOutcome> outcomes) {
    if (outcomes.size() != batch.size() || !IntStream.range(0, batch.size()).allMatch(at -> isAbout(outcomes.get(at), batch.get(at)))) {
      throw ApiException.badResponse(200, "the outcomes are of other transactions");
    }
    for (int index = 0; index < batch.size(); index++) {
      Submission submission = batch.get(index);
      if (outcomes.get(index) instanceof SubmitOutcome.Recorded recorded) {
        onRecorded(submission, recorded);
      } else if (outcomes.get(index) instanceof SubmitOutcome.Refused refused) {
        Refusal refusal = refused.refusal();
        var error = new RefusedException(submission.id, refusal.toString(), refusal.description(), refused.field());
        if (CIRCUMSTANTIAL.contains(refusal)) {
          onRefused(submission, node, error, 0);
        } else {
          submission.result.completeExceptionally(error);
        }
      }
    }
  }

  /** Only a repeat under an idempotency key is answered with another transaction's outcome. */
  private static boolean isAbout(SubmitOutcome outcome, Submission submission) {
    return !(outcome instanceof SubmitOutcome.Recorded recorded) || recorded.id().equals(submission.id)
        || recorded.replayed() && submission.transaction.body().idempotencyKey() != null;
  }

  private void onRecorded(Submission submission, SubmitOutcome.Recorded recorded) {
    transport.noteHeight(recorded.height());
    boolean isOwnResend = submission.isInDoubt() && recorded.id().equals(submission.id);
    try {
      submission.result.complete(TransactionReceipt.of(recorded, recorded.replayed() && !isOwnResend, submission.transaction.body()));
    } catch (FailedException failure) {
      submission.result.completeExceptionally(failure);
    }
  }

  /** Handles an error that concerns the whole request. */
  private void onProblem(List<Submission> batch, int node, Transport.Response response) {
    ApiException problem = response.problem();
    boolean isRefusal = UNAVAILABLE.contains(problem.code()) || BUSY.contains(problem.code())
        || problem.status() / 100 == 4 && !problem.code().equals("bad_response");
    if (!isRefusal) {
      throw problem;
    }
    boolean mayBeDueToOne = batch.size() > 1 && Set.of(400, 403, 413, 422).contains(problem.status());
    for (Submission submission : batch) {
      var error = new RefusedException(submission.id, problem.code(), problem.getMessage(), problem.field());
      if (mayBeDueToOne) {
        submission.note(error, false);
        submission.isAlone = true;
        queue.add(submission);
      } else {
        onRefused(submission, node, error, response.retryAfterMs());
      }
    }
  }

  /** Handles a refusal that says nothing about earlier attempts. */
  private void onRefused(Submission submission, int node, RefusedException error, long waitMs) {
    boolean isUnavailable = UNAVAILABLE.contains(error.code());
    boolean isBusy = BUSY.contains(error.code());
    // A node whose index lags cannot tell whether an expired transaction was recorded.
    boolean isUndecided = error.code().equals("overloaded")
        && (error.field().equals("index") || submission.transaction.body().validUntilMs() < System.currentTimeMillis());
    submission.note(error, isUndecided || error.code().equals("already_used"));
    if (isUnavailable || !isBusy && submission.isInDoubt()) {
      transport.failOver(node);
    }
    retryUnless(!isUnavailable && !isBusy, submission, waitMs);
  }

  /** Schedules another attempt, unless the last error is final and no attempt is in doubt. */
  private void retryUnless(boolean isFinal, Submission submission, long waitMs) {
    if (isFinal && !submission.isInDoubt()) {
      submission.expire();
    } else {
      timer.schedule(() -> queue.add(submission), transport.backoffMs(++submission.failures, waitMs), TimeUnit.MILLISECONDS);
    }
  }

  private static ThreadFactory daemons(String name) {
    return task -> {
      var thread = new Thread(task, name);
      thread.setDaemon(true);
      return thread;
    };
  }
}
