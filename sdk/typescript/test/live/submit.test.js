// Faults between the client and a real node: a payment is made once, and its outcome is never
// misreported.
import assert from "node:assert/strict";
import { test } from "node:test";
import { InvalidArgumentError, Kanjo, OutcomeUnknownError, SignedTransaction } from "../../dist/index.js";
import { connectThrough, fundedKey, genesis, kanjo, node, operator, startLossyProxy } from "./fixture.js";

/** Nothing listens here, and `fetch` does not block the port. */
const CLOSED = "http://127.0.0.1:2";
const payment = { to: operator.wallet, amount: "1", token: "JPY" };
const spent = async (key) => 100_000n - (await kanjo.balance(kanjo.account(key).wallet, "JPY")).balance.units;
const problem = (status, code) => Response.json({ code, detail: code }, { status });
const refusal = (code) => Response.json({ outcomes: [{ outcome: "refused", refusal: code, field: "" }] });

test("a lost or late response is recovered from the next node", async (t) => {
  const key = await fundedKey();
  const faults = [
    (it) => it.destroy(),
    (it) => it.writeHead(502).end("<html>"),
    (it) => it.end('{"outcomes":[]}'),
    () => {},
  ];
  for (const [index, fault] of faults.entries()) {
    const nodes = [CLOSED, await startLossyProxy(t, fault), node];
    const client = await Kanjo.connect({ nodes, genesis, submitTimeoutMs: index === 3 ? 6000 : undefined });
    assert.equal((await client.account(key).pay(payment)).replayed, false);
  }
  assert.equal(await spent(key), 4n);
});

test("after a lost response, no refusal and no outage is reported as a failure", async () => {
  const key = await fundedKey();
  const later = [
    ...["expired", "bad_signature", "no_leader", "wrong_chain"].map((code) => () => refusal(code)),
    () => problem(401, "unauthenticated"),
    () => problem(429, "rate_limited"),
    () => fetch(CLOSED),
  ];
  const check = async (respond) => {
    const transaction = await kanjo.account(key).transaction().pay(payment).sign();
    await kanjo.submit(transaction);
    let attempts = 0;
    const client = await connectThrough(() => (attempts++ ? respond() : Promise.reject(new TypeError("lost"))), {
      submitTimeoutMs: 700,
    });
    const error = await client.submit(transaction).catch((error) => error);
    assert.ok(error instanceof OutcomeUnknownError, error);
    assert.equal(error.transactionId, transaction.id);
    const restored = SignedTransaction.fromJSON(JSON.stringify(error.transaction));
    assert.equal((await kanjo.submit(restored)).replayed, true);
  };
  await Promise.all(later.map(check));
  assert.equal(await spent(key), BigInt(later.length));
});

test("cancellation in flight is an unknown outcome, and stays one while no node answers", async (t) => {
  const [key, cancel] = [await fundedKey(), new AbortController()];
  const client = await Kanjo.connect({ nodes: [await startLossyProxy(t, () => cancel.abort())], genesis });
  const error = await client
    .account(key)
    .pay({ ...payment, signal: cancel.signal })
    .catch((error) => error);
  assert.equal((await kanjo.outcome(error.transactionId)).id, error.transactionId);
  const offline = await Kanjo.connect({ nodes: [CLOSED], genesis });
  await assert.rejects(offline.submit(error.transaction), OutcomeUnknownError);
  await assert.rejects(kanjo.account(key).pay({ ...payment, signal: cancel.signal }), { name: "AbortError" });
  assert.equal(await spent(key), 1n);
});

test("what was certainly not recorded is not in doubt", async () => {
  const key = await fundedKey();
  const offline = await Kanjo.connect({ nodes: [CLOSED], genesis });
  await assert.rejects(offline.account(key).pay(payment), { name: "UnreachableError" });
  await assert.rejects(offline.status(), { name: "UnreachableError" });
  const stranger = await Kanjo.connect({ nodes: [node], genesis, apiKey: "unknown" });
  await assert.rejects(stranger.account(key).pay(payment), { name: "RefusedError", code: "unauthenticated" });
  const answers = [problem(429, "rate_limited"), refusal("overloaded"), problem(503, "no_leader")];
  const patient = await connectThrough((_, forward) => answers.shift() ?? forward());
  await patient.account(key).pay(payment);
  assert.equal(await spent(key), 1n);
});

test("concurrent payments share requests, and each gets its own outcome", async () => {
  const [key, { signal }] = [await fundedKey(), new AbortController()];
  let requests = 0;
  const payer = (await connectThrough((_, forward) => (requests++, forward()))).account(key);
  const amounts = Array.from({ length: 300 }, (_, index) => ["1", "0", "999999"][index % 3]);
  const results = await Promise.allSettled(amounts.map((amount) => payer.pay({ ...payment, amount, signal })));
  const expected = amounts.map((_, index) => [undefined, "zero_amount", "insufficient_funds"][index % 3]);
  assert.deepEqual(
    results.map((result) => result.reason?.code),
    expected,
  );
  assert.ok(requests < 150, `${requests} requests`);
  assert.equal(await spent(key), 100n);
});

test("misspelt and unsafe options are refused", async () => {
  const invalid = (field) => ({ name: "InvalidArgumentError", field });
  await assert.rejects(operator.pay({ ...payment, idempotency_key: "a" }), invalid("idempotency_key"));
  await assert.rejects(operator.pay({ ...payment, to: operator.user }), invalid("operations.0.to"));
  await assert.rejects(operator.pay({ ...payment, amount: 1 }), invalid("amount"));
  await assert.rejects(operator.createWallet({}), invalid("number"));
  const token = { symbol: "CAP", name: "Capped", decimals: 2, policy: { supply_cap_minor: "5" } };
  await assert.rejects(operator.createToken(token), invalid("policy.supply_cap_minor"));
  await assert.rejects(kanjo.statement(operator.wallet, { token: "JPY", time_zone: "UTC" }), invalid("time_zone"));
  await assert.rejects(kanjo.findUser({ externalId: "a" }), invalid("namespace"));
  await assert.rejects(Kanjo.connect({ nodes: [node], timeout: 1 }), invalid("timeout"));
  await assert.rejects(Kanjo.connect({ nodes: [node], genesis: undefined }), invalid("genesis"));
  for (const url of ["http://10.0.0.1", "http://localhost.example", "https://a@b", "https://a/v1", "node:1"]) {
    await assert.rejects(Kanjo.connect({ nodes: [url], genesis, apiKey: "key" }), invalid("nodes"));
  }
});

test("an idempotency key in a trailing argument is refused, not dropped", async () => {
  const key = await fundedKey();
  const [account, options] = [kanjo.account(key), { idempotencyKey: "k" }];
  const calls = [
    async () => account.pay(payment, options),
    async () => account.transaction().pay(payment, options).submit(),
    async () => account.transaction().pay(payment).submit(options),
    async () => kanjo.submit(await account.transaction().pay(payment).sign(), options),
  ];
  for (const call of calls) await assert.rejects(call, InvalidArgumentError);
  assert.equal(await spent(key), 0n);
});

test("an ambiguous split or request is not signed", async () => {
  const payer = kanjo.account(await fundedKey());
  const split = (amount, portion) =>
    payer.transaction().split({ amount, token: "JPY", parts: [{ to: operator.wallet, ...portion }] });
  const portions = [{}, { share: 0.5 }, { share: [0.5, 1] }, { share: [1, 1], amount: "9" }, { remainder: false }];
  const { requestId } = await operator.requestPayment({ amount: "9", token: "JPY", expiresAt: Date.now() + 3_600_000 });
  for (const builder of [
    ...portions.map((portion) => split("9", portion)),
    split(undefined, { remainder: true }),
    payer.transaction().payRequest({ request: requestId, amount: "1" }),
  ])
    await assert.rejects(builder.sign(), InvalidArgumentError);
});
