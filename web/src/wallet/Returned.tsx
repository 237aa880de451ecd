/** The mark on a line of the passbook whose payment has since been refunded or reversed. */

import type { JournalLine } from "@kanjo/sdk";
import { useLedger } from "@/app/queries";
import { useOwner } from "./account";
import { useT } from "./parts";

const STATUSES = ["partly_refunded", "refunded", "partly_reversed", "reversed"] as const;

/** The lines of a month share one query. The proof of the passbook does not cover its answer. */
export function Returned({ line: { transaction, number, posting, time_ms } }: { line: JournalLine }) {
  const [t, { wallet }, { token }, day] = [useT(), useOwner(), posting, new Date(time_ms)];
  const [since, until] = [0, 1].map((months) => +new Date(day.getFullYear(), day.getMonth() + months));
  const { data } = useLedger(["phone", "returned", wallet, token, since], async (kanjo, options) => {
    const found: Record<string, (typeof STATUSES)[number]> = {};
    for (const status of STATUSES) {
      for await (const { id } of kanjo.payments({ wallet, token, status, since, until, ...options }))
        found[id] = status;
    }
    return found;
  });
  const status = data?.[`${transaction}-${number}`];
  return status ? <small>{t("returned.reported", { status: t(`returned.${status}`) })}</small> : null;
}
