/** Confidential nettings and their rounds. The ledger knows who takes part, but not the amounts. */

import { useStatus } from "@/app/connection";
import { formatDuration, formatNumber, shorten } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import {
  Account,
  Amount,
  type Column,
  Columns,
  DataTable,
  Empty,
  Id,
  Loaded,
  PagedTable,
  Panel,
  Stat,
  Time,
} from "@/components";
import { type Kanjo, ledger, locate } from "@kanjo/sdk";
import { Badge } from "@mantine/core";
import { GitMerge } from "lucide-react";
import { useParams } from "react-router";
import { ScopedPage } from "./access";
import { SignedAct } from "./approvals/status";
import { useT } from "./messages";
import { loadRecords, type Options, type Row, useTokenChoice } from "./shared";

type Netting = Row<"netting">;
/** A round's last version, with the number of settlements during it. */
type Round = Netting & { settlements: number };

/** The message count of a member who has finished its part in a round. */
const FINISHED = 200;
const ROUNDS_PER_PAGE = 10;
const REQUESTS_PER_PAGE_MAX = 20;

function Phase({ netting }: { netting: Netting }) {
  const { round, opened_ms, timeouts, message_counts: counts } = netting;
  const [t, nowMs] = [useT(), useStatus()?.clock.time_ms ?? Date.now()];
  if (netting.wound_down_ms !== null) return <Badge color="yellow">{t("netting.woundDown")}</Badge>;
  const isGathering = nowMs < opened_ms + timeouts.gathering_ms;
  const isFinished =
    counts.includes(FINISHED) && counts.every((count) => count === FINISHED || (count === 0 && !isGathering));
  const isOpen = round > 0 && !isFinished && nowMs <= opened_ms + timeouts.round_ms;
  return <Badge color={isOpen ? "indigo" : "gray"}>{t(isOpen ? "netting.open" : "netting.idle")}</Badge>;
}

export function NettingsPage() {
  const [t, [token, choice, pending]] = [useT(), useTokenChoice("netting")];
  const columns: Column<Netting>[] = [
    { header: t("netting.title"), cell: ({ id }) => <Id value={id} to={`/console/netting/${id}`} /> },
    { header: t("status"), cell: (netting) => <Phase netting={netting} /> },
    { header: t("netting.members"), align: "end", wide: true, cell: ({ members }) => members },
    { header: t("netting.rounds"), align: "end", wide: true, cell: ({ round }) => formatNumber(round) },
    { header: t("netting.settlements"), align: "end", wide: true, cell: ({ settled }) => formatNumber(settled) },
    {
      header: t("netting.held"),
      align: "end",
      cell: ({ held_minor: held, token }) => <Amount units={held} token={token} />,
    },
  ];
  const empty = (
    <Empty icon={GitMerge} title={t("netting.none")}>
      {t("netting.noneText")}
    </Empty>
  );
  return (
    <ScopedPage scope="read-all" title={t("netting.title")} description={t("netting.description")} actions={choice}>
      <Panel flush>
        {token ? (
          <PagedTable<Netting>
            label={t("netting.title")}
            queryKey={["nettings", token]}
            load={(kanjo, cursor, options) =>
              loadRecords(kanjo, "netting", "records/nettings", { of: token, cursor }, options)
            }
            {...{ columns, empty }}
            rowKey={({ id }) => id}
            live
          />
        ) : (
          pending
        )}
      </Panel>
    </ScopedPage>
  );
}

/** Folds the versions of a netting into rounds. A place is `VERSION|CURSOR`: the rounds before that version. */
async function loadRounds(kanjo: Kanjo, id: string, place: string | undefined, options: Options) {
  let [before, cursor] = (place ?? "").split("|").map((it) => it || undefined);
  const rows: Round[] = [];
  for (let requests = 0; requests < REQUESTS_PER_PAGE_MAX; requests++) {
    const page = await kanjo.get(
      ledger.HistoryPage,
      `records/nettings/${id}/history`,
      { before, cursor, limit: 256 },
      options,
    );
    for (const { record } of page.versions) {
      if (record.table !== "netting" || record.round === 0) return { rows, next: null };
      const last = rows.at(-1);
      if (last?.round === record.round) last.settlements = last.settled - record.settled;
      else if (rows.length < ROUNDS_PER_PAGE) rows.push({ ...record, settlements: 0 });
      else return { rows, next: `${record.links.version + 1}|${cursor ?? ""}` };
    }
    if (page.next_cursor === null) return { rows, next: null };
    cursor = page.next_cursor;
  }
  return { rows, next: `${before ?? ""}|${cursor}` };
}

function MemberName({ netting, number }: { netting: string; number: number }) {
  const [table, key] = locate({ table: "netting_account", netting, number } as Row<"netting_account">);
  const { data } = useLedger(
    [table, key],
    (kanjo, options) => kanjo.get(ledger.RecordView, `records/${table}/${key}`, {}, options),
    { immutable: true },
  );
  return data?.record.table === "netting_account" ? <Account id={data.record.member.user} /> : `#${number}`;
}

function Details({ netting }: { netting: Netting }) {
  const [t, language, { id, token }] = [useT(), useLanguage(), netting];
  const { id: requested = "" } = useParams();
  const progress = (count: number) =>
    count === FINISHED ? t("netting.finished") : count === 0 ? t("netting.absent") : t("netting.messages", { count });
  const members: Column<[number, number]>[] = [
    { header: t("netting.member"), cell: ([number]) => <MemberName netting={id} number={number} /> },
    {
      header: t("netting.latestRound"),
      align: "end",
      cell: ([number, count]) =>
        netting.excluded.includes(number) ? t("netting.excluded") : <span className="nowrap">{progress(count)}</span>,
    },
  ];
  const rounds: Column<Round>[] = [
    { header: t("netting.round"), cell: ({ round }) => formatNumber(round) },
    { header: t("netting.opened"), cell: ({ opened_ms }) => <Time ms={opened_ms} /> },
    {
      header: t("netting.participants"),
      align: "end",
      cell: (it) => `${it.message_counts.filter(Boolean).length - it.excluded.length} / ${it.members}`,
    },
    {
      header: t("netting.result"),
      align: "end",
      cell: ({ settlements }) => (
        <Badge color={settlements ? "green" : "gray"}>{t(settlements ? "netting.settled" : "netting.unsettled")}</Badge>
      ),
    },
  ];
  return (
    <>
      <Columns min={200}>
        <Stat label={t("netting.held")} note={t("netting.heldNote")}>
          <Amount units={netting.held_minor} token={token} />
        </Stat>
        <Stat
          label={t("netting.rounds")}
          note={t("netting.timeLimit", { time: formatDuration(netting.timeouts.round_ms, language) })}
        >
          {formatNumber(netting.round)}
        </Stat>
        <Stat label={t("netting.settlements")}>{formatNumber(netting.settled)}</Stat>
      </Columns>
      <div className="split">
        <Panel title={t("netting.history")} actions={<Phase netting={netting} />} flush>
          <PagedTable
            label={t("netting.history")}
            queryKey={["rounds", id]}
            load={(kanjo, place, options) => loadRounds(kanjo, id, place, options)}
            columns={rounds}
            rowKey={(it) => it.round}
            empty={t("netting.noRounds")}
            live
          />
        </Panel>
        <Panel title={t("netting.members")} flush>
          <DataTable
            label={t("netting.members")}
            columns={members}
            rows={[...netting.message_counts.entries()]}
            rowKey={([number]) => number}
          />
        </Panel>
      </div>
      {netting.wound_down_ms === null && (
        <Panel title={t("netting.windDown")} description={t("netting.windDownText")}>
          <SignedAct
            operation={{ type: "wind_down_netting", netting: requested }}
            confirmation={t("netting.windDownChecked")}
            label={t("netting.windDownSign")}
          />
        </Panel>
      )}
    </>
  );
}

function NettingDetails({ id }: { id: string }) {
  const query = useLedger(
    ["netting", id],
    (kanjo, options) => kanjo.get(ledger.RecordView, `records/nettings/${ledger.NettingId.parse(id)}`, {}, options),
    { live: true },
  );
  return <Loaded query={query}>{({ record }) => record.table === "netting" && <Details netting={record} />}</Loaded>;
}

export function NettingPage() {
  const [t, { id = "" }] = [useT(), useParams()];
  return (
    <ScopedPage scope="read-all" title={`${t("netting.title")} ${shorten(id)}`} description={t("netting.description")}>
      <NettingDetails id={id} />
    </ScopedPage>
  );
}
