/**
 * Submission with idempotent retries: the same bytes, to any node, until there is an outcome.
 *
 * A transaction is *in doubt* once an attempt may have reached the ledger. From then on it ends
 * with its recorded outcome, with a refusal that every attempt must have met, or as "outcome
 * unknown". The gateway follows the same rules: see `docs/operating/gateway.md`.
 */

import { type Attempt, type Batcher, NODE_UNAVAILABLE } from "./batcher.js";
import { backOff, Deadline } from "./deadline.js";
import { ApiError, FailedError, OutcomeUnknownError, RefusedError, UnreachableError } from "./errors.js";
import { RefusalMessages, ResultCodeMessages, type SubmitOutcome, type TransactionBody } from "./ledger.js";
import { createdBy, type Receipt, type SignedTransaction } from "./transaction.js";
import { type Transport, wasNotSent } from "./transport.js";

type Recorded = Extract<SubmitOutcome, { outcome: "recorded" }>;

/** Codes that mean that the node accepted nothing, but may later. */
const TEMPORARY = new Set([
  ...NODE_UNAVAILABLE,
  "overloaded",
  "rate_limited",
  "request_timeout",
  "witness",
  "no_node",
  "not_ready",
  "starting",
]);
/** Refusals that depend on neither the node nor the moment, so that no attempt can be recorded. */
const PERMANENT =
  /^(invalid_.*|malformed|no_operations|too_many_operations|zero_amount|same_wallet|system_only|number_too_large|idempotency_conflict)$/;

/** Transactions that an earlier call left in doubt. */
const unresolved = new WeakSet<SignedTransaction>();

function messageOf(messages: Record<string, string>, code: string): string {
  return (Object.hasOwn(messages, code) && messages[code]) || code;
}

/**
 * Returns the receipt of a recorded transaction. Throws {@link FailedError} unless it succeeded.
 */
export function receiptOf(
  { id, height, position, replayed, result, failed_operation }: Recorded,
  body?: TransactionBody,
): Receipt {
  const receipt = { id, height, position, replayed, created: [] };
  if (result === "ok") return body ? { ...receipt, created: createdBy(body, id) } : receipt;
  throw new FailedError(result, messageOf(ResultCodeMessages, result), receipt, failed_operation);
}

/** Describes an attempt without an outcome, and says whether the ledger may have received it. */
function classify(
  attempt: Exclude<Attempt, Recorded | string>,
  id: string,
): [RefusedError | ApiError | UnreachableError, boolean] {
  if (attempt instanceof UnreachableError) return [attempt, !wasNotSent(attempt)];
  if (attempt instanceof ApiError) {
    const { code, message, status, field } = attempt;
    const isRefusal = TEMPORARY.has(code) || (status < 500 && code !== "bad_response" && code !== "already_used");
    return isRefusal ? [new RefusedError(code, message, id, field), false] : [attempt, true];
  }
  const { refusal, field } = attempt;
  return [
    new RefusedError(refusal, messageOf(RefusalMessages, refusal), id, field || null),
    // With the field `index`, the node could not look up whether the transaction is recorded.
    refusal === "already_used" || (refusal === "overloaded" && field === "index"),
  ];
}

export class Submitter {
  constructor(
    private readonly transport: Transport,
    private readonly batcher: Batcher,
    private readonly timeoutMs: number,
  ) {}

  async submit(transaction: SignedTransaction, signal?: AbortSignal): Promise<Receipt> {
    const deadline = new Deadline(this.timeoutMs, signal);
    let [isInDoubt, failures, unreachable] = [false, 0, 0];
    let last: Error | undefined;
    try {
      while (!deadline.signal.aborted) {
        const attempt = await this.batcher.send(transaction.bytes, deadline.signal);
        if (typeof attempt === "string") {
          isInDoubt ||= attempt === "abandoned";
          break;
        }
        if ("outcome" in attempt && attempt.outcome === "recorded")
          return this.#accept(transaction, attempt, isInDoubt);
        const [error, mayBeRecorded] = classify(attempt, transaction.id);
        isInDoubt ||= mayBeRecorded;
        last = error;
        if (error instanceof RefusedError) {
          // A later call learns from `expired` that the transaction was not recorded in time.
          if (PERMANENT.test(error.code) || (error.code === "expired" && !isInDoubt)) throw error;
          if (!isInDoubt && !TEMPORARY.has(error.code)) break;
        }
        unreachable = error instanceof UnreachableError ? unreachable + 1 : 0;
        if (!isInDoubt && unreachable >= this.transport.unreachableMax) break;
        await backOff(++failures, attempt instanceof ApiError ? attempt.retryAfterMs : 0, deadline.signal);
      }
    } finally {
      deadline.end();
    }
    const cause = signal?.aborted
      ? signal.reason
      : (last ?? new UnreachableError(`No answer in ${this.timeoutMs} ms.`));
    throw isInDoubt || unresolved.has(transaction) ? unknownOutcome(transaction, cause) : cause;
  }

  #accept(transaction: SignedTransaction, outcome: Recorded, wasResent: boolean): Receipt {
    const isOwn = outcome.id === transaction.id;
    if (!isOwn && !(outcome.replayed && transaction.body.idempotency_key)) {
      throw unknownOutcome(transaction, new ApiError("bad_response", "The outcome is of another transaction.", 200));
    }
    this.transport.noteHeight(outcome.height);
    return receiptOf({ ...outcome, replayed: outcome.replayed && !(isOwn && wasResent) }, transaction.body);
  }
}

function unknownOutcome(transaction: SignedTransaction, cause: unknown): OutcomeUnknownError {
  unresolved.add(transaction);
  return new OutcomeUnknownError(transaction, { cause });
}
