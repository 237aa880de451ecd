/**
 * A wallet's statement with the chart of its balance, all from a statement proof.
 *
 * A wallet can have millions of entries, so one proof covers the latest, or one part of a period.
 */

import { useKanjo } from "@/app/connection";
import { download, timeZone } from "@/app/format";
import { useLedger, useToken } from "@/app/queries";
import { Amount, type Column, DataTable, Facts, Id, Pager, SafeText, Time, useErrorText } from "@/components";
import { type JournalLine, type Kanjo, KanjoError, type Verified } from "@kanjo/sdk";
import { Button, Group, TextInput } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { useMutation } from "@tanstack/react-query";
import { Download } from "lucide-react";
import { useState } from "react";
import { Link } from "react-router";
import { TimeChart } from "../charts";
import { Party } from "../fields";
import { useT, useTerm } from "../i18n";
import { Proven, type Row } from "../proven";

/** The number of versions of the balance that are shown without a period. */
const LATEST_VERSIONS = 100;
const PAGE_SIZE = 10;

type Period = { from?: string; to?: string };

/** The wallet's own account in a line, and the other side. */
function sidesOf({ posting: { from, to }, side }: JournalLine) {
  const [own, other] = side === "debit" ? [from, to] : [to, from];
  return {
    isReserve: typeof own === "object" && "reserved" in own,
    other: typeof other === "string" ? other : Object.values(other)[0]!,
  };
}

function useLineColumns(token: number): Column<JournalLine>[] {
  const [t, term] = [useT(), useTerm()];
  const time = (it: JournalLine) =>
    it.height === 0 ? (
      <Time ms={it.time_ms} />
    ) : (
      <Link to={`/transactions/${it.transaction}`}>
        <Time ms={it.time_ms} />
      </Link>
    );
  const amount = (it: JournalLine) => (
    <>
      <Amount units={it.side === "debit" ? -it.posting.amount : it.posting.amount} token={token} signed />
      {sidesOf(it).isReserve && <small className="dimmed sub-line">{term("reserved")}</small>}
    </>
  );
  const kind = (it: JournalLine) => (
    <>
      <span className="nowrap">{term(it.posting.kind)}</span>
      <small className="dimmed sub-line">
        <SafeText>{it.posting.reference}</SafeText>
      </small>
    </>
  );
  return [
    { header: t("columns.time"), cell: time },
    { header: t("columns.detail"), cell: kind },
    { header: t("columns.counterparty"), cell: (it) => <Party id={sidesOf(it).other} />, wide: true },
    {
      header: t("columns.transaction"),
      cell: (it) => it.height > 0 && <Id value={it.transaction} transaction />,
      wide: true,
    },
    { header: t("columns.amount"), cell: amount, align: "end" },
    {
      header: t("columns.balance"),
      cell: (it) => <Amount units={it.after.balance} token={token} />,
      align: "end",
      wide: true,
    },
  ];
}

function BalanceChart({ proof: { fact, at } }: { proof: Verified<"statement"> }) {
  const [t, unit, first] = [useT(), useToken(fact.token).data, fact.lines[0]];
  if (!unit || !first) return null;
  const points = [
    { time_ms: first.time_ms, balance: fact.opening.balance },
    ...fact.lines.map((it) => ({ ...it.after, time_ms: it.time_ms })),
  ];
  if (fact.next === null)
    points.push({
      time_ms: Math.max(Math.min(at.time_ms, fact.to_ms), points.at(-1)!.time_ms + 1000),
      ...fact.closing,
    });
  return (
    <TimeChart
      label={t("columns.balance")}
      points={points}
      value={(it) => Number(unit.units(it.balance).toString())}
      describe={(it) => <Amount units={it.balance} token={unit} />}
      isStepped
    />
  );
}

function PeriodForm({ period, onChange }: { period: Period; onChange: (period: Period) => void }) {
  const t = useT();
  const input = (name: keyof Period) => (
    <TextInput
      type="date"
      size="xs"
      label={t(`statement.${name}`)}
      min="1970-01-02"
      max="9999-12-30"
      onChange={({ target }) => onChange({ ...period, [name]: (target.validity.valid && target.value) || undefined })}
    />
  );
  return (
    <Group gap="xs" className="period">
      {input("from")}
      {input("to")}
    </Group>
  );
}

function ExportButton({ state: { wallet, token }, period }: { state: Row<"wallet_state">; period: Period }) {
  const [t, kanjo, errorText] = [useT(), useKanjo(), useErrorText()];
  const save = useMutation({
    async mutationFn() {
      const { symbol } = await kanjo.token(token);
      download(`${wallet}-${symbol}.csv`, "text/csv", await kanjo.statementCsv(wallet, { token, ...period, timeZone }));
    },
    onSuccess: () => notifications.show({ color: "yellow", message: t("statement.unproven"), withCloseButton: false }),
    onError: (error) => notifications.show({ color: "red", message: errorText(error), withCloseButton: false }),
  });
  return (
    <Button
      variant="default"
      size="xs"
      leftSection={<Download size={14} />}
      title={t("statement.unproven")}
      loading={save.isPending}
      onClick={() => save.mutate()}
    >
      {t("statement.export")}
    </Button>
  );
}

export function Statement({ state }: { state: Row<"wallet_state"> }) {
  const [t, columns, { wallet, token }] = [useT(), useLineColumns(state.token), state];
  const [{ period, after, page }, setView] = useState({ period: {} as Period, after: null as number | null, page: 0 });
  const isLatest = !period.from && !period.to;
  function read(kanjo: Kanjo, options: { signal: AbortSignal }) {
    if (period.from && period.to && period.from > period.to)
      throw new KanjoError("reversed_period", "The first day is after the last.");
    const latest = state.version > LATEST_VERSIONS ? state.version - LATEST_VERSIONS : null;
    return kanjo.proveStatementPage(wallet, {
      ...options,
      token,
      ...period,
      timeZone,
      after: isLatest ? latest : after,
    });
  }
  const query = useLedger(["statement", wallet, token, period, after], read, { live: isLatest && page === 0 });
  const content = (proof: Verified<"statement">) => {
    const { lines, opening, closing, next } = proof.fact;
    const rows = (isLatest ? lines.toReversed() : lines).slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE);
    const isLastPage = (page + 1) * PAGE_SIZE >= lines.length;
    return (
      <>
        <div className="panel-body statement-head">
          <BalanceChart proof={proof} />
          <Facts
            items={[
              [
                t(proof.fact.after === null ? "statement.opening" : "statement.broughtForward"),
                <Amount units={opening.balance} token={token} />,
              ],
              [
                t(next === null ? "statement.closing" : "statement.carriedForward"),
                <Amount units={closing.balance} token={token} />,
              ],
            ]}
          />
        </div>
        <DataTable
          label={t("statement.title")}
          columns={columns}
          rows={rows}
          rowKey={(it) => `${it.transaction}-${it.number}-${it.side}`}
          empty={t("statement.none")}
        />
        <Pager page={page} hasNext={!isLastPage} onTurn={(page) => setView({ period, after, page })} />
        {isLastPage && !isLatest && next !== null && (
          <Button variant="subtle" fullWidth radius={0} onClick={() => setView({ period, after: next, page: 0 })}>
            {t("statement.continue")}
          </Button>
        )}
      </>
    );
  };
  const description = isLatest
    ? t(state.version > LATEST_VERSIONS ? "statement.latest" : "statement.all")
    : t("statement.period", { timeZone });
  const controls = (
    <>
      <PeriodForm period={period} onChange={(period) => setView({ period, after: null, page: 0 })} />
      <ExportButton state={state} period={period} />
    </>
  );
  return (
    <Proven title={t("statement.title")} description={description} actions={controls} query={query} flush>
      {content}
    </Proven>
  );
}
