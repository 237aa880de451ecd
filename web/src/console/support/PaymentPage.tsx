/** One payment or hold with its timeline, and the two ways to return a payment. */

import { useCommon } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { Amount, Facts, Id, Loaded, Panel, PaymentBadge, SafeText, Time, Timeline, useHoldAmounts } from "@/components";
import { usePaymentNotes } from "@/components";
import { ledger } from "@kanjo/sdk";
import { Button, Stack, Text } from "@mantine/core";
import type { ComponentProps, ReactNode } from "react";
import { Link, useParams } from "react-router";
import { ScopedPage } from "../access";
import { OfficerButton, useOfficer } from "../approvals/Officer";
import { useT } from "../messages";
import { Customer, isHold, paymentRoute, proposalRoute } from "./parts";
import { Refund } from "./Refund";
import type { Item } from "./search";

const REASONS: Record<string, string> = ledger.ResultCodeMessages;

type Terms = ComponentProps<typeof Facts>["items"];

function Details({ of, terms, children }: { of: Item; terms: Terms; children?: ReactNode }) {
  const [t, common] = [useT(), useCommon()];
  return (
    <div className={children ? "split" : undefined}>
      <Stack>
        <Panel title={t("review.details")} actions={<PaymentBadge status={of.status} />}>
          <Facts
            items={[
              [t("support.payer"), <Customer id={of.from} />],
              [t("support.payee"), <Customer id={of.to} />],
              ...terms,
              of.reference && [t("reference"), <SafeText>{of.reference}</SafeText>],
              of.label?.external_id && [t("support.order"), <SafeText>{of.label.external_id}</SafeText>],
              of.label && [t("support.namespace"), <Customer id={of.label.namespace} />],
              [t("support.id"), <Id value={of.id} full />],
            ]}
          />
        </Panel>
        <Panel title={common("payment.timeline")} flush>
          <Timeline of={of} hasLinks />
        </Panel>
      </Stack>
      {children}
    </div>
  );
}

function Hold({ hold }: { hold: ledger.HoldView }) {
  const t = useT();
  const captures = hold.payments.map((id) => (
    <div key={id}>
      <Id value={id} to={paymentRoute(id)} />
    </div>
  ));
  const terms: Terms = [
    ...useHoldAmounts(hold),
    hold.status === "held" && [t("review.until"), <Time ms={hold.expires_ms} style="full" />],
    captures.length > 0 && [t("support.captures"), captures],
  ];
  return <Details of={hold} terms={terms} />;
}

function Payment({ payment }: { payment: ledger.PaymentView }) {
  const [t, common, { id, token, movement_kind: kind, item, failure }] = [useT(), useCommon(), payment];
  const money = (units: bigint) => <Amount units={units} token={token} />;
  const fee = <Amount units={payment.fee_minor} token={payment.payer_token ?? token} />;
  // Between banks, the payee's leg is the one that is refunded or reversed.
  const received = !failure && payment.payee_token !== null && payment.other_id;
  const terms: Terms = [
    [t("support.kind"), t.or(`support.kinds.${kind}`, kind)],
    failure && [
      t("review.reason"),
      t.or(`errors.${failure}`, common.or(`errors.${failure}`, REASONS[failure] ?? failure)),
    ],
    [t("amount"), money(payment.amount_minor)],
    ...usePaymentNotes(payment),
    received && [t("support.received"), <Id value={received} to={paymentRoute(received)} />],
    payment.fee_minor > 0n && [t("support.fee"), fee],
    payment.refunded_minor > 0n && [common("payment.statuses.refunded"), money(payment.refunded_minor)],
    payment.reversed_minor > 0n && [common("payment.statuses.reversed"), money(payment.reversed_minor)],
    item?.startsWith("kjp1") && [t("support.hold"), <Id value={item} to={paymentRoute(item)} />],
    item?.startsWith("kjr1") && [t("support.request"), <Id value={item} />],
    kind === "refund" && item && [t("support.original"), <Id value={item} to={paymentRoute(item)} />],
  ];
  return (
    <Details of={payment} terms={terms}>
      {!failure && !received && kind !== "refund" && (
        <Stack>
          <Refund payment={payment} />
          {payment.refundable_minor > 0n && (
            <Panel title={t("actions.reverse")}>
              <Stack gap="sm">
                <Text size="sm">{t("support.reverseHint")}</Text>
                <Button component={Link} to={proposalRoute("reverse", id, token)} variant="default">
                  {t("support.reverse")}
                </Button>
              </Stack>
            </Panel>
          )}
        </Stack>
      )}
    </Details>
  );
}

function Subject({ id }: { id: string }) {
  const query = useLedger<Item>(
    ["support-payment", id],
    (kanjo, options) => (id.startsWith("kjp1") ? kanjo.hold(id, options) : kanjo.payment(id, options)),
    { live: true },
  );
  return <Loaded query={query}>{(it) => (isHold(it) ? <Hold hold={it} /> : <Payment payment={it} />)}</Loaded>;
}

export function PaymentPage() {
  const [t, { id = "" }, officer] = [useT(), useParams(), useOfficer()];
  return (
    <ScopedPage
      scope="read-all"
      title={t(id.startsWith("kjp1") ? "support.hold" : "support.kinds.payment")}
      description={t("support.reported")}
      actions={officer && <OfficerButton />}
    >
      <Subject key={id} id={id} />
    </ScopedPage>
  );
}
