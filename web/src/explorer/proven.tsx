/**
 * Panels of proven values.
 *
 * A verified mark stands only on a panel whose values come from the proof itself. What the node
 * merely reports is in panels of its own, which say so.
 */

import { type AnyProof, Empty, isForged, Loaded, Panel, ProofMark, useErrorText } from "@/components";
import { type ledger, ProofError, stringify, type Verified } from "@kanjo/sdk";
import { Alert } from "@mantine/core";
import type { UseQueryResult } from "@tanstack/react-query";
import { SearchX, ShieldX } from "lucide-react";
import type { ComponentProps, ReactNode } from "react";
import { useT } from "./i18n";

export type Row<Name> = Extract<ledger.Record, { table: Name }>;

/** Throws unless what the node reports equals what it proves. */
export function ensureSame(what: string, reported: unknown, proven: unknown): void {
  if (stringify(reported) === stringify(proven)) return;
  throw new ProofError("value_mismatch", `The node's answer differs from its proof in ${what}.`);
}

/** Returns the row of a proof, or `null` if it proves an absence. */
export function rowOf<Name extends ledger.Record["table"]>(
  table: Name,
  proof: Verified<"state" | "absence"> | undefined,
): Row<Name> | null {
  const record = proof?.fact.kind === "state" ? proof.fact.record : null;
  return record && record.table === table ? (record as Row<Name>) : null;
}

export function Forgery({ error }: { error: unknown }) {
  const [t, errorText] = [useT(), useErrorText()];
  return (
    <Alert color="red" icon={<ShieldX />} title={t("proof.forged")}>
      {t("proof.forgedAdvice")}
      <div className="mono safe-text">{errorText(error)}</div>
    </Alert>
  );
}

/** Returns whether a row that is absent from this table may have been finished and retired. */
export const retiresItems = (table?: ledger.Table) =>
  ["pending_payments", "payment_requests", "bundles", "schedules", "actions", "claims", "evm_receipts"].some(
    (it) => it === table,
  );

export function Absence({ table }: { table?: ledger.Table }) {
  return <Empty icon={SearchX} title={useT()(retiresItems(table) ? "proof.absentItem" : "proof.absent")} />;
}

type PanelProps = ComponentProps<typeof Panel>;

interface ProvenProps<Proof> extends Omit<PanelProps, "children"> {
  query: UseQueryResult<Proof>;
  children: (proof: Proof) => ReactNode;
}

/** A panel that shows a proof's values with its mark, or a warning instead of them. */
export function Proven<Proof extends AnyProof>({ query, actions, children, ...panel }: ProvenProps<Proof>) {
  const [t, hasFailed] = [useT(), isForged(query.error)];
  const mark = (
    <>
      {actions}
      <ProofMark query={query} covers={t("proof.covers")} />
    </>
  );
  return (
    <Panel {...panel} actions={mark} flush={panel.flush && !hasFailed}>
      {hasFailed ? <Forgery error={query.error} /> : <Loaded query={query}>{children}</Loaded>}
    </Panel>
  );
}

/** A panel of values that have no proof. */
export function Reported({ actions, ...panel }: PanelProps) {
  const t = useT();
  const note = (
    <>
      {actions}
      <small className="dimmed">{t("proof.reported")}</small>
    </>
  );
  return <Panel {...panel} actions={note} />;
}
