/**
 * The period of a statement. A verifier converts its dates itself, or the node would choose the
 * range.
 */

import { InvalidArgumentError } from "./errors.js";

/** Whole days in a time zone. */
export interface Period {
  /** The first date, such as `2026-03-01`. Default: the start of the ledger. */
  from?: string;
  /** The last date, which is included. Default: no end. */
  to?: string;
  /** An IANA name, such as `Asia/Tokyo`. Default: that of the token's books, or else UTC; for a proof, UTC. */
  timeZone?: string;
}

const DAY_MS = 86_400_000;
const END_OF_TIME_MS = 253_402_300_800_000;

/** About a million entries. */
const PAGES_MAX = 1000;

/** Bounds a statement that is joined in memory. `pages` have been read, and another follows. */
export function checkPageCount(pages: number): void {
  if (pages >= PAGES_MAX) throw new InvalidArgumentError("to", "the statement is too long; ask for a shorter period");
}

function utcMidnight(name: string, date: string): number {
  const ms = Date.parse(`${date}T00:00:00Z`);
  if (ms >= 0 && new Date(ms).toISOString().slice(0, 10) === date) return ms;
  throw new InvalidArgumentError(name, "expected a date such as 2026-03-01");
}

/** Returns the first millisecond of a period and the first one after it. */
export function boundsOf({ from, to, timeZone = "UTC" }: Period): { from_ms: number; to_ms: number } {
  let format: Intl.DateTimeFormat;
  try {
    format = new Intl.DateTimeFormat("en-US", { timeZone });
  } catch {
    throw new InvalidArgumentError("timeZone", "expected an IANA name such as Asia/Tokyo");
  }
  const localDate = (ms: number) => {
    const { year, month, day } = Object.fromEntries(format.formatToParts(ms).map((part) => [part.type, part.value]));
    return Date.UTC(Number(year), Number(month) - 1, Number(day));
  };
  // A bisection, because a clock change can skip midnight or repeat it.
  const startOf = (date: number) => {
    let [before, start] = [date - DAY_MS, date + DAY_MS];
    while (start - before > 1) {
      const middle = Math.floor((before + start) / 2);
      [before, start] = localDate(middle) < date ? [middle, start] : [before, middle];
    }
    return Math.max(start, 0);
  };
  const from_ms = from === undefined ? 0 : startOf(utcMidnight("from", from));
  const to_ms = to === undefined ? END_OF_TIME_MS : startOf(utcMidnight("to", to) + DAY_MS);
  if (from_ms >= to_ms) throw new InvalidArgumentError("to", "is before `from`");
  return { from_ms, to_ms };
}
