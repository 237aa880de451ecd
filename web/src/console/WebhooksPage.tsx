/** The webhooks of the Wallets Manager: their state, their latest attempts and their parked events. */

import { formatNumber } from "@/app/format";
import { Empty, Facts, Loaded, Page, Panel, SafeText, SlicedTable, Time } from "@/components";
import type { Column } from "@/components";
import { Alert, Badge, Button } from "@mantine/core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { TriangleAlert, Webhook as WebhookIcon } from "lucide-react";
import { type Call, WithManager } from "./manager";
import { useT } from "./messages";
import { Failure } from "./shared";

const POLL_MS = 3000;
const PAGE_SIZE = 10;
const COUNTS = ["delivered", "pending", "failures", "parked"] as const;

type Webhook = { name: string; problem: string | null } & Record<(typeof COUNTS)[number], number>;

interface Delivery {
  event: string;
  type: string;
  time_ms: number;
  failure: string | null;
}

// A refused key is not tried again: the manager would raise an alert.
const usePolled = <T,>(call: Call, path: string) =>
  useQuery({
    queryKey: ["manager", path],
    queryFn: () => call<T>(path),
    refetchInterval: ({ state }) => !state.error && POLL_MS,
    gcTime: 0,
  });

function useColumns(): Column<Delivery>[] {
  const t = useT();
  const event = (it: Delivery) => (
    <>
      <span className="nowrap">{it.type}</span>
      <small className="dimmed mono sub-line">{it.event}</small>
    </>
  );
  const outcome = ({ failure }: Delivery) => (
    <>
      <Badge color={failure ? "red" : "green"}>{t(failure ? "webhooks.failed" : "webhooks.delivered")}</Badge>
      <small className="dimmed sub-line">
        <SafeText>{failure}</SafeText>
      </small>
    </>
  );
  return [
    { header: t("webhooks.event"), cell: event },
    { header: t("time"), cell: (it) => <Time ms={it.time_ms} />, wide: true },
    { header: t("status"), cell: outcome },
  ];
}

function Attempts({ call, name, list }: { call: Call; name: string; list: "deliveries" | "parked" }) {
  const [t, columns] = [useT(), useColumns()];
  const query = usePolled<{ deliveries: Delivery[] }>(call, `webhooks/${name}/${list}`);
  const table = { label: t(`webhooks.lists.${list}`), columns, rowKey: (_: Delivery, index: number) => index };
  return (
    <Loaded query={query}>
      {({ deliveries }) => <SlicedTable {...table} rows={deliveries} size={PAGE_SIZE} empty={t("webhooks.noEvents")} />}
    </Loaded>
  );
}

function State({ call, webhook }: { call: Call; webhook: Webhook }) {
  const [t, { name, problem, parked }] = [useT(), webhook];
  const replay = useMutation({ mutationFn: () => call(`webhooks/${name}/replay`, {}) });
  const replayButton = (
    <Button size="compact-sm" loading={replay.isPending} onClick={() => replay.mutate()}>
      {t("webhooks.replay")}
    </Button>
  );
  return (
    <>
      <Panel title={name} description={t("webhooks.sinceStart")}>
        <Facts items={COUNTS.map((count) => [t(`webhooks.${count}`), formatNumber(webhook[count])])} />
      </Panel>
      {problem && (
        <Alert color="yellow" role="status" icon={<TriangleAlert size={18} />}>
          <SafeText>{problem}</SafeText>
        </Alert>
      )}
      <Failure error={replay.error} />
      {parked > 0 && (
        <Panel title={t("webhooks.lists.parked")} actions={replayButton} flush>
          <Attempts {...{ call, name }} list="parked" />
        </Panel>
      )}
      <Panel title={t("webhooks.lists.deliveries")} flush>
        <Attempts {...{ call, name }} list="deliveries" />
      </Panel>
    </>
  );
}

function None({ reason }: { reason: "noManager" | "none" }) {
  const t = useT();
  return (
    <Panel>
      <Empty icon={WebhookIcon} title={t(`webhooks.${reason}`)}>
        {t(`webhooks.${reason}Hint`)}
      </Empty>
    </Panel>
  );
}

function Webhooks({ call }: { call: Call }) {
  return (
    <Loaded query={usePolled<{ webhooks: Webhook[] }>(call, "webhooks")}>
      {({ webhooks }) =>
        webhooks.length === 0 ? (
          <None reason="none" />
        ) : (
          webhooks.map((it) => <State key={it.name} call={call} webhook={it} />)
        )
      }
    </Loaded>
  );
}

export function WebhooksPage() {
  const t = useT();
  return (
    <Page title={t("webhooks.title")} description={t("webhooks.description")}>
      <WithManager
        otherwise={<None reason="noManager" />}
        frame={(form) => (
          <Panel>
            <div className="narrow">{form}</div>
          </Panel>
        )}
      >
        {(call) => <Webhooks call={call} />}
      </WithManager>
    </Page>
  );
}
