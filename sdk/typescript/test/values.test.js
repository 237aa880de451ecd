import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { Webhook } from "standardwebhooks";
import { InvalidArgumentError, Kanjo, Key, ledger, Token, verifyWebhook, WebhookError } from "../dist/index.js";
import { boundsOf } from "../dist/period.js";
import { verifySignature } from "../dist/proof/light-client.js";

const [euro, yen] = [new Token(1, "EUR", 2), new Token(2, "JPY", 0)];

test("amounts are exact", () => {
  const units = ["12.5", "0.01", "7", "1.230", "9007199254740993.01"].map((text) => euro.amount(text).units);
  assert.deepEqual(units, [1250n, 1n, 700n, 123n, 900719925474099301n]);
  assert.deepEqual([euro.units(5n), euro.units(-1250n), yen.units(30n)].map(String), ["0.05", "-12.50", "30"]);
  for (const wrong of [
    12.5,
    12,
    12n,
    "0.001",
    "-1",
    "1e3",
    "1,000",
    " 1",
    "1\n",
    "1.",
    ".5",
    "",
    "１",
    null,
    yen.units(1n),
  ]) {
    assert.throws(() => euro.amount(wrong), InvalidArgumentError, inspect(wrong));
  }
});

test("a key signs with and without Web Crypto, and never shows its secret", async (t) => {
  const [key, digest] = [Key.generate(), Buffer.alloc(32, 7)];
  const signature = await key.sign(digest);
  assert.ok(verifySignature(key.publicKey.slice(8), digest.toString("hex"), Buffer.from(signature).toString("hex")));
  t.mock.method(crypto.subtle, "importKey", () => Promise.reject(new Error("not supported")));
  assert.deepEqual(await Key.fromSeed(key.seed()).sign(digest), signature);
  assert.ok(!`${inspect(key, { showHidden: true })}${JSON.stringify(key)}`.includes(key.seed()));
  await assert.rejects(
    Key.fromFile(`{"secret": ${key.seed()}`),
    (error) => !inspect(error).includes(key.seed().slice(0, 8)),
  );
});

test("a ledger with another genesis version is refused, without a further request", async (t) => {
  const genesis = { version: 200, unknown_to_this_build: true };
  const fetch = t.mock.fn(async () => Response.json(genesis));
  const refusal = { name: "UnsupportedGenesisError", code: "unsupported_format", version: 200 };
  await assert.rejects(Kanjo.connect({ nodes: ["http://127.0.0.1:1"], fetch, genesis }), refusal);
  await assert.rejects(Kanjo.connect({ nodes: ["http://127.0.0.1:1"], fetch }), refusal);
  assert.equal(fetch.mock.callCount(), 1);
});

test("a period consists of whole local days, also when the clock changes", () => {
  const day = (date, timeZone) => Object.values(boundsOf({ from: date, to: date, timeZone }));
  assert.deepEqual(day("2026-03-01", "Asia/Tokyo"), ["2026-02-28T15:00Z", "2026-03-01T15:00Z"].map(Date.parse));
  assert.deepEqual(day("2026-10-25", "Europe/Berlin"), ["2026-10-24T22:00Z", "2026-10-25T23:00Z"].map(Date.parse));
  // This day had no midnight.
  assert.deepEqual(day("2018-11-04", "America/Sao_Paulo"), ["2018-11-04T03:00Z", "2018-11-05T02:00Z"].map(Date.parse));
  for (const wrong of [
    { from: "2026-02-30" },
    { to: "1 March" },
    { timeZone: "Mars" },
    { from: "2026-03-02", to: "2026-03-01" },
  ]) {
    assert.throws(() => boundsOf(wrong), InvalidArgumentError);
  }
});

test("a webhook request must be signed, unchanged and recent", () => {
  const [secret, other] = [1, 2].map((byte) => `whsec_${Buffer.alloc(32, byte).toString("base64")}`);
  const type = "transaction.succeeded";
  const ids = { id: "1-0-0", transaction_id: "0".repeat(64), author: "kju1qyqszqgpqyqszqgpqyqszqgpqyejq29j" };
  const data = { ...ids, type, height: 1, time_ms: 1, result: "ok", entries: [], continued: false };
  const body = JSON.stringify({ type, timestamp: "1970-01-01T00:00:00Z", data });
  const headersAt = (ms) => ({
    "webhook-id": data.id,
    "webhook-timestamp": `${Math.floor(ms / 1000)}`,
    "webhook-signature": new Webhook(secret).sign(data.id, new Date(ms), body),
  });
  const headers = headersAt(Date.now());
  assert.equal(verifyWebhook(secret, headers, body).id, data.id);
  assert.equal(verifyWebhook(`${other}\n${secret}\n`, new Headers(headers), Buffer.from(body)).id, data.id);
  assert.throws(() => verifyWebhook(other, headers, body), WebhookError);
  assert.throws(() => verifyWebhook(secret, headers, `${body} `), WebhookError);
  assert.throws(() => verifyWebhook(secret, headersAt(Date.now() - 600_000), body), WebhookError);
  assert.throws(() => verifyWebhook(secret, {}, body), WebhookError);
  assert.throws(() => verifyWebhook(undefined, headers, body), InvalidArgumentError);
});

test("an address in mixed case must have its EIP-55 checksum", () => {
  const digits = "5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
  for (const right of [digits, digits.toLowerCase(), digits.toUpperCase()])
    assert.equal(ledger.Address.parse(`0x${right}`), `0x${digits.toLowerCase()}`);
  for (const wrong of [digits.replace("aA", "aa"), digits.replace("60", "06")])
    assert.throws(() => ledger.Address.parse(`0x${wrong}`), /EIP-55/);
});

test("only days that exist are dates", () => {
  for (const right of ["1900-01-01", "2024-02-29", "9998-12-31"]) assert.equal(ledger.Date.parse(right), right);
  const wrong = ["2023-02-29", "2024-04-31", "2024-13-01", "1899-12-31", "9999-01-01", "20240229", "2024-02-29T10:00"];
  for (const value of [...wrong, 20240229, new Date(), null])
    assert.throws(() => ledger.Date.parse(value), InvalidArgumentError, `${value}`);
});
