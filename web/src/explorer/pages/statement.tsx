/**
 * A wallet's statement with the chart of its balance, all from a statement proof.
 *
 * A wallet can have millions of entries, so one proof covers the latest, or one part of a period.
 */

import { useKanjo } from "@/app/connection";
import { download, timeZone } from "@/app/format";
import { useLedger, useToken } from "@/app/queries";
import { Amount, type Column, DataTable, Facts, Id, Pager, SafeText, Time, useErrorText } from "@/components";
import { BalanceAmount, PostingNotes, walletOf } from "@/components";
import {
  type Balances,
  bookedBalance,
  isBooked,
  type JournalLine,
  type Kanjo,
  KanjoError,
  type Verified,
} from "@kanjo/sdk";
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

/** The other side of a line. */
function counterpartyOf({ posting: { from, to }, side }: JournalLine) {
  const other = side === "debit" ? to : from;
  return typeof other === "string" ? other : "netting" in other ? other.netting : walletOf(other);
}

/** Leaves out one of the two lines of a hold or a release. */
export const shownLines = (lines: JournalLine[]) => lines.filter((it) => isBooked(it.posting) || it.side === "credit");

/** The booked balance, and if money is on hold, its two parts. */
export function Booked({ of, wallet, token }: { of: Balances; wallet: string; token: number }) {
  const term = useTerm();
  return (
    <>
      <BalanceAmount units={bookedBalance(of)} {...{ wallet, token }} />
      {of.reserved_minor > 0n && (
        <small className="dimmed sub-line">
          {term("reserved")} <Amount units={of.reserved_minor} token={token} /> · {term("available")}{" "}
          <BalanceAmount units={of.balance_minor} {...{ wallet, token }} />
        </small>
      )}
    </>
  );
}

function useLineColumns({ wallet, token }: Row<"wallet_state">): Column<JournalLine>[] {
  const [t, term] = [useT(), useTerm()];
  const time = (it: JournalLine) =>
    it.height === 0 ? (
      <Time ms={it.time_ms} />
    ) : (
      <Link to={`/transactions/${it.transaction}`}>
        <Time ms={it.time_ms} />
      </Link>
    );
  const amount = (it: JournalLine) =>
    isBooked(it.posting) ? (
      <Amount units={it.side === "debit" ? -it.posting.amount_minor : it.posting.amount_minor} token={token} signed />
    ) : (
      <span className="dimmed">
        <Amount units={it.posting.amount_minor} token={token} />
        <small className="sub-line">{t("statement.notBooked")}</small>
      </span>
    );
  const kind = (it: JournalLine) => (
    <>
      <span className="nowrap">{term(it.posting.kind)}</span>
      <small className="dimmed sub-line">
        <SafeText>{it.posting.reference}</SafeText>
      </small>
      <PostingNotes posting={it.posting} />
    </>
  );
  return [
    { header: t("columns.time"), cell: time },
    { header: t("columns.detail"), cell: kind },
    {
      header: t("columns.counterparty"),
      cell: (it) => isBooked(it.posting) && <Party id={counterpartyOf(it)} />,
      wide: true,
    },
    {
      header: t("columns.transaction"),
      cell: (it) => it.height > 0 && <Id value={it.transaction} transaction />,
      wide: true,
    },
    { header: t("columns.amount"), cell: amount, align: "end" },
    {
      header: term("booked"),
      cell: (it) => <BalanceAmount units={bookedBalance(it.after)} {...{ wallet, token }} />,
      align: "end",
      wide: true,
    },
    {
      header: term("available"),
      cell: (it) => <BalanceAmount units={it.after.balance_minor} {...{ wallet, token }} />,
      align: "end",
      wide: true,
    },
  ];
}

function BalanceChart({ proof: { fact, at } }: { proof: Verified<"statement"> }) {
  const [t, unit, first] = [useT(), useToken(fact.token).data, fact.lines[0]];
  if (!unit || !first) return null;
  const points = [
    { time_ms: first.time_ms, ...fact.opening },
    ...shownLines(fact.lines).map((it) => ({ ...it.after, time_ms: it.time_ms })),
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
      value={(it) => Number(unit.units(bookedBalance(it)).toString())}
      describe={(it) => <Amount units={bookedBalance(it)} token={unit} />}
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
      // By booking date, like the proven statement on the page.
      const csv = await kanjo.statementCsv(wallet, { token, ...period, timeZone, by: "booking_date" });
      download(`${wallet}-${symbol}.csv`, "text/csv", csv);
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
  const [t, columns, { wallet, token }] = [useT(), useLineColumns(state), state];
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
    const [{ opening, closing, next }, lines] = [proof.fact, shownLines(proof.fact.lines)];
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
                <Booked of={opening} {...{ wallet, token }} />,
              ],
              [
                t(next === null ? "statement.closing" : "statement.carriedForward"),
                <Booked of={closing} {...{ wallet, token }} />,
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
