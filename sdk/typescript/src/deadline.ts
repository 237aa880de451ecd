/** Timeouts, cancellation and backoff. No timer outlives its call, so a process can always exit. */

const BACKOFF_FIRST_MS = 50;
const BACKOFF_MAX_MS = 2000;
/** The largest delay that `setTimeout` honours. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

/** The deadlines that follow each signal. They share one listener, because Node warns above ten. */
const followers = new WeakMap<AbortSignal, Set<AbortController>>();

function followersOf(signal: AbortSignal): Set<AbortController> {
  const all = followers.get(signal) ?? new Set();
  if (!followers.has(signal)) {
    followers.set(signal, all);
    signal.addEventListener("abort", () => all.forEach((follower) => follower.abort(signal.reason)));
  }
  return all;
}

/** A signal that is aborted after a time, or with the caller's signal. Call `end` when done. */
export class Deadline extends AbortController {
  readonly #siblings: Set<AbortController> | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(ms: number, parent?: AbortSignal) {
    super();
    this.#siblings = parent && followersOf(parent).add(this);
    if (parent?.aborted) this.abort(parent.reason);
    this.restart(ms);
  }

  /** Sets the remaining time. */
  restart(ms: number): void {
    clearTimeout(this.#timer);
    if (ms > TIMER_MAX_MS) return;
    this.#timer = setTimeout(() => this.abort(new DOMException(`no answer in ${ms} ms`, "TimeoutError")), ms);
  }

  end(): void {
    clearTimeout(this.#timer);
    this.#siblings?.delete(this);
  }
}

/**
 * Waits after `failures` failed attempts, for at least `minimumMs`. Returns early if aborted. The
 * jitter is added to that minimum, so that clients that were refused together return apart.
 */
export async function backOff(failures: number, minimumMs: number, signal?: AbortSignal): Promise<void> {
  const ms = minimumMs + Math.min(BACKOFF_FIRST_MS * 2 ** (failures - 1), BACKOFF_MAX_MS) / 2;
  const wait = new Deadline(ms + Math.random() * Math.min(ms, BACKOFF_MAX_MS), signal);
  if (!wait.signal.aborted) await new Promise((resolve) => wait.signal.addEventListener("abort", resolve));
  wait.end();
}
