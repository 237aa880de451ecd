/** The outcome of the stored payment. */

import { ProofError, type SignedTransaction } from "@kanjo/sdk";
import { Button, Loader, Stack, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { Check, Clock, X } from "lucide-react";
import { useState } from "react";
import { Link, Navigate } from "react-router";
import { useKanjo } from "@/app/connection";
import { useLedger } from "@/app/queries";
import { isForged, ProofMark } from "@/components/ProofMark";
import { Amount, Id, SafeText } from "@/components/values";
import { useOwner } from "./account";
import { Party } from "./names";
import { Outcome, Problem, Screen, TermList, useT } from "./parts";
import { settle } from "./settlement";
import { readPayment } from "./storage";

const RETRY_MS = 2000;

const ICONS = {
  sending: <Loader size={30} />,
  unknown: <Clock size={34} />,
  unproven: <Clock size={34} />,
  paid: <Check size={38} />,
  failed: <X size={38} />,
  doubtful: <X size={38} />,
};

function Progress({ payment }: { payment: SignedTransaction }) {
  const [t, kanjo, { id, body }] = [useT(), useKanjo(), payment];
  const { data: outcome } = useQuery({
    queryKey: ["phone", "payment", id],
    queryFn: () => settle(kanjo, payment),
    refetchInterval: ({ state }) => state.data?.state === "unknown" && RETRY_MS,
    staleTime: Infinity,
  });
  const error = outcome && outcome.state !== "unknown" ? outcome.error : undefined;
  const proof = useLedger(
    ["phone", "receipt", id],
    async (kanjo, options) => {
      const proof = await kanjo.proveTransaction(id, options);
      if (proof.fact.receipt.result === (error?.code ?? "ok")) return proof;
      throw new ProofError("value_mismatch", "The ledger has recorded another result.");
    },
    { enabled: outcome?.state === "recorded", immutable: true },
  );
  const claimed = !outcome ? "sending" : outcome.state === "unknown" ? "unknown" : error ? "failed" : "paid";
  const state = isForged(proof.error) ? "doubtful" : claimed === "paid" && proof.error ? "unproven" : claimed;
  const transfer = body.operations.find((it) => it.type === "transfer" || it.type === "pay_request");
  return (
    <Screen
      title={t("payment.title")}
      aside={outcome?.state === "recorded" && <ProofMark query={proof} covers={t("payment.covers")} />}
    >
      <Outcome state={state} icon={ICONS[state]} title={t(`payment.${state}`)} />
      {transfer && (
        <>
          <div className="figure">
            <Amount units={transfer.amount_minor} token={transfer.token} />
          </div>
          <TermList
            items={[
              [t("pay.to"), <Party wallet={transfer.to} />],
              transfer.type === "pay_request"
                ? [t("pay.request"), <Id value={transfer.request} to={null} />]
                : transfer.reference && [t("pay.reference"), <SafeText>{transfer.reference}</SafeText>],
              [t("payment.id"), <Id value={id} to={null} />],
            ]}
          />
        </>
      )}
      {state === "unknown" && <Text size="sm">{t("payment.unknownHint")}</Text>}
      <Stack gap="sm" mt="auto">
        <Problem error={state === "doubtful" ? proof.error : error} />
        <Button component={Link} to="/wallet" replace size="lg" variant={state === "paid" ? "filled" : "default"}>
          {t(state === "paid" ? "payment.done" : "home.title")}
        </Button>
        {state === "paid" && (
          <Button component={Link} to={`/wallet/receipts/${id}`} replace size="md" variant="subtle">
            {t("receipt.title")}
          </Button>
        )}
      </Stack>
    </Screen>
  );
}

export function Payment() {
  const { user } = useOwner();
  const [payment] = useState(() => readPayment(user));
  return payment ? <Progress payment={payment} /> : <Navigate to="/wallet" replace />;
}
