/** One action, proven, with its approvals and the officer's decision. */

import { useKanjo } from "@/app/connection";
import { shorten } from "@/app/format";
import { refresh, useLedger } from "@/app/queries";
import { Facts, Loading, Panel, ProofMark, Time } from "@/components";
import type { ledger } from "@kanjo/sdk";
import { Button, Checkbox, Group, Stack, Text } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { Circle, CircleCheck, CircleX } from "lucide-react";
import { useState } from "react";
import { useParams } from "react-router";
import { ScopedPage } from "../access";
import { ClosingCheck, useClosingCheck } from "../books/closing";
import { useT } from "../messages";
import { Failure } from "../shared";
import { type Officer, OfficerButton, submitAs, useOfficer } from "./Officer";
import { effectOf, progressOf, proveAction } from "./proofs";
import { Party, Review } from "./Review";
import { Signing, StateBadge, stateOf } from "./status";

type Action = Awaited<ReturnType<typeof proveAction>>;

function Decision({ record, officer }: { record: Action; officer: Officer }) {
  const [t, kanjo, [isChecked, setChecked]] = [useT(), useKanjo(), useState(false)];
  const { id: action, status, deciders, approved_by } = record;
  const decide = useMutation({
    mutationFn: (operation: ledger.Operation) => submitAs(kanjo, officer, operation),
    onSettled: refresh,
  });
  const { executes, evidence } = effectOf(record, [...approved_by, officer.user]);
  const [isHolder, hasApproved] = [deciders.holders.includes(officer.user), approved_by.includes(officer.user)];
  const mayApprove = status === "proposed" && isHolder && !hasApproved;
  // The ledger cannot check the digest of a close, and a close is for good.
  const close = record.action.type === "close_period" ? record.action : null;
  const { isRight } = useClosingCheck(close);
  const [isDisputed, isApprovable] = [isRight === false, !close || isRight];
  const mayReject =
    isHolder || officer.user === record.maker || ("user" in record.action && officer.user === record.action.user);
  const mayFinish = typeof status === "object" && status.waiting <= Date.now();
  const button = (operation: ledger.Operation) => ({
    onClick: () => decide.mutate(operation),
    loading: decide.isPending && decide.variables.type === operation.type,
    disabled: decide.isPending || !isChecked,
  });
  const note =
    mayApprove && isDisputed
      ? "disputed"
      : mayApprove
        ? executes && record.action.type !== "recover"
          ? "executes"
          : "counts"
        : hasApproved
          ? "approved"
          : !isHolder && "notHolder";
  return (
    <Stack gap="sm">
      {note && <Text size="sm">{t(`decide.${note}`, { role: t(`roles.${deciders.role}`) })}</Text>}
      {(mayReject || mayFinish) && (
        <Checkbox
          label={t("decide.checked")}
          checked={isChecked}
          onChange={(event) => setChecked(event.target.checked)}
        />
      )}
      <Failure error={decide.error} />
      <Group gap="xs" grow preventGrowOverflow={false}>
        {mayApprove && isApprovable && (
          <Button {...button({ type: "approve_action", action, evidence })}>{t("decide.approve")}</Button>
        )}
        {mayFinish && <Button {...button({ type: "finish_action", action })}>{t("decide.finish")}</Button>}
        {mayReject && (
          <Button variant="light" color="red" {...button({ type: "reject_action", action })}>
            {t(officer.user === record.maker ? "decide.withdraw" : "decide.reject")}
          </Button>
        )}
      </Group>
    </Stack>
  );
}

function Approvals({ record }: { record: Action }) {
  const [t, state, { deciders, approved_by, rejected_by, status, maker }] = [useT(), stateOf(record), record];
  const users = new Set([...approved_by, ...(rejected_by ? [rejected_by] : []), ...deciders.holders]);
  const mark = (user: string) => {
    if (user === rejected_by)
      return <CircleX size={18} className="bad" role="img" aria-label={t("decide.hasRejected")} />;
    if (approved_by.includes(user))
      return <CircleCheck size={18} className="good" role="img" aria-label={t("decide.hasApproved")} />;
    return <Circle size={18} className="dimmed" role="img" aria-label={t("decide.hasNotDecided")} />;
  };
  const progress = t("inbox.progress", progressOf(deciders, approved_by));
  const badge = (
    <span role="status">
      <StateBadge record={record} />
    </span>
  );
  return (
    <Panel title={t("inbox.approvals")} description={`${t(`roles.${deciders.role}`)} · ${progress}`} actions={badge}>
      <Stack>
        <ul className="deciders">
          {[...users].map((user) => (
            <li key={user}>
              {mark(user)}
              <Party id={user} isShort />
              {user === maker && <small className="dimmed">{t("inbox.maker")}</small>}
            </li>
          ))}
        </ul>
        {state === "proposed" && (
          <Facts items={[[t("inbox.deadline"), <Time ms={record.expires_ms} style="full" />]]} />
        )}
        {typeof status === "object" && (
          <Facts items={[[t("decide.waitsUntil"), <Time ms={status.waiting} style="full" />]]} />
        )}
        {(state === "proposed" || state === "waiting") && (
          <Signing>{(officer) => <Decision key={officer.user} {...{ record, officer }} />}</Signing>
        )}
      </Stack>
    </Panel>
  );
}

function ProvenAction({ id }: { id: string }) {
  const t = useT();
  const { data, error } = useLedger(["proven-action", id], (kanjo, options) => proveAction(kanjo, id, options), {
    live: 10_000,
  });
  const mark = <ProofMark query={{ data: data?.proof, error }} covers={t("review.covers")} />;
  // Nothing is shown, and so nothing can be signed, unless the latest proofs hold.
  return (
    <>
      <div className="split">
        <Panel title={t(data?.status === "proposed" ? "review.title" : "review.details")} actions={mark}>
          {error ? <Failure error={error} /> : data ? <Review dossier={data} /> : <Loading />}
        </Panel>
        {data && !error && <Approvals record={data} />}
      </div>
      {!error && data?.action.type === "close_period" && <ClosingCheck close={data.action} />}
    </>
  );
}

export function ActionPage() {
  const [t, { id = "" }, officer] = [useT(), useParams(), useOfficer()];
  return (
    <ScopedPage
      scope="read-all"
      title={t("decide.title", { id: shorten(id) })}
      description={t("decide.description")}
      actions={officer && <OfficerButton />}
    >
      <ProvenAction key={id} id={id} />
    </ScopedPage>
  );
}
