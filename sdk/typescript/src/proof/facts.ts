/**
 * The checks of each kind of proof, and the facts that they establish. Their order decides the
 * error code.
 */

import type * as ledger from "../ledger.js";
import type { Header, Proof, RowKey, SignedHeader, Table } from "../ledger.js";
import { headerHash, type VerifiedHeader } from "./light-client.js";
import { inclusionRoot, isConsistent } from "./merkle.js";
import { balanceKey, type KeyRange } from "./row-key.js";
import { checkCreation, checkLow, checkRange, checkReceipt, checkRow, checkTransaction, ensure } from "./rows.js";
import { checkStatement, type VerifiedStatement } from "./statement.js";
import { filterBounds } from "./table-key.js";

type Row<Name> = Extract<ledger.Record, { table: Name }>;
type Recorded = { transaction: ledger.SignedTransaction; receipt: ledger.Receipt };

/** What a proof establishes. `spec/format-proofs.md` defines each kind. */
export type Fact =
  | { kind: "state"; record: ledger.Record }
  | { kind: "absence"; table: Table; key: RowKey }
  | ({ kind: "range"; records: ledger.Record[] } & KeyRange)
  | { kind: "ranges"; ranges: (KeyRange & { filter: ledger.PrimaryKeyFilter | null; records: ledger.Record[] })[] }
  | { kind: "wallet"; wallet: Row<"wallet">; tokens: ledger.TokenRange; states: Row<"wallet_state">[] }
  | { kind: "version"; record: ledger.Record; receipt: ledger.Receipt; transaction: ledger.SignedTransaction | null }
  | ({ kind: "transaction"; hash: ledger.Hash; record: ledger.TransactionRecord } & Recorded)
  | { kind: "block"; block: Header; within: VerifiedHeader | null }
  | { kind: "extends"; earlier: VerifiedHeader }
  | ({ kind: "reversal"; original_at: VerifiedHeader; reversal: Row<"reversal">; action: Row<"action"> } & Recorded)
  | ({ kind: "statement" } & VerifiedStatement);

/** Verifies the certificate of a header. */
type Certify = (signed: SignedHeader) => VerifiedHeader;

function checkLater(earlier: Header, { at, path }: ledger.LaterHeader, certify: Certify): VerifiedHeader {
  const later = certify(at);
  ensure(later.height > earlier.height, "not_later", "the later block is not above the earlier one");
  const root = inclusionRoot(headerHash(earlier), earlier.height, later.height, path);
  ensure(root === at.header.history_root, "merkle_path", "the earlier block is not in the later one's history");
  return later;
}

function checkExtension(proof: ledger.ExtendsProof, certify: Certify): [VerifiedHeader, Fact] {
  const [from, to] = [proof.earlier.header, proof.later.at.header];
  const [earlier, later] = [certify(proof.earlier), checkLater(from, proof.later, certify)];
  const isExtended = isConsistent(from.height, to.height, from.history_root, to.history_root, proof.consistency);
  ensure(isExtended, "merkle_path", "the later history does not extend the earlier one");
  return [later, { kind: "extends", earlier }];
}

function checkInclusion({ at: { header }, transaction, receipt }: ledger.TransactionProof) {
  checkReceipt(header, receipt);
  const hash = checkTransaction(header, transaction, receipt);
  return { transaction: transaction.signed, hash, record: transaction.record, receipt: receipt.receipt };
}

function checkReversal(proof: ledger.ReversalProof, certify: Certify): [VerifiedHeader, Fact] {
  const original_at = certify(proof.original.at);
  const { transaction, hash, receipt } = checkInclusion(proof.original);
  const [at] = establish({ kind: "state", ...proof.reversal }, certify);
  const [actionAt] = establish({ kind: "state", ...proof.action }, certify);
  ensure(at.header === actionAt.header, "header_mismatch", "the reversal and the action are at different headers");
  const [reversal, action] = [proof.reversal.row.record, proof.action.row.record];
  ensure(
    reversal.table === "reversal" && action.table === "action",
    "wrong_record",
    "expected a reversal and an action",
  );
  ensure(reversal.original === receipt.id, "wrong_transaction", "the reversal is of another transaction");
  ensure(reversal.original_record === hash, "original_mismatch", "the reversal names another record");
  ensure(action.id === reversal.action, "action_mismatch", "the reversal names another action");
  ensure(action.status === "done", "action_not_executed", "the action was not executed");
  const order = action.action;
  const isOrdered =
    order.type === "reverse" &&
    order.token === reversal.token &&
    [...order.payments, ...(order.trail ?? [])].some(({ payment }) => payment.startsWith(`${receipt.id}-`));
  ensure(isOrdered, "not_ordered", "the action does not order this reversal");
  return [at, { kind: "reversal", original_at, transaction, receipt, reversal, action }];
}

function checkWallet({ at: { header }, wallet: row, tokens, low, states }: ledger.WalletProof): Fact {
  const wallet = row.record;
  ensure(wallet.table === "wallet", "wrong_record", "expected a wallet");
  checkRow(header, row);
  const [from, to] = [balanceKey(wallet.id, tokens.first), balanceKey(wallet.id, tokens.last)];
  const records = checkRange(header, { table: "wallet_states", from, to }, low, states);
  return { kind: "wallet", wallet, tokens, states: records.filter((record) => record.table === "wallet_state") };
}

function checkFiltered(header: Header, { table, from, to, filter, low, rows }: ledger.ProvenRange) {
  const isExact = !filter || (table === "rows" && filterBounds(filter, from)?.join("") === from + to);
  ensure(isExact, "key_mismatch", "the range is not that of its primary keys");
  return { table, from, to, filter, records: checkRange(header, { table, from, to }, low, rows) };
}

/** Checks a proof whose header `at` is certified. */
function factAt(proof: Extract<Proof, { at: SignedHeader }>, certify: Certify): Fact {
  const { header } = proof.at;
  switch (proof.kind) {
    case "state":
      checkRow(header, proof.row);
      return { kind: "state", record: proof.row.record };
    case "absence": {
      const { table, key, low } = proof;
      ensure(low.leaf.key < key && key < low.leaf.next, "not_between", "the key is not between two adjacent rows");
      ensure(checkLow(header, { table, from: key, to: key }, low).length === 0, "not_between", "a row has the key");
      return { kind: "absence", table, key };
    }
    case "range": {
      const { table, from, to, low, rows } = proof;
      return { kind: "range", table, from, to, records: checkRange(header, proof, low, rows) };
    }
    case "ranges":
      return { kind: "ranges", ranges: proof.ranges.map((range) => checkFiltered(header, range)) };
    case "wallet":
      return checkWallet(proof);
    case "version": {
      const { record, receipt, transaction } = proof;
      checkCreation(header, receipt, record, proof.index, proof.path);
      if (transaction) checkTransaction(header, transaction, receipt);
      return { kind: "version", record, receipt: receipt.receipt, transaction: transaction?.signed ?? null };
    }
    case "transaction":
      return { kind: "transaction", ...checkInclusion(proof) };
    case "block":
      return { kind: "block", block: header, within: proof.within && checkLater(header, proof.within, certify) };
  }
}

/**
 * Checks a proof, and returns its fact with the header at which it holds. Certifies every header in
 * it.
 */
export function establish(proof: Proof, certify: Certify): [VerifiedHeader, Fact] {
  switch (proof.kind) {
    case "extends":
      return checkExtension(proof, certify);
    case "reversal":
      return checkReversal(proof, certify);
    case "statement":
      return [establish(proof.anchor, certify)[0], { kind: "statement", ...checkStatement(proof) }];
    default:
      return [certify(proof.at), factAt(proof, certify)];
  }
}
