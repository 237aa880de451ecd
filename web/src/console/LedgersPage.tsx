/** The ledgers with which this one shares tokens, and the money on its way to each. */

import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import { Amount, type Column, DataTable, Loaded, Panel, SafeText, Time } from "@/components";
import { ledger } from "@kanjo/sdk";
import { Badge } from "@mantine/core";
import { ScopedPage } from "./access";
import { useT } from "./messages";

function Channels({ channels }: ledger.ChannelList) {
  const t = useT();
  const columns: Column<ledger.ChannelView>[] = [
    { header: t("channels.ledger"), cell: (it) => <SafeText>{it.ledger}</SafeText> },
    {
      header: t("status"),
      cell: ({ problem }) => (
        <>
          <Badge color={problem ? "red" : "green"}>{t(problem ? "channels.stopped" : "channels.open")}</Badge>
          {problem && (
            <small className="dimmed sub-line">
              <SafeText>{problem}</SafeText>
            </small>
          )}
        </>
      ),
    },
    {
      header: t("channels.inTransit"),
      align: "end",
      cell: (it) => <Amount units={it.in_transit_minor} token={it.token} />,
    },
    { header: t("channels.messages"), align: "end", wide: true, cell: (it) => formatNumber(it.messages_in_transit) },
    { header: t("channels.oldest"), cell: (it) => it.oldest_ms != null && <Time ms={it.oldest_ms} /> },
    {
      header: t("channels.limit"),
      align: "end",
      wide: true,
      cell: (it) => <Amount units={it.daily_limit_minor} token={it.token} />,
    },
  ];
  return (
    <Panel flush>
      <DataTable
        label={t("channels.title")}
        columns={columns}
        rows={channels}
        rowKey={({ token, client }) => `${token}${client}`}
        empty={t("channels.none")}
      />
    </Panel>
  );
}

function Live() {
  const query = useLedger(["channels"], (kanjo, options) => kanjo.get(ledger.ChannelList, "channels", {}, options), {
    live: true,
  });
  return <Loaded query={query}>{(list) => <Channels {...list} />}</Loaded>;
}

export function LedgersPage() {
  const t = useT();
  return (
    <ScopedPage scope="read-all" title={t("channels.title")} description={t("channels.description")}>
      <Live />
    </ScopedPage>
  );
}
