/** The holds, schedules and other rows that concern a user, wallet or token. */

import { Account, Amount, type Column, Id, PagedTable, Time } from "@/components";
import { ledger, locate } from "@kanjo/sdk";
import { NativeSelect } from "@mantine/core";
import { useState } from "react";
import { useT, useTerm } from "./i18n";
import { Reported } from "./proven";

/** Returns the route of a row's page. */
export function routeOfRow(record: ledger.Record): string {
  if (record.table === "transaction") return `/transactions/${record.id}`;
  if (record.table === "user" || record.table === "wallet" || record.table === "token")
    return `/${record.table}s/${record.id}`;
  return record.table === "wallet_state"
    ? `/wallets/${record.wallet}?token=${record.token}`
    : `/records/${locate(record).join("/")}`;
}

export function RowLink({ record }: { record: ledger.Record }) {
  if (record.table === "transaction") return <Id value={record.id} transaction />;
  if (record.table === "wallet_state") return <Account id={record.wallet} to={routeOfRow(record)} />;
  const id = "id" in record && typeof record.id === "string" && record.id;
  return <Id value={id || locate(record)[1]} to={routeOfRow(record)} />;
}

/** Returns the name of an enum's variant: `"open"`, or `"posted"` for `{ posted: 5n }`. */
const variantOf = (value: string | object) => (typeof value === "string" ? value : (Object.keys(value)[0] ?? ""));

export function RelatedRows({ of, tables }: { of: string | number; tables: [ledger.Table, ...ledger.Table[]] }) {
  const [t, term] = [useT(), useTerm()];
  const [table, setTable] = useState(tables[0]);
  const detail = ({ record }: ledger.RecordView) => {
    if (record.table === "action") return term(record.action.type);
    if (record.table === "authority") return term(record.role);
    return "amount" in record && "token" in record && <Amount units={record.amount} token={record.token} />;
  };
  const status = ({ record }: ledger.RecordView) => {
    if (record.table === "freeze") return term(record.freeze?.direction ?? "lifted");
    return "status" in record && term(variantOf(record.status));
  };
  const columns: Column<ledger.RecordView>[] = [
    { header: t("columns.id"), cell: (it) => <RowLink record={it.record} /> },
    { header: t("columns.changed"), cell: (it) => <Time ms={it.time_ms} />, wide: true },
    { header: t("columns.status"), cell: status },
    { header: t("columns.detail"), cell: detail, align: "end" },
  ];
  const choice = (
    <NativeSelect
      size="xs"
      aria-label={t("columns.kind")}
      value={table}
      data={tables.map((value) => ({ value, label: term(value) }))}
      onChange={(event) => setTable(event.target.value as ledger.Table)}
    />
  );
  return (
    <Reported title={t("related.title")} actions={choice} flush>
      <PagedTable
        label={term(table)}
        queryKey={["related", table, of]}
        load={async (kanjo, cursor, options) => {
          const page = await kanjo.get(ledger.RecordPage, `records/${table}`, { of, cursor, limit: 10 }, options);
          return { rows: page.records, next: page.next_cursor };
        }}
        columns={columns}
        rowKey={(it) => it.hash}
        empty={<div className="panel-body dimmed">{t("related.none")}</div>}
      />
    </Reported>
  );
}
