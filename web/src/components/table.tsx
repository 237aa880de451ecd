/** Tables. A paged table holds one page, so its cost does not depend on the size of the ledger. */

import type { Kanjo } from "@kanjo/sdk";
import { Button } from "@mantine/core";
import { ChevronLeft, ChevronRight } from "lucide-react";
import { type Key, type ReactNode, useState } from "react";
import { useCommon } from "../app/i18n";
import { type ReadOptions, useLedger } from "../app/queries";
import { Empty, Loaded } from "./states";

export interface Column<Row> {
  header: string;
  cell: (row: Row) => ReactNode;
  /** `end` for numbers. */
  align?: "end";
  /** Whether to leave the column out on a phone. */
  wide?: boolean;
  /** If it is set, the column is shown only if it holds for some row. */
  appliesTo?: (row: Row) => boolean;
}

interface TableProps<Row> {
  /** The table's name for screen readers. */
  label: string;
  columns: Column<Row>[];
  rowKey: (row: Row, index: number) => Key;
  /** The title of the empty state, or the whole state. */
  empty?: ReactNode;
}

export function DataTable<Row>({ label, columns, rows, rowKey, empty }: TableProps<Row> & { rows: readonly Row[] }) {
  const t = useCommon();
  if (rows.length === 0) return typeof empty === "object" ? empty : <Empty title={`${empty ?? t("states.empty")}`} />;
  const shown = columns.filter(({ appliesTo }) => !appliesTo || rows.some(appliesTo));
  const layout = ({ align, wide }: Column<Row>) => ({ "data-align": align, className: wide ? "wide-only" : undefined });
  return (
    <div className="table-scroll" tabIndex={0} role="group" aria-label={label}>
      <table className="data-table" aria-label={label}>
        <thead>
          <tr>
            {shown.map((column, index) => (
              <th key={index} scope="col" {...layout(column)}>
                {column.header}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={rowKey(row, index)}>
              {shown.map((column, index) => (
                <td key={index} {...layout(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Buttons that turn pages. `page` counts from 0. */
export function Pager({ page, hasNext, onTurn }: { page: number; hasNext: boolean; onTurn: (page: number) => void }) {
  const t = useCommon();
  if (page === 0 && !hasNext) return null;
  // A button that became `disabled` would lose the keyboard's focus.
  const button = (target: number, isEnabled: boolean) =>
    ({
      variant: "default",
      size: "xs",
      "aria-disabled": !isEnabled,
      "data-disabled": !isEnabled || undefined,
      onClick: () => isEnabled && onTurn(target),
    }) as const;
  return (
    <div className="pager">
      <small className="dimmed" aria-live="polite">
        {t("paging.page", { page: page + 1 })}
      </small>
      <Button {...button(page - 1, page > 0)} leftSection={<ChevronLeft size={14} />}>
        {t("paging.previous")}
      </Button>
      <Button {...button(page + 1, hasNext)} rightSection={<ChevronRight size={14} />}>
        {t("paging.next")}
      </Button>
    </div>
  );
}

/** A table of rows that are all in memory, of which it shows `size` at a time. */
export function SlicedTable<Row>({ rows, size, ...table }: TableProps<Row> & { rows: readonly Row[]; size: number }) {
  const [chosen, setPage] = useState(0);
  const page = chosen * size < rows.length ? chosen : 0;
  return (
    <>
      <DataTable {...table} rows={rows.slice(page * size, (page + 1) * size)} />
      <Pager page={page} hasNext={(page + 1) * size < rows.length} onTurn={setPage} />
    </>
  );
}

/** The API may return empty pages before the last. So many are skipped for one click. */
const EMPTY_PAGES_MAX = 8;

interface PagedProps<Row> extends TableProps<Row>, Pick<ReadOptions, "live"> {
  /** As for `useLedger`. When it changes, the table returns to its first page. */
  queryKey: readonly unknown[];
  load: (
    kanjo: Kanjo,
    cursor: string | undefined,
    options: { signal: AbortSignal },
  ) => Promise<{ rows: Row[]; next: string | number | null }>;
}

function Pages<Row>({ queryKey, load, live, ...table }: PagedProps<Row>) {
  const t = useCommon();
  const [cursors, setCursors] = useState<string[]>([]);
  const query = useLedger(
    [...queryKey, "page", cursors.at(-1)],
    async (kanjo, options) => {
      let page = await load(kanjo, cursors.at(-1), options);
      for (let skipped = 0; page.rows.length === 0 && page.next !== null && skipped < EMPTY_PAGES_MAX; skipped++) {
        page = await load(kanjo, `${page.next}`, options);
      }
      return page;
    },
    { live: cursors.length === 0 && live },
  );
  const next = query.data?.next ?? null;
  const empty = next === null && cursors.length === 0 ? table.empty : t("states.emptyPage");
  return (
    <>
      <Loaded query={query} lines={5}>
        {({ rows }) => <DataTable {...table} rows={rows} empty={empty} />}
      </Loaded>
      <Pager
        page={cursors.length}
        hasNext={next !== null}
        onTurn={(page) => setCursors([...cursors, `${next}`].slice(0, page))}
      />
    </>
  );
}

/** A table that reads one page at a time. With `live`, the first page keeps itself current. */
export function PagedTable<Row>(props: PagedProps<Row>) {
  return <Pages key={JSON.stringify(props.queryKey)} {...props} />;
}
