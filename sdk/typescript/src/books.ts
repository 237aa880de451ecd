/** What the books of a token commit to. See `docs/concepts/books.md`. */

import { utf8ToBytes } from "@noble/hashes/utils.js";
import { amount, compareBytes, date, encode, list, string, tuple, u32 } from "./codec.js";
import { InvalidArgumentError } from "./errors.js";
import { digest } from "./ids.js";
import type { Accrual, AccrualPage, AdminAction, ClosingLine, Hash, TrialBalance } from "./ledger.js";

type Sum = [account: string, category: string, debit: bigint, credit: bigint];

const ClosingBalances = tuple(u32, date, list(tuple(string, string, amount, amount)));
const compareText = (a: string, b: string) => compareBytes(utf8ToBytes(a), utf8ToBytes(b));

/** Returns the sums by account and category that are not zero, in the order of a close. */
function sumsOf(lines: TrialBalance["lines"]): Sum[] {
  const sums = new Map<string, Sum>();
  for (const { account, category, debit_minor: debit, credit_minor: credit } of lines.filter(
    (it) => it.debit_minor > 0n || it.credit_minor > 0n,
  )) {
    const key = `${account} ${category ?? ""}`;
    const [, , debits = 0n, credits = 0n] = sums.get(key) ?? [];
    sums.set(key, [account, category ?? "", debits + debit, credits + credit]);
  }
  return [...sums.values()].sort((a, b) => compareText(a[0], b[0]) || compareText(a[1], b[1]));
}

/** Returns the digest with which a close commits to the lines of a trial balance as of a date. */
export function trialBalanceDigest({ token, date, lines }: Pick<TrialBalance, "token" | "date" | "lines">): Hash {
  if (!date) throw new InvalidArgumentError("trialBalance", "expected one as of a date");
  return digest("kanjo/trial/1", encode(ClosingBalances, ClosingBalances.parse([token, date, sumsOf(lines)])));
}

/**
 * Returns the action that closes the books with a trial balance. It commits to the lines that the
 * caller has seen, whatever digest the node has sent with them.
 */
export function closingAction(report: TrialBalance): Extract<AdminAction, { type: "close_period" }> {
  if (!report?.date || !report.is_over)
    throw new InvalidArgumentError("trialBalance", "expected one as of a date that had ended by its last block");
  const { token, date: through, height } = report;
  const line = ([account, category, debit, credit]: Sum): ClosingLine => ({
    account,
    category,
    debit_minor: debit,
    credit_minor: credit,
  });
  const lines = sumsOf(report.lines).map(line);
  return { type: "close_period", token, through, height, trial_balance: trialBalanceDigest(report), lines };
}

/**
 * Returns the accruals of a page that are above zero, and were not already paid through the
 * period's last day. One that overlaps another paid period stays, so that the ledger refuses it.
 */
export const dueAccruals = ({ accruals, terms }: AccrualPage): Accrual[] =>
  accruals.filter((it) => it.amount_minor > 0n && it.accrued_through !== terms.period.last);
