/** The audit log of the responding server. Reading it is itself logged, so nothing here polls. */

import { formatNumber } from "@/app/format";
import { refresh, useLedger } from "@/app/queries";
import { type Column, Id, Loaded, PagedTable, Panel, SafeText, Time } from "@/components";
import { Badge, Button, NativeSelect } from "@mantine/core";
import { Link2, Link2Off, RefreshCw } from "lucide-react";
import { useState } from "react";
import { ScopedPage } from "./access";
import { checkChain, type Entry, loadEntries } from "./audit-chain";
import { useT } from "./messages";

/** The number of entries that are checked without being asked for. */
const CHECKED_AT_ONCE = 5000;

const FILTERS = {
  withoutReads: ({ event, detail }: Entry) => !(event?.startsWith("admin") && detail?.startsWith("GET ")),
  credentials: ({ event }: Entry) => event === "credentials",
  refused: ({ event }: Entry) => event === "refused",
  all: () => true,
};
const COLORS: Record<string, string> = { refused: "red", lost: "red", credentials: "yellow", admin: "indigo" };

function ChainState() {
  const t = useT();
  const [isThorough, setThorough] = useState(false);
  const query = useLedger(["audit-chain", isThorough], (kanjo, options) =>
    checkChain(kanjo, isThorough ? Infinity : CHECKED_AT_ONCE, options),
  );
  return (
    <Panel>
      <Loaded query={query} lines={1}>
        {({ state, count, newest, oldest }) => (
          <div
            className="verdict"
            role={state === "broken" ? "alert" : "status"}
            data-tone={state === "broken" ? "bad" : state === "intact" ? "good" : "warn"}
          >
            {state === "broken" ? <Link2Off size={20} /> : <Link2 size={20} />}
            <div>
              <strong>{t(`audit.chain.${state}`)}</strong>
              <div className="dimmed">
                {t(`audit.chain.${state}Text`, { entries: formatNumber(count), number: oldest?.number ?? "—" })}
              </div>
              {state !== "broken" && newest && (
                <div className="dimmed">
                  {t("audit.keepHash", { number: newest.number ?? "" })} <Id value={newest.hash} />
                </div>
              )}
            </div>
            {state === "partial" && (
              <Button variant="default" size="xs" onClick={() => setThorough(true)}>
                {t("audit.checkAll")}
              </Button>
            )}
          </div>
        )}
      </Loaded>
    </Panel>
  );
}

function Entries() {
  const t = useT();
  const [filter, setFilter] = useState<keyof typeof FILTERS>("withoutReads");
  const event = ({ event }: Entry) => (
    <Badge color={event ? (COLORS[event] ?? "gray") : "red"}>
      {event ? t.or(`audit.events.${event}`, event) : t("audit.damaged")}
    </Badge>
  );
  const client = ({ role, address }: Entry) => (
    <>
      <SafeText>{role}</SafeText>
      <div className="mono dimmed">{address}</div>
    </>
  );
  const columns: Column<Entry>[] = [
    { header: t("audit.number"), cell: ({ number }) => number },
    { header: t("time"), wide: true, cell: ({ time_ms }) => time_ms && <Time ms={time_ms} /> },
    { header: t("audit.event"), cell: event },
    { header: t("audit.client"), wide: true, cell: client },
    {
      header: t("audit.detail"),
      cell: ({ detail }) => (
        <span className="mono">
          <SafeText>{detail}</SafeText>
        </span>
      ),
    },
    { header: t("audit.hash"), wide: true, cell: ({ hash }) => <Id value={hash} /> },
  ];
  const filters = (Object.keys(FILTERS) as (typeof filter)[]).map((value) => ({
    value,
    label: t(`audit.filters.${value}`),
  }));
  const choice = (
    <NativeSelect
      aria-label={t("audit.filter")}
      data={filters}
      value={filter}
      onChange={(it) => setFilter(it.target.value as typeof filter)}
    />
  );
  return (
    <Panel title={t("audit.entries")} actions={choice} flush>
      <PagedTable
        label={t("audit.entries")}
        queryKey={["audit", filter]}
        load={async (kanjo, cursor, options) => {
          const { rows, next } = await loadEntries(kanjo, cursor, filter === "all" ? 50 : 100, options);
          return { rows: rows.filter(FILTERS[filter]), next };
        }}
        columns={columns}
        rowKey={(_, index) => index}
      />
    </Panel>
  );
}

export function AuditPage() {
  const t = useT();
  const reload = (
    <Button variant="default" leftSection={<RefreshCw size={15} />} onClick={() => void refresh()}>
      {t("audit.reload")}
    </Button>
  );
  return (
    <ScopedPage scope="administer" title={t("audit.title")} description={t("audit.description")} actions={reload}>
      <ChainState />
      <Entries />
    </ScopedPage>
  );
}
