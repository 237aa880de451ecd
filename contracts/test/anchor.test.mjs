// The anchor contract on anvil, with the specification's proofs and with generated histories.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ZeroHash, concat, getBytes, id, sha256, toBeHex, toUtf8Bytes } from "ethers";
import { read } from "../scripts/compiler.mjs";
import { attest, newSigners } from "./attestation.mjs";
import { deploy, mined, range, reverts, startAnvil } from "./harness.mjs";

const { types } = JSON.parse(read("../spec/types.json"));
const { vectors } = JSON.parse(read("../spec/vectors/proofs.json"));
const vector = (name) => vectors.find((entry) => entry.name === name).file.proof;
const hex = (value) => (Array.isArray(value) ? value.map(hex) : `0x${value}`);

/** Returns the Borsh encoding of a JSON value. It covers only the types that these tests use. */
function borsh(type, value) {
  if (type.list) return concat([borsh("u32", value.length), ...value.map((item) => borsh(type.list, item))]);
  if (type.option) return value === null ? "0x00" : concat(["0x01", borsh(type.option, value)]);
  if (type === "Hash" || type.bytes) return hex(value);
  const { kind, binary, fields, variants, tag, type: alias } = types[type] ?? {};
  if (alias) return borsh(alias, value);
  if (fields) return concat(fields.map((field) => borsh(field.type, value[field.name] ?? field.default)));
  if (variants) {
    const variant = variants.find(({ name }) => name === (tag ? value[tag] : value));
    return concat([toBeHex(variant.number), variant.type ? borsh(variant.type, value) : "0x"]);
  }
  if (kind === "id") {
    const digits = [...value.slice(4, -6)].map((c) => BigInt("qpzry9x8gf2tvdw0s3jn54khce6mua7l".indexOf(c)));
    return toBeHex(digits.reduce((sum, digit) => sum * 32n + digit) >> 2n, 16);
  }
  return getBytes(toBeHex(value, /u(\d+)$/.exec(binary ?? type)[1] / 8)).reverse();
}

const headerHash = (header) => sha256(concat([toUtf8Bytes("kanjo/header/1\0\0"), borsh("Header", header)]));

// The recursive definitions of RFC 6962, section 2.1.
function split(leaves) {
  const size = 2 ** Math.floor(Math.log2(leaves.length - 1));
  return [leaves.slice(0, size), leaves.slice(size)];
}
function treeRoot(leaves) {
  if (leaves.length === 0) return sha256("0x");
  return sha256(concat(leaves.length === 1 ? ["0x00", ...leaves] : ["0x01", ...split(leaves).map(treeRoot)]));
}
function inclusion(leaves, index) {
  if (leaves.length === 1) return [];
  const [left, right] = split(leaves);
  if (index < left.length) return [...inclusion(left, index), treeRoot(right)];
  return [...inclusion(right, index - left.length), treeRoot(left)];
}
function consistency(leaves, size, whole = true) {
  if (size === 0 || size === leaves.length) return whole ? [] : [treeRoot(leaves)];
  const [left, right] = split(leaves);
  if (size <= left.length) return [...consistency(left, size, whole), treeRoot(right)];
  return [...consistency(right, size - left.length, false), treeRoot(left)];
}

const sample = vector("version");
const headerAfter = (leaves) => ({
  ...sample.at.header,
  height: leaves.length,
  history_root: treeRoot(leaves).slice(2),
});
const history = [];
for (const _ of range(33)) history.push(headerHash(headerAfter(history)));

const [owner] = (await startAnvil()).accounts;
const [ledger, signers] = [hex(sample.at.header.chain), newSigners(3)];
const bridge = await deploy(owner, "Bridge", ledger, owner, signers, 2);

const signed = (header, overrides) => [
  ...attest({
    ledger,
    bridge,
    signers: signers.slice(1),
    height: header.height,
    hash: headerHash(header),
    ...overrides,
  }),
  borsh("Header", header),
];
const extension = (leaves, from) => [
  ...signed(headerAfter(leaves)),
  consistency(leaves, from),
  inclusion(leaves, from),
];
const receiptProof = ({ at: { header }, receipt }) => ({
  anchorHeight: header.height,
  header: borsh("Header", header),
  historyPath: [],
  receipt: borsh("Receipt", receipt.receipt),
  position: receipt.position,
  receiptPath: hex(receipt.path),
});

async function anchoredAt(header) {
  const anchor = await deploy(owner, "Anchor", bridge);
  await mined(anchor.anchor(...signed(header), [], []));
  return anchor;
}

test("only the attested head of this ledger is anchored", async () => {
  const [anchor, { header }] = [await deploy(owner, "Anchor", bridge), sample.at];
  const refuses = (args, why) => reverts(anchor.anchor(...args, [], []), why);
  assert.deepEqual([...(await anchor.latest())], [0n, ZeroHash]);
  await refuses(signed(header, { signers: [] }), "TooFewSignatures");
  await refuses(signed(header, { hash: ZeroHash }), "HeadMismatch");
  await refuses(signed(header, { height: header.height + 1 }), "HeadMismatch");
  await refuses(signed({ ...header, chain: "00".repeat(32) }), "WrongLedger");
  await refuses(signed({ ...header, version: 0 }), "MalformedHeader");
  await refuses(signed(header).with(2, borsh("Header", header).slice(0, 200)), "MalformedHeader");
});

test("the specification's consistency proofs get their verdicts", async () => {
  for (const name of ["extends", "extends the genesis", "changed consistency path"]) {
    const { earlier, later, consistency } = vector(name);
    const [anchor, { header }] = [await anchoredAt(earlier.header), later.at];
    const extend = () => mined(anchor.anchor(...signed(header), hex(consistency), hex(later.path)));
    if (name.startsWith("changed")) {
      await reverts(extend(), "InconsistentHistory");
    } else {
      await extend();
      assert.deepEqual([...(await anchor.latest())], [BigInt(header.height), headerHash(header)]);
      await reverts(extend(), "NotHigher");
    }
  }
});

test("receipts verify in a block that is split, and in one that joins", async () => {
  const [parent] = sample.at.header.parents;
  const half = { parents: [parent], transactions: 1, transactions_root: parent };
  const sub_blocks = [0, 32].map((first) => ({ ...half, first_partition: first, last_partition: first + 31 }));
  for (const change of [{ sub_blocks }, { parents: [parent, parent, parent] }]) {
    const header = { ...sample.at.header, ...change };
    const [id] = await (await anchoredAt(header)).verifyReceipt(receiptProof({ ...sample, at: { header } }));
    assert.equal(id, hex(sample.receipt.receipt.id));
  }
});

test("the specification's receipts and records verify, and changed ones do not", async () => {
  for (const version of ["version", "version without transaction", "genesis version"].map(vector)) {
    const [anchor, proof] = [await anchoredAt(version.at.header), receiptProof(version)];
    const [transaction, row] = [
      hex(version.receipt.receipt.id),
      [borsh("Record", version.record), version.index, hex(version.path)],
    ];
    assert.deepEqual([...(await anchor.verifyReceipt(proof))], [transaction, 0n]);
    assert.equal(await anchor.verifyRecord(proof, ...row), transaction);
    for (const changed of [row.with(0, `${row[0]}00`), row.with(1, row[1] ^ 1), row.with(2, [...row[2], ZeroHash])]) {
      await reverts(anchor.verifyRecord(proof, ...changed), "RecordNotIncluded");
    }
    const refuses = (change, why) => reverts(anchor.verifyReceipt({ ...proof, ...change }), why);
    await refuses({ anchorHeight: proof.anchorHeight + 1 }, "UnknownAnchor");
    await refuses({ header: `${proof.header}00` }, "HeaderNotIncluded");
    await refuses({ position: proof.position + 1 }, "ReceiptNotIncluded");
    await refuses({ receipt: `${proof.receipt.slice(0, -2)}ff` }, "ReceiptNotIncluded");
    await refuses({ receipt: "0x" }, "MalformedReceipt");
  }
});

test("history can grow, but even the signers cannot rewrite it", async (t) => {
  const anchor = await anchoredAt(headerAfter([]));
  let [from, receipt] = [0];
  for (const height of [1, 2, 3, 4, 6, 7, 11, 12, 16, 21, 33]) {
    const leaves = history.slice(0, height);
    for (const index of [from >> 1, from]) {
      await reverts(anchor.anchor(...extension(leaves.with(index, id("forged")), from)), "InconsistentHistory");
    }
    receipt = await mined(anchor.anchor(...extension(leaves, from)));
    from = height;
  }
  const old = receiptProof({ ...sample, at: { header: headerAfter(history.slice(0, 5)) } });
  const proof = { ...old, anchorHeight: 21, historyPath: inclusion(history.slice(0, 21), 5) };
  assert.equal((await anchor.verifyReceipt(proof)).transactionId, hex(sample.receipt.receipt.id));
  await reverts(anchor.verifyReceipt({ ...proof, anchorHeight: 33 }), "HeaderNotIncluded");
  t.diagnostic(`gas: anchor ${receipt.gasUsed}, verifyReceipt ${await anchor.verifyReceipt.estimateGas(proof)}`);
});
