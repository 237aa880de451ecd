/**
 * Merkle paths: the RFC 6962 trees and the state trees of `spec/format-proofs.md`, sections 2 and
 * 3.
 */

import { blake3 } from "@noble/hashes/blake3.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { encode, u16, u64 } from "../codec.js";
import { digest } from "../ids.js";
import { type BlindedLeaf, type Hash, type StatePath, Table } from "../ledger.js";

const PARTITIONS = 64;
const STATE_TREES = 4096;

const sha = (hex: string) => bytesToHex(sha256(hexToBytes(hex)));
const node = (left: Hash, right: Hash) => sha(`01${left}${right}`);
/** Heights exceed the 32 bits of JavaScript's shift operators. */
const half = (number: number) => Math.floor(number / 2);

/**
 * Walks up from node `index` of a level whose last node is `last` (RFC 9162, 2.1.3.2). Returns the
 * root, and the root without the siblings on the right, or `null` if the path's length is wrong.
 */
function climb(start: Hash, index: number, last: number, path: Hash[]): [Hash, Hash] | null {
  let [root, prefix] = [start, start];
  for (const sibling of path) {
    if (last === 0) return null;
    if (index % 2 === 1 || index === last) {
      [root, prefix] = [node(sibling, root), node(sibling, prefix)];
      while (index % 2 === 0) [index, last] = [half(index), half(last)];
    } else {
      root = node(root, sibling);
    }
    [index, last] = [half(index), half(last)];
  }
  return last === 0 ? [root, prefix] : null;
}

/** Returns the root that an inclusion path leads to, or `undefined` if it does not fit the tree. */
export function inclusionRoot(leaf: Hash, index: number, size: number, path: Hash[]): Hash | undefined {
  return index < size ? climb(sha(`00${leaf}`), index, size - 1, path)?.[0] : undefined;
}

/**
 * Returns whether the tree of size `to` extends that of the smaller size `from` (RFC 9162,
 * 2.1.4.2).
 */
export function isConsistent(from: number, to: number, fromRoot: Hash, toRoot: Hash, path: Hash[]): boolean {
  if (from === 0) return path.length === 0 && fromRoot === sha("");
  let [index, last] = [from - 1, to - 1];
  while (index % 2 === 1) [index, last] = [half(index), half(last)];
  // If the earlier tree is perfect, the path leaves out its root.
  const [start, ...rest] = index === 0 ? [fromRoot, ...path] : path;
  const roots = start === undefined ? null : climb(start, index, last, rest);
  return roots?.[0] === toRoot && roots[1] === fromRoot;
}

function keyedHash(name: string, length: number): (hex: string) => Hash {
  const key = blake3(new Uint8Array(), { context: utf8ToBytes(`kanjo 2026 state ${name} v1`) });
  return (hex) => bytesToHex(blake3(hexToBytes(hex.padEnd(2 * length, "0")), { key }));
}

/** Returns the form in which a leaf holds the hash of a row. */
export const blindRow = keyedHash("row", 64);
const stateLeaf = keyedHash("leaf", 128);
export const stateNode = keyedHash("node", 64);

/** Splits a path into the siblings in its tree, and what follows them about sorted runs. */
export function splitPath({ table, leaves, siblings }: StatePath): [Hash[], Hash[]] {
  const depth = table === "external_ids" ? 32 - Math.clz32(leaves - 1) : siblings.length;
  return [siblings.slice(0, depth), siblings.slice(depth)];
}

/** Returns the state root that a path leads to, or `undefined` if it does not fit its trees. */
export function stateRoot(leaf: BlindedLeaf, path: StatePath) {
  const { table, partition, slot, leaves, partitions } = path;
  const [siblings, runs] = splitPath(path);
  const depth = 32 - Math.clz32(leaves - 1);
  if (runs.length > 1) return undefined;
  if (partition >= PARTITIONS || leaves > 2 ** 32 || slot >= leaves || siblings.length !== depth) return undefined;
  const [number = 0] = encode(Table, table);
  const tree = bytesToHex(Uint8Array.of(number, ...encode(u16, partition)));
  const root = siblings.reduce(
    (hash, sibling, level) => stateNode((slot >>> level) & 1 ? sibling + hash : hash + sibling),
    stateLeaf(leaf.key + leaf.next + leaf.blinded_row + tree),
  );
  const partitionRoot = digest(`kanjo/part/${1 + runs.length}`, tree, encode(u64, leaves), root, ...runs);
  const top = inclusionRoot(partitionRoot, PARTITIONS * number + partition, STATE_TREES, partitions);
  return top && digest("kanjo/state/1", top);
}
