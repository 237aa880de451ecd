/** A trial balance. The node sums it; the browser adds up its lines again, and rolls them up. */

import { download, formatNumber } from "@/app/format";
import { useToken } from "@/app/queries";
import { Amount, type Column, Columns, Height, Panel, SafeText, SlicedTable, Stat, Time } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Button } from "@mantine/core";
import { Download } from "lucide-react";
import { toCsv } from "../csv";
import { useT } from "../messages";
import { ROWS_SHOWN, TreeName } from "./shared";

type Line = ledger.TrialBalanceLine;
type Total = ledger.CategoryTotal;

/** Sums the lines for each category and ancestor. A close commits to the lines, not to the node's totals. */
function rollUp({ lines, categories }: ledger.TrialBalance): Total[] {
  const sides = new Map(categories.map((it) => [it.category, it.normal_side]));
  const totals = new Map<string, Total>();
  for (const line of lines) {
    line.category?.split(":").forEach((_, depth, names) => {
      const category = names.slice(0, depth + 1).join(":");
      const [normal_side, before] = [sides.get(category) ?? "credit", totals.get(category)];
      const [debit, credit] = [
        line.debit_minor + (before?.debit_minor ?? 0n),
        line.credit_minor + (before?.credit_minor ?? 0n),
      ];
      const balance = normal_side === "debit" ? debit - credit : credit - debit;
      totals.set(category, { category, normal_side, debit_minor: debit, credit_minor: credit, balance_minor: balance });
    });
  }
  // A parent's children follow it directly.
  const path = ({ category }: Total) => category.replaceAll(":", "\0");
  return [...totals.values()].sort((a, b) => (path(a) < path(b) ? -1 : 1));
}

function Export<Row extends Line | Total>({
  report: { token, date, height },
  name,
  rows,
  columns,
}: {
  report: ledger.TrialBalance;
  name: string;
  rows: Row[];
  columns: (keyof Row & string)[];
}) {
  const [t, { data: unit }] = [useT(), useToken(token)];
  const cell = (value: unknown) =>
    value === null ? null : `${typeof value === "bigint" ? unit?.units(value) : value}`;
  const save = () => {
    // The file has display units.
    const header = columns.map((it) => ({ title: it.replace(/_minor$/, ""), isText: !it.endsWith("_minor") }));
    const table = rows.map((row) => columns.map((column) => cell(row[column])));
    download(
      `${[name, unit?.symbol, date, height].filter((it) => it !== null).join("-")}.csv`,
      "text/csv",
      toCsv(header, table),
    );
  };
  return (
    <Button variant="default" size="xs" leftSection={<Download size={14} />} disabled={!unit} onClick={save}>
      {t("exportCsv")}
    </Button>
  );
}

export function Report({ report }: { report: ledger.TrialBalance }) {
  const [t, { token, lines, date, height, time_ms }, tree] = [useT(), report, rollUp(report)];
  const total = (side: ledger.Side) => lines.reduce((sum, line) => sum + line[`${side}_minor`], 0n);
  const [debit, credit] = [total("debit"), total("credit")];
  const amount = (units: bigint) =>
    units === 0n ? <span className="dimmed">—</span> : <Amount units={units} token={token} />;
  const sides = (wide: boolean): Column<Line | Total>[] =>
    (["debit", "credit"] as const).map((side) => ({
      header: t(`trial.${side}`),
      align: "end",
      wide,
      cell: (it) => amount(it[`${side}_minor`]),
    }));
  const treeColumns: Column<Total>[] = [
    { header: t("books.category"), cell: (it) => <TreeName category={it.category} /> },
    { header: t("books.normalSide"), cell: (it) => t(`trial.${it.normal_side}`) },
    ...sides(true),
    { header: t("trial.balance"), align: "end", cell: (it) => amount(it.balance_minor) },
  ];
  const account = ({ account, category, label }: Line) => (
    <span className="party">
      {t(`trial.accounts.${account}`)}
      <span className="dimmed">
        <SafeText>{[category, label].filter(Boolean).join(" · ")}</SafeText>
      </span>
    </span>
  );
  const lineColumns: Column<Line>[] = [
    { header: t("trial.account"), cell: account },
    { header: t("trial.count"), align: "end", wide: true, cell: ({ accounts }) => formatNumber(accounts) },
    ...sides(false),
  ];
  const asOf = (
    <p className="plain">
      {date && `${t("trial.through", { date })} · `}
      {t("trial.asOf")} <Height value={height} /> · <Time ms={time_ms} style="dateTime" />
    </p>
  );
  return (
    <>
      <Columns min={200}>
        <Stat label={t("trial.totalDebit")}>
          <Amount units={debit} token={token} />
        </Stat>
        <Stat label={t("trial.totalCredit")}>
          <Amount units={credit} token={token} />
        </Stat>
        <Stat label={t("trial.difference")}>
          {debit === credit ? (
            <span className="good">{t("trial.balanced")}</span>
          ) : (
            <span className="bad">{amount(debit - credit)}</span>
          )}
        </Stat>
      </Columns>
      {tree.length > 0 && (
        <Panel
          title={t("trial.categories")}
          description={t("trial.categoriesHint")}
          actions={
            <Export
              report={report}
              name="categories"
              rows={tree}
              columns={["category", "normal_side", "debit_minor", "credit_minor", "balance_minor"]}
            />
          }
          flush
        >
          <SlicedTable
            label={t("trial.categories")}
            columns={treeColumns}
            rows={tree}
            size={ROWS_SHOWN}
            rowKey={(it) => it.category}
          />
        </Panel>
      )}
      <Panel
        title={t("trial.lines")}
        description={asOf}
        actions={
          <Export
            report={report}
            name="trial-balance"
            rows={lines}
            columns={["account", "category", "label", "accounts", "debit_minor", "credit_minor"]}
          />
        }
        flush
      >
        <SlicedTable
          label={t("trial.lines")}
          columns={lineColumns}
          rows={lines}
          size={ROWS_SHOWN}
          rowKey={(_, index) => index}
          empty={t("trial.empty")}
        />
      </Panel>
    </>
  );
}
