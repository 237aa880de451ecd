// Contracts and bridges on a real node.
import assert from "node:assert/strict";
import { test } from "node:test";
import { p256 } from "@noble/curves/nist.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { passkeyOf, signedDigest } from "../../dist/assertion.js";
import { bridgeId, decodeRevert, Key, tokenAddress, walletAddress, walletOfAddress } from "../../dist/index.js";
import { connectThrough, fundedKey, kanjo, operator } from "./fixture.js";

/** A contract that stores its input in slot 0. */
const code = "0x645f355f55005f526005601bf3";
const yen = tokenAddress((await kanjo.token("JPY")).id);
const hex = (bytes) => Buffer.from(bytes).toString("hex");
const word = (value) => BigInt(value).toString(16).padStart(64, "0");
const transfer = (to, units) => ({ to: yen, input: `0xa9059cbb${word(to)}${word(units)}` });
const nobody = walletAddress(kanjo.account(Key.generate()).wallet);

function softwarePasskey() {
  const { secretKey, publicKey } = p256.keygen();
  const device = { point: hex(publicKey), authenticator_data: `${hex(sha256(Buffer.from("localhost")))}0500000000` };
  async function sign(digest) {
    const challenge = Buffer.from(digest).toString("base64url");
    const client_data = hex(JSON.stringify({ type: "webauthn.get", challenge, origin: "http://localhost" }));
    const assertion = { ...device, client_data };
    return { assertion, signature: hex(p256.sign(signedDigest(assertion), secretKey, { prehash: false })) };
  }
  return { publicKey: passkeyOf(device), sign };
}

test("two of three keys, one a passkey, deploy and call contracts, with proven results", async () => {
  const keys = [softwarePasskey(), Key.generate(), Key.generate()];
  const access = { shared: { threshold: 2, keys: keys.map((key) => key.publicKey) } };
  const board = kanjo.account(keys.slice(0, 2), { access });
  await operator.transaction().createUser({ access }).issue({ to: board.wallet, amount: "9", token: "JPY" }).submit();
  const [{ created }] = (await board.deployContract({ code })).calls;
  const { id, calls } = await board
    .transaction()
    .callContract({ to: created, input: word(42) })
    .callContract(transfer(created, 5))
    .submit();
  assert.deepEqual([calls[1].output, calls[1].logs[0].data].map(BigInt), [1n, 5n]);
  assert.equal(walletOfAddress(kanjo.chain, calls[0].from), board.wallet);
  assert.equal(`${(await kanjo.balance(walletOfAddress(kanjo.chain, created), "JPY")).balance}`, "5");
  assert.equal(BigInt(await kanjo.readContract({ to: yen, input: `70a08231${word(created)}` })), 5n);
  assert.equal((await kanjo.proveStorage(created, 0n)).value, 42n);
  assert.equal((await kanjo.proveStorage(created, 2n ** 256n - 1n)).value, 0n);
  await assert.rejects(kanjo.proveStorage(created, -1n), { field: "slot" });

  // Later receipts in its partition retire it.
  for (let round = 0; ; round++) {
    const proof = await kanjo.proveEvmReceipt(id);
    assert.deepEqual(proof.calls, calls);
    if (proof.fact.kind === "version") break;
    assert.ok(round < 200, "the receipt is never retired");
    await Promise.all(Array.from({ length: 8 }, () => operator.callContract({ to: created, input: "" })));
  }
});

test("a revert has its data and reason, in a transaction and in a read", async () => {
  const payer = kanjo.account(await fundedKey());
  const failure = await payer.callContract(transfer(nobody, 1)).catch((error) => error);
  assert.deepEqual([failure.name, failure.revert.reason], ["FailedError", "unknown_target_wallet"]);
  assert.equal((await kanjo.proveEvmReceipt(failure.receipt.id)).result, "reverted");
  const read = kanjo.readContract({ ...transfer(nobody, 1), sender: walletAddress(payer.wallet) });
  await assert.rejects(read, { name: "RevertedError", revert: failure.revert });
  for (const data of ["0x", "0xe450d38c", failure.revert.data.slice(0, 140)])
    assert.equal(decodeRevert(data).reason, null);
});

test("temporary errors are retried, in HTTP and in JSON-RPC, and others are not", async () => {
  const faults = [];
  const client = await connectThrough((_, forward) => faults.shift() ?? forward());
  const rpc = (code, message) => Response.json({ error: { code, message } });
  const unavailable = () => Response.json({ code: "block_unavailable", detail: "" }, { status: 503 });
  const read = () => client.readContract({ to: yen, input: `70a08231${word(nobody)}` });
  faults.push(unavailable(), rpc(-32002, "block_unavailable: Retry."), rpc(-32005, "rate_limited: Wait."));
  assert.equal(BigInt(await read()), 0n);
  for (const fault of [rpc(-32002, "dropped: Gone."), rpc(-32005, "too large"), rpc(-32000, "forbidden: No.")]) {
    faults.push(fault);
    await assert.rejects(read(), { code: "call_failed" });
  }
  faults.push(unavailable());
  assert.ok((await client.account(await fundedKey()).deployContract({ code })).calls);
});

test("an outcome stands if its results cannot be read", async () => {
  const blind = await connectThrough((_, forward, { method }) => (method === "POST" ? forward() : new Response("?")));
  const payer = blind.account(await fundedKey());
  assert.equal((await payer.deployContract({ code })).calls, undefined);
  await assert.rejects(payer.callContract(transfer(nobody, 1)), { code: "reverted", revert: null });
});

test("a transfer over a bridge is proven to be in flight", async () => {
  const [name, to] = [`b${Date.now()}`, "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"];
  const [bridge, signers] = [bridgeId(kanjo.chain, name), { addresses: [to], threshold: 1 }];
  const { id: token } = await kanjo.token("JPY");
  await operator
    .transaction()
    .add({ type: "bridge", operation: { type: "register", name, chain_id: Date.now(), contract: to, signers } })
    .add({ type: "bridge", operation: { type: "allow", bridge, token, limits: { daily_minor: 100n } } })
    .submit();
  await assert.rejects(
    async () => operator.bridgeSend({ bridge, to: to.replace("5a", "6a"), amount: "7", token }),
    /EIP-55/,
  );
  const { transfers } = await kanjo.account(await fundedKey()).bridgeSend({ bridge, to, amount: "7", token });
  const { transfer } = await kanjo.proveBridgeTransfer(bridge, transfers[0].sequence);
  assert.deepEqual([transfer.amount_minor, transfer.result], [7n, null]);
  await assert.rejects(kanjo.proveBridgeTransfer(bridge, 1, { direction: "inbound" }), { code: "unknown_record" });
});
