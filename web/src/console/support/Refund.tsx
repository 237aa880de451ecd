/** Refunds a payment. Only its payee can sign that; without the payee, it takes a reversal. */

import { useKanjo } from "@/app/connection";
import { Amount, Facts, Id, Panel, SafeText } from "@/components";
import { InvalidArgumentError, type Kanjo, KanjoError, type ledger } from "@kanjo/sdk";
import { Alert, Button, Stack, Text, TextInput } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { Check } from "lucide-react";
import { useState } from "react";
import { type Officer, useSubmission } from "../approvals/Officer";
import { proveOwner } from "../approvals/proofs";
import { Party } from "../approvals/Review";
import { Signing } from "../approvals/status";
import { useT } from "../messages";
import { Failure, focus, REFERENCE_BYTES_MAX, referenceOf, submitting, textOf } from "../shared";

interface Draft {
  /** The ledger refuses it unless `evidence` proves that `payment` went from `to` to `from`. */
  operation: Extract<ledger.Operation, { type: "refund" }>;
  /** The proven owner of the wallet that returns the money. */
  payee: ledger.UserId;
}

async function draftOf(kanjo: Kanjo, payment: ledger.PaymentView, form: FormData): Promise<Draft> {
  const { id, token, from: to, to: from, refundable, evidence } = payment;
  const entered = textOf(form, "amount");
  const amount = entered ? (await kanjo.token(token)).amount(entered).units : refundable;
  if (amount === 0n) throw new InvalidArgumentError("amount", "is zero");
  if (amount > refundable) throw new KanjoError("refund_exceeds_payment", "Less is left of the payment.");
  const terms = { payment: id, token, from, to, amount, reference: referenceOf(form), evidence: evidence ?? "" };
  return { operation: { type: "refund", ...terms }, payee: await proveOwner(kanjo, from) };
}

function Signature({ draft, officer, onDone }: { draft: Draft; officer: Officer; onDone: () => void }) {
  const [t, refund] = [useT(), useSubmission(officer, draft.operation, onDone)];
  if (officer.user !== draft.payee)
    return (
      <Text size="sm" className="bad">
        {t("support.notPayee")}
      </Text>
    );
  return (
    <>
      <Text size="sm">{t("support.refundsAtOnce")}</Text>
      <Failure error={refund.error} />
      <Button color="red" loading={refund.isPending} onClick={() => refund.mutate()}>
        {t("support.signRefund")}
      </Button>
    </>
  );
}

function Review({ draft, onDone, onBack }: { draft: Draft; onDone: () => void; onBack: () => void }) {
  const [t, { payment, token, from, to, amount, reference }] = [useT(), draft.operation];
  return (
    <Panel title={t("review.title")}>
      <Stack ref={focus} tabIndex={-1} className="focus-target stacked-facts">
        <Facts
          items={[
            [t("review.action"), <strong>{t("support.kinds.refund")}</strong>],
            [t("amount"), <Amount units={amount} token={token} />],
            [t("review.takenFrom"), <Party id={from} />],
            [t("review.paidTo"), <Party id={to} />],
            [t("support.kinds.payment"), <Id value={payment} full />],
            reference && [t("reference"), <SafeText>{reference}</SafeText>],
          ]}
        />
        <Signing>{(officer) => <Signature key={officer.user} {...{ draft, officer, onDone }} />}</Signing>
        <Button variant="subtle" color="gray" onClick={onBack}>
          {t("propose.edit")}
        </Button>
      </Stack>
    </Panel>
  );
}

export function Refund({ payment }: { payment: ledger.PaymentView }) {
  const [t, kanjo, [refunded, setRefunded]] = [useT(), useKanjo(), useState<bigint | null>(null)];
  const drafting = useMutation({
    mutationFn: (form: FormData) => draftOf(kanjo, payment, form),
    onMutate: () => setRefunded(null),
  });
  const { data: draft, error, reset } = drafting;
  if (draft)
    return <Review draft={draft} onDone={() => (setRefunded(draft.operation.amount), reset())} onBack={reset} />;
  return (
    <Panel title={t("support.kinds.refund")}>
      <form onSubmit={submitting(drafting.mutate)}>
        <Stack gap="sm">
          {refunded !== null && (
            <Alert color="green" icon={<Check size={18} />} title={t("support.refunded")}>
              <Amount units={refunded} token={payment.token} />
            </Alert>
          )}
          <Facts items={[[t("support.refundable"), <Amount units={payment.refundable} token={payment.token} />]]} />
          {payment.refundable > 0n && (
            <>
              <Text size="sm">{t("support.refundHint")}</Text>
              <TextInput
                name="amount"
                label={t("propose.part")}
                description={t("support.restHint")}
                inputMode="decimal"
                autoComplete="off"
              />
              <TextInput
                name="reference"
                label={t("reference")}
                description={t("propose.referenceHint")}
                maxLength={REFERENCE_BYTES_MAX}
              />
              <Failure error={error instanceof InvalidArgumentError ? new Error(t("propose.badAmount")) : error} />
              <Button type="submit" loading={drafting.isPending}>
                {t("support.reviewRefund")}
              </Button>
            </>
          )}
        </Stack>
      </form>
    </Panel>
  );
}
