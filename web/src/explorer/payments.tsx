/** The present status and the timeline of payments and holds, as the node reports them. */

import { useLedger } from "@/app/queries";
import { Amount, type Column, DataTable, Id, Loaded, SafeText, Time } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Badge, Group, Stack } from "@mantine/core";
import { Items } from "./fields";
import { useT, useTerm } from "./i18n";
import { Reported } from "./proven";

const COLORS: Record<ledger.PaymentStatus, string> = {
  held: "blue",
  paid: "green",
  captured: "green",
  released: "gray",
  expired: "gray",
  failed: "red",
  partly_refunded: "orange",
  refunded: "orange",
  partly_reversed: "red",
  reversed: "red",
};

function Timeline({
  of: { status, token, label, timeline, is_complete },
}: {
  of: ledger.PaymentView | ledger.HoldView;
}) {
  const [t, term] = [useT(), useTerm()];
  const columns: Column<ledger.PaymentStep>[] = [
    { header: t("payment.step"), cell: (it) => t(`payment.steps.${it.kind}`) },
    { header: t("columns.time"), cell: (it) => <Time ms={it.time_ms} /> },
    { header: t("columns.transaction"), cell: (it) => <Id value={it.transaction_id} transaction />, wide: true },
    { header: t("columns.amount"), cell: (it) => <Amount units={it.amount} token={token} />, align: "end" },
  ];
  return (
    <Stack gap="xs">
      <Group gap="xs">
        <Badge color={COLORS[status]}>{t(`payment.statuses.${status}`)}</Badge>
        {label?.external_id && (
          <span>
            <span className="dimmed">{term("external_id")}</span> <SafeText>{label.external_id}</SafeText>
          </span>
        )}
      </Group>
      <DataTable label={t("payment.timeline")} columns={columns} rows={timeline} rowKey={(_, index) => index} />
      {!is_complete && <small className="dimmed">{t("payment.incomplete")}</small>}
    </Stack>
  );
}

function Payment({ id }: { id: string }) {
  const query = useLedger(["payment", id], (kanjo, options) => kanjo.payment(id, options));
  return <Loaded query={query}>{(payment) => <Timeline of={payment} />}</Loaded>;
}

function Hold({ id }: { id: ledger.PendingId }) {
  const query = useLedger(["hold", id], (kanjo, options) => kanjo.hold(id, options));
  return <Loaded query={query}>{(hold) => <Timeline of={hold} />}</Loaded>;
}

/** The status of payments and holds, given their ids. */
export function StatusPanel({ ids }: { ids: string[] }) {
  const t = useT();
  if (ids.length === 0) return null;
  return (
    <Reported title={t("payment.title")}>
      <Items items={ids}>{(id) => (id.startsWith("kjp1") ? <Hold id={id} /> : <Payment id={id} />)}</Items>
    </Reported>
  );
}

/** Returns the ids of the payments that these entries made or refunded, and of the holds that they placed. */
export function statusIdsOf(entries: ledger.JournalEntry[]): string[] {
  const idOf = (it: ledger.JournalEntry) => (it.kind === "hold" ? it.item : (it.payment_id ?? it.refunded_payment));
  const ofWallets = entries.filter((it) => it.wallet && it.counterparty.startsWith("kjw1"));
  return [...new Set(ofWallets.flatMap((it) => idOf(it) ?? []))];
}
