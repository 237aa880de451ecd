/** The holds, schedules and other rows that concern a user, wallet or token. */

import { Account, Amount, type Column, Id, PagedTable, SafeText, Time } from "@/components";
import { ledger, locate } from "@kanjo/sdk";
import { NativeSelect } from "@mantine/core";
import { useState } from "react";
import { AddressLink, remainingOf, TokenLink, TransferStatus } from "./fields";
import { useT, useTerm } from "./i18n";
import { Reported, type Row } from "./proven";

/** Returns the route of a row's page. */
export function routeOfRow(record: ledger.Record): string {
  if (record.table === "transaction") return `/transactions/${record.id}`;
  if (record.table === "user" || record.table === "wallet" || record.table === "token" || record.table === "bridge")
    return `/${record.table}s/${record.id}`;
  if (record.table === "evm_account") return `/addresses/${record.address}`;
  return record.table === "wallet_state"
    ? `/wallets/${record.wallet}?token=${record.token}`
    : `/records/${locate(record).join("/")}`;
}

export function RowLink({ record }: { record: ledger.Record }) {
  if (record.table === "transaction") return <Id value={record.id} transaction />;
  if (record.table === "wallet_state") return <Account id={record.wallet} to={routeOfRow(record)} />;
  if (record.table === "evm_account") return <AddressLink value={record.address} />;
  const id = "id" in record && typeof record.id === "string" && record.id;
  return <Id value={id || locate(record)[1]} to={routeOfRow(record)} />;
}

/** Returns the name of an enum's variant: `"open"`, or `"posted"` for `{ posted: { … } }`. */
const variantOf = (value: string | object) => (typeof value === "string" ? value : (Object.keys(value)[0] ?? ""));

type Listed<Name> = ledger.RecordView & { record: Row<Name> };

interface RowTableProps<Name> {
  table: ledger.Table;
  /** The name of the table's records. */
  kind: Name;
  of: string;
  columns: Column<Listed<Name>>[];
}

/** The rows of one table that concern a subject, as the node reports them. */
export function RowTable<Name extends ledger.Record["table"]>({ table, kind, of, columns }: RowTableProps<Name>) {
  const [t, term] = [useT(), useTerm()];
  return (
    <PagedTable
      label={term(table)}
      queryKey={["rows", table, of]}
      load={async (kanjo, cursor, options) => {
        const page = await kanjo.get(ledger.RecordPage, `records/${table}`, { of, cursor, limit: 10 }, options);
        return {
          rows: page.records.filter((it): it is Listed<Name> => it.record.table === kind),
          next: page.next_cursor,
        };
      }}
      columns={columns}
      rowKey={(it) => it.hash}
      empty={<div className="panel-body dimmed">{t("related.none")}</div>}
    />
  );
}

export function RelatedRows({ of, tables }: { of: string | number; tables: [ledger.Table, ...ledger.Table[]] }) {
  const [t, term] = [useT(), useTerm()];
  const [table, setTable] = useState(tables[0]);
  const detail = ({ record }: ledger.RecordView) => {
    if (record.table === "action") return term(record.action.type);
    if (record.table === "authority") return term(record.role);
    if (record.table === "category" || record.table === "classification") return <SafeText>{record.category}</SafeText>;
    if (record.table === "close") return record.through;
    if (record.table === "interbank") return <TokenLink id={record.other} />;
    if (record.table === "pending")
      return (
        <>
          {term("reserved")} <Amount units={remainingOf(record)} token={record.token} />
          <small className="dimmed sub-line">
            {term("captured")} <Amount units={record.captured_minor} token={record.token} />
          </small>
        </>
      );
    return (
      "amount_minor" in record &&
      "token" in record &&
      record.token && <Amount units={record.amount_minor} token={record.token} />
    );
  };
  const status = ({ record }: ledger.RecordView) => {
    if (record.table === "freeze")
      return [...new Set(record.freezes.map((it) => term(it.direction)))].join(", ") || term("lifted");
    if (record.table === "bridge_transfer") return <TransferStatus {...record} />;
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
