/** One of this wallet's signed requests: its code while it is open, and then how it has ended. */

import { KanjoError, type ledger } from "@kanjo/sdk";
import { Button, Stack } from "@mantine/core";
import { Ban, Check, Clock, Undo2, X } from "lucide-react";
import { Link, useParams } from "react-router";
import { useKanjo } from "@/app/connection";
import { useCommon } from "@/app/i18n";
import { useLedger } from "@/app/queries";
import { isForged, ProofMark } from "@/components/ProofMark";
import { Loading } from "@/components/states";
import { Amount, Id, SafeText, Time } from "@/components/values";
import { useChange, useOwner, usePaymentProof } from "./account";
import { formatLink } from "./links";
import { Party } from "./names";
import { Outcome, PasskeyButton, Problem, Proven, QrCode, Screen, TermList, useT } from "./parts";

type Request = ledger.PaymentRequestView;

function Summary({
  request: { id, amount_minor: amount, token, reference, expires_ms, status, payment },
}: {
  request: Request;
}) {
  const t = useT();
  return (
    <>
      <div className="figure">
        <Amount units={amount} token={token} />
      </div>
      <TermList
        items={[
          payment && [t("receipt.from"), <Party wallet={payment.from} />],
          reference && [t("pay.reference"), <SafeText>{reference}</SafeText>],
          (status === "open" || status === "expired") && [t("request.until"), <Time ms={expires_ms} />],
          [t("pay.request"), <Id value={id} to={null} />],
        ]}
      />
    </>
  );
}

/** A request counts as paid only once the wallet's proven statement has a payment that names it. */
function Paid({ request, payment }: { request: Request; payment: ledger.PaymentView }) {
  const [t, common, proof] = [useT(), useCommon(), usePaymentProof(payment, request.id)];
  if (proof.isPending) return <Loading />;
  if (isForged(proof.error)) return <Outcome state="doubtful" icon={<X size={38} />} title={t("request.doubtful")} />;
  if (!proof.data) return <Outcome state="unproven" icon={<Clock size={34} />} title={t("payment.unproven")} />;
  const { amount_minor: amount, token, reference, status } = payment;
  return (
    <>
      {status === "paid" ? (
        <Outcome state="paid" icon={<Check size={38} />} title={t("request.paid")} />
      ) : (
        <Outcome state="returned" icon={<Undo2 size={34} />} title={common(`payment.statuses.${status}`)} />
      )}
      <Summary request={{ ...request, amount_minor: amount, token, reference }} />
      <Stack align="center" gap="sm">
        <ProofMark query={proof} covers={t("receipt.covers")} />
        <Button component={Link} to={`/wallet/receipts/${payment.id}`} size="md" variant="subtle">
          {t("receipt.title")}
        </Button>
      </Stack>
    </>
  );
}

function Open({ request, link }: { request: Request; link: string }) {
  const [t, cancelling] = [useT(), useChange()];
  return (
    <>
      <div className="card centered">
        <QrCode text={link} label={t("request.code")} />
        <Party wallet={request.to} />
        <strong role="status">{t("request.statuses.open")}</strong>
      </div>
      <Summary request={request} />
      <Problem error={cancelling.error} />
      <PasskeyButton
        variant="default"
        loading={cancelling.isPending}
        onClick={() => cancelling.mutate((builder) => builder.cancelRequest(request.id))}
      >
        {t("request.cancel")}
      </PasskeyButton>
    </>
  );
}

export function SignedRequest() {
  const [t, { chain }, { wallet }, { id = "" }] = [useT(), useKanjo(), useOwner(), useParams()];
  const query = useLedger(
    ["phone", "request", id],
    async (kanjo, options) => {
      const request = await kanjo.paymentRequest(id, options);
      // Otherwise a link could make this phone show a stranger's code as its own.
      if (request.to !== wallet || (request.payment && request.payment.to !== wallet))
        throw new KanjoError("other_user", "This code is for another account.");
      const token = await kanjo.token(request.token, options);
      const terms = {
        token: token.symbol,
        amount: `${token.units(request.amount_minor)}`,
        reference: request.reference,
      };
      return { request, link: formatLink("pay", chain, { request: id, to: wallet, ...terms }) };
    },
    { live: true },
  );
  return (
    <Screen title={t("request.title")} back="/wallet/request">
      <Proven query={query}>
        {({ request, link }) => {
          const { status, payment } = request;
          if (status === "open") return <Open {...{ request, link }} />;
          if (payment) return <Paid {...{ request, payment }} />;
          return (
            <>
              <Outcome
                state={status === "paid" ? "unproven" : status}
                icon={status === "cancelled" ? <Ban size={34} /> : <Clock size={34} />}
                title={t(status === "paid" ? "payment.unproven" : `request.statuses.${status}`)}
              />
              <Summary request={request} />
            </>
          );
        }}
      </Proven>
    </Screen>
  );
}
