/** Checks that connect rows, ranges, receipts and transactions to a header. */

import { encode, list } from "../codec.js";
import { ProofError } from "../errors.js";
import { digest } from "../ids.js";
import { type Hash, type Header, KeySignature, Receipt, Record } from "../ledger.js";
import type { BlindedLeaf, ProvenLeaf, ProvenReceipt, ProvenRow, ProvenTransaction } from "../ledger.js";
import type { RowKey, StatePath, Table } from "../ledger.js";
import { transactionId } from "../transaction.js";
import { blindRow, inclusionRoot, stateRoot } from "./merkle.js";
import { type KeyRange, locate, partitionOf } from "./row-key.js";
import { openRuns } from "./runs.js";

/** Throws a {@link ProofError} unless `condition` holds. */
export function ensure(condition: unknown, code: string, problem: string): asserts condition {
  if (!condition) throw new ProofError(code, `The proof is refused: ${problem}.`);
}

export const recordHash = (record: Record): Hash => digest("kanjo/record/1", encode(Record, record));

/** Returns how a transaction record names a state that it spends, from protocol version 2. */
export const spentHash = (state: Hash): Hash => digest("kanjo/spent/1", state);

/** Verifies that a leaf is in the header's state, in the partition of `key`. */
function checkLeaf(header: Header, table: Table, key: RowKey, leaf: BlindedLeaf, path: StatePath): void {
  ensure(path.table === table && path.partition === partitionOf(key), "wrong_partition", "a path is of another tree");
  const root = stateRoot(leaf, path);
  ensure(root, "state_path", "a path does not fit its tree");
  ensure(root === header.state_root, "state_root_mismatch", `row ${leaf.key} of ${table} is not in the signed state`);
}

/** Verifies that a row is current at the header, and returns its table and key. */
export function checkRow(header: Header, { record, next, path }: ProvenRow): [Table, RowKey] {
  ensure(record.table !== "transaction", "wrong_record", "a transaction is not a row");
  const [table, key] = locate(record);
  checkLeaf(header, table, key, { key, next, blinded_row: blindRow(recordHash(record)) }, path);
  return [table, key];
}

/** Verifies the lower bound of a range, and returns the keys of the unlinked rows in that range. */
export function checkLow(header: Header, { table, from, to }: KeyRange, low: ProvenLeaf): RowKey[] {
  const [path, unlinked] = openRuns(low.path, from, to);
  checkLeaf(header, table, from, low.leaf, path);
  return unlinked;
}

/** Verifies that `rows` are all rows of a range, and returns their records. */
export function checkRange(
  header: Header,
  { table, from, to }: KeyRange,
  low: ProvenLeaf,
  rows: ProvenRow[],
): Record[] {
  const isValid = /[^0]/.test(from) && from <= to && partitionOf(from) === partitionOf(to);
  ensure(isValid, "invalid_range", "the range is empty or spans partitions");
  ensure(low.leaf.key < from, "low_not_below", "the lower bound is not below the range");
  const unlinked = checkLow(header, { table, from, to }, low).toReversed();
  let linked = low.leaf.next;
  const next = (other = unlinked.at(-1)) => (other && other < linked ? other : linked);
  for (const row of rows) {
    const [found, key] = checkRow(header, row);
    ensure(found === table, "wrong_record", `a row is of ${found}, not of ${table}`);
    ensure(key === next(), "broken_list", `row ${next()} is missing`);
    ensure(from <= key && key <= to, "outside_range", `row ${key} is outside the range`);
    if (key === linked) linked = row.next;
    else unlinked.pop();
  }
  ensure(next() > to, "truncated_range", `row ${next()} is missing`);
  return rows.map((row) => row.record);
}

export function checkReceipt(header: Header, { receipt, position, path }: ProvenReceipt): void {
  // The genesis has no transactions, but one receipt that covers its rows.
  const size = header.height === 0 ? 1 : header.transactions;
  const root = inclusionRoot(digest("kanjo/receipt/1", encode(Receipt, receipt)), position, size, path);
  ensure(root === header.receipts_root, "merkle_path", "the receipt is not in the block");
}

/** Verifies that the transaction of a receipt in the header's block created `record`. */
export function checkCreation(
  header: Header,
  proven: ProvenReceipt,
  record: Record,
  index: number,
  path: Hash[],
): void {
  ensure(record.table !== "transaction", "wrong_record", "a transaction is not a row");
  checkReceipt(header, proven);
  const { transaction } = "links" in record ? record.links : record;
  ensure(proven.receipt.transaction === transaction, "receipt_mismatch", "the row is of another transaction");
  const root = inclusionRoot(recordHash(record), index, proven.receipt.rows, path);
  ensure(root === proven.receipt.rows_root, "merkle_path", "the row is not among those of the receipt");
}

/** Verifies a transaction against a verified receipt, and returns the hash of its record. */
export function checkTransaction(
  header: Header,
  { signed, record, path }: ProvenTransaction,
  proven: ProvenReceipt,
): Hash {
  ensure(signed.body.chain === header.chain, "wrong_chain", "the transaction belongs to another ledger");
  const id = transactionId(signed.body);
  ensure(record.id === id && proven.receipt.id === id, "wrong_transaction", "the parts are of different transactions");
  const witness = digest("kanjo/witness/1", encode(list(KeySignature), signed.signatures));
  ensure(record.witness === witness, "wrong_witness", "the signatures are not the recorded ones");
  // A transaction that was carried from another ledger keeps its time.
  const [first] = signed.body.operations;
  const step = first?.type === "carry" && proven.receipt.result === "ok" ? first.step : undefined;
  const timeMs = typeof step === "object" && "transaction" in step ? step.transaction.time_ms : header.time_ms;
  const isPlaced = record.height === header.height && record.time_ms === timeMs && record.position === proven.position;
  ensure(isPlaced, "value_mismatch", "the transaction's height, time or position is wrong");
  const hash = recordHash({ table: "transaction", ...record });
  ensure(proven.receipt.transaction === hash, "receipt_mismatch", "the receipt is of another transaction");
  const root = inclusionRoot(hash, record.position, header.transactions, path);
  ensure(root === header.transactions_root, "merkle_path", "the transaction is not in the block");
  return hash;
}
