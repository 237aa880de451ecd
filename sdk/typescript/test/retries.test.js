// Retries against a scripted `fetch`. The tests read the delays of timers, and never measure time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Batcher } from "../dist/batcher.js";
import { backOff, TIMER_MAX_MS } from "../dist/deadline.js";
import { Submitter } from "../dist/submitter.js";
import { Transport } from "../dist/transport.js";

const TIMEOUT_MS = 60_000;
const problem = (status, code) => Response.json({ code, detail: "" }, { status, headers: { "retry-after": "1" } });
const refusal = (refusal, field = "") => Response.json({ outcomes: [{ outcome: "refused", refusal, field }] });
const transportOf = (fetch) => new Transport(["http://127.0.0.1:2"], undefined, TIMEOUT_MS, fetch);

/** Returns a list that collects the delays of timers. Backoffs end at once, and timeouts never. */
function recordDelays(t, random) {
  const delays = [];
  t.mock.method(Math, "random", () => random);
  t.mock.method(globalThis, "setTimeout", (run, ms) => {
    delays.push(ms);
    if (ms < TIMEOUT_MS) setImmediate(run);
  });
  return delays;
}

/** Submits until the answers run out, then cancels, and returns the error. */
function submit(answers) {
  const transaction = { id: "ab".repeat(32), bytes: new Uint8Array(32), body: { operations: [] } };
  const cancel = new AbortController();
  const transport = transportOf(async () => answers.shift());
  const batcher = new Batcher(transport, 1, TIMEOUT_MS);
  const send = (...args) => batcher.send(...args).finally(() => answers.length || cancel.abort());
  return new Submitter(transport, { send }, TIMEOUT_MS).submit(transaction, cancel.signal).catch((error) => error);
}

for (const [random, expected] of [
  [0, [25, 1025, 1050, 2000, 31_000]],
  [0.5, [37.5, 1537.5, 1575, 3000, 32_000]],
]) {
  test(`the wait grows to a limit, with the jitter ${random} on top of the minimum`, async (t) => {
    const delays = recordDelays(t, random);
    await backOff(1, 0);
    for (const failures of [1, 2, 5000]) await backOff(failures, 1000);
    await backOff(5000, 30_000);
    assert.deepEqual(delays, expected);
  });
}

test("429, 503 and an overloaded outcome are retried, a 429 after its Retry-After", async (t) => {
  const delays = recordDelays(t, 0);
  await submit([problem(429, "overloaded"), problem(503, "no_leader"), refusal("overloaded"), refusal("expired")]);
  const waits = delays.filter((ms) => ms < TIMEOUT_MS);
  assert.deepEqual(waits, [1025, 50, 100]);
});

test("a transaction that the node could not look up is in doubt", async () => {
  assert.equal((await submit([refusal("overloaded", "index")])).name, "OutcomeUnknownError");
  assert.notEqual((await submit([refusal("overloaded", "block")])).name, "OutcomeUnknownError");
});

test("an attempt has extra time for its upload, and its timer never overflows", async (t) => {
  const [delays, transport] = [recordDelays(t, 0), transportOf(async () => refusal("overloaded"))];
  for (const attemptMs of [TIMEOUT_MS, TIMER_MAX_MS])
    await new Batcher(transport, 1, attemptMs).send(new Uint8Array(1 << 20), new AbortController().signal);
  assert.deepEqual(delays, [TIMEOUT_MS + 32_000]);
});
