/** The receipt of a payment, and the state of a hold. Both can be printed. */

import { KanjoError, type ledger } from "@kanjo/sdk";
import { Button } from "@mantine/core";
import { Printer } from "lucide-react";
import { useParams } from "react-router";
import { useCommon } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { PaymentBadge, Timeline, useHoldAmounts, usePaymentNotes } from "@/components/payments";
import { isForged, ProofMark } from "@/components/ProofMark";
import { Amount, SafeText, Time } from "@/components/values";
import { useOwner, usePaymentProof } from "./account";
import { Party } from "./names";
import { Problem, Proven, Screen, type Term, TermList, useT } from "./parts";

function Sheet({ of, terms }: { of: ledger.PaymentView | ledger.HoldView; terms: readonly Term[] }) {
  const [t, common] = [useT(), useCommon()];
  return (
    <>
      <TermList
        items={[
          [t("receipt.status"), <PaymentBadge status={of.status} />],
          [t("receipt.from"), <Party wallet={of.from} />],
          [t("pay.to"), <Party wallet={of.to} />],
          ...terms,
          of.reference && [t("pay.reference"), <SafeText>{of.reference}</SafeText>],
          of.label?.external_id && [t("receipt.order"), <SafeText>{of.label.external_id}</SafeText>],
          [t("receipt.id"), <span className="mono long-id">{of.id}</span>],
        ]}
      />
      <h2>{common("payment.timeline")}</h2>
      <div className="card">
        <Timeline of={of} />
      </div>
      <small className="dimmed">{t("receipt.reported")}</small>
      <Button
        className="screen-only"
        size="md"
        variant="default"
        leftSection={<Printer size={18} />}
        onClick={() => print()}
      >
        {t("receipt.print")}
      </Button>
    </>
  );
}

function PaymentReceipt({ payment }: { payment: ledger.PaymentView }) {
  const [t, common, { wallet }, proof] = [useT(), useCommon(), useOwner(), usePaymentProof(payment)];
  const {
    token,
    amount_minor: amount,
    fee_minor: fee,
    refunded_minor: refunded,
    reversed_minor: reversed,
    failure,
  } = payment;
  const money = (units: bigint) => <Amount units={units} token={token} />;
  const paidFee = <Amount units={fee} token={payment.payer_token ?? token} />;
  const isPayer = payment.from === wallet && payment.payer_token === null;
  const terms: Term[] = [
    [common("payment.time"), <Time ms={payment.time_ms} style="full" />],
    ...usePaymentNotes(payment),
    payment.kind !== "payment" && [t("receipt.kind"), t.or(`kinds.${payment.kind}`, payment.kind)],
    failure && [t("receipt.failure"), t.or(`errors.${failure}`, common.or(`errors.${failure}`, failure))],
    !failure && [t(isPayer ? "pay.fee" : "receipt.payersFee"), paidFee],
    !failure && isPayer && [t("pay.total"), money(amount + fee)],
    refunded > 0n && [common("payment.statuses.refunded"), money(refunded)],
    reversed > 0n && [common("payment.statuses.reversed"), money(reversed)],
  ];
  return (
    <Screen
      title={t(failure ? "payment.failed" : "receipt.title")}
      back={`/wallet/passbook/${token}`}
      aside={!failure && <ProofMark query={proof} covers={t("receipt.covers")} />}
    >
      {isForged(proof.error) ? (
        <Problem error={proof.error} />
      ) : (
        <>
          <div className="figure">{money(amount)}</div>
          <Sheet of={payment} terms={terms} />
        </>
      )}
    </Screen>
  );
}

function HoldReceipt({ hold }: { hold: ledger.HoldView }) {
  const [t, amounts] = [useT(), useHoldAmounts(hold)];
  const expiry: Term = hold.status === "held" && [t("request.until"), <Time ms={hold.expires_ms} style="full" />];
  return (
    <Screen title={t("receipt.hold")} back={`/wallet/passbook/${hold.token}`}>
      <Sheet of={hold} terms={[...amounts, expiry]} />
    </Screen>
  );
}

export function Receipt() {
  const [t, { wallet }, { id = "" }] = [useT(), useOwner(), useParams()];
  const query = useLedger<ledger.PaymentView | ledger.HoldView>(
    ["phone", "status", id],
    async (kanjo, options) => {
      const found = await (id.startsWith("kjp1") ? kanjo.hold(id, options) : kanjo.payment(id, options));
      if (found.from === wallet || found.to === wallet) return found;
      throw new KanjoError("unknown_payment", "This wallet has no such payment.");
    },
    { live: true },
  );
  const { data } = query;
  if (data) return "captured_minor" in data ? <HoldReceipt hold={data} /> : <PaymentReceipt payment={data} />;
  return (
    <Screen title={t("receipt.title")} back="/wallet">
      <Proven query={query}>{() => null}</Proven>
    </Screen>
  );
}
