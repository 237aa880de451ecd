/** Tables of postings and of transactions, as the node reports them. */

import { Account, Amount, type Column, Id, SafeText, SlicedTable, Time } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { ArrowRight } from "lucide-react";
import { Outcome, Party } from "./fields";
import { useT, useTerm } from "./i18n";

const PAGE_SIZE = 20;

/** Returns one entry for each posting: its debit, or its credit if only that may be read. */
export function postingsOf(entries: ledger.JournalEntry[]): ledger.JournalEntry[] {
  const debited = new Set(entries.filter((it) => it.direction === "debit").map((it) => it.posting));
  return entries.filter((it) => it.direction === "debit" || !debited.has(it.posting));
}

function Flow({ entry }: { entry: ledger.JournalEntry }) {
  const [t, { wallet, account, counterparty, direction, kind, is_booked }] = [useT(), entry];
  const sides = [wallet ?? account, counterparty];
  const [from = null, to = null] = direction === "debit" ? sides : sides.reverse();
  // Placing a hold moves money within one wallet, and so does returning what was not captured.
  const [isHeld, isReleased] = [from === to && kind === "hold", from === to && kind !== "hold" && !is_booked];
  const held = <span className="dimmed">{t("transaction.onHold")}</span>;
  return (
    <span className="flow">
      {isReleased ? held : <Party id={from} />}
      <span className="flow-to">
        <ArrowRight size={14} className="dimmed" role="img" aria-label={t("columns.to")} aria-hidden={false} />
        {isHeld ? held : <Party id={to} />}
      </span>
    </span>
  );
}

/** The columns of a table of postings. */
export function usePostingColumns(): Column<ledger.JournalEntry>[] {
  const [t, term] = [useT(), useTerm()];
  return [
    { header: t("columns.kind"), cell: (it) => term(it.kind), wide: true },
    { header: t("columns.flow"), cell: (it) => <Flow entry={it} /> },
    { header: t("columns.reference"), cell: (it) => <SafeText>{it.reference}</SafeText>, wide: true },
    { header: t("columns.amount"), cell: (it) => <Amount units={it.amount_minor} token={it.token} />, align: "end" },
  ];
}

/** The columns that place an entry or event in the ledger. */
export function usePlaceColumns(): Column<{ transaction_id: string; time_ms: number }>[] {
  const t = useT();
  return [
    { header: t("columns.transaction"), cell: (it) => <Id value={it.transaction_id} transaction /> },
    { header: t("columns.time"), cell: (it) => <Time ms={it.time_ms} />, wide: true },
  ];
}

/** Returns the postings that say what a transaction did. The return of a capture's rest does not. */
function mainPostings(entries: ledger.JournalEntry[]): ledger.JournalEntry[] {
  const postings = postingsOf(entries).filter((it) => it.kind !== "fee");
  return postings.some((it) => it.is_booked) ? postings.filter((it) => it.is_booked) : postings;
}

/** The columns of a table of transactions, each shown by its first main posting. */
export function useEventColumns(): Column<ledger.Event>[] {
  const t = useT();
  const what = ({ entries, author }: ledger.Event) => {
    const [first] = mainPostings(entries);
    return first ? <Flow entry={first} /> : <Account id={author} />;
  };
  const outcome = ({ entries, result, continued }: ledger.Event) => {
    const [first, ...others] = mainPostings(entries);
    if (!first) return <Outcome result={result} />;
    return (
      <>
        <Amount units={first.amount_minor} token={first.token} />
        {(continued || others.length > 0) && <small className="dimmed"> {t("transaction.andMore")}</small>}
      </>
    );
  };
  return [
    ...usePlaceColumns(),
    { header: t("columns.flow"), cell: what, wide: true },
    { header: t("columns.reference"), cell: (it) => <SafeText>{it.entries[0]?.reference}</SafeText> },
    { header: t("columns.amount"), cell: outcome, align: "end" },
  ];
}

/** A transaction can have thousands of postings, and each row looks up two names. */
export function PostingTable({ label, entries }: { label: string; entries: ledger.JournalEntry[] }) {
  const [columns, rows] = [usePostingColumns(), postingsOf(entries)];
  return <SlicedTable {...{ label, columns, rows }} size={PAGE_SIZE} rowKey={(it) => it.posting} />;
}
