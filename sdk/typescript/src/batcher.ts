/**
 * Request coalescing: concurrent submissions share HTTP requests.
 *
 * There is no timer. A transaction leaves at once unless several requests are in flight, so batches
 * grow only under load. This module makes single attempts; `submitter.ts` decides about retries.
 */

import { concatBytes } from "@noble/hashes/utils.js";
import { encode, u32 } from "./codec.js";
import { Deadline } from "./deadline.js";
import { ApiError, type UnreachableError } from "./errors.js";
import { BatchSubmitResponse, type SubmitOutcome } from "./ledger.js";
import { parseResponse, readText, type Transport } from "./transport.js";

/**
 * The result of one attempt. It is `withdrawn` or `abandoned` if aborted before or after sending.
 */
export type Attempt = SubmitOutcome | ApiError | UnreachableError | "withdrawn" | "abandoned";

interface Entry {
  bytes: Uint8Array;
  resolve(attempt: Attempt): void;
  /** Set once the entry is part of a request. */
  request?: { deadline: Deadline; waiting: number };
}

const REQUESTS_MAX = 4;
const REQUEST_BYTES_MAX = 4 << 20;
/** An attempt gets extra time to upload its transactions at this rate. */
const UPLOAD_BYTES_PER_S = 32 << 10;
const HEADERS = { "content-type": "application/octet-stream", accept: "application/json" };

/** Refusals after which another node is more likely to accept. */
export const NODE_UNAVAILABLE = new Set(["no_leader", "stopping", "storage_full"]);

export class Batcher {
  readonly #queue = new Set<Entry>();
  #requests = 0;

  constructor(
    private readonly transport: Transport,
    private readonly maxBatch: number,
    private readonly attemptMs: number,
  ) {}

  /** Sends a transaction once. Never rejects. `signal` must not be aborted yet. */
  async send(bytes: Uint8Array, signal: AbortSignal): Promise<Attempt> {
    let resolve!: Entry["resolve"];
    const attempt = new Promise<Attempt>((settle) => (resolve = settle));
    const entry: Entry = { bytes, resolve };
    const abort = () => {
      resolve(this.#queue.delete(entry) ? "withdrawn" : "abandoned");
      if (entry.request && --entry.request.waiting === 0) entry.request.deadline.abort();
    };
    signal.addEventListener("abort", abort);
    // The microtask lets `Promise.all` over signed transactions fill one request.
    if (this.#queue.add(entry).size === 1) queueMicrotask(() => this.#flush());
    return attempt.finally(() => signal.removeEventListener("abort", abort));
  }

  #flush(): void {
    while (this.#queue.size > 0 && this.#requests < REQUESTS_MAX) {
      const batch: Entry[] = [];
      let size = 0;
      for (const entry of this.#queue) {
        size += entry.bytes.length;
        if (batch.length === this.maxBatch || (batch.length > 0 && size > REQUEST_BYTES_MAX)) break;
        batch.push(entry);
        this.#queue.delete(entry);
      }
      void this.#post(batch);
    }
  }

  async #post(batch: Entry[]): Promise<void> {
    const uploadMs = Math.ceil((1000 * batch.reduce((size, it) => size + it.bytes.length, 0)) / UPLOAD_BYTES_PER_S);
    const request = { deadline: new Deadline(this.attemptMs + uploadMs), waiting: batch.length };
    const failOver = this.transport.failover();
    for (const entry of batch) entry.request = request;
    this.#requests++;
    try {
      const body = concatBytes(...batch.flatMap(({ bytes }) => [encode(u32, bytes.length), bytes]));
      const init = { method: "POST", headers: HEADERS, body, signal: request.deadline.signal };
      const { outcomes } = parseResponse(
        BatchSubmitResponse,
        await this.transport.send("/v1/transactions", init, readText),
      );
      if (outcomes.length !== batch.length) throw new ApiError("bad_response", "The response lacks outcomes.", 200);
      if (outcomes.some((it) => it.outcome === "refused" && NODE_UNAVAILABLE.has(it.refusal))) failOver();
      outcomes.forEach((outcome, index) => batch[index]?.resolve(outcome));
    } catch (error) {
      const isThrottled = error instanceof ApiError && (error.status === 429 || error.code === "overloaded");
      if (!isThrottled) failOver();
      for (const entry of batch) entry.resolve(error as ApiError | UnreachableError);
    } finally {
      request.deadline.end();
      this.#requests--;
      this.#flush();
    }
  }
}
