/** The front page: key figures, the node's measurements, and the latest blocks and transactions. */

import { useConnection, useKanjo } from "@/app/connection";
import { formatDuration, formatNumber } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { Columns, DataTable, Loaded, Page, Panel, SafeText, Stat } from "@/components";
import { ApiError, type Kanjo, ledger } from "@kanjo/sdk";
import { Button, SegmentedControl } from "@mantine/core";
import { Pause, Play } from "lucide-react";
import { memo, useState } from "react";
import { Link } from "react-router";
import { TimeChart } from "../charts";
import { useEventColumns } from "../entries";
import { useT } from "../i18n";
import { LIVE_MS, useBlockColumns } from "./blocks";

const ROWS = 7;
/** The node reports 60 intervals. */
const INTERVALS_S = [1, 5, 60];

const sum = (samples: ledger.ActivitySample[], of: (sample: ledger.ActivitySample) => number) =>
  samples.reduce((total, sample) => total + of(sample), 0);

function Figures({ status, activity, period }: { status?: ledger.Status; activity?: ledger.Activity; period: string }) {
  const [t, language] = [useT(), useLanguage()];
  const { samples = [], interval_s = 1 } = activity ?? {};
  const submissions = sum(samples, (it) => it.submissions);
  const rate = sum(samples, (it) => it.payments) / (samples.length * interval_s);
  const finalityMs = sum(samples, (it) => it.submissions * (it.finality_mean_us ?? 0)) / submissions / 1000;
  const count = (value?: number) => (value === undefined ? "—" : formatNumber(value));
  // A ledger always has a user, so 0 means that the credential may not count them.
  const rows = status?.rows.users ? status.rows : undefined;
  const mean = t("overview.mean", { period });
  return (
    <Columns min={160}>
      <Stat
        label={t("overview.height")}
        note={status && t("overview.transactions", { number: count(status.transactions) })}
      >
        {count(status?.height)}
      </Stat>
      <Stat label={t("wallets.title")} note={rows && t("overview.users", { number: count(rows.users) })}>
        {count(rows?.wallets)}
      </Stat>
      <Stat label={t("overview.rate")} note={mean}>
        {samples.length > 0 ? rate.toLocaleString(language, { maximumFractionDigits: 1 }) : "—"}
      </Stat>
      <Stat label={t("overview.finality")} note={mean}>
        {submissions > 0 ? formatDuration(finalityMs, language) : "—"}
      </Stat>
    </Columns>
  );
}

// Drawing is costly, and the page also renders for each new status.
const RateChart = memo(({ activity: { samples, interval_s } }: { activity: ledger.Activity }) => {
  const t = useT();
  if (samples.length < 2) return <div className="chart-note">{t("overview.measuring")}</div>;
  const describe = ({ payments, transactions }: ledger.ActivitySample) =>
    t("overview.sample", {
      payments: formatNumber(payments),
      transactions: formatNumber(transactions),
      seconds: interval_s,
    });
  return (
    <TimeChart
      label={t("overview.rate")}
      points={samples}
      value={(it) => it.payments / interval_s}
      describe={describe}
    />
  );
});

const FinalityChart = memo(({ activity: { samples } }: { activity: ledger.Activity }) => {
  const [t, language] = [useT(), useLanguage()];
  if (!samples.some((it) => it.submissions > 0)) return <div className="chart-note">{t("overview.noSubmissions")}</div>;
  const text = (us: number | null) => (us === null ? "—" : formatDuration(us / 1000, language));
  return (
    <TimeChart
      label={t("overview.finality")}
      color="var(--good)"
      points={samples}
      value={(it) => it.finality_mean_us && it.finality_mean_us / 1000}
      describe={(it) => t("overview.latency", { mean: text(it.finality_mean_us), max: text(it.finality_max_us) })}
    />
  );
});

/** Reads the status, the blocks up to its height, and some of their transactions, newest first. */
async function readLatest(kanjo: Kanjo, options: { signal: AbortSignal }) {
  const status = await kanjo.status(options);
  const { blocks } = await kanjo.get(ledger.BlockPage, "blocks", { before: status.height + 1, limit: ROWS }, options);
  let counted = 0;
  const oldest = blocks.find((it) => (counted += it.transactions) >= ROWS) ?? blocks.at(-1);
  const after = `${Math.max(0, (oldest?.height ?? 0) - 1)}@${status.timeline}`;
  const query = { after, limit: 4 * ROWS, summary: "true" };
  const page = await kanjo.get(ledger.EventPage, "events", query, options).catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 403) return null;
    throw error;
  });
  const events = page?.events.filter((it) => it.height <= status.height);
  return { status, blocks, events: events?.reverse().slice(0, ROWS) };
}

const Latest = memo(() => {
  const [t, blockColumns, eventColumns] = [useT(), useBlockColumns(), useEventColumns()];
  // The page keeps it current.
  const query = useLedger(["latest"], readLatest);
  const events = query.data?.events;
  return (
    <>
      <Panel title={t("overview.blocks")} actions={<Link to="/blocks">{t("overview.allBlocks")}</Link>} flush>
        <Loaded query={query} lines={ROWS}>
          {({ blocks }) => (
            <DataTable label={t("overview.blocks")} columns={blockColumns} rows={blocks} rowKey={(it) => it.hash} />
          )}
        </Loaded>
      </Panel>
      {events && (
        <Panel title={t("overview.recent")} flush>
          <DataTable
            label={t("overview.recent")}
            columns={eventColumns}
            rows={events}
            rowKey={(it) => it.id}
            empty={t("overview.noTransactions")}
          />
        </Panel>
      )}
    </>
  );
});

export function OverviewPage() {
  const [t, language, { genesis }, { state }] = [useT(), useLanguage(), useKanjo(), useConnection()];
  const [interval_s, setIntervalS] = useState(1);
  const [live, setLive] = useState<number | false>(LIVE_MS);
  const read = (kanjo: Kanjo, options: { signal: AbortSignal }) =>
    kanjo.get(ledger.Activity, "activity", { interval_s }, options);
  const activity = useLedger(["activity", interval_s], read, { live });
  const latest = useLedger(["latest"], readLatest, { live });
  const periodOf = (seconds: number) => formatDuration(seconds * 60_000, language);
  const actions = (
    <>
      {state === "online" && (
        <Button
          variant="light"
          color={live ? "green" : "gray"}
          size="compact-sm"
          h={28}
          radius="xl"
          px={10}
          leftSection={live ? <Pause size={13} /> : <Play size={13} />}
          aria-pressed={!!live}
          onClick={() => setLive(!live && LIVE_MS)}
        >
          {t("overview.live")}
        </Button>
      )}
      <SegmentedControl
        size="xs"
        aria-label={t("overview.period")}
        value={`${interval_s}`}
        data={INTERVALS_S.map((it) => ({ value: `${it}`, label: periodOf(it) }))}
        onChange={(it) => setIntervalS(Number(it))}
      />
    </>
  );
  return (
    <Page title={t("overview.title")} heading={<SafeText>{genesis.name}</SafeText>} actions={actions}>
      <Figures status={latest.data?.status} activity={activity.data} period={periodOf(interval_s)} />
      <Columns min={340}>
        <Panel title={t("overview.rate")} description={t("overview.rateHint")}>
          <Loaded query={activity}>{(it) => <RateChart activity={it} />}</Loaded>
        </Panel>
        <Panel title={t("overview.finality")} description={t("overview.finalityHint")}>
          <Loaded query={activity}>{(it) => <FinalityChart activity={it} />}</Loaded>
        </Panel>
      </Columns>
      <Latest />
    </Page>
  );
}
