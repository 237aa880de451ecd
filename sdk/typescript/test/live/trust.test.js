// Keys, long statements and streams on a real node, and a node that lies.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { p256 } from "@noble/curves/nist.js";
import { Kanjo, Key, stringify, verifyProof } from "../../dist/index.js";
import { connectThrough, fundedKey, genesis, kanjo, node, operator } from "./fixture.js";

const scratch = mkdtempSync(`${process.env.KANJO_DEV}-`);
const yen = (to, amount = "1") => ({ to, amount, token: "JPY" });
const rewrite = async (response, from, to) => new Response((await response.text()).replace(from, to));

test("an encrypted key file of the command line can be read", async () => {
  execFileSync("kanjo", ["key", "new", "a"], {
    env: { ...process.env, KANJO_HOME: scratch, KANJO_PASSPHRASE: "合言葉 1" },
  });
  const text = readFileSync(`${scratch}/keys/a.json`, "utf8");
  await assert.rejects(Key.fromFile(text), { field: "passphrase" });
  assert.equal((await Key.fromFile(text, "合言葉 1")).publicKey, JSON.parse(text).public);
});

test("two of three keys, one in an external signer, sign as a party", async () => {
  const { secretKey, publicKey } = p256.keygen();
  const external = {
    publicKey: `p256:${Buffer.from(publicKey).toString("hex")}`,
    sign: async (digest) => p256.sign(digest, secretKey, { prehash: false }),
  };
  const keys = [external, Key.generate(), Key.generate()];
  const access = { shared: { threshold: 2, keys: keys.map((key) => key.publicKey) } };
  assert.throws(() => kanjo.account(external, { access }), { field: "signers" });
  const [shared, other] = [kanjo.account(keys.slice(0, 2), { access }), kanjo.account(await fundedKey())];
  await operator.transaction().createUser({ access }).issue(yen(shared.wallet, "5")).submit();
  const sweep = operator.transaction().signedBy(shared, other);
  await sweep
    .pay({ from: shared.wallet, ...yen(other.wallet, "2") })
    .pay({ from: other.wallet, ...yen(operator.wallet) })
    .submit();
  assert.equal(`${(await kanjo.balance(shared.wallet, "JPY")).available}`, "3");
});

test("a node cannot change what an amount means, or answer another question", async () => {
  const symbol = `T${Date.now() % 1e9}`;
  await operator
    .transaction()
    .createToken({ symbol, name: "A", decimals: 2, policy: {} })
    .createToken({ symbol: `${symbol}B`, name: "B", decimals: 6, policy: {} })
    .submit();
  let requests = 0;
  const counting = await connectThrough((_, forward) => (requests++, forward()));
  const [{ id }] = await Promise.all([symbol, symbol, symbol].map((it) => counting.token(it)));
  assert.equal(requests, 2, "one search and one proof");
  const decimals = await connectThrough(async (_, forward) =>
    rewrite(await forward(), /"decimals": ?2/, '"decimals": 6'),
  );
  await assert.rejects(decimals.token(symbol), { code: "state_root_mismatch" });
  const number = await connectThrough((url, forward) => forward(url.replace(symbol, id + 1)));
  await assert.rejects(number.token(symbol), { code: "wrong_subject" });

  const { wallet } = kanjo.account(await fundedKey());
  const other = await connectThrough((url, forward) => forward(url.replace(wallet, operator.wallet)));
  await assert.rejects(other.proveWallet(wallet), { code: "wrong_subject" });
  const shorter = await connectThrough((url, forward) => forward(url.replace("from_ms=0", "from_ms=1")));
  await assert.rejects(shorter.proveStatement(wallet, { token: "JPY" }), { code: "wrong_subject" });
});

test("a client links its proofs to its trusted header", async () => {
  const { at } = await kanjo.proveWallet(operator.wallet);
  const { id } = await operator.issue(yen(operator.wallet));
  const pinned = (hash) =>
    Kanjo.connect({ nodes: [node], genesis, trust: { trustedHeader: { hash, height: at.height } } });
  assert.equal((await (await pinned(at.header)).proveTransaction(id)).trust.trusted_height, at.height);
  await assert.rejects((await pinned("0".repeat(64))).proveTransaction(id), { code: "other_history" });
});

test("the pages of a long statement are joined, in JSON, CSV and one proof", async () => {
  const payer = kanjo.account(await fundedKey());
  await Promise.all(Array.from({ length: 1100 }, () => payer.pay({ ...yen(operator.wallet), reference: 'a,"b"' })));
  const statement = await kanjo.statement(payer.wallet, { token: "JPY" });
  assert.deepEqual(
    [
      statement.entries.length,
      statement.total_debits_minor,
      statement.opening_booked_minor,
      statement.closing_booked_minor,
    ],
    [1101, 1100n, 0n, 98_900n],
  );
  const smallPages = await connectThrough((url, forward) => forward(`${url}&limit=400`));
  const csv = await smallPages.statementCsv(payer.wallet, { token: "JPY" });
  assert.equal(csv, await kanjo.statementCsv(payer.wallet, { token: "JPY" }));
  assert.equal(csv.lastIndexOf("\ufeff"), 0);

  let pages = 0;
  const counting = await connectThrough((_, forward) => (pages++, forward()));
  const { fact, file } = await counting.proveStatement(payer.wallet, { token: "JPY" });
  assert.ok(pages > 1);
  assert.deepEqual(
    fact.lines.map((line) => line.after.balance_minor),
    statement.entries.map((entry) => entry.balance_minor),
  );
  assert.deepEqual(verifyProof(stringify(file), genesis).fact, fact);
  writeFileSync(`${scratch}/proof`, stringify(file));
  execFileSync("kanjo", ["proof", "check", `${scratch}/proof`, "--genesis", `${process.env.KANJO_DEV}/genesis.json`]);
});

test("a subscription that is cut in the middle of events resumes without gap or repeat", async () => {
  const payer = kanjo.account(await fundedKey());
  const after = `${(await kanjo.status()).height}`;
  const ids = [];
  for (let count = 0; count < 6; count++) ids.push((await payer.pay(yen(operator.wallet))).id);
  let connections = 0;
  const cutting = await connectThrough(async (_, forward) => {
    let remaining = 2000 + connections++;
    const transform = (chunk, stream) => {
      stream.enqueue(chunk.subarray(0, remaining));
      if ((remaining -= chunk.length) <= 0) stream.terminate();
    };
    return new Response((await forward()).body.pipeThrough(new TransformStream({ transform })));
  });
  const [received, stop] = [[], new AbortController()];
  for await (const event of cutting.events({ after, wallet: payer.wallet, signal: stop.signal })) {
    if (received.push(event.transaction_id) === ids.length) setTimeout(() => stop.abort(), 100);
  }
  assert.deepEqual(received, ids);
  assert.ok(connections > 1);
  await assert.rejects(kanjo.events({ after: "x" }).next(), { name: "ApiError", status: 400 });
});
