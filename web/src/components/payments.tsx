/** The present status and the timeline of a payment or hold, as the node reports them. */

import type { ledger } from "@kanjo/sdk";
import { Badge } from "@mantine/core";
import { useCommon } from "../app/i18n";
import { type Column, DataTable } from "./table";
import { Amount, Id, Time, TokenSymbol } from "./values";

const COLORS: Record<ledger.PaymentStatus, string> = {
  held: "indigo",
  pending: "indigo",
  paid: "green",
  captured: "green",
  released: "gray",
  expired: "gray",
  failed: "red",
  returned: "red",
  partly_refunded: "yellow",
  refunded: "yellow",
  partly_reversed: "red",
  reversed: "red",
};

export const PAYMENT_STATUSES = Object.keys(COLORS) as ledger.PaymentStatus[];

export function PaymentBadge({ status }: { status: ledger.PaymentStatus }) {
  return <Badge color={COLORS[status]}>{useCommon()(`payment.statuses.${status}`)}</Badge>;
}

/** `hasLinks` adds the transaction of each step. */
export function Timeline({ of, hasLinks }: { of: ledger.PaymentView | ledger.HoldView; hasLinks?: boolean }) {
  const t = useCommon();
  const columns: Column<ledger.PaymentStep>[] = [
    { header: t("payment.step"), cell: (it) => t(`payment.steps.${it.kind}`) },
    { header: t("payment.time"), cell: (it) => <Time ms={it.time_ms} style="dateTime" /> },
    {
      header: t("payment.transaction"),
      cell: (it) => <Id value={it.transaction_id} transaction />,
      wide: true,
      appliesTo: () => !!hasLinks,
    },
    { header: t("payment.amount"), cell: (it) => <Amount units={it.amount_minor} token={of.token} />, align: "end" },
  ];
  return (
    <div className="timeline">
      <DataTable label={t("payment.timeline")} columns={columns} rows={of.timeline} rowKey={(_, index) => index} />
      {!of.is_complete && <small className="dimmed">{t("payment.incomplete")}</small>}
    </div>
  );
}

/** Returns the names and values of a hold's amounts. Only what was captured is booked. */
export function useHoldAmounts({
  token,
  amount_minor: amount,
  remaining_minor: remaining,
  captured_minor: captured,
  tolerance_minor: tolerance,
}: ledger.HoldView) {
  const t = useCommon();
  return Object.entries({ amount, captured, remaining, ...(tolerance > 0n && { tolerance }) }).map(
    ([name, units]) => [t.or(`payment.hold.${name}`, name), <Amount units={units} token={token} />] as const,
  );
}

/** Returns the names and values of a payment's value date, and of its other bank. */
export function usePaymentNotes({ value_date, payer_token, payee_token }: ledger.PaymentView) {
  const t = useCommon();
  return [
    value_date !== null && ([t("payment.valueDate"), value_date] as const),
    payer_token !== null && ([t("payment.payerToken"), <TokenSymbol token={payer_token} />] as const),
    payee_token !== null && ([t("payment.payeeToken"), <TokenSymbol token={payee_token} />] as const),
  ];
}
