package org.kanjo;

import java.util.concurrent.CompletableFuture;
import org.kanjo.types.Hash;
import org.kanjo.types.Ids;
import org.kanjo.types.SignedTransaction;

/**
 * One transaction on its way to the ledger, and what is known about its attempts.
 *
 * <p>Invariant: once an attempt may have reached the ledger, the submission ends only with the
 * recorded outcome, a refusal that holds for every attempt, or {@link OutcomeUnknownException}.
 */
final class Submission {
  final SignedTransaction transaction;
  final Hash id;
  final byte[] bytes;
  final CompletableFuture<TransactionReceipt> result = new CompletableFuture<>();

  // Only the sender that holds the submission uses these.
  int failures;
  int refusedConnections;
  /** Whether it needs a request of its own, because a shared one was refused as a whole. */
  boolean isAlone;

  private boolean isInFlight;
  private boolean isInDoubt;
  private KanjoException lastError;

  Submission(SignedTransaction transaction) {
    this.transaction = transaction;
    id = Ids.transaction(transaction.body());
    bytes = SignedTransaction.CODEC.encode(transaction);
  }

  /** Begins an attempt, unless the submission has ended. */
  synchronized boolean begin() {
    isInFlight = !result.isDone();
    return isInFlight;
  }

  /** Ends an attempt without an outcome. */
  synchronized void note(KanjoException error, boolean mayBeRecorded) {
    isInFlight = false;
    isInDoubt |= mayBeRecorded;
    lastError = error;
  }

  synchronized boolean isInDoubt() {
    return isInDoubt;
  }

  /** Ends the submission with the error of its last attempt, or as unknown. */
  synchronized void expire() {
    abandon(lastError != null ? lastError : new UnreachableException("unreachable", "no response before the deadline", null));
  }

  /**
   * Ends the submission with {@code reason} if it is certainly not recorded, and otherwise as
   * unknown.
   */
  synchronized void abandon(RuntimeException reason) {
    if (!result.isDone()) {
      result.completeExceptionally(isInFlight || isInDoubt ? new OutcomeUnknownException(transaction, reason) : reason);
    }
  }
}
