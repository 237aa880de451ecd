/** Proposes a freeze, an unfreeze, a reversal or a seizure: a form, and then a review of its proven subject. */

import { useKanjo } from "@/app/connection";
import { Columns, Facts, Panel, ProofMark, Time } from "@/components";
import { ApiError, InvalidArgumentError, type Kanjo, ledger, type Token } from "@kanjo/sdk";
import { Button, Group, NativeSelect, SegmentedControl, Stack, Text, Textarea, TextInput } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { useState } from "react";
import { useNavigate, useSearchParams } from "react-router";
import { ScopedPage } from "../access";
import { useT } from "../messages";
import {
  DAY_MS,
  Failure,
  focus,
  REFERENCE_BYTES_MAX,
  referenceOf,
  submitting,
  textOf,
  useTokenChoice,
  wordsOf,
} from "../shared";
import { AmountInput, IdInput } from "../forms";
import { type Officer, OfficerButton, useOfficer, useSubmission } from "./Officer";
import { type Dossier, effectOf, planReversal, proveDraft, proveOnlyFreeze, transactionOf } from "./proofs";
import { Review } from "./Review";
import { Signing } from "./status";

const KINDS = ["freeze", "unfreeze", "reverse", "seize"] as const;
const DIRECTIONS = ["both", "outgoing", "incoming"] as const;
const TRANSACTION_IDS = "[\\s,]*([0-9a-f]{64}(-\\d+)?[\\s,]*)+";

type Kind = (typeof KINDS)[number];

/**
 * Returns what is left of a payment whose transaction made others too, such as one part of a split.
 * Reversing that transaction would undo them all. A payment between banks counts as such a part.
 */
async function restOfPart(kanjo: Kanjo, payment: string): Promise<bigint | ""> {
  const { refundable_minor: refundable, payer_token } = await kanjo.payment(payment);
  const isOnly = await kanjo.payment(transactionOf(payment)).then(
    () => payer_token === null,
    (error: unknown) => (error instanceof ApiError && error.status === 400 ? false : Promise.reject(error)),
  );
  return isOnly ? "" : refundable;
}

/** Throws `InvalidArgumentError` if an id or the amount is malformed. */
async function draftOf(kanjo: Kanjo, type: Kind, token: Token, form: FormData): Promise<Dossier> {
  const [id, until, reference] = [textOf(form, "target"), textOf(form, "until"), referenceOf(form)];
  const target = textOf(form, "extent") === "token" ? "token" : id.startsWith("kju1") ? { user: id } : { wallet: id };
  const idsOf = (name: string) => [...new Set(wordsOf(form, name))];
  const [originals, trail] = [idsOf("originals"), idsOf("trail")];
  const [named, entered] = [[...originals, ...trail], textOf(form, "amount")];
  const isOnePayment = named.length === 1 && named[0]!.includes("-");
  const amount = entered ? token.amount(entered).units : isOnePayment ? await restOfPart(kanjo, named[0]!) : "";
  const freeze =
    type === "unfreeze" &&
    (textOf(form, "freeze") || (await proveOnlyFreeze(kanjo, token.id, ledger.FreezeTarget.parse(target))));
  named.forEach((it) => (it.includes("-") ? ledger.PaymentId : ledger.TransactionId).parse(it));
  const reversal = {
    originals: isOnePayment && amount === "" ? originals.map(transactionOf) : originals,
    trail,
    amount: amount === "" ? null : amount,
  };
  const fields = {
    freeze: { target, direction: textOf(form, "direction"), until_ms: until ? new Date(until).getTime() : null },
    unfreeze: { target, freeze },
    reverse: type === "reverse" && (await planReversal(kanjo, token.id, reversal)),
    seize: { from: id, to: textOf(form, "to"), amount_minor: amount },
  }[type];
  const reason = { code: textOf(form, "code").toUpperCase(), reference };
  const request = ledger.ActionRequest.parse({
    action: { type, token: token.id, ...fields },
    reason,
    expires_ms: Date.now() + Number(form.get("days")) * DAY_MS,
  });
  return proveDraft(kanjo, request);
}

function TargetFields({ initial }: { initial: string }) {
  const [t, [extent, setExtent]] = [useT(), useState("account")];
  const extents = (["account", "token"] as const).map((value) => ({ value, label: t(`propose.extents.${value}`) }));
  return (
    <>
      <NativeSelect
        name="extent"
        label={t("review.target")}
        data={extents}
        value={extent}
        onChange={(event) => setExtent(event.target.value)}
      />
      {extent === "account" && (
        <IdInput name="target" label={t("propose.target")} placeholder="kjw1… / kju1…" defaultValue={initial} />
      )}
    </>
  );
}

function ProposalForm({ onReview, isHidden }: { onReview: (dossier: Dossier) => void; isHidden: boolean }) {
  const [t, kanjo, [search], [token, tokenChoice, pending]] = [
    useT(),
    useKanjo(),
    useSearchParams(),
    useTokenChoice("action", { hasLabel: true }),
  ];
  const [kind, setKind] = useState<Kind>(KINDS.find((it) => it === search.get("action")) ?? "freeze");
  const draft = useMutation({
    mutationFn: async (form: FormData) => onReview(await draftOf(kanjo, kind, await kanjo.token(token!), form)),
  });
  const malformed = draft.error instanceof InvalidArgumentError && draft.error;
  const subject = search.get("subject") ?? "";
  return (
    <form onSubmit={submitting(draft.mutate)} hidden={isHidden}>
      <Panel>
        <Stack>
          <SegmentedControl
            aria-label={t("review.action")}
            data={KINDS.map((value) => ({ value, label: t(`actions.${value}`) }))}
            value={kind}
            onChange={(it) => setKind(it as Kind)}
          />
          {token ? tokenChoice : pending}
          {kind === "reverse" ? (
            <>
              <IdInput
                name="originals"
                label={t("propose.originals")}
                description={t("propose.originalsHint")}
                defaultValue={subject}
                pattern={TRANSACTION_IDS}
              />
              <Textarea
                name="trail"
                label={t("propose.trail")}
                description={t("propose.trailHint")}
                rows={2}
                spellCheck={false}
              />
              <AmountInput label={t("propose.part")} description={t("propose.partHint")} />
            </>
          ) : kind === "seize" ? (
            <>
              <IdInput name="target" label={t("review.takenFrom")} placeholder="kjw1…" defaultValue={subject} />
              <IdInput name="to" label={t("review.paidTo")} placeholder="kjw1…" />
              <AmountInput label={t("amount")} description={t("propose.seizeHint")} required />
            </>
          ) : (
            <TargetFields initial={subject} />
          )}
          {kind === "unfreeze" && (
            <TextInput
              name="freeze"
              label={t("review.freeze")}
              description={t("propose.freezeHint")}
              placeholder="kja1…"
              defaultValue={search.get("freeze") ?? ""}
            />
          )}
          {kind === "freeze" && (
            <Columns min={200}>
              <NativeSelect
                name="direction"
                label={t("review.blocks")}
                data={DIRECTIONS.map((value) => ({ value, label: t(`review.directions.${value}`) }))}
              />
              <TextInput name="until" type="datetime-local" label={t("propose.until")} />
            </Columns>
          )}
          <Columns min={200}>
            <TextInput
              name="code"
              label={t("propose.code")}
              description={t("propose.codeHint")}
              placeholder="COURT_ORDER"
              required
              pattern="\w{1,16}"
              maxLength={16}
            />
            <TextInput
              name="reference"
              label={t("review.case")}
              description={t("propose.referenceHint")}
              maxLength={REFERENCE_BYTES_MAX}
            />
          </Columns>
          <NativeSelect
            name="days"
            label={t("propose.deadline")}
            data={[1, 7, 30].map((count) => ({ value: `${count}`, label: t("days", { count }) }))}
            defaultValue="7"
          />
          <Failure
            error={
              malformed
                ? new Error(t(malformed.field === "amount" ? "propose.badAmount" : "propose.badId"))
                : draft.error
            }
          />
          <Button type="submit" loading={draft.isPending} disabled={!token}>
            {t("propose.review")}
          </Button>
        </Stack>
      </Panel>
    </form>
  );
}

function Signature({ dossier, officer }: { dossier: Dossier; officer: Officer }) {
  const [t, navigate] = [useT(), useNavigate()];
  const [{ action, reason, expires_ms, deciders }, { executes, missing, evidence }] = [
    dossier,
    effectOf(dossier, [officer.user]),
  ];
  const propose = useSubmission(
    officer,
    { type: "action", request: { action, reason, expires_ms }, evidence },
    ({ created }) => void navigate(`/console/approvals/${created[0]?.id ?? ""}`),
  );
  const role = t(`roles.${deciders.role}`);
  if (!deciders.holders.includes(officer.user))
    return (
      <Text size="sm" className="bad">
        {t("decide.notHolder", { role })}
      </Text>
    );
  return (
    <>
      <Text size="sm">{executes ? t("propose.executes", { role }) : t("propose.waits", { count: missing })}</Text>
      <Failure error={propose.error} />
      <Button color={executes ? "red" : undefined} loading={propose.isPending} onClick={() => propose.mutate()}>
        {t(executes ? "propose.signAndExecute" : "propose.sign")}
      </Button>
    </>
  );
}

/** Shows a proven draft, and lets the officer propose it. */
export function DraftReview({ dossier, onEdit }: { dossier: Dossier; onEdit: () => void }) {
  const t = useT();
  return (
    <Panel
      title={t("review.title")}
      actions={<ProofMark query={{ data: dossier.proof, error: null }} covers={t("propose.covers")} />}
    >
      <Stack ref={focus} tabIndex={-1} className="focus-target">
        <Review dossier={dossier} />
        <Facts items={[[t("inbox.deadline"), <Time ms={dossier.expires_ms} style="full" />]]} />
        <Signing>{(officer) => <Signature key={officer.user} {...{ dossier, officer }} />}</Signing>
        <Group justify="center">
          <Button variant="subtle" color="gray" onClick={onEdit}>
            {t("propose.edit")}
          </Button>
        </Group>
      </Stack>
    </Panel>
  );
}

function Proposal() {
  const [t, officer, [dossier, setDossier]] = [useT(), useOfficer(), useState<Dossier | null>(null)];
  return (
    <ScopedPage
      scope="read-all"
      title={t("propose.title")}
      description={t("propose.description")}
      actions={officer && <OfficerButton />}
    >
      <div className="form-page">
        <ProposalForm onReview={setDossier} isHidden={dossier !== null} />
        {dossier && <DraftReview dossier={dossier} onEdit={() => setDossier(null)} />}
      </div>
    </ScopedPage>
  );
}

/** A link to another subject starts afresh. */
export function ProposalPage() {
  const [search] = useSearchParams();
  return <Proposal key={`${search.get("action")} ${search.get("subject")} ${search.get("freeze")}`} />;
}
