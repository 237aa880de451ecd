/** The effects of a proven transaction on balances, from the rows that its receipt commits to. */

import type { Receipt, ReversalEvidence, TokenId, WalletId, WalletStateRecord } from "../ledger.js";
import { treeRoot } from "./merkle.js";
import { ensure, recordHash } from "./rows.js";

/** The change of a wallet's funds: its balance and reserved funds, less its overdraft. */
export interface BalanceChange {
  wallet: WalletId;
  token: TokenId;
  /** In smallest units; negative for a payer. */
  units: bigint;
}

const funds = ({ balance, extra }: WalletStateRecord) => balance + (extra?.reserved ?? 0n) - (extra?.overdraft ?? 0n);

/** Returns all changes that `evidence` shows, after checking its rows against a proven receipt. */
export function balanceChanges(receipt: Receipt, { rows, before }: ReversalEvidence): BalanceChange[] {
  ensure(treeRoot(rows.map(recordHash)) === receipt.rows_root, "merkle_path", "the rows are not those of the receipt");
  const earlier = new Map(before.map((record) => [recordHash(record), record]));
  return rows.flatMap((row) => {
    if (row.table !== "wallet_state") return [];
    const previous = earlier.get(row.previous);
    ensure(previous || /^0+$/.test(row.previous), "wrong_record", "the previous version of a balance is missing");
    const units = funds(row) - (previous?.table === "wallet_state" ? funds(previous) : 0n);
    return units === 0n ? [] : [{ wallet: row.wallet, token: row.token, units }];
  });
}
