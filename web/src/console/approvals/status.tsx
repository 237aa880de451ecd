/** The state of an action, and what stands between an officer and signing. */

import type { ledger } from "@kanjo/sdk";
import { Badge, Text } from "@mantine/core";
import type { ReactNode } from "react";
import { useHasScope } from "../access";
import { useT } from "../messages";
import { type Officer, OfficerButton, useOfficer } from "./Officer";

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
