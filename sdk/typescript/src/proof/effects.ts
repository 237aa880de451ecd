/** The postings of a proven transaction, from the wallet states that its receipt commits to. */

import { encode } from "../codec.js";
import { digest } from "../ids.js";
import { type Posting, type Receipt, type ReversalEvidence, StateJournal } from "../ledger.js";
import { inclusionRoot } from "./merkle.js";
import { ensure, recordHash } from "./rows.js";

/** Returns all postings that `evidence` shows, in order of their numbers, after checking it against a proven receipt. */
export function provenPostings(receipt: Receipt, { record, states }: ReversalEvidence): Map<number, Posting> {
  const { height, position, time_ms } = record;
  for (const { index, path, state, postings } of states) {
    const root = inclusionRoot(recordHash({ table: "wallet_state", ...state }), index, receipt.rows, path);
    ensure(root === receipt.rows_root, "merkle_path", "a state is not among the rows of the receipt");
    const journal = encode(StateJournal, { transaction: receipt.id, height, position, time_ms, postings });
    const isOwn = digest("kanjo/journal/1", journal) === state.journal;
    ensure(isOwn, "journal_mismatch", "the postings are not those of their state");
  }
  const all = states.flatMap(({ postings }) => postings).sort((a, b) => a.number - b.number);
  return new Map(all.map(({ number, posting }) => [number, posting]));
}
