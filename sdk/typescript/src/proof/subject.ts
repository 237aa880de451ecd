/** A valid proof about something else, or about an earlier version, must not pass as an answer. */

import type { RowKey, Subject, Table, TokenRange, WalletId } from "../ledger.js";
import type { Fact } from "./facts.js";
import { balanceKey, idKey, type KeyRange, locate } from "./row-key.js";

const ALL_TOKENS = { first: 0, last: 0xffff_ffff };

const single = ([table, key]: [Table, RowKey]): KeyRange => ({ table, from: key, to: key });
const contains = (outer: KeyRange, inner: KeyRange) =>
  outer.table === inner.table && outer.from <= inner.from && inner.to <= outer.to;

function balances(wallet: WalletId, { first, last }: TokenRange): KeyRange {
  return { table: "wallet_states", from: balanceKey(wallet, first), to: balanceKey(wallet, last) };
}

/** Returns the ranges whose current rows a fact shows completely. */
function currentRanges(fact: Fact): KeyRange[] {
  switch (fact.kind) {
    case "state":
      return fact.record.table === "transaction" ? [] : [single(locate(fact.record))];
    case "absence":
      return [single([fact.table, fact.key])];
    case "range":
      return [fact];
    case "ranges":
      return fact.ranges;
    case "wallet":
      return [single(locate(fact.wallet)), balances(fact.wallet.id, fact.tokens)];
    case "reversal":
      return [single(locate(fact.reversal))];
    default:
      return [];
  }
}

/** Returns whether a fact that holds at `height` answers the question. */
export function answers(fact: Fact, height: number, subject: Subject): boolean {
  const current = currentRanges(fact);
  const covers = (range: KeyRange) => current.some((outer) => contains(outer, range));
  const coversWallet = (wallet: WalletId) => covers(single(["wallets", idKey(wallet)]));
  switch (subject.kind) {
    case "row":
      return covers(single([subject.table, subject.key]));
    case "range":
      return subject.from <= subject.to && covers(subject);
    case "wallet":
    case "wallet_page": {
      if (!coversWallet(subject.wallet)) return false;
      if (fact.kind !== "wallet") return fact.kind === "absence";
      return subject.kind === "wallet"
        ? covers(balances(subject.wallet, ALL_TOKENS))
        : fact.tokens.first === subject.from;
    }
    case "about_wallet":
      return (
        coversWallet(subject.wallet) || current.some((range) => contains(balances(subject.wallet, ALL_TOKENS), range))
      );
    case "version": {
      if ((fact.kind !== "version" && fact.kind !== "state") || fact.record.table === "transaction") return false;
      const [[table, key], { version }] = [
        locate(fact.record),
        "links" in fact.record ? fact.record.links : fact.record,
      ];
      return table === subject.table && key === subject.key && version === subject.version;
    }
    case "transaction":
      return fact.kind === "transaction" && fact.receipt.id === subject.id;
    case "block":
      return fact.kind === "block" && fact.block.height === subject.height;
    case "extends":
      return fact.kind === "extends" && fact.earlier.height === subject.from && height === subject.to;
    case "statement":
    case "statement_page": {
      if (fact.kind !== "statement") return false;
      const isPage =
        subject.kind === "statement" ? fact.after === null && fact.next === null : fact.after === subject.after;
      return isPage && (["wallet", "token", "from_ms", "to_ms"] as const).every((name) => fact[name] === subject[name]);
    }
  }
}
