/**
 * HTTP: failover between nodes, timeouts, size limits and retries of reads.
 *
 * An API key leaves this machine only over TLS, and no redirect is followed.
 */

import { type Codec, parseJson, stringify } from "./codec.js";
import { backOff, Deadline } from "./deadline.js";
import {
  ApiError,
  InvalidArgumentError,
  LedgerRestoredError,
  UnreachableError,
  UnsupportedGenesisError,
} from "./errors.js";

/** The parameters of a query string. Those without a value are left out. */
export type Query = Record<string, string | number | null | undefined>;

const RESPONSE_BYTES_MAX = 64 << 20;
const RETRY_AFTER_MAX_MS = 60_000;
/** After so many rounds in which no node could be reached, waiting longer is unlikely to help. */
const UNREACHABLE_ROUNDS_MAX = 3;
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/;
/** Node's codes for failures before a request is sent. Other runtimes do not tell. */
const NOT_CONNECTED =
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|UNABLE_TO_VERIFY_LEAF_SIGNATURE)$|CERT/;

/** Returns whether a request certainly never reached its node. */
export function wasNotSent(error: UnreachableError): boolean {
  return NOT_CONNECTED.test(`${(error.cause as { cause?: { code?: string } } | undefined)?.cause?.code}`);
}

/** Returns whether another attempt at a read may succeed. */
export function isTemporary(error: unknown): error is ApiError | UnreachableError {
  const isBusy = error instanceof ApiError && (error.status >= 500 || [408, 421, 429].includes(error.status));
  return isBusy || error instanceof UnreachableError;
}

/** Parses a response. Throws {@link ApiError} with the code `bad_response`. */
export function parseResponse<T>(codec: Codec<T>, text: string): T {
  try {
    return parseJson("response", codec, text);
  } catch (error) {
    if (error instanceof UnsupportedGenesisError) throw error;
    throw new ApiError("bad_response", `The response is not that of a Kanjo node (${(error as Error).message}).`, 200);
  }
}

function checkNode(text: string, hasKey: boolean): string {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (!url || !/^https?:$/.test(url.protocol) || url.href !== `${url.origin}/`) {
    throw new InvalidArgumentError("nodes", "expected only a scheme, host and port, such as http://127.0.0.1:8480");
  }
  if (hasKey && url.protocol === "http:" && !LOOPBACK.test(url.hostname)) {
    throw new InvalidArgumentError("nodes", `an API key is sent to ${url.hostname} only with https`);
  }
  return url.origin;
}

/** Reads a body of bounded size. */
export async function readText(response: Response): Promise<string> {
  const [reader, decoder] = [response.body?.getReader(), new TextDecoder()];
  let [text, size] = ["", 0];
  for (let chunk = await reader?.read(); chunk?.value; chunk = await reader?.read()) {
    size += chunk.value.length;
    if (size > RESPONSE_BYTES_MAX) {
      await reader?.cancel();
      throw new ApiError("bad_response", "The response exceeds 64 MiB.", response.status);
    }
    text += decoder.decode(chunk.value, { stream: true });
  }
  return text + decoder.decode();
}

async function problemOf(response: Response): Promise<ApiError> {
  const [text, { status }] = [await readText(response), response];
  const seconds = status === 429 ? Math.max(Number(response.headers.get("retry-after")) || 0, 0) : 0;
  const retryAfterMs = Math.min(seconds * 1000, RETRY_AFTER_MAX_MS);
  try {
    const { code, detail, field, position, common_height, resume_after } = JSON.parse(text);
    if (code === "ledger_restored" && Number.isInteger(common_height))
      return new LedgerRestoredError(`${detail}`, field, common_height, `${resume_after}`);
    if (typeof code === "string" && typeof detail === "string")
      return new ApiError(code, detail, status, field, retryAfterMs, position);
  } catch {
    // Not JSON: a proxy or another kind of server has answered.
  }
  return new ApiError(
    "bad_response",
    `HTTP ${status} without a Kanjo error; is this a node?`,
    status,
    null,
    retryAfterMs,
  );
}

/** The nodes of one ledger. All requests go to one of them until it fails. */
export class Transport {
  readonly #nodes: string[];
  readonly #credentials: Record<string, string>;
  readonly #fetch: typeof fetch;
  #current = 0;
  #height = 0;
  /** The timeline of the first response, or of the last restore that the caller was told of. */
  #timeline: string | null = null;

  constructor(
    nodes: readonly string[],
    apiKey: string | undefined,
    readonly timeoutMs: number,
    customFetch: typeof fetch = (url, init) => fetch(url, init),
  ) {
    if (!Array.isArray(nodes) || nodes.length === 0)
      throw new InvalidArgumentError("nodes", "expected an array of URLs");
    if (apiKey !== undefined && !/^\s*[!-~]+\s*$/.test(apiKey)) throw new InvalidArgumentError("apiKey", "malformed");
    this.#nodes = nodes.map((node) => checkNode(node, apiKey !== undefined));
    this.#credentials = apiKey ? { authorization: `Bearer ${apiKey.trim()}` } : {};
    // A browser's `fetch` throws if it is called as a method of another object.
    this.#fetch = (url, init) => customFetch(url, init);
  }

  /** The number of consecutive connection failures after which a call gives up. */
  get unreachableMax(): number {
    return UNREACHABLE_ROUNDS_MAX * this.#nodes.length;
  }

  /** Returns the time for one attempt: a node that hangs must leave time to ask another. */
  attemptMs(totalMs: number): number {
    return this.#nodes.length > 1 ? Math.ceil(totalMs / 3) : totalMs;
  }

  /** Makes later reads wait for the block at `height` (read-your-writes). */
  noteHeight(height: number): void {
    this.#height = Math.max(this.#height, height);
  }

  /** Returns a function that moves on from the current node, unless another request already has. */
  failover(): () => void {
    const failed = this.#current;
    return () => void (this.#current = Math.max(this.#current, failed + 1));
  }

  /**
   * Makes one attempt, and reads a successful response. Throws {@link ApiError} or
   * {@link UnreachableError}.
   */
  async send<T>(path: string, init: RequestInit, read: (response: Response) => Promise<T>): Promise<T> {
    const node = this.#nodes[this.#current % this.#nodes.length];
    const headers = { ...this.#credentials, ...init.headers };
    try {
      const response = await this.#fetch(node + path, { ...init, headers, redirect: "manual" });
      const timeline = response.headers.get("kanjo-timeline");
      this.#timeline ??= timeline;
      if (response.ok) return await read(response);
      const problem = await problemOf(response);
      if (problem instanceof LedgerRestoredError && timeline !== this.#timeline)
        [this.#timeline, this.#height] = [timeline, 0];
      throw problem;
    } catch (cause) {
      if (cause instanceof ApiError) throw cause;
      const reason = (cause as Error | undefined)?.cause ?? cause;
      throw new UnreachableError(`No answer from ${node}: ${(reason as Error | undefined)?.message || reason}`, {
        cause,
      });
    }
  }

  /** Reads with retries: a GET, or a POST of `json`. Cancellation throws the reason of `signal`. */
  async open<T>(
    path: string,
    query: Query,
    signal: AbortSignal | undefined,
    read: (response: Response) => Promise<T>,
    json?: object,
  ) {
    const post = json && { method: "POST", body: stringify(json) };
    const pairs = Object.entries(query).flatMap(([name, value]) => (value == null ? [] : [[name, `${value}`]]));
    const target = pairs.length > 0 ? `${path}?${new URLSearchParams(pairs)}` : path;
    const deadline = new Deadline(this.timeoutMs, signal);
    let answer: ApiError | undefined;
    try {
      for (let failures = 1; ; failures++) {
        const [attempt, failOver] = [new Deadline(this.attemptMs(this.timeoutMs), deadline.signal), this.failover()];
        const headers: Record<string, string> = this.#height > 0 ? { "kanjo-at-least": `${this.#height}` } : {};
        if (this.#timeline) headers["kanjo-timeline"] = this.#timeline;
        if (post) headers["content-type"] = "application/json";
        try {
          return await this.send(target, { ...post, headers, signal: attempt.signal }, read);
        } catch (error) {
          signal?.throwIfAborted();
          if (!isTemporary(error)) throw error;
          // One node's reason says more than that another one is down.
          if (error instanceof ApiError) answer = error;
          if (!(error instanceof ApiError && error.status === 429)) failOver();
          if (!answer && failures >= this.unreachableMax) throw error;
          const minimumMs = error instanceof ApiError ? error.retryAfterMs : 0;
          await backOff(Math.ceil(failures / this.#nodes.length), minimumMs, deadline.signal);
          signal?.throwIfAborted();
          if (deadline.signal.aborted) throw answer ?? error;
        } finally {
          attempt.end();
        }
      }
    } finally {
      deadline.end();
    }
  }

  /** Gets a JSON resource. */
  async get<T>(codec: Codec<T>, path: string, query: Query, signal?: AbortSignal): Promise<T> {
    return parseResponse(codec, await this.open(path, query, signal, readText));
  }
}
