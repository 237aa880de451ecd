/** A row of any table, such as a hold or a schedule, and a payment order between zones. */

import { useLedger } from "@/app/queries";
import { Id, Loaded, Page } from "@/components";
import { idKey, InvalidArgumentError, ledger } from "@kanjo/sdk";
import { useParams } from "react-router";
import { Fields } from "../fields";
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

export function RecordPage() {
  const [t, term, { table = "", key = "" }] = [useT(), useTerm(), useParams()];
  const proof = useLedger(
    ["record", table, key],
    (kanjo, options) => kanjo.proveItem(ledger.Table.parse(table), keyOf(key), options),
    { live: true },
  );
  const record = proof.data && proof.data.fact.kind !== "absence" && proof.data.fact.record;
  return (
    <Page title={record ? term(record.table) : t("record.title")} description={<Id value={key} to={null} full />}>
      <Proven title={t("record.title")} query={proof}>
        {({ fact }) =>
          fact.kind === "absence" ? (
            <Absence table={fact.table} />
          ) : (
            <Fields of={fact.record} omit={["table", "id", "links", "chain"]} />
          )
        }
      </Proven>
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
