/** The present status and the timeline of payments and holds, as the node reports them. */

import { useLedger } from "@/app/queries";
import { Account, Facts, Loaded, PaymentBadge, SafeText, Timeline, useHoldAmounts } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Group, Stack } from "@mantine/core";
import type { ReactNode } from "react";
import { Items } from "./fields";
import { useT, useTerm } from "./i18n";
import { Reported } from "./proven";

function Status({ of, children }: { of: ledger.PaymentView | ledger.HoldView; children?: ReactNode }) {
  const term = useTerm();
  return (
    <Stack gap="xs">
      <Group gap="xs">
        <PaymentBadge status={of.status} />
        <span className="dimmed">{term("to")}</span>
        <Account id={of.to} />
        {of.label?.external_id && (
          <span>
            <span className="dimmed">{term("external_id")}</span> <SafeText>{of.label.external_id}</SafeText>
          </span>
        )}
      </Group>
      {children}
      <Timeline of={of} hasLinks />
    </Stack>
  );
}

function Payment({ id }: { id: string }) {
  const query = useLedger(["payment", id], (kanjo, options) => kanjo.payment(id, options));
  return <Loaded query={query}>{(payment) => <Status of={payment} />}</Loaded>;
}

const HoldAmounts = ({ hold }: { hold: ledger.HoldView }) => <Facts items={useHoldAmounts(hold)} />;

function Hold({ id }: { id: ledger.PendingId }) {
  const query = useLedger(["hold", id], (kanjo, options) => kanjo.hold(id, options));
  return (
    <Loaded query={query}>
      {(hold) => (
        <Status of={hold}>
          <HoldAmounts hold={hold} />
        </Status>
      )}
    </Loaded>
  );
}

/** The most payments that a split makes. */
const HEADED_MAX = 64;

/** What has become of a transaction's payments since, if any was refunded or reversed. */
export function LaterStatus({ ids }: { ids: string[] }) {
  const payments = ids.filter((id) => !id.startsWith("kjp1")).slice(0, HEADED_MAX);
  const { data = [] } = useLedger(["later-status", payments], async (kanjo, options) => {
    const statuses = new Set<ledger.PaymentStatus>();
    for (const id of payments) statuses.add((await kanjo.payment(id, options)).status);
    return [...statuses].filter((it) => /refunded|reversed/.test(it));
  });
  return data.map((status) => <PaymentBadge key={status} status={status} />);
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
  // A payment between banks has two legs. The payee's, which comes first, stands for both.
  const received = new Set(
    ofWallets.filter((it) => it.counterparty_token && it.direction === "credit").map((it) => it.posting),
  );
  const shown = ofWallets.filter((it) => !received.has(it.posting - 1));
  return [...new Set(shown.flatMap((it) => idOf(it) ?? []))];
}
