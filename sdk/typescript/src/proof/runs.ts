/** The sorted runs that hold the keys of external ids: `spec/format-proofs.md`, section 3. */

import { ProofError } from "../errors.js";
import type { Hash, RowKey, StatePath } from "../ledger.js";
import { splitPath, stateNode } from "./merkle.js";

const PAGE = 64;

function ensureOpen(condition: unknown): asserts condition {
  if (!condition) throw new ProofError("state_path", "The proof is refused: a path does not open its sorted runs.");
}

/** Returns the depths of the runs of `count` keys, oldest first. */
function depths(count: number): number[] {
  const all: number[] = [];
  for (let closed = Math.floor(count / PAGE), depth = 6; closed > 0; closed = (closed - 1) >> 3, depth += 3) {
    all.unshift(...Array<number>(((closed - 1) % 8) + 1).fill(depth));
  }
  return all;
}

/**
 * Takes the path of the lower bound of a range. Returns it with the digest of the runs in place of
 * their opening, and the keys that they have in the range, in ascending order.
 */
export function openRuns(path: StatePath, from: RowKey, to: RowKey): [StatePath, RowKey[]] {
  const [siblings, words] = splitPath(path);
  if (words.length === 0) return [path, []];
  let read = 0;
  const take = (count: number): Hash[] => {
    ensureOpen(read + count <= words.length);
    read += count;
    return words.slice(read - count, read);
  };
  const number = (max: number): number => {
    const value = Number.parseInt(take(1).join("").match(/../g)?.toReversed().join("") ?? "", 16);
    ensureOpen(value <= max);
    return value;
  };
  const count = number(2 ** 32);
  const shown: RowKey[][] = [];
  const roots = depths(count).flatMap((depth) => {
    let start = number(2 ** depth);
    let nodes = take(number(2 ** depth - start));
    const [first, last] = [nodes[0], nodes.at(-1)];
    ensureOpen(first && (start === 0 || first < from));
    ensureOpen(last && (start + nodes.length === 2 ** depth || last > to));
    shown.push(nodes);
    for (let level = 0; level < depth; level++, start >>>= 1) {
      const row = [...take(start % 2), ...nodes, ...take((start + nodes.length) % 2)];
      nodes = row.flatMap((left, at) => (at % 2 ? [] : stateNode(left + row[at + 1])));
    }
    return nodes;
  });
  const recent = take(count % PAGE);
  ensureOpen(read === words.length);
  const items = [...roots, ...recent, ...words.slice(0, 1)];
  const digest = items.reduce((chain, item) => stateNode(chain + item), "0".repeat(64));
  const keys = [...shown.flat(), ...recent].filter((key) => from <= key && key <= to);
  return [{ ...path, siblings: [...siblings, digest] }, keys.toSorted()];
}
