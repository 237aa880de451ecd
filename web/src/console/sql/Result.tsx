/** The result of a query, or its error. */

import { download, formatDuration, formatNumber, reveal } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { type Column, DataTable, Pager, Panel } from "@/components";
import { ApiError, type ledger } from "@kanjo/sdk";
import { Alert, Button } from "@mantine/core";
import { Download, TriangleAlert } from "lucide-react";
import { useState } from "react";
import { toCsv } from "../csv";
import { useT } from "../messages";
import { Failure } from "../shared";

const ROWS_PER_PAGE = 50;
const CELL_CHARACTERS_MAX = 500;
const NUMERIC = /^(smallint|integer|bigint|numeric|real|double)/;

function Cell({ value }: { value: string | null | undefined }) {
  if (value == null) return <i className="dimmed">NULL</i>;
  const shown = value.length > CELL_CHARACTERS_MAX ? `${value.slice(0, CELL_CHARACTERS_MAX)}…` : value;
  return <bdi className="sql-cell mono">{reveal(shown)}</bdi>;
}

export function Rows({
  result: { columns, rows, truncated, height },
  elapsedMs,
}: {
  result: ledger.SqlRows;
  elapsedMs: number;
}) {
  const [t, language] = [useT(), useLanguage()];
  const [page, setPage] = useState(0);
  const shown = columns.map(({ name, type }, index): Column<(string | null)[]> => ({
    header: reveal(name),
    align: NUMERIC.test(type) ? "end" : undefined,
    cell: (row) => <Cell value={row[index]} />,
  }));
  const summary = (
    <span role="status">
      {t("sql.rows", { count: rows.length, rows: formatNumber(rows.length) })} · {formatDuration(elapsedMs, language)} ·{" "}
      {t("sql.asOf", { height: formatNumber(height) })}
      {truncated && <span className="warn"> · {t("sql.truncated")}</span>}
    </span>
  );
  const csvColumns = columns.map(({ name, type }) => ({ title: name, isText: !NUMERIC.test(type) && type !== "date" }));
  const exportCsv = (
    <Button
      variant="default"
      size="xs"
      leftSection={<Download size={14} />}
      onClick={() => download(`query-${height}.csv`, "text/csv", toCsv(csvColumns, rows))}
    >
      {t("exportCsv")}
    </Button>
  );
  const start = page * ROWS_PER_PAGE;
  return (
    <Panel title={t("sql.result")} description={summary} actions={exportCsv} flush>
      <DataTable
        label={t("sql.result")}
        columns={shown}
        rows={rows.slice(start, start + ROWS_PER_PAGE)}
        rowKey={(_, index) => start + index}
        empty={t("sql.noRows")}
      />
      <Pager page={page} hasNext={start + ROWS_PER_PAGE < rows.length} onTurn={setPage} />
    </Panel>
  );
}

/** Returns the offset in `sql` of an error's position, which counts code points from 1. */
export function offsetOf(error: unknown, sql: string): number | null {
  return error instanceof ApiError && error.position ? [...sql].slice(0, error.position - 1).join("").length : null;
}

export function SqlFailure({ error, sql }: { error: unknown; sql: string }) {
  const t = useT();
  if (!(error instanceof ApiError && /^[\dA-Z]{5}$/.test(error.code))) return <Failure error={error} />;
  const [[message = "", ...hint], offset] = [error.message.split("\n"), offsetOf(error, sql)];
  const before = sql
    .slice(0, offset ?? 0)
    .split("\n")
    .at(-1)!;
  const [, word = "", after = ""] = /^([\p{L}\p{N}_]+|.?)(.*)/u.exec(sql.slice(offset ?? 0)) ?? [];
  return (
    <Alert color="red" icon={<TriangleAlert size={18} />} title={t("sql.error", { code: error.code })}>
      <div className="safe-text">{reveal(message)}</div>
      {offset !== null && (
        <pre className="excerpt mono">
          {before.slice(-60)}
          <mark>{word || " "}</mark>
          {after.slice(0, 60)}
        </pre>
      )}
      {hint.length > 0 && <div className="safe-text">{t("sql.hint", { hint: reveal(hint.join(" ")) })}</div>}
    </Alert>
  );
}
