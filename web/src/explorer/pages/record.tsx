/** A row of any table, such as a hold or a schedule, and a payment order between zones. */

import { useIdentity, useLedger } from "@/app/queries";
import { Id, Loaded, Page } from "@/components";
import { idKey, InvalidArgumentError, ledger } from "@kanjo/sdk";
import { useParams } from "react-router";
import { Fields, remainingOf } from "../fields";
import { LinkGraph } from "../graph/LinkGraph";
import { useT, useTerm } from "../i18n";
import { StatusPanel } from "../payments";
import { Absence, Proven, Reported } from "../proven";

/** Returns the key of a row, from its id or its 64 digits. */
function keyOf(text: string): ledger.RowKey {
  try {
    return text.startsWith("kj") ? idKey(text) : text;
  } catch {
    throw new InvalidArgumentError("id", "expected an id with a valid checksum");
  }
}

/** A hold is shown with what is still on hold, and without the ledger's counters. */
function RecordFields({ record }: { record: ledger.Record }) {
  const omit = ["table", "id", "links", "chain"];
  if (record.table !== "pending") return <Fields of={record} omit={omit} />;
  const { token, from, to, amount_minor, captured_minor, tolerance_minor, ...rest } = record;
  const hold = {
    token,
    from,
    to,
    amount_minor,
    captured_minor,
    reserved_minor: remainingOf(record),
    tolerance_minor,
    ...rest,
  };
  return <Fields of={hold} omit={[...omit, "counted_minor", "counted_ms", "changes"]} />;
}

/** Whoever knows a request's id may read it, but its proof needs the scope `read-all`. */
function ReportedRequest({ id }: { id: string }) {
  const query = useLedger(["request", id], (kanjo, options) => kanjo.paymentRequest(id, options), { live: true });
  return (
    <Reported title={useTerm()("payment_request")}>
      <Loaded query={query}>{(it) => <Fields of={it} omit={["id", "symbol", "decimals", "payment"]} />}</Loaded>
    </Reported>
  );
}

export function RecordPage() {
  const [t, term, { table = "", key = "" }] = [useT(), useTerm(), useParams()];
  const scopes = useIdentity().data?.scopes;
  const isReported = key.startsWith("kjr1") && !scopes?.includes("read-all");
  const proof = useLedger(
    ["record", table, key],
    (kanjo, options) => kanjo.proveItem(ledger.Table.parse(table), keyOf(key), options),
    { live: true, enabled: !isReported },
  );
  const record = proof.data && proof.data.fact.kind !== "absence" && proof.data.fact.record;
  return (
    <Page title={record ? term(record.table) : t("record.title")} description={<Id value={key} to={null} full />}>
      {isReported && scopes ? (
        <ReportedRequest id={key} />
      ) : (
        <Proven title={t("record.title")} query={proof}>
          {({ fact }) =>
            fact.kind === "absence" ? <Absence table={fact.table} /> : <RecordFields record={fact.record} />
          }
        </Proven>
      )}
      {record && record.table === "payment_request" && record.payment && <StatusPanel ids={[record.payment]} />}
      {record && record.table === "pending" && <StatusPanel ids={[record.id]} />}
      {record && <LinkGraph root={record} />}
    </Page>
  );
}

export function OrderPage() {
  const [t, { id = "" }] = [useT(), useParams()];
  const query = useLedger(
    ["order", id],
    (kanjo, options) => kanjo.get(ledger.OrderView, `orders/${ledger.OrderId.parse(id)}`, {}, options),
    { live: true },
  );
  return (
    <Page title={t("record.order")} description={<Id value={id} to={null} full />}>
      <Reported title={t("record.order")}>
        <Loaded query={query}>{(order) => <Fields of={order} omit={["id", "symbol", "decimals"]} />}</Loaded>
      </Reported>
    </Page>
  );
}
