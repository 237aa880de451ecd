/** What the pages of customer support share. */

import { Account, Amount, type Column, PaymentBadge, SafeText, Time } from "@/components";
import { ArrowRight } from "lucide-react";
import { Link } from "react-router";
import { useT } from "../messages";
import type { Item } from "./search";

export const customerRoute = (id: string) => `/console/support/customers/${id}`;
export const paymentRoute = (id: string) => `/console/support/payments/${id}`;

/** Returns the route of the proposal form, filled in. */
export const proposalRoute = (action: "freeze" | "unfreeze" | "reverse", subject: string, token: number, freeze = "") =>
  `/console/approvals/new?${new URLSearchParams({ action, subject, token: `${token}`, ...(freeze && { freeze }) })}`;

export const isHold = (item: Item) => "captured_minor" in item;

export const Customer = ({ id }: { id: string }) => <Account id={id} to={customerRoute(id)} />;

/** The columns of a table of payments and holds. */
export function useItemColumns(): Column<Item>[] {
  const t = useT();
  const what = (it: Item) => (
    <>
      <Link to={paymentRoute(it.id)}>{isHold(it) ? t("support.hold") : t.or(`support.kinds.${it.kind}`, it.kind)}</Link>
      <small className="dimmed sub-line">
        <Time ms={isHold(it) ? it.created_ms : it.time_ms} />
      </small>
      <small className="narrow-only sub-line">
        <Customer id={it.from} />
        <span className="flow-step">
          <ArrowRight size={12} role="img" aria-label={t("support.payee")} aria-hidden={false} />
          <Customer id={it.to} />
        </span>
      </small>
    </>
  );
  const order = ({ label, reference }: Item) => (
    <>
      <SafeText>{label?.external_id}</SafeText>
      <small className="dimmed sub-line">
        <SafeText>{reference}</SafeText>
      </small>
    </>
  );
  const amount = (it: Item) => (
    <>
      <Amount units={it.amount_minor} token={it.token} />
      {isHold(it) && (
        <small className="dimmed sub-line">
          {t("support.reserved")} <Amount units={it.remaining_minor} token={it.token} />
        </small>
      )}
      <div className="narrow-only">
        <PaymentBadge status={it.status} />
      </div>
    </>
  );
  return [
    { header: t("support.kind"), cell: what },
    { header: t("support.payer"), cell: (it) => <Customer id={it.from} />, wide: true },
    { header: t("support.payee"), cell: (it) => <Customer id={it.to} />, wide: true },
    { header: t("support.order"), cell: order, wide: true },
    { header: t("status"), cell: (it) => <PaymentBadge status={it.status} />, wide: true },
    { header: t("amount"), cell: amount, align: "end" },
  ];
}
