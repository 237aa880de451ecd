/**
 * Refunds a payment. Only its payee can sign that: the Wallets Manager for its customers, and any
 * other payee with its own key. Without the payee, it takes a reversal.
 */

import { useKanjo } from "@/app/connection";
import { refresh, useLedger } from "@/app/queries";
import { Amount, Facts, Id, Loaded, Panel, SafeText } from "@/components";
import { InvalidArgumentError, type Kanjo, KanjoError, ledger, stringify } from "@kanjo/sdk";
import { Alert, Button, Stack, Text, TextInput } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { Check } from "lucide-react";
import { useState } from "react";
import { type Officer, useSubmission } from "../approvals/Officer";
import { proveOwner } from "../approvals/proofs";
import { Party } from "../approvals/Review";
import { Signing } from "../approvals/status";
import { type Call, ManagerError, WithManager } from "../manager";
import { useT } from "../messages";
import { Failure, focus, REFERENCE_BYTES_MAX, referenceOf, type Row, submitting, textOf } from "../shared";

interface Draft {
  /** The ledger refuses it unless `evidence` proves that `payment` went from `to` to `from`. */
  operation: Extract<ledger.Operation, { type: "refund" }>;
  /** The proven owner of the wallet that returns the money. */
  payee: ledger.UserId;
}

async function draftOf(kanjo: Kanjo, payment: ledger.PaymentView, form: FormData): Promise<Draft> {
  const { id, token, from: to, to: from, refundable_minor: refundable, evidence } = payment;
  const entered = textOf(form, "amount");
  const amount = entered ? (await kanjo.token(token)).amount(entered).units : refundable;
  if (amount === 0n) throw new InvalidArgumentError("amount", "is zero");
  if (amount > refundable) throw new KanjoError("refund_exceeds_payment", "Less is left of the payment.");
  const terms = {
    payment: id,
    token,
    from,
    to,
    amount_minor: amount,
    reference: referenceOf(form),
    evidence: evidence ?? "",
  };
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

function ManagerRefund({ call, draft, onDone }: { call: Call; draft: Draft; onDone: () => void }) {
  const [t, kanjo, { payment, token, amount_minor: amount, reference }] = [useT(), useKanjo(), draft.operation];
  // A second click after a lost answer must not refund twice.
  const [idempotencyKey] = useState(() => crypto.randomUUID());
  const refund = useMutation({
    async mutationFn() {
      const decimal = `${(await kanjo.token(token)).units(amount)}`;
      await call("refunds", { payment, amount: decimal, reference }, idempotencyKey);
    },
    onSuccess: () => (onDone(), refresh()),
  });
  const { error } = refund;
  const isForeign = error instanceof ManagerError && error.code === "not_wallet_owner";
  return (
    <>
      <Text size="sm">{t("support.managerRefunds")}</Text>
      <Failure error={isForeign ? new Error(t("support.otherCustodian")) : error} />
      <Button color="red" loading={refund.isPending} onClick={() => refund.mutate()}>
        {t("support.confirmRefund")}
      </Button>
    </>
  );
}

/** Returns whether a user shares its keys with its sponsor, or with a user that it sponsors. A manager's users do. */
async function isInCustody(kanjo: Kanjo, id: ledger.UserId): Promise<boolean> {
  const recordOf = async (id: ledger.UserId) => (await kanjo.user(id)).current.record as Row<"user">;
  const [user, { users }] = await Promise.all([
    recordOf(id),
    kanjo.get(ledger.UserPage, "users", { sponsor: id, limit: 1 }),
  ]);
  const others = await Promise.all([user.sponsor, ...users.map((it) => it.id)].filter((it) => it !== id).map(recordOf));
  return others.some((it) => stringify(it.access) === stringify(user.access));
}

function Confirmation({ draft, onDone }: { draft: Draft; onDone: () => void }) {
  const query = useLedger(["custody", draft.payee], (kanjo) => isInCustody(kanjo, draft.payee), { immutable: true });
  const signing = <Signing>{(officer) => <Signature key={officer.user} {...{ draft, officer, onDone }} />}</Signing>;
  const managed = (
    <WithManager otherwise={signing} frame={(form) => form}>
      {(call) => <ManagerRefund {...{ call, draft, onDone }} />}
    </WithManager>
  );
  return <Loaded query={query}>{(isManaged) => (isManaged ? managed : signing)}</Loaded>;
}

function Review({ draft, onDone, onBack }: { draft: Draft; onDone: () => void; onBack: () => void }) {
  const [t, { payment, token, from, to, amount_minor: amount, reference }] = [useT(), draft.operation];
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
        <Confirmation {...{ draft, onDone }} />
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
    return <Review draft={draft} onDone={() => (setRefunded(draft.operation.amount_minor), reset())} onBack={reset} />;
  return (
    <Panel title={t("support.kinds.refund")}>
      <form onSubmit={submitting(drafting.mutate)}>
        <Stack gap="sm">
          {refunded !== null && (
            <Alert color="green" icon={<Check size={18} />} title={t("support.refunded")}>
              <Amount units={refunded} token={payment.token} />
            </Alert>
          )}
          <Facts
            items={[[t("support.refundable"), <Amount units={payment.refundable_minor} token={payment.token} />]]}
          />
          {payment.refundable_minor > 0n && (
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
