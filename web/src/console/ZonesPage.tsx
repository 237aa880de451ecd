/** The zones that this ledger exchanges packets with, what is in flight to each, and their orders. */

import { useKanjo, useStatus } from "@/app/connection";
import { formatDuration, formatNumber, reveal } from "@/app/format";
import { useLanguage } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import {
  Amount,
  type Column,
  Columns,
  Empty,
  Facts,
  Height,
  Id,
  Loaded,
  PagedTable,
  Panel,
  SafeText,
  Time,
} from "@/components";
import { ledger } from "@kanjo/sdk";
import { Badge, Group, NativeSelect } from "@mantine/core";
import { ArrowLeft, ArrowLeftRight, ArrowRight, CircleCheck, Landmark, Store } from "lucide-react";
import { useState } from "react";
import { Link, useSearchParams } from "react-router";
import { ScopedPage } from "./access";
import { useT } from "./messages";

type Props = { zone: ledger.ZoneView };

const ORDER_COLORS = {
  accepted: "yellow",
  settled: "green",
  delivered: "green",
  refused: "red",
  returned: "red",
} as const;

/** The two ledgers, and the packets between them. */
function Channel({ zone }: Props) {
  const [t, { genesis }] = [useT(), useKanjo()];
  const isFinancial = zone.tokens.some(({ role }) => role === "mirror");
  const [Own, Peer] = isFinancial ? [Store, Landmark] : [Landmark, Store];
  return (
    <div className="channel">
      <div className="channel-end">
        <Own size={20} />
        <SafeText>{genesis.name}</SafeText>
      </div>
      <div>
        <small>{t("zones.sent", { packets: formatNumber(zone.sent) })}</small>
        <div className="lane" data-busy={zone.in_flight > 0 || undefined}>
          <Badge color={zone.in_flight > 0 ? "yellow" : "gray"}>
            {t("zones.inFlight", { packets: formatNumber(zone.in_flight) })}
          </Badge>
          <ArrowRight size={16} />
        </div>
        <div className="lane">
          <ArrowLeft size={16} />
        </div>
        <small>{t("zones.received", { packets: formatNumber(zone.received) })}</small>
      </div>
      <div className="channel-end">
        <Peer size={20} />
        <SafeText>{zone.name}</SafeText>
      </div>
    </div>
  );
}

function ZoneCard({ zone }: Props) {
  const t = useT();
  const tokens = zone.tokens.map(({ token, symbol, role }) => (
    <Badge
      key={`${token}${role}`}
      color={role === "disallowed" ? "red" : "gray"}
    >{`${reveal(symbol)} · ${t(`zones.roles.${role}`)}`}</Badge>
  ));
  const status = (
    <Badge color={zone.status === "active" ? "green" : "red"}>
      {t.or(`zones.statuses.${zone.status}`, `${zone.status}`)}
    </Badge>
  );
  return (
    <Panel title={<SafeText>{zone.name}</SafeText>} actions={status}>
      <Channel zone={zone} />
      <Facts
        items={[
          [t("zones.peer"), <Id value={zone.peer} />],
          [
            t("zones.header"),
            <>
              {t("cluster.atBlock", { height: formatNumber(zone.height) })} · <Time ms={zone.updated_ms} />
            </>,
          ],
          [t("zones.expires"), <Time ms={zone.expires_ms} />],
          zone.frozen_height != null && [
            t("zones.frozenAt"),
            <span className="bad">{formatNumber(zone.frozen_height)}</span>,
          ],
          [t("zones.slots"), `${formatNumber(zone.in_flight)} / ${formatNumber(zone.slots)}`],
          tokens.length > 0 && [t("zones.tokens"), <Group gap={4}>{tokens}</Group>],
          ...zone.tokens.map(
            ({ symbol, custodian, contracts_left }) =>
              !!custodian &&
              ([
                t("zones.custodian", { symbol: reveal(symbol) }),
                <>
                  <Id value={custodian} /> · {t("zones.contractsLeft", { number: formatNumber(contracts_left) })}
                </>,
              ] as const),
          ),
        ]}
      />
    </Panel>
  );
}

function Traffic({ zones }: { zones: ledger.ZoneView[] }) {
  const [t, language, [search, setSearch]] = [useT(), useLanguage(), useSearchParams()];
  const nowMs = useStatus()?.clock.time_ms ?? Date.now();
  const [busiest] = useState(zones.toSorted((a, b) => b.sent + b.received - a.sent - a.received)[0]!);
  const { id, name } = zones.find(({ name }) => name === search.get("zone")) ?? busiest;
  const packets: Column<ledger.PacketView>[] = [
    { header: t("zones.sequence"), cell: ({ sequence }) => formatNumber(sequence) },
    {
      header: t("zones.content"),
      cell: ({ order, port }) =>
        order ? <Id value={order} /> : port === "kanjo.sync" ? t("zones.sync") : <SafeText>{port}</SafeText>,
    },
    { header: t("zones.sentIn"), wide: true, cell: ({ sent_height }) => <Height value={sent_height} /> },
    {
      header: t("zones.age"),
      align: "end",
      cell: ({ sent_ms }) => formatDuration(Math.max(0, nowMs - sent_ms), language),
    },
    {
      header: t("zones.timeout"),
      align: "end",
      cell: ({ timeout_ms }) => (
        <span className={timeout_ms < nowMs ? "bad" : undefined}>
          <Time ms={timeout_ms} />
        </span>
      ),
    },
  ];
  const outcome = ({ status, result }: ledger.OrderView) => (
    <Group gap="4px 8px">
      <Badge color={ORDER_COLORS[status]}>{t(`zones.orderStatuses.${status}`)}</Badge>
      {result && result !== "ok" && <small className="dimmed">{t.or(`zones.results.${result}`, result)}</small>}
    </Group>
  );
  const orders: Column<ledger.OrderView>[] = [
    {
      header: t("time"),
      cell: ({ time_ms, transaction_id }) => (
        <Link to={`/transactions/${transaction_id}`}>
          <Time ms={time_ms} />
        </Link>
      ),
    },
    { header: t("zones.order"), wide: true, cell: ({ id }) => <Id value={id} /> },
    { header: t("reference"), wide: true, cell: ({ reference }) => <SafeText>{reference}</SafeText> },
    { header: t("status"), cell: outcome },
    {
      header: t("amount"),
      align: "end",
      cell: ({ amount_minor: amount, token }) => <Amount units={amount} token={token} />,
    },
  ];
  const choice = zones.length > 1 && (
    <NativeSelect
      aria-label={t("zones.zone")}
      value={name}
      data={zones.map((it) => it.name)}
      onChange={(event) => setSearch({ zone: event.target.value }, { replace: true })}
    />
  );
  return (
    <>
      <Panel title={t("zones.packets", { name })} description={t("zones.packetsText")} actions={choice} flush>
        <PagedTable
          label={t("zones.packets", { name })}
          queryKey={["packets", id]}
          load={(kanjo, cursor, options) =>
            kanjo
              .get(ledger.PacketPage, `zones/${id}/packets`, { cursor, limit: 20 }, options)
              .then((it) => ({ rows: it.packets, next: it.next_cursor ?? null }))
          }
          columns={packets}
          rowKey={({ slot }) => slot}
          empty={<Empty icon={CircleCheck} title={t("zones.noPackets")} />}
          live
        />
      </Panel>
      <Panel title={t("zones.orders", { name })} flush>
        <PagedTable
          label={t("zones.orders", { name })}
          queryKey={["orders", id]}
          load={(kanjo, cursor, options) =>
            kanjo
              .get(ledger.OrderPage, `zones/${id}/orders`, { cursor, limit: 10 }, options)
              .then((it) => ({ rows: it.orders, next: it.next_cursor ?? null }))
          }
          columns={orders}
          rowKey={(_, index) => index}
          empty={t("zones.noOrders")}
          live
        />
      </Panel>
    </>
  );
}

function Zones() {
  const t = useT();
  const query = useLedger(["zones"], (kanjo, options) => kanjo.get(ledger.ZoneList, "zones", {}, options), {
    live: true,
  });
  const empty = (
    <Panel>
      <Empty icon={ArrowLeftRight} title={t("zones.none")}>
        {t("zones.noneText")}
      </Empty>
    </Panel>
  );
  const all = (zones: ledger.ZoneView[]) => (
    <>
      <Columns>
        {zones.map((zone) => (
          <ZoneCard key={zone.id} zone={zone} />
        ))}
      </Columns>
      <Traffic zones={zones} />
    </>
  );
  return <Loaded query={query}>{({ zones }) => (zones.length > 0 ? all(zones) : empty)}</Loaded>;
}

export function ZonesPage() {
  const t = useT();
  return (
    <ScopedPage scope="read-all" title={t("zones.title")} description={t("zones.description")}>
      <Zones />
    </ScopedPage>
  );
}
