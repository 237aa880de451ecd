/** One transaction: what was signed, what it posted, and what it links to. */

import { formatNumber } from "@/app/format";
import { useLedger } from "@/app/queries";
import {
  Account,
  Amount,
  Columns,
  Facts,
  Height,
  Id,
  Loaded,
  Page,
  Panel,
  ProofMark,
  SafeText,
  Time,
} from "@/components";
import { ApiError, idKey, type Kanjo, type ledger, type Verified } from "@kanjo/sdk";
import { Badge, Group, Stack } from "@mantine/core";
import { useParams } from "react-router";
import { Calls } from "../calls";
import { PostingTable } from "../entries";
import { Fields, Items, Outcome } from "../fields";
import { LinkGraph } from "../graph/LinkGraph";
import { versionOf } from "../graph/links";
import { useT, useTerm } from "../i18n";
import { LaterStatus, statusIdsOf, StatusPanel } from "../payments";
import { ensureSame, Proven, Reported } from "../proven";
import { RowLink } from "../related";

/** What a proof establishes about a transaction, in the form in which the node reports it. */
type Signed = Pick<
  ledger.TransactionView,
  "transaction" | "result" | "failed_operation" | "height" | "position" | "time_ms"
>;

const signedOf = ({ transaction, result, failed_operation, height, position, time_ms }: Signed): Signed => ({
  transaction,
  result,
  failed_operation,
  height,
  position,
  time_ms,
});

const provenOf = ({ fact }: Verified<"transaction">) =>
  signedOf({ ...fact.record, ...fact.receipt, transaction: fact.transaction });

async function prove(kanjo: Kanjo, id: string, options: { signal: AbortSignal }) {
  // In turn, because checking a large transaction would use up the time of a request beside it.
  const view = await kanjo.transaction(id, options);
  const proof = await kanjo.proveTransaction(id, options);
  if (view.withheld_operations.length === 0) ensureSame("the transaction", signedOf(view), provenOf(proof));
  // A transfer implies its posting, so that much of the journal can be checked too.
  for (const entry of view.entries.filter((it) => it.kind === "payment")) {
    const operation = proof.fact.transaction.body.operations[entry.operation];
    if (operation?.type !== "transfer" && operation?.type !== "pay_request") continue;
    const { token, amount_minor: amount, from, to } = operation;
    const { reference } = operation.type === "transfer" ? operation : entry;
    const isDebit = entry.direction === "debit";
    const [own, other] = isDebit ? [from, to] : [to, from];
    // Between banks, the operation names only the payer's token, and each bank's account stands for a wallet.
    const isBank = entry.account === "interbank";
    const standsIn = isBank || entry.account === "remote";
    const payerToken = isDebit ? (isBank ? token : entry.token) : (entry.counterparty_token ?? entry.token);
    ensureSame(
      "a payment",
      [payerToken, entry.amount_minor, standsIn ? own : entry.wallet, entry.counterparty, entry.reference],
      [token, amount, own, other, reference],
    );
  }
  return { ...proof, view };
}

function Transfer({
  transfer,
  hasFailed,
}: {
  transfer: Extract<ledger.Operation, { type: "transfer" }>;
  hasFailed: boolean;
}) {
  const t = useT();
  return (
    <div className="transfer" data-failed={hasFailed || undefined}>
      <strong>
        <Amount units={transfer.amount_minor} token={transfer.token} />
      </strong>
      <div className="flow">
        <div>
          <small className="dimmed">{t("columns.from")}</small>
          <Account id={transfer.from} />
        </div>
        <div>
          <small className="dimmed">{t("columns.to")}</small>
          <Account id={transfer.to} />
        </div>
      </div>
      {transfer.reference && (
        <div>
          <small className="dimmed">{t("columns.reference")}</small>
          <SafeText>{transfer.reference}</SafeText>
        </div>
      )}
    </div>
  );
}

const isNested = (it: ledger.Operation) => it.type === "contract" || it.type === "bridge";

/** An operation on a hold does not name the token of its amount, so that comes from the hold's proof. */
function OperationFields({ operation }: { operation: ledger.Operation }) {
  const [t, hold] = [useT(), "pending" in operation && "amount_minor" in operation && operation.pending];
  const { data } = useLedger(
    ["token-of-hold", hold],
    (kanjo, options) => kanjo.proveItem("pending_payments", idKey(`${hold}`), options),
    { enabled: !!hold, immutable: true },
  );
  const record = data && data.fact.kind !== "absence" ? data.fact.record : null;
  const fields = isNested(operation)
    ? { ...operation.operation, type: operation.type }
    : operation.type === "split"
      ? { ...operation, amount_minor: operation.amount_minor ?? t("fields.everything") }
      : operation;
  const token = record?.table === "pending" ? record.token : undefined;
  return <Fields of={fields} omit={["type", "evidence"]} token={token} />;
}

function Body({ signed, withheld = 0 }: { signed: Signed; withheld?: number }) {
  const [t, term, { body, signatures }] = [useT(), useTerm(), signed.transaction];
  const isEnvelope = body.operations.some((it) => it.type === "contract" && it.operation.type === "ethereum");
  return (
    <Columns min={340}>
      <Stack gap="sm">
        <Items items={body.operations}>
          {(operation, index) => (
            <div className="operation">
              <Group gap="xs" mb={8}>
                <h3>
                  {term(operation.type)}
                  {isNested(operation) && ` · ${term(operation.operation.type)}`}
                </h3>
                {withheld === 0 && index === signed.failed_operation && (
                  <Badge color="red">{t("transaction.failed")}</Badge>
                )}
              </Group>
              {operation.type === "transfer" ? (
                <Transfer transfer={operation} hasFailed={signed.result !== "ok"} />
              ) : (
                <OperationFields operation={operation} />
              )}
            </div>
          )}
        </Items>
        {withheld > 0 && <div className="dimmed">{t("transaction.withheld", { count: withheld })}</div>}
      </Stack>
      <div className="aside">
        <Facts
          items={[
            [t("columns.status"), <Outcome result={signed.result} />],
            [t("columns.time"), <Time ms={signed.time_ms} style="full" />],
            [t("columns.block"), <Height value={signed.height} />],
            [t("transaction.position"), formatNumber(signed.position)],
            [t("transaction.author"), <Account id={body.author} />],
            [t("transaction.signatures"), isEnvelope ? t("contracts.envelope") : formatNumber(signatures.length)],
            body.idempotency_key && [term("idempotency_key"), <SafeText>{body.idempotency_key}</SafeText>],
          ]}
        />
      </div>
    </Columns>
  );
}

function Effects({ view: { entries, rows } }: { view: ledger.TransactionView }) {
  const [t, term] = [useT(), useTerm()];
  return (
    <>
      <StatusPanel ids={statusIdsOf(entries)} />
      {entries.length > 0 && (
        <Reported title={t("transaction.postings")} flush>
          <PostingTable label={t("transaction.postings")} entries={entries} />
        </Reported>
      )}
      {rows.length > 0 && (
        <Reported title={t("transaction.rows")}>
          <Items items={rows}>
            {(row) => (
              <Group gap="xs">
                {term(row.table)} <RowLink record={row} /> <span className="dimmed">v{versionOf(row)}</span>
              </Group>
            )}
          </Items>
        </Reported>
      )}
    </>
  );
}

export function TransactionPage() {
  const [t, { id = "" }] = [useT(), useParams()];
  const proof = useLedger(["transaction-proof", id], (kanjo, options) => prove(kanjo, id, options));
  // There is no proof for a client that may read only some of the operations.
  const isPartial = proof.error instanceof ApiError && proof.error.status === 403;
  const partial = useLedger(["transaction", id], (kanjo, options) => kanjo.transaction(id, options), {
    enabled: isPartial,
  });
  const view = isPartial ? partial.data : proof.isSuccess && proof.data.view;
  const receipt = proof.data?.view.rows.find((row) => row.table === "evm_receipt");
  return (
    <Page
      title={t("columns.transaction")}
      description={<Id value={id} full />}
      actions={view && <LaterStatus ids={statusIdsOf(view.entries)} />}
    >
      {isPartial ? (
        <Panel title={t("transaction.signed")} actions={<ProofMark query={proof} />}>
          <Loaded query={partial}>{(it) => <Body signed={it} withheld={it.withheld_operations.length} />}</Loaded>
        </Panel>
      ) : (
        <Proven title={t("transaction.signed")} query={proof}>
          {(it) => <Body signed={provenOf(it)} />}
        </Proven>
      )}
      {proof.isSuccess && receipt && (
        <Calls receipt={receipt} id={proof.data.fact.record.id} hash={proof.data.fact.hash} />
      )}
      {view && <Effects view={view} />}
      {proof.isSuccess && <LinkGraph root={{ table: "transaction", ...proof.data.fact.record }} />}
    </Page>
  );
}
