/** The hash chain of an audit log, checked in the browser from the lines as they are stored. */

import { type Kanjo, ledger } from "@kanjo/sdk";
import type { Options } from "./shared";

export interface Entry {
  /** Absent if the line is not an entry. */
  number?: number;
  time_ms?: number;
  previous?: string;
  event?: string;
  role?: string;
  address?: string;
  detail?: string;
  /** The SHA-256 of the line. */
  hash: string;
}

async function parse(line: string): Promise<Entry> {
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(line)));
  const hash = Array.from(digest, (byte) => byte.toString(16).padStart(2, "0")).join("");
  try {
    const { number, time_ms, ...texts } = JSON.parse(line);
    const isEntry =
      [number, time_ms].every(Number.isSafeInteger) && Object.values(texts).every((it) => typeof it === "string");
    if (isEntry) return { ...texts, number, time_ms, hash };
  } catch {
    // A damaged line is shown as it is.
  }
  return { detail: line.slice(0, 300), hash };
}

/** Reads a page of entries, newest first. */
export async function loadEntries(kanjo: Kanjo, cursor: string | undefined, limit: number, options: Options) {
  const { lines, next_cursor } = await kanjo.get(ledger.AuditPage, "admin/audit", { cursor, limit }, options);
  return { rows: await Promise.all(lines.map(parse)), next: next_cursor };
}

export interface Chain {
  /** `partial` if there are older entries, and `shortened` if the oldest ones are gone. */
  state: "intact" | "partial" | "shortened" | "broken";
  /** The number of entries that are linked to the newest one, including it. */
  count: number;
  newest?: Entry;
  /** The oldest of those. */
  oldest?: Entry;
}

/** Follows the chain back from the newest entry, through at most about `countMax` entries. */
export async function checkChain(kanjo: Kanjo, countMax: number, options: Options): Promise<Chain> {
  const chain: Omit<Chain, "state"> = { count: 0 };
  for (let cursor: string | undefined; ;) {
    const { rows, next } = await loadEntries(kanjo, cursor, 1000, options);
    for (const entry of rows) {
      const { oldest: later } = chain;
      const isLinked =
        entry.number !== undefined && (!later || (later.previous === entry.hash && later.number === entry.number + 1));
      if (!isLinked) return { ...chain, state: "broken" };
      Object.assign(chain, { count: chain.count + 1, newest: chain.newest ?? entry, oldest: entry });
    }
    if (next === null) return { ...chain, state: chain.oldest?.number === 0 ? "intact" : "shortened" };
    if (chain.count >= countMax) return { ...chain, state: "partial" };
    cursor = next;
  }
}
