// The vectors of spec/vectors. Those of stored blocks do not apply: a client never reads one.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { verifyAssertion } from "../dist/assertion.js";
import { encode } from "../dist/codec.js";
import { digest, itemId } from "../dist/ids.js";
import { ProofError, SignedTransaction, stringify, userId, verifyProof, walletId } from "../dist/index.js";
import * as ledger from "../dist/ledger.js";
import { chainId, headerHash, verifySignature } from "../dist/proof/light-client.js";
import { locate, partitionOf } from "../dist/proof/row-key.js";
import { recordHash } from "../dist/proof/rows.js";
import { filterBounds, ordered } from "../dist/proof/table-key.js";
import { transactionId } from "../dist/transaction.js";

function read(name) {
  const vectors = JSON.parse(readFileSync(new URL(`../../../spec/vectors/${name}.json`, import.meta.url), "utf8"));
  assert.ok(Object.keys(vectors).length > 0, `${name}.json is empty`);
  return vectors;
}
const hex = (bytes) => Buffer.from(bytes).toString("hex");

/** Computes the values that the SDK derives from each type. */
const DERIVED = {
  Access: (access, { chain }) => ({
    user_0: userId(chain, access),
    user_1: userId(chain, access, 1),
    wallet_0_of_user_0: walletId(chain, userId(chain, access)),
    wallet_7_of_user_0: walletId(chain, userId(chain, access), 7n),
  }),
  Genesis: (genesis) => ({ chain_id: chainId(genesis) }),
  TransactionBody: (body) => ({ id: transactionId(body) }),
  SignedTransaction: (signed) => ({
    id: SignedTransaction.fromJSON(JSON.stringify(SignedTransaction.fromJSON(signed))).id,
  }),
  Header: (header) => ({ hash: headerHash(header) }),
  Receipt: (receipt) => ({ hash: digest("kanjo/receipt/1", encode(ledger.Receipt, receipt)) }),
  Value: (value) => ({ ordered: ordered(value), row_key_in_table_3: filterBounds({ key: [value] }, "c0000000")[0] }),
  Record(record) {
    if (record.table === "transaction") return { hash: recordHash(record) };
    const [name, row_key] = locate(record);
    return {
      hash: recordHash(record),
      row_key,
      table: `${encode(ledger.Table, name)[0]}`,
      partition: `${partitionOf(row_key)}`,
    };
  },
};

test("every value has the bytes and the hashes of its vector", () => {
  const aliases = { Evidence: "ReversalEvidence" };
  const unused = ["Signers", "Attribute"];
  for (const { type, name, json, bytes, derived } of read("encoding").filter((it) => !unused.includes(it.type))) {
    const codec = ledger[aliases[type] ?? type];
    assert.ok(codec, type);
    const value = codec.parse(json);
    assert.equal(hex(encode(codec, value)), bytes, `${type} ${name}`);
    assert.deepEqual(codec.parse(JSON.parse(stringify(value))), value, `${type} ${name}`);
    const own = derived && DERIVED[type]?.(value, derived);
    assert.deepEqual({ ...derived, ...own }, { ...derived }, `${type} ${name}`);
  }
});

test("the id of an item follows from its transaction", () => {
  const items = read("encoding").filter(({ type, derived }) => type.endsWith("Id") && derived?.transaction);
  assert.ok(items.length >= 4);
  for (const { name, derived } of items) {
    const [operation, part = 0] = name.match(/\d+/g).map(Number);
    assert.equal(itemId(derived.text.slice(0, 3), derived.transaction, operation, part), derived.text, name);
  }
});

test("signatures are verified by the rules of ZIP 215", () => {
  for (const { name, key, digest, signature, accept } of read("zip215")) {
    assert.equal(verifySignature(key, digest, signature), accept, name);
  }
});

const { geneses, vectors } = read("proofs");

function verify({ file, genesis, policy }) {
  const {
    min_signers: minSigners,
    min_executors: minExecutors,
    trusted_header: trustedHeader,
    max_age,
    subject,
  } = policy;
  return verifyProof(file, geneses[genesis], {
    minSigners,
    minExecutors,
    trustedHeader,
    subject,
    maxAgeMs: max_age?.age_ms,
    nowMs: max_age?.now_ms,
  });
}

test("every proof gets the verdict of its vector", () => {
  for (const vector of vectors) {
    if (vector.verdict !== "accepted") {
      assert.throws(() => verify(vector), { name: "ProofError", code: vector.verdict }, vector.name);
      continue;
    }
    const { at, trust, fact } = JSON.parse(stringify(verify(vector)));
    assert.deepEqual({ at, trust, ...(vector.statement.fact && { fact }) }, vector.statement, vector.name);
  }
});

/** Yields each object in a JSON value with each of its keys. */
function* members(json) {
  for (const [key, value] of Object.entries(json)) {
    yield [json, key];
    if (typeof value === "object" && value !== null) yield* members(value);
  }
}

test("a malformed proof is a ProofError, and unknown members never reach a fact", () => {
  const vector = structuredClone(vectors.find(({ name }) => name === "state"));
  for (const [parent, key] of members(vector.file)) {
    const original = parent[key];
    for (const wrong of [null, -1, 2 ** 53, { a: 1 }]) {
      parent[key] = wrong;
      if (original !== null) assert.throws(() => verify(vector), ProofError, key);
    }
    parent[key] = original;
  }
  for (const text of ["", "[]", '{"kanjo_proof": 3}'])
    assert.throws(() => verify({ ...vector, file: text }), { code: "decode" });
  vector.file.proof.row.record.forged = true;
  assert.ok(!("forged" in verify(vector).fact.record));
  assert.throws(() => verifyProof(vector.file, geneses[vector.genesis], { min_signers: 3 }), {
    code: "invalid_argument",
  });
});

test("every assertion gets its verdict", () => {
  for (const { name, key, challenge, signature, verdict } of read("passkeys")) {
    const verify = () => verifyAssertion(ledger.PublicKey.parse(key), challenge, ledger.KeySignature.parse(signature));
    if (verdict === "accepted") assert.doesNotThrow(verify, name);
    else assert.throws(verify, { name: "ProofError", code: verdict }, name);
  }
});

test("a proof of another genesis version is not called malformed", () => {
  const genesis = { ...geneses[vectors[0].genesis], version: 1 };
  assert.throws(() => verifyProof({ kanjo_proof: 2 }, genesis), { code: "genesis" });
});
