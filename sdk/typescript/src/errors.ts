/**
 * The errors of the SDK. The class says what happened to the money, and `code` says why.
 *
 * Of the errors of a submission, only {@link OutcomeUnknownError} may have moved money.
 */

import type { Revert } from "./contract.js";
import type { Receipt, SignedTransaction } from "./transaction.js";

/** The base class of all errors of the SDK. */
export class KanjoError extends Error {
  override name = "KanjoError";

  constructor(
    /** A stable code from `spec/codes.md`, the HTTP API or the subclass. */
    readonly code: string,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** An argument is invalid, and nothing was submitted. The code is `invalid_argument`. */
export class InvalidArgumentError extends KanjoError {
  override name = "InvalidArgumentError";

  constructor(
    /** The path of the argument, such as `operations.0.to`. */
    readonly field: string,
    readonly problem: string,
  ) {
    super("invalid_argument", field ? `${field}: ${problem}` : problem);
  }
}

/**
 * The ledger was created by a build of Kanjo whose formats this SDK cannot read or sign. The code
 * is `unsupported_format`.
 */
export class UnsupportedGenesisError extends KanjoError {
  override name = "UnsupportedGenesisError";

  constructor(
    /** The version of the ledger's genesis. */
    readonly version: number,
    supported: readonly number[],
  ) {
    const problem = `The ledger's genesis has version ${version}, and this SDK reads versions ${supported.join(", ")}.`;
    super("unsupported_format", `${problem} Use the SDK of the build that created the ledger.`);
  }
}

/** A node answered a request with an error, or with something unreadable (`bad_response`). */
export class ApiError extends KanjoError {
  override name = "ApiError";

  constructor(
    code: string,
    message: string,
    /** The HTTP status. */
    readonly status: number,
    /** The part of the request that is at fault. */
    readonly field: string | null = null,
    /** How long the node asks the client to wait. */
    readonly retryAfterMs = 0,
    /** The position of the fault in an SQL statement, in characters from 1. */
    readonly position: number | null = null,
  ) {
    super(code, message);
  }
}

/**
 * The ledger was restored, and may have lost what this client has seen above `commonHeight`,
 * acknowledged payments too. Later reads of the client succeed, but an event id above that height
 * stays refused. The code is `ledger_restored`.
 */
export class LedgerRestoredError extends ApiError {
  override name = "LedgerRestoredError";

  constructor(
    message: string,
    field: string | null,
    /** The last block that is known to be unchanged. */
    readonly commonHeight: number,
    /** The event id of the end of that block. */
    readonly resumeAfter: string,
  ) {
    super("ledger_restored", message, 409, field);
  }
}

/** No node answered a read, or a submission was certainly not sent. The code is `unreachable`. */
export class UnreachableError extends KanjoError {
  override name = "UnreachableError";

  constructor(message: string, options?: ErrorOptions) {
    super("unreachable", message, options);
  }
}

/** The ledger did not record the transaction, for example with `bad_signature`. */
export class RefusedError extends KanjoError {
  override name = "RefusedError";

  constructor(
    code: string,
    message: string,
    readonly transactionId: string,
    /** The part of the transaction that is at fault. */
    readonly field: string | null,
  ) {
    super(code, field ? `${message} (${field})` : message);
  }
}

/** The ledger recorded the transaction as failed, for example with `insufficient_funds`. */
export class FailedError extends KanjoError {
  override name = "FailedError";

  constructor(
    code: string,
    message: string,
    readonly receipt: Receipt,
    /** The index of the operation that failed. None of the operations took effect. */
    readonly failedOperation: number | null,
    /** Why a contract reverted, if the code is `reverted` and the node could be asked. */
    readonly revert: Revert | null = null,
    /**
     * The transaction, user or wallet that this one repeats, if the code is `external_id_taken`,
     * `already_captured` or `payment_request_paid` and the node could be asked. That original stands.
     */
    readonly duplicateOf: string | null = null,
  ) {
    super(code, message);
  }
}

/** A read-only call reverted. The code is `reverted`. */
export class RevertedError extends KanjoError {
  override name = "RevertedError";

  constructor(
    message: string,
    readonly revert: Revert,
  ) {
    super("reverted", message);
  }
}

/** The transaction may have been recorded, or may still be. The code is `outcome_unknown`. */
export class OutcomeUnknownError extends KanjoError {
  override name = "OutcomeUnknownError";
  readonly transactionId: string;

  constructor(
    /** Submitting it again is safe. */
    readonly transaction: SignedTransaction,
    options?: ErrorOptions,
  ) {
    const advice = "Submit the same transaction again, or repeat the call with the same idempotency key.";
    super("outcome_unknown", `The outcome of transaction ${transaction.id} is unknown. ${advice}`, options);
    this.transactionId = transaction.id;
  }
}

/**
 * A proof is forged, malformed or below the trust policy. `spec/format-proofs.md` lists the codes.
 */
export class ProofError extends KanjoError {
  override name = "ProofError";
}

/** A webhook request is forged, too old or malformed. The code is `invalid_webhook`. */
export class WebhookError extends KanjoError {
  override name = "WebhookError";
}

/**
 * Makes the methods of a class throw if they get more arguments than `counts` says, by default one.
 * Plain JavaScript would drop the rest, such as a trailing `{ idempotencyKey }`, and pay twice.
 */
export function refuseSurplusArguments(
  { prototype }: { prototype: object },
  counts: Record<string, number> = {},
): void {
  for (const [name, { value: method }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
    if (name === "constructor" || typeof method !== "function") continue;
    const count = counts[name] ?? 1;
    Object.defineProperty(prototype, name, {
      value(this: unknown, ...given: unknown[]): unknown {
        if (given.length <= count) return method.apply(this, given);
        throw new InvalidArgumentError(name, "too many arguments; options go into the operation or to transaction()");
      },
    });
  }
}

/**
 * Throws if a destructured argument has members left: a misspelt `idempotencyKey` could pay twice.
 */
export function refuseUnknown(rest: object): void {
  const [name] = Object.keys(rest);
  if (name !== undefined) throw new InvalidArgumentError(name, "unknown option");
}
