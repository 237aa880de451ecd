/** The state of an action, and what stands between an officer and signing. */

import { useKanjo } from "@/app/connection";
import { refresh } from "@/app/queries";
import type { ledger } from "@kanjo/sdk";
import { Badge, Button, Checkbox, Stack, Text } from "@mantine/core";
import { useMutation } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { useHasScope } from "../access";
import { useT } from "../messages";
import { Failure } from "../shared";
import { type Officer, OfficerButton, submitAs, useOfficer } from "./Officer";

const COLORS = { proposed: "yellow", waiting: "indigo", done: "green", rejected: "red", expired: "gray" } as const;

export function stateOf({ status, expires_ms }: ledger.ActionRecord): keyof typeof COLORS {
  if (typeof status === "object") return "waiting";
  return status === "proposed" && expires_ms < Date.now() ? "expired" : status;
}

export function StateBadge({ record }: { record: ledger.ActionRecord }) {
  const [t, state] = [useT(), stateOf(record)];
  return <Badge color={COLORS[state]}>{t(`inbox.states.${state}`)}</Badge>;
}

/** Renders the controls that sign, once there is an officer and a credential that may submit. */
export function Signing({ children }: { children: (officer: Officer) => ReactNode }) {
  const [t, officer, submits] = [useT(), useOfficer(), useHasScope("submit")];
  if (!submits)
    return (
      <Text size="sm" c="dimmed">
        {t("officer.needsSubmit")}
      </Text>
    );
  return officer ? children(officer) : <OfficerButton isPrimary />;
}

interface Act {
  /** It must not come from the node, which could substitute another. */
  operation: ledger.Operation;
  confirmation: string;
  label: string;
}

/** Signs one operation with far-reaching effects, once the officer has confirmed it. */
export function SignedAct({ operation, confirmation, label }: Act) {
  const [kanjo, [isChecked, setChecked]] = [useKanjo(), useState(false)];
  const act = useMutation({
    mutationFn: (officer: Officer) => submitAs(kanjo, officer, operation),
    onSettled: refresh,
  });
  return (
    <Signing>
      {(officer) => (
        <Stack gap="sm" align="flex-start">
          <Checkbox label={confirmation} checked={isChecked} onChange={(event) => setChecked(event.target.checked)} />
          <Failure error={act.error} />
          <Button color="red" disabled={!isChecked} loading={act.isPending} onClick={() => act.mutate(officer)}>
            {label}
          </Button>
        </Stack>
      )}
    </Signing>
  );
}
