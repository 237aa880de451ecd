/**
 * Statement proofs: all journal lines of a wallet in one token and a range of time. The steps are
 * those of "Checking a statement" in `spec/format-proofs.md`.
 */

import { encode } from "../codec.js";
import { digest } from "../ids.js";
import { type Posting, type Side, StateJournal, type StatementProof, type StatementVersion } from "../ledger.js";
import type { TransactionId, WalletId, WalletStateRecord } from "../ledger.js";
import { balanceKey } from "./row-key.js";
import { ensure, recordHash } from "./rows.js";

/** The two accounts of a wallet in one token, in smallest units. */
export interface Balances {
  /** The balance less the overdraft, without the reserved funds. */
  balance_minor: bigint;
  reserved_minor: bigint;
}

/** Returns the booked balance, which includes the reserved funds. */
export const bookedBalance = (it: Balances): bigint => it.balance_minor + it.reserved_minor;

/** Returns whether a posting does more than set money aside or release it, within one wallet. */
export function isBooked({ from, to }: Posting): boolean {
  if (typeof from === "string" || typeof to === "string") return true;
  const isHold = "balance" in from && "reserved" in to && from.balance === to.reserved;
  return !isHold && !("reserved" in from && "balance" in to && from.reserved === to.balance);
}

/** The debit or the credit of a posting. */
export interface JournalLine {
  transaction: TransactionId;
  height: number;
  position: number;
  time_ms: number;
  /** The posting's number in its transaction. */
  number: number;
  posting: Posting;
  side: Side;
  after: Balances;
}

/** A proven statement, or one page of it. */
export interface VerifiedStatement {
  wallet: WalletId;
  token: number;
  from_ms: number;
  /** The first millisecond after the range. */
  to_ms: number;
  /** The last version of the previous page; `null` on the first page. */
  after: number | null;
  /** The `after` of the next page; `null` on the last page. */
  next: number | null;
  /** Whether this is the last page and the range is over, so that no line can be added. */
  is_final: boolean;
  opening: Balances;
  closing: Balances;
  /** All lines. A bank statement shows those whose posting {@link isBooked}. */
  lines: JournalLine[];
}

const stateHash = (state: WalletStateRecord) => recordHash({ table: "wallet_state", ...state });

function balancesOf(state?: WalletStateRecord): Balances {
  return {
    balance_minor: (state?.balance_minor ?? 0n) - (state?.extra?.overdraft_minor ?? 0n),
    reserved_minor: state?.extra?.reserved_minor ?? 0n,
  };
}

/**
 * Verifies that the versions are consecutive, end with the anchor's, and have their own journals.
 */
function checkChain({ wallet, token, anchor, versions }: StatementProof): void {
  const wrongAnchor = "its anchor is not about its wallet and token";
  let expected: string | undefined;
  if (anchor.kind === "absence") {
    ensure(anchor.table === "wallet_states" && anchor.key === balanceKey(wallet, token), "wrong_record", wrongAnchor);
  } else {
    const { record } = anchor.kind === "state" ? anchor.row : anchor;
    ensure(
      record.table === "wallet_state" && record.wallet === wallet && record.token === token,
      "wrong_record",
      wrongAnchor,
    );
    expected = recordHash(record);
    ensure(versions.length > 0, "broken_list", "the anchor's version is missing");
  }
  for (const { state } of versions.toReversed()) {
    ensure(stateHash(state) === expected, "broken_list", `version ${state.version} does not lead to the anchor`);
    expected = state.previous;
  }
  for (const { state, journal } of versions) {
    const hash = digest("kanjo/journal/1", encode(StateJournal, journal));
    ensure(hash === state.journal, "journal_mismatch", `the postings are not those of version ${state.version}`);
  }
}

/** Returns the lines of a version, after verifying that they lead from `before` to its state. */
function linesOf({ state, journal: { postings, ...place } }: StatementVersion, before: Balances): JournalLine[] {
  const lines: JournalLine[] = [];
  let after = before;
  for (const { number, posting } of postings.filter((it) => it.posting.token === state.token)) {
    for (const side of ["debit", "credit"] as const) {
      const [account, change] =
        side === "debit" ? [posting.from, -posting.amount_minor] : [posting.to, posting.amount_minor];
      const [kind, owner] = Object.entries(account)[0] as ["balance" | "reserved", unknown];
      // The wallet's account at another bank names it too, but within an object.
      if (owner !== state.wallet) continue;
      const name = `${kind}_minor` as const;
      after = { ...after, [name]: after[name] + change };
      lines.push({ ...place, number, posting, side, after });
    }
  }
  const { balance_minor, reserved_minor } = balancesOf(state);
  const isExplained = after.balance_minor === balance_minor && after.reserved_minor === reserved_minor;
  ensure(isExplained, "journal_mismatch", `the postings do not explain version ${state.version}`);
  return lines;
}

/** Verifies a statement whose anchor has been verified. */
export function checkStatement(proof: StatementProof): VerifiedStatement {
  const { wallet, token, from_ms, to_ms, after, anchor } = proof;
  ensure(from_ms < to_ms, "invalid_range", "the range is empty");
  checkChain(proof);

  const page = [...proof.versions];
  const first = page[0];
  const hasBase = after === null ? first && first.journal.time_ms < from_ms : first?.state.version === after;
  ensure(hasBase || (after === null && (first?.state.version ?? 1) === 1), "truncated_range", "its start is missing");
  const base = hasBase ? page.shift() : undefined;
  const bound = (page.at(-1)?.journal.time_ms ?? 0) >= to_ms ? page.pop() : undefined;
  const isWithin = page.every(({ journal }) => from_ms <= journal.time_ms && journal.time_ms < to_ms);
  ensure(isWithin && (base?.journal.time_ms ?? 0) < to_ms, "outside_range", "a version is outside the range");
  // A page that is not the last must advance, or a client would ask for it for ever.
  const next = anchor.kind === "version" && !bound ? page.at(-1)?.state.version : null;
  ensure(next !== undefined, "truncated_range", "its end is missing");

  const lines = page.flatMap((version, index) => linesOf(version, balancesOf((page[index - 1] ?? base)?.state)));
  const [opening, closing] = [balancesOf(base?.state), balancesOf((page.at(-1) ?? base)?.state)];
  const is_final = next === null && anchor.at.header.time_ms >= to_ms;
  return { wallet, token, from_ms, to_ms, after, next, is_final, opening, closing, lines };
}
