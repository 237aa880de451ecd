/** The cluster, as the responding node sees it. Nothing here is proven. */

import { formatDuration, formatNumber, formatTime, reveal } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useIdentity, useLedger } from "@/app/queries";
import {
  type Column,
  Columns,
  DataTable,
  Empty,
  ErrorState,
  Id,
  Loaded,
  Page,
  Panel,
  SafeText,
  Stat,
} from "@/components";
import { ledger } from "@kanjo/sdk";
import { Badge, Group } from "@mantine/core";
import { CircleCheck, TriangleAlert } from "lucide-react";
import { useHasScope } from "../access";
import { useT } from "../messages";
import { listOf } from "../shared";
import { Backup } from "./Backup";
import { COLORS, type Condition, conditionsOf, type Member, membersOf } from "./health";
import { Shards } from "./Shards";
import { Topology } from "./Topology";

type Props = { cluster: ledger.ClusterStatus };

/** `staleSinceMs` is the time of the last answer, if the node has stopped answering. */
type ViewProps = Props & { staleSinceMs?: number };

function Alerts({ cluster, staleSinceMs }: ViewProps) {
  const [t, language, monitors] = [useT(), useLanguage(), useHasScope("monitor")];
  const clients = useLedger(["alerts"], (kanjo, options) => kanjo.get(listOf(ledger.Alert), "alerts", {}, options), {
    live: true,
    enabled: monitors,
  });
  const refusals = (clients.data ?? []).slice(0, 20).map(({ client, reason, count, age_s }): Condition => ({
    tone: "warn",
    title: t(reason === "quota" || reason === "growth_budget" ? "alerts.nearQuota" : "alerts.refused", {
      client,
      reason: t.or(`alerts.reasons.${reason}`, reason),
    }),
    detail: t("alerts.refusals", {
      times: formatNumber(count),
      time: formatDuration(Math.max(age_s, 1) * 1000, language),
    }),
  }));
  const conditions = [...conditionsOf(cluster, t), ...refusals];
  if (staleSinceMs) {
    const detail = t("alerts.staleText", { time: formatTime(staleSinceMs, language) });
    conditions.unshift({ tone: "bad", title: t("alerts.stale"), detail });
  }
  return (
    <Panel title={t("alerts.title")} description={!monitors && t("alerts.needsMonitor")} flush>
      {conditions.length === 0 && !clients.error && (
        <Empty icon={CircleCheck} title={t("alerts.none")}>
          {t("alerts.noneText")}
        </Empty>
      )}
      <ul className="conditions">
        {conditions.map(({ tone, title, detail }, index) => (
          <li key={index}>
            <TriangleAlert size={16} className={tone} />
            <div>
              <strong>{reveal(title)}</strong>
              <div className="dimmed">{reveal(detail ?? "")}</div>
            </div>
          </li>
        ))}
      </ul>
      {clients.error && !staleSinceMs && <ErrorState error={clients.error} />}
    </Panel>
  );
}

function Attestation({ member, cluster }: Props & { member: Member }) {
  const t = useT();
  const { state = "unknown", attestor, reason } = (member.isSelf ? cluster.sentinel : member.attestation) ?? {};
  const isAllowed = (member.isSelf ? cluster.sentinel.allowed : member.allowed) !== false;
  const isBad = !isAllowed || ["refused", "refusing", "unreachable"].includes(state);
  return (
    <div className={isBad ? "bad" : undefined} title={reason ?? undefined}>
      {isAllowed ? t.or(`cluster.attestations.${state}`, state) : t("cluster.binaryRefused")}
      {attestor && <div className="dimmed">{t.or(`cluster.attestors.${attestor}`, attestor)}</div>}
    </div>
  );
}

function Members({ cluster, members }: Props & { members: Member[] }) {
  const [t, language] = [useT(), useLanguage()];
  const name = ({ name, api }: Member) => (
    <>
      <strong className="nowrap">{reveal(name)}</strong>
      <div className="mono dimmed wide-only">{reveal(api.replace(/^https?:\/\//, ""))}</div>
    </>
  );
  const roles = ({ roles }: Member) => (
    <Group gap={4}>
      {roles.map(({ role, reason }) => (
        <Badge key={role} color="gray" title={reason}>
          {t(`cluster.roles.${role}`)}
        </Badge>
      ))}
    </Group>
  );
  const columns: Column<Member>[] = [
    { header: t("cluster.member"), cell: name },
    {
      header: t("status"),
      cell: ({ state, tone }) => <Badge color={COLORS[tone]}>{t(`cluster.states.${state}`)}</Badge>,
    },
    { header: t("cluster.lag"), align: "end", cell: ({ lag }) => (lag == null ? "—" : formatNumber(lag)) },
    {
      header: t("cluster.roundTrip"),
      align: "end",
      wide: true,
      cell: ({ round_trip_us: us, connected }) => (
        <span className="nowrap">{us == null || connected === false ? "—" : formatDuration(us / 1000, language)}</span>
      ),
    },
    { header: t("cluster.attestation"), cell: (member) => <Attestation {...{ member, cluster }} /> },
    {
      header: t("cluster.binary"),
      wide: true,
      cell: ({ binary_hash }) => (binary_hash ? <Id value={binary_hash} /> : "—"),
    },
    { header: t("cluster.rolesTitle"), wide: true, cell: roles },
  ];
  return (
    <Panel title={t("cluster.members")} flush>
      <DataTable label={t("cluster.members")} columns={columns} rows={members} rowKey={(it) => it.number} />
    </Panel>
  );
}

function Overview({ cluster, staleSinceMs }: ViewProps) {
  const [t, members] = [useT(), membersOf(cluster)];
  const isStandalone = cluster.role === "standalone";
  const voters = members.filter(({ status }) => status === "voting");
  const available = voters.filter(({ state }) => state === "healthy" || state === "lagging").length;
  const spare = available - cluster.quorum;
  return (
    <>
      <Columns min={150}>
        <Stat
          label={t("cluster.leader")}
          note={isStandalone ? t("cluster.standalone") : t("cluster.term", { term: cluster.term })}
        >
          <SafeText>{members.find((it) => it.isLeader)?.name ?? t("cluster.noLeader")}</SafeText>
        </Stat>
        <Stat
          label={t("cluster.available")}
          note={
            spare > 0 ? t("cluster.spare", { count: spare }) : t(spare < 0 ? "cluster.noQuorum" : "cluster.noSpare")
          }
        >
          <span
            className={spare < 0 ? "bad" : available < voters.length ? "warn" : undefined}
          >{`${available} / ${voters.length}`}</span>
        </Stat>
        <Stat label={t("cluster.quorum")} note={t.or(`cluster.finality.${cluster.quorum_rules.finality}`, "")}>
          {cluster.quorum}
        </Stat>
        <Stat label={t("cluster.height")} note={t("cluster.epoch", { epoch: cluster.epoch })}>
          {formatNumber(cluster.heights.certified)}
        </Stat>
        <Stat
          label={t("cluster.protocol")}
          note={cluster.upgrade ? t("cluster.upgrading", { holder: cluster.upgrade.holder }) : undefined}
        >
          {cluster.protocol}
        </Stat>
      </Columns>
      <div className="split">
        <Panel
          title={t("cluster.topology")}
          description={t(isStandalone ? "cluster.standaloneText" : "cluster.topologyText")}
        >
          <Topology members={members.filter(({ status }) => status !== "removed")} />
        </Panel>
        <Alerts {...{ cluster, staleSinceMs }} />
      </div>
      {cluster.shards && cluster.history && <Shards shards={cluster.shards} history={cluster.history} />}
      <Members cluster={cluster} members={members} />
      <Backup />
    </>
  );
}

export function ClusterPage() {
  const [t, identity] = [useT(), useIdentity()];
  const query = useLedger(["cluster"], (kanjo, options) => kanjo.get(ledger.ClusterStatus, "cluster", {}, options), {
    live: 2000,
  });
  const seenBy =
    query.data &&
    t(identity.data?.gateway ? "cluster.seenThroughGateway" : "cluster.seenBy", { name: reveal(query.data.name) });
  return (
    <Page title={t("cluster.title")} description={seenBy}>
      <Loaded query={query} lines={6}>
        {(cluster) => <Overview cluster={cluster} staleSinceMs={query.error ? query.dataUpdatedAt : undefined} />}
      </Loaded>
    </Page>
  );
}
