/** What the pages about the books share. */

import { reveal } from "@/app/format";
import { useLedger } from "@/app/queries";
import { SafeText } from "@/components";
import { ApiError, KanjoError, type ledger } from "@kanjo/sdk";
import { NativeSelect } from "@mantine/core";
import { Signing } from "../approvals/status";
import { SignButton } from "../forms";
import { useT } from "../messages";

/** The number of categories or lines on one page of a table. */
export const ROWS_SHOWN = 100;

/** Reads the books of a token, which are `null` if it has none. */
export const useBooks = (token: ledger.TokenId) =>
  useLedger(["books", token], (kanjo, options) =>
    kanjo.books(token, options).catch((error: unknown) => {
      if (error instanceof ApiError && error.code === "no_books") return null;
      throw error;
    }),
  );

/** Returns the last day of a month: of this one for 0, of the previous one for -1. */
export function endOfMonth(today: ledger.Date, months: number): ledger.Date {
  const date = new Date(today);
  date.setUTCMonth(date.getUTCMonth() + months + 1, 0);
  return date.toISOString().slice(0, 10);
}

/** The last name of a category, indented by its depth. */
export function TreeName({ category }: { category: string }) {
  const names = category.split(":");
  return (
    <span
      className="tree-name"
      data-root={names.length === 1 || undefined}
      style={{ marginLeft: 16 * (names.length - 1) }}
    >
      <SafeText>{names.at(-1)}</SafeText>
    </span>
  );
}

export function CategorySelect({ books }: { books: ledger.BooksView }) {
  const data = books.categories.map(({ category }) => ({ value: category, label: reveal(category) }));
  return (
    <NativeSelect name="category" label={useT()("books.category")} data={data} defaultValue={books.default_category} />
  );
}

/** An idle ledger makes no blocks, so for the ledger a day ends only with the next transaction. */
export function MakeBlock({ error, onDone }: { error: unknown; onDone: () => void }) {
  const t = useT();
  if (!(error instanceof KanjoError && error.code === "period_not_over")) return null;
  const content = { type: "require", condition: { if: "not_before", time_ms: 0 } } as const;
  return (
    <Signing>{(officer) => <SignButton {...{ officer, content, onDone }} label={t("books.makeBlock")} />}</Signing>
  );
}
